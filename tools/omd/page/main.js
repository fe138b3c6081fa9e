// SPDX-License-Identifier: GPL-2.0-only
// Signs in, keeps the model up to date, and draws the summary and the connection state.

import { activityItems, addEvent } from "./activity.js";
import { follow, get, Refusal, signIn, signOut } from "./api.js";
import { renderCards, view } from "./cards.js";
import { renderCharts } from "./charts.js";
import { closeDialog } from "./dialogs.js";
import {
  byId,
  bytes,
  capitalize,
  clock,
  decimal,
  element,
  plural,
  setText,
  update,
} from "./dom.js";
import { enableChips } from "./drag.js";
import { model, nodeName, running, setProcesses, total, usedMemory } from "./model.js";

/** Intervals in milliseconds: between polls, from an event to the next poll, and between charts. */
const POLL = 2000, AFTER_EVENT = 400, CHARTS = 10000;
/**
 * The milliseconds for which the daemon may wait for a node's process list. A list that arrives
 * later costs another poll and another redraw.
 */
const WAIT = 750;
/** The milliseconds between polls while a process list is outstanding. */
const RETRY = 250;
/** The number of warnings shown in full. */
const MAX_WARNINGS = 4;

const { body, documentElement: root } = document;
let [range, lastUpdate, lastCharts] = ["hour", 0, 0];
let [pollTimer, eventTimer, isOutdated, isRetry] = [0, 0, false, false];
/** @type {?Promise<void>} */
let polling = null;
/** @type {?AbortController} */
let stream = null;

/** @type {(text: string, tone: string) => void} */
const setHealth = (text, tone) => {
  setText(byId("health"), text);
  byId("health").className = `pill ${tone}`;
};

/** @type {(label: string, value: string, rest: string) => Element} */
const tile = (label, value, rest) =>
  element("div", "", element("dt", "", label), element("dd", "", element("b", "", value), rest));

/** @type {() => void} */
const renderSummary = () => {
  const busy = total((node) => Math.min(running(node), node.cpus ?? 0));
  const away = total((node) => node.guests);
  update(byId("summary"), [
    tile("Nodes up", `${total((node) => Number(node.up))}`, `of ${model.nodes.size}`),
    tile("Processors busy", decimal(busy), `of ${total((node) => node.cpus)}`),
    tile("Memory in use", bytes(total(usedMemory)), `of ${bytes(total((node) => node.tmem))}`),
    tile("Away from home", `${away}`, away === 1 ? "process" : "processes"),
  ]);

  const unlisted = model.missing.flatMap((
    { node, reason },
  ) => (reason
    ? [{ what: `the processes of ${nodeName(node)} are not shown`, cure: reason }]
    : [])
  );
  const warnings = [...model.status.warnings, ...unlisted];
  const boxes = warnings.slice(0, MAX_WARNINGS).map(({ what, cure }) => {
    const remedy = element(cure.startsWith("sudo ") ? "code" : "span", "", cure);
    return element("div", "warning", element("strong", "", what), element("span", "", remedy));
  });
  const more = `${plural(warnings.length - MAX_WARNINGS, "more warning")}; see the cards below`;
  if (warnings.length > MAX_WARNINGS) boxes.push(element("p", "muted", more));
  update(byId("warnings"), boxes);
  if (warnings.length > 0) setHealth(plural(warnings.length, "warning"), "warn");
  else setHealth("Cluster is healthy", "good");

  const { id } = model.status;
  setText(byId("identity"), `${model.session.user}${id ? ` on ${nodeName(id)}` : ""}`);
  const scope = "Only processes started on this node are listed; root sees those of all nodes.";
  setText(byId("scope"), model.session.admin ? "" : scope);
};

model.render = () => {
  if (body.dataset.state !== "live") return;
  renderSummary();
  renderCards();
  update(byId("activity"), activityItems(50));
};

/** @type {(title: string) => void} */
const showSignedOut = (title) => {
  body.dataset.state = "signed-out";
  body.classList.remove("has-data");
  setText(byId("signed-out-title"), title);
  setText(byId("identity"), "");
  setHealth("Signed out", "muted");
  closeDialog();
  stream?.abort();
};

/** @type {(error: unknown) => void} */
const showFailure = (error) => {
  if (body.dataset.state === "signed-out") return;
  if (error instanceof Refusal && error.status === 401) {
    showSignedOut(lastUpdate ? "The session has ended" : "Sign in from a terminal");
    return;
  }
  body.dataset.state = "disconnected";
  const cause = error instanceof Refusal ? capitalize(error.message) : "No connection to omd";
  const age = lastUpdate ? ` The data below is from ${clock(lastUpdate)}.` : "";
  setText(byId("disconnected-title"), `${cause}.${age}`);
  setHealth("Disconnected", "bad");
};

