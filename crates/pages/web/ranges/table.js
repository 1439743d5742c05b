/** The ranges, one page at a time. The store does the search and the paging. */
import { el, follow, say, set } from "./common/dom.js";
import { icon } from "./common/icons.js";
import { openMenu } from "./changes.js";
import { size, whole } from "./format.js";
import { badge, redraw } from "./parts.js";

/**
 * @typedef {import("./requests.js").State} State
 * @typedef {import("./requests.js").Range} Range
 */

/** The titles, the classes of their columns, and the orders that they stand for. A narrow window leaves out those that are `wide`. */
const COLUMNS = [
  ["Range", "", "id"], ["From", "bound", "keys"], ["To", "bound wide"], ["Leader", "", "leader"], ["Replicas", "wide"],
  ["Size", "wide amount", "size"], ["Requests/s", "amount", "load"],
];

/** Neighbours often begin alike, so the end of a long bound stays. @param {string} text */
function shortened(text) {
  const letters = [...text];
  return letters.length > 34 ? `${letters.slice(0, 14).join("")}…${letters.slice(-18).join("")}` : text;
}

/** @param {Range} range @returns {(Node | string)[][]} */
function cells(range) {
  const bound = (/** @type {Range["start"]} */ key, /** @type {string} */ nothing) =>
    (key ? el("code", { title: key.text }, shortened(key.text)) : el("span", { class: "muted" }, nothing));
  return [
    [String(range.id)],
    [bound(range.start, "(start)"), el("span", { class: `small ${range.has_majority ? "muted" : "problem"}` }, range.state)],
    [bound(range.end, "(end)")],
    [range.leader ? badge(range.leader) : "–"],
    [[...range.voters, ...range.learners.map((id) => `${id} (learner)`)].join(", ")],
    [size(range.bytes)],
    [whole(range.requests_per_second)],
  ];
}

/** @param {import("./requests.js").Page} page */
export function createTable(page) {
  /** @type {State | null} */
  let state = null;
  let typing = 0;
  const search = el("input", { type: "search", class: "field space", "aria-label": "Search ranges", placeholder: "Key, part of a start key, or range ID",
    maxlength: 1000, autocapitalize: "off", spellcheck: "false", oninput: () => {
      clearTimeout(typing);
      typing = setTimeout(() => {
        typing = 0;
        page.show({ search: search.value, page: 0 });
      }, 200);
    } });
  const store = el("select", { class: "field", "aria-label": "Store", onchange: () => page.show({ store: Number(store.value) || null, page: 0 }) });
  const turn = (/** @type {"left" | "right"} */ side, /** @type {string} */ label, /** @type {number} */ by) =>
    el("button", { type: "button", class: "button icon", "aria-label": label, onclick: () => page.show({ page: Math.max(0, page.query.page + by) }) }, icon(side));
  const [previous, next] = [turn("left", "Previous page", -1), turn("right", "Next page", 1)];
  const position = el("span", { class: "muted small position" });
  const body = el("tbody");
  /** @type {Map<string | number, HTMLTableRowElement>} */
  const known = new Map();

  /** @param {Range} first */
  function createRow({ id }) {
    const button = el("button", { type: "button", class: "button quiet icon", id: `range-${id}`, "aria-label": `Change range ${id}`, onclick: () => {
      const range = state?.table.ranges.find((one) => one.id === id);
      if (state && range) openMenu(button, page, state, range);
    } }, icon("more"));
    return el("tr", {}, ...COLUMNS.map(([, kind]) => el("td", { class: kind })), el("td", { class: "change" }, button));
  }

  /** @param {State} newest */
  function update(newest) {
    state = newest;
    const { found, page_size: pageSize, ranges } = state.table;
    const first = state.table.page * pageSize;
    if (!typing && search.value !== page.query.search) search.value = page.query.search;
    const ids = state.stores.map((one) => one.id);
    redraw(store, ids, () => [el("option", { value: "" }, "All stores"), ...ids.map((id) => el("option", { value: id }, `Store ${id}`))]);
    if (store.value !== String(page.query.store ?? "")) store.value = String(page.query.store ?? "");
    say(position, found ? `${whole(first + 1)}–${whole(first + ranges.length)} of ${whole(found)}` : "No ranges found");
    COLUMNS.forEach(([, , sort], column) =>
      set(titles[column], "aria-sort", sort === page.query.sort && (["size", "load"].includes(sort) ? "descending" : "ascending")));
    set(previous, "disabled", first === 0);
    set(next, "disabled", first + pageSize >= found);
    follow(body, known, ranges, (range) => range.id, createRow, (row, range) => {
      cells(range).forEach((content, column) =>
        redraw(row.cells[column], content.map((part) => (typeof part === "string" ? part : part.textContent)), () => content));
    });
  }

  const titles = COLUMNS.map(([title, kind, sort]) => el("th", { scope: "col", class: kind },
    sort ? el("button", { type: "button", class: "sorts", onclick: () => page.show({ sort, page: 0 }) }, title) : title));
  const head = el("thead", {}, el("tr", {}, ...titles, el("th", { class: "change" }, el("span", { class: "for-readers" }, "Change"))));
  return {
    element: el("section", {}, el("h2", {}, "Ranges"), el("div", { class: "row filters" }, search, store, el("div", { class: "row" }, position, previous, next)),
      el("div", { class: "surface scrolls" }, el("table", { class: "ranges" }, head, body))),
    update,
  };
}
