// SPDX-License-Identifier: GPL-2.0-only
// The card of each node, with a chip for each process that runs there.

import { showNode } from "./dialogs.js";
import {
  button,
  byId,
  bytes,
  cpuTime,
  decimal,
  element,
  plural,
  reconcile,
  setText,
  svg,
  tint,
  update,
} from "./dom.js";
import {
  BLOCK,
  isBusy,
  isJob,
  LSTAY,
  model,
  nodeName,
  placeOf,
  running,
  usedMemory,
} from "./model.js";

/** @typedef {import("./model.js").Process} Process */
/** @typedef {import("./model.js").ClusterNode} ClusterNode */

/** The number of nodes above which cards are small and sorted by load. */
const COMPACT_NODES = 24;
/** The number of matching processes above which small cards show squares instead of chips. */
const DENSE_PROCESSES = 100;
/** The number of processes that a card shows, and that all cards together aim for. */
const MAX_PER_CARD = 16, MAX_CHIPS = 2000;
/** The number of processes that each press of the "more" button adds. */
const MORE = 100;
/** The maximum number of bars for the processors of a node. */
const MAX_BARS = 16;

export const view = { filter: "jobs", search: "", isDragging: false, isDense: false };

/** @type {Map<string, HTMLElement>} */
const chips = new Map();
/** @type {Map<number, ReturnType<typeof createCard>>} */
const cards = new Map();

/** @type {(process: Process) => HTMLElement} */
const createChip = (process) => {
  const chip = tint(element("button", "chip"), process.home);
  chip.dataset.key = process.key;
  return chip;
};

/**
 * Creates or updates the label of a chip. The squares of the dense view need none.
 * @type {(chip: HTMLElement, process: Process) => void}
 */
export const labelChip = (chip, process) => {
  if (!chip.firstChild) {
    const shape = svg("path", { d: "M1 5.5h9V11H1zM3 5.5v-2a2.5 2.5 0 0 1 5 0v2" });
    const lock = svg("svg", { viewBox: "0 0 11 12" }, shape);
    chip.append(element("b", "clipped"), element("small"), element("small", "clipped"), lock);
  }
  const [name, time, origin] = chip.children;
  setText(name, process.comm);
  setText(time, process.cpu_seconds >= 1 ? cpuTime(process.cpu_seconds) : "");
  setText(origin, process.node ? `← ${nodeName(process.home)}` : "");
};

/**
 * Returns why the balancer cannot move a process, or "".
 * @type {(process: Process) => string}
 */
const restraint = ({ stay, lock, why }) => {
  if (stay) return `Cannot migrate: ${stay}`;
  if (lock) return "Locked to this node";
  if (why === "reserved") return "Its job has reserved this node";
  return why === "ordered" ? "Placed by hand; the balancer leaves it here" : "";
};

/** @type {(process: Process, index: number) => HTMLElement} */
const renderChip = (process, index) => {
  const chip = chips.get(process.key) ?? createChip(process);
  chips.set(process.key, chip);
  if (!view.isDense) labelChip(chip, process);
  chip.classList.toggle("away", Boolean(process.node));
  chip.classList.toggle("idle", !isBusy(process));
  chip.classList.toggle("held", Boolean(restraint(process)));
  chip.classList.toggle("pending", model.pending.has(process.key));
  // Tab visits each card once. The arrow keys move between chips.
  chip.tabIndex = index === 0 ? 0 : -1;
  const owner = `process ${process.pid} of ${process.user} from ${nodeName(process.home)}`;
  chip.title = `${process.comm}, ${owner}\n${restraint(process)}`.trim();
  return chip;
};

