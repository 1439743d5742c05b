import { el, say, set } from "./common/dom.js";
import { icon } from "./common/icons.js";
import { legend } from "./cells.js";
import { createClient } from "./client.js";
import { leader, memory } from "./facts.js";
import { createFlights } from "./flights.js";
import { indexLegend } from "./indexes.js";
import { createLane } from "./lane.js";
import { createLinks } from "./links.js";
import { createMeters, createOverlap } from "./majorities.js";
import { createRangeHeads } from "./ranges.js";
import { createRing } from "./ring.js";

/**
 * The client and the members as rows, with their logs below each other, and the messages in their margin or on a ring.
 *
 * @import { Message, View } from "./core.js"
 * @typedef {object} Picks
 * @property {(move: import("./moves.js").Move) => void} move
 * @property {(id: number, anchor: Element) => void} member
 * @property {(id: number, index: number, cell: Element) => void} entry
 * @property {(group: number) => void} group
 * @property {(a: number, b: number, at: DOMRect) => void} link
 * @property {(message: Message, element: Element) => void} message
 *
 * @typedef {object} Setting
 * @property {Set<import("./lessons.js").Feature>} features
 * @property {import("./moves.js").Kind | null} [wanted] in a lesson: the move that it waits for, if any
 * @property {number} [columns] in a scene: how many entries to show
 * @property {number} [first] in a scene: the oldest entry to show
 * @property {(entry: import("./core.js").Entry, view: View) => string | undefined} [label] in a scene: its own name for an entry
 */

/** The least width of a cell with its gap, in rem. Long rows and the larger type of a presented lesson get wide cells. */
const CELL = { narrow: 3.7, wide: 4.3 };
const ZOOM_STEP = 0.03;
/** The height that is reserved for parts that come and go, so that the rows keep their size. In rem. */
const RESERVED = { meters: 4.9, overlap: 6.5 };

/** The numbers of the entries, with buttons that go to older ones. @param {(by: number) => void} onscroll */
function createNumbers(onscroll) {
  const numbers = el("div", { class: "cells numbers", "aria-hidden": "true" });
  /** @param {string} label @param {"left" | "right"} picture @param {number} by */
  const button = (label, picture, by) => el("button", { type: "button", class: "page-turn", "aria-label": label, title: label, onclick: () => onscroll(by) }, icon(picture));
  const [older, newer] = [button("Older entries", "left", 1), button("Newer entries", "right", -1)];
  const label = el("div", { class: "label" }, older, newer, el("span", {}, "Index"));

  /** @param {import("./cells.js").Window} shown @param {boolean} hasOlder @param {boolean} hasNewer */
  function update({ first, count }, hasOlder, hasNewer) {
    while (numbers.childElementCount < count) numbers.append(el("span", {}));
    while (numbers.childElementCount > count) numbers.lastElementChild?.remove();
    [...numbers.children].forEach((one, place) => say(one, String(first + place)));
    for (const one of [older, newer]) set(one, "hidden", !hasOlder && !hasNewer);
    set(older, "aria-disabled", hasOlder ? null : "true");
    set(newer, "aria-disabled", hasNewer ? null : "true");
  }

  return { label, numbers, update };
}