/** @type {() => void} */
const drawCharts = () => {
  lastCharts = Date.now();
  // The poll reports a lost connection.
  renderCharts(byId("charts"), range).catch(() => null);
};

/** @type {() => void} */
const openStream = () => {
  stream = new AbortController();
  const backlog = Math.ceil(100 / Math.max(model.nodes.size, 2));
  const receive = (/** @type {{event: import("./activity.js").Entry}} */ { event }) => {
    addEvent(event);
    eventTimer ||= setTimeout(() => {
      eventTimer = 0;
      model.refresh();
    }, AFTER_EVENT);
  };
  // The next poll opens a new stream.
  const reset = () => (stream = null);
  follow(`events?backlog=${backlog}`, stream, receive).then(reset, reset);
};

/** @type {() => Promise<void>} */
const poll = async () => {
  // The nodes are drawn without waiting for the process lists.
  const overview = Promise.all([get("session"), get("status"), get("nodes")]).then((documents) => {
    if (body.dataset.state === "signed-out") return;
    const [{ session }, { status }, { nodes }] = documents;
    Object.assign(model, { session, status });
    model.nodes = new Map(nodes.map((/** @type {{id: number}} */ node) => [node.id, node]));
    body.dataset.state = "live";
    body.classList.add("has-data");
    if (!model.hasProcesses) model.render();
  });
  // A retry does not fetch the lists again that have just arrived.
  const lists = get(`processes?wait_ms=${WAIT}&max_age_ms=${isRetry ? POLL : 0}`);
  isRetry = false;
  const [{ processes, missing }] = await Promise.all([lists, overview]);
  setProcesses(processes);
  model.missing = missing;
  lastUpdate = Date.now();
  model.render();
  if (body.dataset.state !== "live") return;
  if (!stream) openStream();
  if (lastUpdate - lastCharts >= CHARTS) drawCharts();
};

/** Polls now, or once more after the running poll. A hidden page causes no load. */
model.refresh = async () => {
  if (polling) {
    if (isOutdated) return polling;
    isOutdated = true;
    await polling;
    isOutdated = false;
  }
  clearTimeout(pollTimer);
  if (body.dataset.state === "signed-out" || (document.hidden && lastUpdate)) return undefined;
  polling ??= poll().catch(showFailure).then(() => {
    polling = null;
    const isWaiting = model.missing.some((it) => !it.reason);
    pollTimer = setTimeout(() => {
      isRetry = isWaiting;
      model.refresh();
    }, isWaiting ? RETRY : POLL);
  });
  return polling;
};

/** @type {(id: string, changed: (value: string) => void) => void} */
const onInput = (id, changed) =>
  byId(id).addEventListener("input", ({ target }) => {
    if (target instanceof HTMLInputElement) changed(target.value);
    model.render();
  });

/** @type {() => void} */
const enableControls = () => {
  onInput("filter", (value) => (view.filter = value));
  onInput("search", (value) => (view.search = value.trim().toLowerCase()));
  onInput("range", (value) => {
    range = value;
    drawCharts();
  });
  root.dataset.theme = localStorage.getItem("omd-theme") ?? "";
  byId("theme").addEventListener("click", () => {
    const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
    root.dataset.theme = (root.dataset.theme || system) === "dark" ? "light" : "dark";
    localStorage.setItem("omd-theme", root.dataset.theme === system ? "" : root.dataset.theme);
  });
  byId("sign-out").addEventListener("click", () => signOut().then(() => location.reload()));
  document.addEventListener(
    "visibilitychange",
    () => (document.hidden ? stream?.abort() : model.refresh()),
  );
  // The charts are drawn in pixels, so the next poll redraws them.
  addEventListener("resize", () => (lastCharts = 0));
  // A new link that is pasted into this tab changes only the fragment.
  addEventListener("hashchange", () => location.reload());
  enableChips();
};

/** @type {() => Promise<void>} */
const start = async () => {
  enableControls();
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (token !== null) {
    history.replaceState(null, "", location.pathname);
    try {
      await signIn(token);
    } catch (error) {
      // An earlier session may belong to another user, so it is not used instead.
      showSignedOut(
        error instanceof Refusal ? "This link is used or has expired" : "No connection to omd",
      );
      return;
    }
  }
  await model.refresh();
};

start();
