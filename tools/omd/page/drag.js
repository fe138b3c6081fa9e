// SPDX-License-Identifier: GPL-2.0-only
// Controls chips with the pointer and the keyboard. Pointer events also cover touch screens, where
// HTML drag and drop is unreliable.

import { perform } from "./api.js";
import { labelChip, view } from "./cards.js";
import { chooseTarget, showProcess } from "./dialogs.js";
import { byId, capitalize, decimal, setText } from "./dom.js";
import { migrate, model, obstacle, placeOf } from "./model.js";

/** @typedef {import("./model.js").Process} Process */

/** The distance in pixels at which a press becomes a drag. */
const THRESHOLD = 6;
/** The height in pixels of the window edges at which a drag scrolls. */
const EDGE = 50;
/** The time in milliseconds for which a click waits to become a double click. */
const DOUBLE_CLICK = 400;

/** @type {(event: Event) => [HTMLElement, Process] | undefined} */
const chipOf = ({ target }) => {
  const chip = target instanceof Element ? target.closest(".chip") : null;
  const process = model.processes.get(chip?.getAttribute("data-key") ?? "");
  return chip instanceof HTMLElement && process ? [chip, process] : undefined;
};

/**
 * Marks each card as a likely or an unlikely target. `best` is the balancer's choice.
 * @type {(process: Process, why?: {best: ?number, best_cost: ?number}) => void}
 */
const markTargets = (process, why) => {
  for (const card of byId("nodes").children) {
    const node = model.nodes.get(Number(card.getAttribute("data-node")));
    if (!node || node.id === placeOf(process) || !card.lastElementChild) continue;
    const reason = obstacle(process, node);
    const cost = why?.best !== null && (why?.best || process.home) === node.id && why?.best_cost;
    const offer = node.id === process.home ? "Drop to send home" : "Drop to migrate";
    card.classList.add(reason ? "refuses" : "accepts");
    const advice = cost ? ` · best alternative, cost ${decimal(cost)}` : "";
    setText(card.lastElementChild, reason ? capitalize(reason) : offer + advice);
  }
};

/**
 * Follows one press of the pointer on a chip. `dragged` is called if it ends as a drag.
 * @type {(press: PointerEvent, chip: HTMLElement, process: Process, dragged: () => void) => void}
 */
const track = (press, chip, process, dragged) => {
  const listeners = new AbortController();
  const options = { signal: listeners.signal };
  const ghost = /** @type {HTMLElement} */ (chip.cloneNode(true));
  let pointer = press;
  /** @type {Element | undefined} */
  let over;

  const hover = () => {
    over?.classList.remove("over");
    // The topmost element can be a chip that is on its way to another card.
    const stack = document.elementsFromPoint(pointer.clientX, pointer.clientY);
    over = stack.find((it) => it.matches(".node"));
    over?.classList.add("over");
  };
  const scroll = () => {
    if (listeners.signal.aborted) return;
    const step = Math.min(pointer.clientY - EDGE, 0) +
      Math.max(pointer.clientY + EDGE - innerHeight, 0);
    if (step !== 0) {
      scrollBy(0, step / 3);
      hover();
    }
    requestAnimationFrame(scroll);
  };
  const lift = () => {
    view.isDragging = true;
    labelChip(ghost, process);
    ghost.classList.add("ghost");
    ghost.removeAttribute("data-key");
    chip.classList.add("lifted");
    document.body.classList.add("dragging");
    document.body.append(ghost);
    markTargets(process);
    scroll();
    // The cost is only a hint, so a failure is ignored.
    perform(`processes/${process.pid}/why?home=${process.home}`)
      .then(({ why }) => listeners.signal.aborted || markTargets(process, why), () => null);
  };
  /** @type {(isDrop: boolean) => void} */
  const end = (isDrop) => {
    listeners.abort();
    if (!view.isDragging) return;
    view.isDragging = false;
    ghost.remove();
    chip.classList.remove("lifted");
    document.body.classList.remove("dragging");
    for (const card of byId("nodes").children) card.classList.remove("accepts", "refuses", "over");
    const target = Number(over?.getAttribute("data-node") ?? placeOf(process));
    if (isDrop && target !== placeOf(process)) migrate(process, target);
    dragged();
    model.render();
  };

  addEventListener("pointermove", (event) => {
    if (event.pointerId !== press.pointerId) return;
    pointer = event;
    const distance = Math.hypot(event.clientX - press.clientX, event.clientY - press.clientY);
    if (!view.isDragging && distance < THRESHOLD) return;
    if (!view.isDragging) lift();
    ghost.style.left = `${event.clientX}px`;
    ghost.style.top = `${event.clientY}px`;
    hover();
  }, options);
  addEventListener(
    "pointerup",
    (event) => event.pointerId === press.pointerId && end(true),
    options,
  );
  addEventListener("pointercancel", () => end(false), options);
  addEventListener("keydown", (event) => event.key === "Escape" && end(false), options);
};

/** @type {(event: KeyboardEvent, chip: HTMLElement, process: Process) => void} */
const onKey = (event, chip, process) => {
  /** @type {(step: number) => void} */
  const focus = (step) => {
    const all = [...byId("nodes").querySelectorAll("button")].filter((it) => it.matches(".chip"));
    all[all.findIndex((it) => it === chip) + step]?.focus();
  };
  const key = event.ctrlKey || event.metaKey || event.altKey ? "" : event.key.toLowerCase();
  if (event.repeat && !key.startsWith("arrow")) return;
  if (key === "m") chooseTarget(process);
  else if (key === "h") migrate(process, process.home);
  else if (key === "arrowright" || key === "arrowdown") focus(1);
  else if (key === "arrowleft" || key === "arrowup") focus(-1);
  else return;
  event.preventDefault();
};

/** @type {() => void} */
export const enableChips = () => {
  const grid = byId("nodes");
  let [clickTimer, wasDrag] = [0, false];
  grid.addEventListener("pointerdown", (event) => {
    const found = chipOf(event);
    wasDrag = false;
    if (found && event.button === 0 && event.isPrimary) {
      track(event, ...found, () => (wasDrag = true));
    }
  });
  grid.addEventListener("click", (event) => {
    const process = chipOf(event)?.[1];
    // The keyboard reports a click count of 0.
    if (!process || (wasDrag && event.detail > 0)) return;
    clearTimeout(clickTimer);
    if (event.detail === 2) migrate(process, process.home);
    if (event.detail < 2) {
      clickTimer = setTimeout(showProcess, event.detail * DOUBLE_CLICK, process);
    }
  });
  grid.addEventListener("keydown", (event) => {
    const found = chipOf(event);
    if (found) onKey(event, ...found);
  });
};