/** @param {number} id */
function createCard(id) {
  const card = {
    root: tint(element("section", "node"), id),
    name: element("span", "clipped"),
    badge: element("span"),
    meters: element("div", "meters"),
    chips: element("div", "chips"),
    note: element("p", "muted"),
    more: element("button", "more quiet"),
    /** The number of chips that the user has asked for beyond the filter and the limit. */
    extra: 0,
    hidden: 0,
  };
  card.more.addEventListener("click", () => {
    card.extra = card.hidden > 0 ? card.extra + MORE : 0;
    model.render();
  });
  const header = element("header", "", button(card.name, () => showNode(id), "name"), card.badge);
  card.root.dataset.node = `${id}`;
  card.root.append(header, card.meters, card.chips, card.note, card.more, element("p", "verdict"));
  return card;
}

/** @type {(share: number, count: number) => HTMLElement} */
const bars = (share, count) => {
  const parts = Array.from({ length: count }, (_, index) => {
    const bar = element("i");
    const fill = Math.min(Math.max(share * count - index, 0), 1);
    bar.style.setProperty("--fill", `${Math.round(100 * fill)}%`);
    return bar;
  });
  return element("div", "bars", ...parts);
};

/** @type {(node: ClusterNode) => Element[]} */
const meters = (node) => {
  if (!node.cpus || !node.tmem) return [];
  return [
    element("span", "", "Load"),
    bars(running(node) / node.cpus, node.cpus <= MAX_BARS ? node.cpus : 1),
    element("span", "", `${decimal(running(node))} on ${plural(node.cpus, "CPU")}`),
    element("span", "", "Memory"),
    bars(usedMemory(node) / node.tmem, 1),
    element("span", "", `${bytes(usedMemory(node))} of ${bytes(node.tmem)}`),
  ];
};

/** @type {(node: ClusterNode) => [text: string, className: string]} */
const badge = (node) => {
  if (node.asleep) return ["asleep", "pill warn"];
  if (!node.up) return ["down", "pill bad"];
  if (node.fits === "kernel" || node.fits === "processor") return ["incompatible", "pill warn"];
  if (node.status & BLOCK) return [node.status & LSTAY ? "drained" : "blocked", "pill warn"];
  return [node.id === model.status.id ? "this node" : node.address, "muted"];
};

/** @type {(node: ClusterNode, shown: number) => string} */
const note = (node, shown) => {
  const missing = model.missing.find((it) => it.node === node.id);
  if (node.asleep) return "Its jobs on other nodes wait for it to wake";
  if (!node.up) return "Unreachable";
  if (missing?.reason) return "Process list unavailable";
  if (missing || !model.hasProcesses) return "Waiting for the process list…";
  if (shown > 0 || view.search || model.nodes.size > COMPACT_NODES) return "";
  if (view.filter === "mine") return "None of your jobs";
  const { id } = model.status;
  return model.session.admin || !id || node.id === id ? "No jobs" : `No jobs from ${nodeName(id)}`;
};

/** @type {(process: Process) => boolean} */
const matches = (process) => {
  const isMine = process.uid === model.session.uid && process.home === model.status.id;
  if (view.filter === "mine" && !isMine) return false;
  if (!view.search) return view.filter !== "jobs" || isJob(process);
  const text = [process.pid, process.comm, process.user, ...process.args].join(" ");
  return text.toLowerCase().includes(view.search);
};

/** @type {(process: Process) => number} */
const rank = (
  process,
) => (model.pending.has(process.key) || process.node || isBusy(process)
  ? 0
  : process.nmigs
  ? 1
  : 2);

/** @type {(a: Process, b: Process) => number} */
const byRelevance = (a, b) => rank(a) - rank(b) || a.home - b.home || b.pid - a.pid;

/** @type {(node: ClusterNode, matching: Process[], others: Process[], limit: number) => Element} */
const renderCard = (node, matching, others, limit) => {
  const card = cards.get(node.id) ?? createCard(node.id);
  cards.set(node.id, card);
  const all = [...matching.sort(byRelevance), ...(view.search ? [] : others.sort(byRelevance))];
  const shown = all.slice(0, Math.min(matching.length, limit) + card.extra);
  const [badgeText, badgeClass] = badge(node);
  card.hidden = all.length - shown.length;
  card.root.classList.toggle("down", !node.up);
  card.root.setAttribute("aria-label", nodeName(node.id));
  card.badge.className = badgeClass;
  setText(card.name, nodeName(node.id));
  setText(card.badge, badgeText);
  setText(card.note, note(node, shown.length));
  setText(card.more, card.hidden > 0 ? `${card.hidden} more` : card.extra > 0 ? "Show fewer" : "");
  for (const part of [card.note, card.more]) part.hidden = !part.textContent;
  update(card.meters, meters(node));
  reconcile(card.chips, shown.map(renderChip));
  return card.root;
};

