// SPDX-License-Identifier: GPL-2.0-only
// The state of the cluster as the page knows it, and the actions that change it.

import { perform, Refusal } from "./api.js";
import { capitalize, toast } from "./dom.js";

/**
 * @typedef {object} ClusterNode An entry of /v1/nodes.
 * @property {number} id
 * @property {string} [name]
 * @property {string} address
 * @property {number} status
 * @property {boolean} up
 * @property {boolean} [asleep]
 * @property {?number} cpus
 * @property {?number} speed
 * @property {?number} load
 * @property {?number} mem
 * @property {?number} tmem
 * @property {?number} guests
 * @property {?number} maxguests
 * @property {?number} loadlimit
 * @property {?number} cpulimit
 * @property {?string} fits
 *
 * @typedef {object} Process An entry of /v1/processes. The page adds the last two fields.
 * @property {number} home
 * @property {number} pid
 * @property {number} uid
 * @property {string} user
 * @property {?number} node
 * @property {?number} nmigs
 * @property {?boolean} lock
 * @property {?string} why
 * @property {string[]} cantmove
 * @property {string} [stay]
 * @property {string} state
 * @property {number} cpu_seconds
 * @property {number} elapsed_seconds
 * @property {string} comm
 * @property {string[]} args
 * @property {string} key
 * @property {number} usage The number of processors that it has used recently.
 *
 * @typedef {object} Status The content of /v1/status.
 * @property {?number} id
 * @property {{what: string, cure: string}[]} warnings
 */

/** The bits of a node's status. */
export const LSTAY = 8, BLOCK = 16;

export const model = {
  session: { uid: -1, user: "", admin: false },
  /** @type {Status} */
  status: { id: null, warnings: [] },
  /** @type {Map<number, ClusterNode>} */
  nodes: new Map(),
  /** @type {Map<string, Process>} */
  processes: new Map(),
  /** @type {{node: number, reason: ?string}[]} The nodes whose processes are not listed. */
  missing: [],
  hasProcesses: false,
  /** @type {Set<string>} The processes for which an action is running. */
  pending: new Set(),
  /** Redraws the page. */
  render: () => {},
  /** Fetches the state again. */
  refresh: async () => {},
};

/** @type {(list: Process[]) => void} */
export const setProcesses = (list) => {
  const previous = model.processes;
  model.processes = new Map();
  for (const process of list.filter((it) => !it.cantmove.includes("system"))) {
    process.key = `${process.home}/${process.pid}`;
    process.comm ||= `[${process.pid}]`;
    const old = previous.get(process.key);
    const interval = process.elapsed_seconds - (old?.elapsed_seconds ?? 0);
    const recent = (process.cpu_seconds - (old?.cpu_seconds ?? 0)) / Math.max(interval, 1);
    // A guest reports its CPU time in steps, so the samples are smoothed.
    process.usage = old ? old.usage + (recent - old.usage) * Math.min(interval / 4, 1) : recent;
    model.processes.set(process.key, process);
  }
  model.hasProcesses = true;
};

/** @type {(id: number) => string} */
export const nodeName = (id) => model.nodes.get(id)?.name ?? `node ${id}`;

/** @type {(process: Process) => number} */
export const placeOf = (process) => process.node || process.home;

/** @type {(process: Process) => boolean} */
export const isBusy = (process) => process.usage > 0.05;

/**
 * Returns whether a process is likely to be a user's job rather than a system service.
 * @type {(process: Process) => boolean}
 */
export const isJob = (it) =>
  Boolean(it.node || it.nmigs) ||
  (it.uid >= 1000 && it.uid < 60000) ||
  (it.comm !== "omd" && !it.cantmove.includes("init") && isBusy(it));

/**
 * Returns the number of runnable processes. A load of 100 is one per processor of speed 10000.
 * @type {(node: ClusterNode) => number}
 */
export const running = (node) => ((node.load ?? 0) * (node.speed ?? 0) * (node.cpus ?? 0)) / 1e6;

/** @type {(node: ClusterNode) => number} */
export const usedMemory = (node) => Math.max((node.tmem ?? 0) - (node.mem ?? 0), 0);

/** @type {(value: (node: ClusterNode) => ?number) => number} */
export const total = (value) =>
  [...model.nodes.values()].reduce((sum, node) => sum + (value(node) ?? 0), 0);

/** @type {(process: Process) => boolean} */
export const mayControl = (process) => model.session.admin || process.uid === model.session.uid;

/**
 * Predicts why a node would refuse a process, or returns "". The kernel still decides.
 * @type {(process: Process, node: ClusterNode) => string}
 */
export const obstacle = (process, node) => {
  if (!mayControl(process)) return "not your process";
  if (node.id === process.home) return "";
  if (process.stay) return process.stay;
  if (node.asleep) return "asleep";
  if (!node.up) return "unreachable";
  if (node.status & BLOCK) return "accepts no guests";
  const differs = node.fits === "kernel" || node.fits === "processor";
  return differs && process.home === model.status.id ? `incompatible ${node.fits}` : "";
};

/**
 * Sends an action, and shows its outcome. `success` returns the text for the daemon's answer.
 * @type {(path: string, body: object, success: (answer: any) => string) => Promise<void>}
 */
export const act = async (path, body, success) => {
  try {
    toast(success(await perform(path, body)), false);
  } catch (error) {
    const unknown = "the connection broke, so the outcome of the action is unknown";
    toast(capitalize(error instanceof Refusal ? error.message : unknown), true);
  }
  await model.refresh();
};

/** @type {(it: Process, name: string, body: object, success: (answer: any) => string) => Promise<void>} */
export const control = async ({ key, pid, home }, name, body, success) => {
  model.pending.add(key);
  model.render();
  await act(`processes/${pid}/${name}?home=${home}`, body, success);
  model.pending.delete(key);
  model.render();
};

/** @type {(process: Process, target: number | "balance") => void} */
export const migrate = (process, target) => {
  const { comm, key, state } = process;
  // A request would have no visible effect, but would exclude the process from balancing.
  if (target === placeOf(process) && !model.pending.has(key)) {
    toast(`${comm} already runs on ${nodeName(target)}.`, false);
    return;
  }
  if (state === "T" && target !== process.home) {
    toast(`${comm} is stopped, and migrates when it continues.`, false);
  }
  control(
    process,
    "goto",
    { target },
    (
      { result },
    ) => (target === "balance"
      ? capitalize(result.message)
      : `${comm} runs on ${nodeName(target)}, and stays there until you leave it to the balancer.`),
  );
};
