// SPDX-License-Identifier: GPL-2.0-only
// The list of recent migrations and of nodes that went up or down.

import { bytes, clock, duration, element, plural, tint } from "./dom.js";
import { nodeName } from "./model.js";

/**
 * @typedef {object} Migration
 * @property {"migration" | "exec"} type An exec has only the next three fields.
 * @property {number} pid
 * @property {string} comm
 * @property {number} from
 * @property {number} to
 * @property {number} bytes
 * @property {number} total_us
 * @property {?string} reason
 * @property {string} [stay]
 *
 * @typedef {{type: "node", node: number, state: string, reason: ?string}} Membership
 * @typedef {{type: "missed", count: number}} Missed
 * @typedef {(Migration | Membership | Missed) & {source: number, seq: number, time_ms: number}} Entry
 */

/** The number of events that the page keeps. */
const CAPACITY = 500;

/** @type {Entry[]} Newest first. */
let entries = [];

/** @type {(event: Entry) => void} */
export const addEvent = (event) => {
  if (event.type === "node" && !["up", "down"].includes(event.state)) return;
  // A report of missed events has no time of its own.
  event.time_ms ??= Date.now();
  /** @type {(it: Entry) => boolean} */
  const isSame = (it) =>
    it.source === event.source && it.seq === event.seq && it.time_ms === event.time_ms;
  // A new stream repeats the backlog.
  if (entries.some(isSame)) return;
  entries = [event, ...entries].sort((a, b) => b.time_ms - a.time_ms).slice(0, CAPACITY);
};

/** @type {(id: number) => HTMLElement} */
export const nodeLabel = (id) =>
  tint(element("span", "swatch", element("span", "clipped", nodeName(id))), id);

/** @type {(event: Entry) => Element[]} */
const describe = (event) => {
  if (event.type === "missed") {
    return [element("span", "warn", `${plural(event.count, "event")} missed`)];
  }
  if (event.type === "node") {
    const text = `is ${event.state}${event.reason ? `: ${event.reason}` : ""}`;
    return [nodeLabel(event.node), element("span", event.state === "up" ? "good" : "bad", text)];
  }
  const [from, to] = [event.from, event.to].map((place) => nodeLabel(place || event.source));
  const parts = [element("b", "clipped", event.comm), element("span", "route", from, "→", to)];
  if (event.type === "exec") return [...parts, element("span", "muted", "started a program")];
  return [
    ...parts,
    event.reason
      ? element("span", "bad", `failed: ${event.stay ?? event.reason}`)
      : element("span", "muted", `${bytes(event.bytes)} in ${duration(event.total_us / 1e6)}`),
  ];
};

/**
 * Returns list items for the latest events that `wanted` accepts.
 * @type {(limit: number, wanted?: (event: Entry) => boolean) => Element[]}
 */
export const activityItems = (limit, wanted = () => true) => {
  const items = entries.filter(wanted).slice(0, limit).map((event) =>
    element("li", "", element("time", "muted", clock(event.time_ms)), ...describe(event))
  );
  return items.length > 0 ? items : [element("li", "muted", "No migrations yet.")];
};
