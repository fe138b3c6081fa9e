// SPDX-License-Identifier: GPL-2.0-only
// The dialogs: details of a process, details of a node, and the choice of a target.

import { activityItems, nodeLabel } from "./activity.js";
import { perform } from "./api.js";
import { renderCharts } from "./charts.js";
import {
  button,
  byId,
  bytes,
  capitalize,
  clock,
  cpuTime,
  decimal,
  element,
  plural,
} from "./dom.js";
import {
  act,
  control,
  mayControl,
  migrate,
  model,
  nodeName,
  obstacle,
  placeOf,
  running,
} from "./model.js";

/** @typedef {import("./model.js").Process} Process */
/** @typedef {{ago_ms: number, to: ?number, why: string, result: string}} Decision */

/** The maximum number of nodes that the target dialog lists at once. */
const MAX_CHOICES = 10;

const dialog = /** @type {HTMLDialogElement} */ (byId("dialog"));
// The content fills the dialog, so only a click on the backdrop has the dialog as its target.
dialog.addEventListener("click", (event) => event.target === dialog && dialog.close());
// The second half of a slow double click must not press a button that has appeared under it.
dialog.addEventListener("click", (event) => event.detail > 1 && event.stopPropagation(), true);

/** @type {() => void} */
export const closeDialog = () => dialog.close();

/** @type {(title: string, ...content: Element[]) => void} */
const open = (title, ...content) => {
  const [heading, close] = [element("h2", "", title), button("×", closeDialog, "quiet")];
  heading.id = "dialog-title";
  close.setAttribute("aria-label", "Close");
  dialog.replaceChildren(element("div", "", element("header", "", heading, close), ...content));
  if (!dialog.open) dialog.showModal();
};

/**
 * Returns a button that closes the dialog, so that the outcome of its action is visible.
 * @type {(label: Node | string, action: () => unknown) => HTMLButtonElement}
 */
const command = (label, action) =>
  button(label, () => {
    closeDialog();
    action();
  });

/** @type {(rows: [string, Node | string][]) => Element[]} */
const facts = (rows) =>
  rows.flatMap(([name, value]) => [element("dt", "", name), element("dd", "", value)]);

/** @type {(error: Error) => Element} */
const failure = (error) => element("p", "bad", capitalize(error.message));

/** @type {(process: Process) => void} */
export const chooseTarget = (process) => {
  const [input, list] = [element("input"), element("div", "choices")];
  input.placeholder = input.ariaLabel = "Name or number of a node";
  const filter = () => {
    const word = input.value.trim().toLowerCase();
    const nodes = [...model.nodes.values()];
    /** @type {(id: number) => string[]} */
    const names = (
      id,
    ) => [`${id}`, nodeName(id).toLowerCase(), id === process.home ? "home" : `${id}`];
    const exact = nodes.filter((node) => names(node.id).includes(word));
    const partial = nodes.filter((node) =>
      node.id !== placeOf(process) && names(node.id).some((name) => name.includes(word))
    );
    const choices = (exact.length > 0 ? exact : partial).slice(0, MAX_CHOICES).map((node) => {
      const choice = command(nodeLabel(node.id), () => migrate(process, node.id));
      const load = `load ${decimal(running(node))} on ${plural(node.cpus ?? 0, "CPU")}`;
      const remark = node.id === placeOf(process) ? "runs here" : obstacle(process, node) || load;
      choice.append(element("span", "muted", remark));
      return choice;
    });
    list.replaceChildren(
      ...(choices.length > 0 ? choices : [element("p", "muted", "No other node matches.")]),
    );
  };
  input.addEventListener("input", filter);
  input.addEventListener("keydown", (event) => {
    if (event.key !== "Enter") return;
    // Otherwise the key would also press the chip that gets the focus back.
    event.preventDefault();
    const choices = list.querySelectorAll("button");
    if (choices.length === 1) choices[0].click();
    else choices[0]?.focus();
  });
  filter();
  open(`Migrate ${process.comm} (${process.pid})`, input, list);
  input.focus();
};

