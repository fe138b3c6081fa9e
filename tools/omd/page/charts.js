// SPDX-License-Identifier: GPL-2.0-only
// Stacked area charts of load and memory.

import { nodeLabel } from "./activity.js";
import { get } from "./api.js";
import { bytes, clock, decimal, element, setText, svg, tint } from "./dom.js";
import { model, total } from "./model.js";

/**
 * @typedef {{step_seconds: number, running: (?number)[], memory: (?number)[]}} History
 * @typedef {{node: number, values: (?number)[]}} Layer
 *
 * @typedef {object} Chart
 * @property {string} title
 * @property {Layer[]} layers
 * @property {number} step The milliseconds between two values.
 * @property {number} capacity
 * @property {(value: number) => string} format
 */

/** The number of nodes above which the charts show only the sum. */
const MAX_LAYERS = 8;
/** The minimum number of periods on the time axis. */
const MIN_POINTS = 13;
const HEIGHT = 190, LEFT = 48, BOTTOM = 20, TOP = 6;

/**
 * Splits the indices of a series at its gaps.
 * @type {(values: (?number)[]) => number[][]}
 */
const runs = (values) => {
  /** @type {number[][]} */
  const found = [];
  values.forEach((value, index) => {
    if (value === null) return;
    if (index === 0 || values[index - 1] === null) found.push([]);
    found[found.length - 1].push(index);
  });
  return found;
};

/** @type {(figure: HTMLElement, chart: Chart) => void} */
const draw = (figure, { title, layers, step, capacity, format }) => {
  const width = Math.max(figure.clientWidth, 200), count = layers[0].values.length;
  const sums = layers[0].values.map((_, at) =>
    layers.reduce((sum, layer) => sum + (layer.values[at] ?? 0), 0)
  );
  // An even number, so that the middle of the axis is a whole number.
  const highest = 2 * Math.ceil(Math.max(capacity, ...sums, 1) / 2);
  /** @type {(index: number) => number} */
  const x = (index) => LEFT + ((width - LEFT) * index) / (count - 1);
  /** @type {(value: number) => number} */
  const y = (value) => TOP + (HEIGHT - TOP - BOTTOM) * (1 - value / highest);
  const now = Date.now();
  /** @type {(index: number) => string} */
  const time = (index) => clock(now - (count - 1 - index) * step, count * step < 600e3);

  const plot = svg("svg", { role: "img", "aria-label": title });
  for (const value of [0, highest / 2, highest]) {
    plot.append(
      svg("path", { class: "grid", d: `M${LEFT} ${y(value)}H${width}` }),
      svg("text", { x: LEFT - 6, y: y(value) + 4, "text-anchor": "end" }, format(value)),
    );
  }
  ["start", "middle", "end"].forEach((anchor, third) => {
    const index = ((count - 1) * third) / 2;
    plot.append(svg("text", { x: x(index), y: HEIGHT - 3, "text-anchor": anchor }, time(index)));
  });
  const base = sums.map(() => 0);
  for (const { node, values } of layers) {
    const group = tint(svg("g", {}), node);
    for (const run of runs(values)) {
      const lower = run.map((at) => `${x(at)} ${y(base[at])}`).reverse();
      const upper = run.map((at) => `${x(at)} ${y(base[at] += values[at] ?? 0)}`).join("L");
      group.append(
        svg("path", { class: "area", d: `M${upper}L${lower.join("L")}z` }),
        svg("path", { class: "edge", d: `M${upper}h0` }),
      );
    }
    plot.append(group);
  }
  plot.append(svg("path", { class: "capacity", d: `M${LEFT} ${y(capacity)}H${width}` }));

  const readout = element("span", "muted");
  /** @type {(index: number) => string} */
  const valueAt = (
    index,
  ) => (layers.some((layer) => layer.values[index] !== null) ? format(sums[index]) : "no data");
  const showLatest = () => setText(readout, valueAt(count - 1));
  plot.addEventListener("pointermove", (event) => {
    const share = (event.clientX - plot.getBoundingClientRect().x - LEFT) / (width - LEFT);
    const index = Math.round(Math.min(Math.max(share, 0), 1) * (count - 1));
    setText(readout, `${time(index)} · ${valueAt(index)}`);
  });
  plot.addEventListener("pointerleave", showLatest);
  showLatest();
  figure.append(element("figcaption", "", element("h3", "", title), readout), plot);
};

/**
 * Draws both charts for one node, or for the cluster if `only` is undefined.
 * @type {(parent: HTMLElement, range: string, only?: number) => Promise<void>}
 */
export const renderCharts = async (parent, range, only) => {
  const isStacked = only === undefined && model.nodes.size > 0 && model.nodes.size <= MAX_LAYERS;
  const ids = isStacked ? [...model.nodes.keys()] : [only];
  /** @type {History[]} */
  const histories = await Promise.all(
    ids.map(async (id) => (await get(`history?range=${range}${id ? `&node=${id}` : ""}`)).history),
  );

  // The axis starts at the first sample. The last period may not have been sampled yet.
  const sampled = histories[0].running.map((_, at) =>
    histories.some((it) => it.running[at] !== null)
  );
  const end = sampled.length - (sampled.at(-1) ? 0 : 1);
  const start = Math.min(Math.max(sampled.indexOf(true), 0), end - MIN_POINTS);
  /** @type {(field: "running" | "memory") => Layer[]} */
  const layers = (field) =>
    histories.map((it, at) => ({ node: ids[at] ?? 1, values: it[field].slice(start, end) }));
  /** @type {(field: "cpus" | "tmem") => number} */
  const capacity = (field) => total((node) => (!only || node.id === only ? node[field] : 0));

  const [load, memory] = [element("figure", "chart"), element("figure", "chart")];
  const legend = [...(isStacked ? model.nodes.keys() : [])].map(nodeLabel);
  const key = element("p", "legend muted", ...legend, element("span", "", "┄ capacity"));
  parent.replaceChildren(element("div", "charts", load, memory, key));
  const step = 1000 * histories[0].step_seconds;
  const title = "Runnable processes";
  draw(load, {
    title,
    layers: layers("running"),
    step,
    capacity: capacity("cpus"),
    format: decimal,
  });
  draw(memory, {
    title: "Memory",
    layers: layers("memory"),
    step,
    capacity: capacity("tmem"),
    format: bytes,
  });
};
