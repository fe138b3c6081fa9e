// SPDX-License-Identifier: GPL-2.0-only
// Builds elements and formats values. Strings always become text nodes, never markup.

/** @typedef {Node | string} Child */

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string} className
 * @param {Child[]} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function element(tag, className = "", ...children) {
  const created = document.createElement(tag);
  if (className) created.className = className;
  created.append(...children);
  return created;
}

/**
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {Child[]} children
 * @returns {SVGElement}
 */
export function svg(tag, attributes, ...children) {
  const created = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) created.setAttribute(name, `${value}`);
  created.append(...children);
  return created;
}

/** @type {(label: Child, action: () => unknown, className?: string) => HTMLButtonElement} */
export const button = (label, action, className = "") => {
  const created = element("button", className, label);
  created.addEventListener("click", action);
  return created;
};

/** @type {(id: string) => HTMLElement} */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @type {(target: Element, text: string) => void} */
export const setText = (target, text) => {
  if (target.textContent !== text) target.textContent = text;
};

/**
 * Sets the children of an element. Unchanged children stay attached, and so keep the focus.
 * @type {(parent: Element, children: Element[]) => void}
 */
export const reconcile = (parent, children) => {
  const wanted = new Set(children);
  for (const child of [...parent.children]) if (!wanted.has(child)) child.remove();
  let next = parent.firstElementChild;
  for (const child of children) {
    if (child === next) next = next.nextElementSibling;
    else parent.insertBefore(child, next);
  }
};

/**
 * Replaces the children of an element if they differ, so that a refresh keeps selected text.
 * @type {(parent: Element, children: Element[]) => void}
 */
export const update = (parent, children) => {
  const old = [...parent.children];
  reconcile(parent, children.map((child, at) => (old[at]?.isEqualNode(child) ? old[at] : child)));
};

/**
 * Gives an element the color of a node. The golden angle keeps consecutive nodes far apart.
 * @template {HTMLElement | SVGElement} Target
 * @param {Target} target
 * @param {number} node
 * @returns {Target}
 */
export function tint(target, node) {
  target.classList.add("tinted");
  target.style.setProperty("--hue", `${Math.round(128 + 137.5 * node) % 360}`);
  return target;
}

/**
 * Shows the outcome of an action. An error stays until it is dismissed or displaced.
 * @type {(text: string, isError: boolean) => void}
 */
export const toast = (text, isError) => {
  const close = button("×", () => box.remove(), "quiet");
  close.setAttribute("aria-label", "Dismiss");
  const box = element("div", `toast ${isError ? "bad" : "good"}`, element("span", "", text), close);
  if (isError) box.setAttribute("role", "alert");
  else setTimeout(() => box.remove(), 8000);
  reconcile(byId("toasts"), [...byId("toasts").children, box].slice(-3));
};

/** @type {(text: string) => string} */
export const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** @type {(count: number, one: string, many?: string) => string} */
export const plural = (count, one, many = `${one}s`) => `${count} ${count === 1 ? one : many}`;

/** @type {(value: number) => string} */
export const decimal = (value) => `${Number(value.toFixed(value < 10 ? 1 : 0))}`;

/** @type {(count: number) => string} */
export const bytes = (count) => {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(count, 1)) / 10), units.length - 1);
  return `${decimal(count / 1024 ** power)} ${units[power]}`;
};

/** @type {(seconds: number) => string} */
export const duration = (seconds) => {
  if (seconds < 1) return `${decimal(seconds * 1000)} ms`;
  if (seconds < 120) return `${decimal(seconds)} s`;
  return seconds < 7200 ? `${Math.round(seconds / 60)} min` : `${decimal(seconds / 3600)} h`;
};

/** @type {(seconds: number) => string} */
export const cpuTime = (seconds) =>
  `${Math.floor(seconds / 60)}:${`${Math.floor(seconds % 60)}`.padStart(2, "0")}`;

/** @type {(ms: number, withSeconds?: boolean) => string} */
export const clock = (ms, withSeconds = true) =>
  new Date(ms).toTimeString().slice(0, withSeconds ? 8 : 5);