/** @param {Picks} picks */
export function createStage(picks) {
  const [links, flights] = [createLinks(picks.link), createFlights(picks.message)];
  const [client, heads, meters, overlap] = [createClient(picks), createRangeHeads(picks), createMeters(), createOverlap()];
  const numbers = createNumbers((by) => {
    back = Math.max(0, back + by * (count - 1));
    again();
  });
  const room = el("div", { class: "middle" }, numbers.numbers, heads.element);
  const head = el("div", { class: "lane edge" }, numbers.label, room);
  const foot = el("div", { class: "lane edge" }, el("div", { class: "label" }, "On disk"), el("div", { class: "middle" }, meters.element));
  const key = el("div", {});
  const below = el("div", { class: "below" }, overlap.element, key);
  const element = el("div", { class: "stage" }, links.element, client.element, head, foot, below, flights.element);
  const ring = createRing(picks);
  const rows = el("div", { class: "rows" }, element);
  const arena = el("div", { class: "arena" }, ring.element, rows);
  /** @type {ReturnType<typeof createLane>[]} */
  let lanes = [];
  /** @type {import("./layout.js").Layout | null} */
  let layout = null;
  /** How many cells fit in a row, and how many are shown. */
  let capacity = 5;
  let count = 5;
  /** How far the reader has scrolled back from the newest entry. */
  let back = 0;
  let again = () => {};
  let shape = "";

  const resized = () => {
    layout = null;
    again();
  };
  // Drawing changes sizes again, which an observer must not do itself.
  const watcher = new ResizeObserver(() => setTimeout(resized));
  for (const part of [element, room, /** @type {HTMLElement} */ (document.getElementById("cluster"))]) watcher.observe(part);
  addEventListener("resize", resized);

  const hasWideCells = () => !!getComputedStyle(arena).getPropertyValue("--wide-cells");

  /** Makes the stage as large as the window allows. @param {Setting} setting @param {boolean} hasRanges */
  function enlarge({ features, columns = 4 }, hasRanges) {
    const cluster = arena.closest("#cluster");
    element.style.zoom = "1";
    element.style.setProperty("--air", "3px");
    arena.style.removeProperty("--room");
    if (!cluster || !getComputedStyle(arena).getPropertyValue("--fits-window")) return;
    const rem = parseFloat(getComputedStyle(document.documentElement).fontSize);
    let height = cluster.getBoundingClientRect().bottom - arena.getBoundingClientRect().top - cluster.scrollTop - 14;
    arena.style.setProperty("--room", `${height}px`);
    if (getComputedStyle(arena).flexDirection === "column") height -= ring.element.offsetHeight;
    let needed = element.offsetHeight;
    if (!foot.hidden) needed += Math.max(0, RESERVED.meters * rem - foot.offsetHeight);
    if (features.has("overlap") && !features.has("ring")) needed += Math.max(0, RESERVED.overlap * rem - below.offsetHeight);
    const buttons = Math.max(...lanes.map((lane) => lane.element.querySelectorAll(".move").length));
    const logs = hasRanges ? 32 : features.has("timers") ? 19 : features.has("terms") ? 2.4 * columns : 5.5 * columns;
    const widthAllows = rows.clientWidth / (rem * ((features.has("ring") ? 5 : 17) + logs + 4 * buttons));
    // Wide cells already have large type. Enlarging them in a small frame would clip their text.
    const readable = hasWideCells() ? Math.min(1, 16 / rem) : 16 / rem;
    let zoom = Math.max(11 / rem, Math.min(1.4, Math.max(readable, widthAllows), height / needed));
    element.style.zoom = zoom.toFixed(2);
    // Zooming in leaves less width, so text may wrap and need more height than was measured.
    while (zoom - ZOOM_STEP >= 11 / rem && element.offsetHeight * zoom > height + 4) {
      zoom -= ZOOM_STEP;
      element.style.zoom = zoom.toFixed(2);
    }
    needed = Math.max(needed, element.offsetHeight);
    element.style.setProperty("--air", `${Math.floor(Math.max(3, Math.min(18, 3 + (height / zoom - needed) / (2 * lanes.length + 3))))}px`);
  }

  function measure() {
    const middle = (/** @type {HTMLElement} */ card) => (card.parentElement?.offsetTop ?? 0) + card.offsetTop + card.offsetHeight / 2;
    const width = (lanes[0].element.querySelector(".middle")?.clientWidth ?? 0) / parseFloat(getComputedStyle(document.documentElement).fontSize);
    const isWide = width > 30 || hasWideCells();
    capacity = Math.max(3, Math.min(12, Math.floor(width / (isWide ? CELL.wide : CELL.narrow))));
    return { edge: lanes[0].element.offsetLeft, middles: [client, ...lanes].map(({ card }) => middle(card)) };
  }

  /**
   * @param {View} view
   * @param {Setting} setting
   * @param {Set<number>} [marks] members to point out
   */
  function update(view, setting, marks = new Set()) {
    again = () => update(view, setting, marks);
    const { features } = setting;
    const isPlain = view.broken === "consensus";
    const hasLogs = features.has("logs") && !features.has("timers") && !isPlain && !view.ranges;
    if (lanes.length !== view.members.length) {
      for (const lane of lanes) lane.element.remove();
      lanes = view.members.map(({ id }) => createLane(id, picks));
      foot.before(...lanes.map((lane) => lane.element));
    }
    const kinds = /** @type {const} */ (["memory", "durable", "committed", ...(view.members.some((member) => memory(member)?.log.snapshot.index) ? /** @type {const} */ (["snapshot"]) : [])]);
    const now = `${view.run} ${[...features]} ${hasLogs} ${view.broken} ${!view.violation} ${kinds}`;
    if (now !== shape) {
      [shape, layout, back] = [now, null, 0];
      key.replaceChildren(...(hasLogs && (features.has("stored") || features.has("why")) ? [legend([...kinds], features.has("indexes") ? indexLegend() : [])] : []));
    }
    const hasRing = features.has("ring");
    set(arena, "data-ring", hasRing);
    set(arena, "data-terms", features.has("terms"));
    set(ring.element, "hidden", !hasRing);
    // The rows need all of their height, and there is room below the ring.
    const home = hasRing ? ring.element : below;
    if (overlap.element.parentElement !== home) home.prepend(overlap.element);
    set(ring.element, "data-overlap", features.has("overlap"));
    for (const layer of [links, flights]) set(layer.element, "hidden", hasRing);
    set(element, "data-ranges", view.ranges);
    set(client.element, "hidden", !features.has("client"));
    set(head, "hidden", !hasLogs && !view.ranges);
    set(foot, "hidden", !hasLogs || !features.has("stored"));
    for (const part of [numbers.label, numbers.numbers]) set(part, "hidden", !hasLogs);
    set(heads.element, "hidden", !view.ranges);

    const logs = view.members.flatMap((member) => memory(member)?.log ?? []);
    const nextIndexes = features.has("indexes") ? leader(view)?.core.followers.map(({ next }) => next) ?? [] : [];
    const newest = Math.max(0, ...logs.map(({ last }) => last), ...nextIndexes);
    const capacityBefore = capacity;
    // Columns are added three at a time, so that few are empty and the cells rarely move.
    count = setting.columns ?? Math.min(capacity, Math.max(6, 3 * Math.ceil(newest / 3)));
    element.style.setProperty("--cells", String(count));
    const oldest = Math.min(newest, ...logs.map(({ entries, last }) => entries[0]?.index ?? last));
    back = Math.max(0, Math.min(back, newest - count + 1 - oldest));
    const keys = new Set(logs.flatMap(({ entries }) => entries.flatMap(({ write }) => write?.key ?? [])));
    const shown = { first: Math.max(setting.first ?? 1, newest - count + 1 - back), count, withKeys: keys.size > 1, label: setting.label, onlyTerms: features.has("terms"), isPlain };
    client.update(view, setting);
    if (view.ranges) heads.update(view, setting);
    numbers.update(shown, shown.first > Math.max(setting.first ?? 1, oldest), back > 0);
    lanes.forEach((lane, place) => lane.update(view, shown, setting, marks.has(place + 1)));
    if (!foot.hidden) meters.update(view, shown);
    overlap.update(view, hasLogs && features.has("overlap"));
    if (!layout) {
      enlarge(setting, view.ranges);
      client.scroll();
      layout = measure();
      if (capacity !== capacityBefore) return again();
    }
    if (hasRing) return ring.update(view, setting);
    links.update(view, layout, features.has("client"));
    flights.update(view, layout, features);
  }

  return { element: arena, update, client, card: (/** @type {number} */ id) => lanes[id - 1]?.card };
}