/**
 * Returns the nodes in display order. The order is frozen while the user works with the cards.
 * @type {(grid: HTMLElement) => ClusterNode[]}
 */
const ordered = (grid) => {
  const nodes = [...model.nodes.values()];
  if (nodes.length <= COMPACT_NODES) return nodes;
  const positions = new Map([...grid.children].map((root, index) => [root, index]));
  const isFrozen = grid.matches(":hover, :has(:focus-visible)");
  /** @type {(node: ClusterNode) => number} */
  const order = (node) =>
    isFrozen
      ? positions.get(cards.get(node.id)?.root ?? grid) ?? nodes.length
      : -Math.round((4 * running(node)) / (node.cpus ?? 1));
  return nodes.sort((a, b) => order(a) - order(b) || a.id - b.id);
};

/** @type {(chip: HTMLElement, from: DOMRect) => void} */
const animateArrival = (chip, from) => {
  if (!chip.isConnected || matchMedia("(prefers-reduced-motion: reduce)").matches) return;
  const to = chip.getBoundingClientRect();
  const start = { translate: `${from.x - to.x}px ${from.y - to.y}px`, zIndex: 5 };
  chip.animate([start, { translate: "0 0", zIndex: 5 }], { duration: 600, easing: "ease-in-out" });
};

/** @type {(matching: number) => string} */
const emptyText = (matching) => {
  if (model.nodes.size === 0) {
    return "This node is not in a cluster, so there are no nodes to show.";
  }
  if (view.search && matching === 0) return `No process matches “${view.search}”.`;
  if (model.nodes.size > 1) return "";
  return "This is the only node. To add another, run “sudo openmosix init” here and follow its output.";
};

/** @type {() => void} */
export const renderCards = () => {
  if (view.isDragging) return;
  const grid = byId("nodes");
  const focused = document.activeElement;
  /** @type {Map<number, [matching: Process[], others: Process[]]>} */
  const lists = new Map([...model.nodes.keys()].map((id) => [id, [[], []]]));
  /** @type {[HTMLElement, DOMRect][]} */
  const moving = [];
  let matching = 0;
  for (const process of model.processes.values()) {
    const isMatch = matches(process);
    lists.get(placeOf(process))?.[isMatch ? 0 : 1].push(process);
    matching += Number(isMatch);
    const chip = chips.get(process.key);
    if (chip?.parentElement && chip.parentElement !== cards.get(placeOf(process))?.chips) {
      moving.push([chip, chip.getBoundingClientRect()]);
    }
  }

  const isCompact = model.nodes.size > COMPACT_NODES;
  const limit = Math.min(MAX_PER_CARD, Math.ceil(MAX_CHIPS / model.nodes.size));
  view.isDense = isCompact && matching > DENSE_PROCESSES;
  grid.classList.toggle("compact", isCompact);
  grid.classList.toggle("dense", view.isDense);
  reconcile(
    grid,
    ordered(grid).map((node) => {
      const [matched, others] = lists.get(node.id) ?? [[], []];
      return renderCard(node, matched, others, limit);
    }),
  );
  setText(byId("empty"), emptyText(matching));

  for (const [key, chip] of chips) if (!chip.isConnected) chips.delete(key);
  for (const id of cards.keys()) if (!model.nodes.has(id)) cards.delete(id);
  for (const [chip, from] of moving) animateArrival(chip, from);
  // Moving an element to another parent takes its focus away.
  if (focused instanceof HTMLElement && focused !== document.activeElement) {
    focused.focus({ preventScroll: true });
  }
};