/** @type {(process: Process, table: Element, decisions: Element) => Promise<void>} */
const explain = async (process, table, decisions) => {
  const { why, meanings } = await perform(`processes/${process.pid}/why?home=${process.home}`);
  /** @type {(word: string) => string} */
  const meaning = (word) => capitalize(meanings[word] ?? word ?? "unknown");
  table.append(...facts([["Placement", meaning(why.why)]]));
  if (why.too_large_for_home) {
    table.append(...facts([["Too large for home", bytes(why.too_large_for_home)]]));
  }
  if (why.refused_away) table.append(...facts([["Failed, needs home", why.refused_away]]));
  if (why.waits_for_home) table.append(...facts([["Waiting, needs home", why.waits_for_home]]));
  const items = (/** @type {Decision[]} */ (why.decided ?? [])).map((it) =>
    element(
      "li",
      "",
      element("time", "muted", clock(Date.now() - it.ago_ms)),
      it.to === null ? "stay" : nodeLabel(it.to || process.home),
      element("span", "muted", meaning(it.why)),
    )
  );
  if (items.length === 0) return;
  decisions.append(
    element("h3", "", "Decisions of the balancer"),
    element("ol", "activity", ...items),
  );
};

/** @type {(process: Process) => void} */
export const showProcess = (process) => {
  const table = element(
    "dl",
    "facts",
    ...facts([
      ["Command", element("code", "", process.args.join(" ") || process.comm)],
      ["User", process.user],
      ["Home node", nodeLabel(process.home)],
      ["Runs on", nodeLabel(placeOf(process))],
      [
        "CPU time",
        `${cpuTime(process.cpu_seconds)} (now ${Math.round(100 * Math.max(process.usage, 0))} %)`,
      ],
      [
        "Can migrate",
        process.stay ? `No: ${process.stay}` : process.lock ? "Only by hand: it is locked" : "Yes",
      ],
    ]),
  );
  const lock = process.lock ? "unlock" : "lock";
  /** @type {(answer: {checkpoint: {file: string}}) => string} */
  const saved = ({ checkpoint }) => `Saved to ${checkpoint.file} on ${nodeName(process.home)}.`;
  const commands = [
    button("Migrate…", () => chooseTarget(process)),
    ...(process.node ? [command("Send home", () => migrate(process, process.home))] : []),
    command("Leave to balancer", () => migrate(process, "balance")),
    command(
      capitalize(lock),
      () => control(process, lock, {}, () => `${process.comm} is ${lock}ed.`),
    ),
    command("Save checkpoint", () => control(process, "checkpoint", {}, saved)),
  ];
  const buttons = mayControl(process)
    ? element("div", "buttons", ...commands)
    : element("p", "muted", "Only its owner or root can control this process.");
  const moves = activityItems(
    5,
    (it) => "pid" in it && it.source === process.home && it.pid === process.pid,
  );
  const decisions = element("div");
  open(
    `${process.comm} (${process.pid})`,
    table,
    buttons,
    element("div", "", element("h3", "", "Migrations"), element("ol", "activity", ...moves)),
    decisions,
  );
  explain(process, table, decisions).catch((error) => decisions.append(failure(error)));
};

/** @type {(id: number) => void} */
export const showNode = (id) => {
  const node = model.nodes.get(id);
  if (!node) return;
  const limits = [
    node.loadlimit ? `load ${node.loadlimit}` : "",
    node.cpulimit ? `CPU ${node.cpulimit} %` : "",
    node.maxguests ? plural(node.maxguests, "guest") : "",
  ].filter(Boolean);
  const table = element(
    "dl",
    "facts",
    ...facts([
      ["Address", node.address],
      [
        "Processors",
        node.up
          ? `${node.cpus} of speed ${node.speed}`
          : `Unknown: the node is ${node.asleep ? "asleep" : "unreachable"}`,
      ],
      ["Guests", `${node.guests ?? "Unknown"}`],
      ["Limits", limits.join(", ") || "None"],
    ]),
  );
  const buttons = ["drain", "resume"].map((operation) => {
    const success = () =>
      `${nodeName(id)} is ${operation === "drain" ? "drained" : "back in service"}.`;
    const send = () => act(`node/${operation}?id=${id}`, {}, success);
    return Object.assign(command(capitalize(operation), send), { disabled: !model.session.admin });
  });
  const help = element(
    "p",
    "muted",
    model.session.admin
      ? "Draining migrates all guests away and recalls the node's own processes."
      : "Only root can drain a node. For root's page, run “sudo openmosix web”.",
  );
  const charts = element("div");
  open(`${nodeName(id)} (node ${id})`, table, charts, element("div", "buttons", ...buttons), help);
  const range = byId("range").querySelector(":checked")?.getAttribute("value") ?? "hour";
  renderCharts(charts, range, id).catch((error) => charts.append(failure(error)));
};
