/** The forms that split, merge and move a range, and give it another leader. */
import { el } from "./common/dom.js";
import { openPopover } from "./common/popover.js";
import { labelled, openForm } from "./parts.js";

/**
 * @typedef {import("./requests.js").Page} Page
 * @typedef {import("./requests.js").State} State
 * @typedef {import("./requests.js").Range} Range
 * @typedef {Parameters<typeof openForm>[1]} Question
 */

/** @param {number[]} ids */
const chooseStore = (ids) => el("select", { class: "field" }, ...ids.map((id) => el("option", { value: id }, `Store ${id}`)));

/** @param {Page} page @param {State} state @param {Range} range @returns {Question} */
function split(page, state, range) {
  /** @type {{ text: string, form: unknown, mark?: string }[]} */
  const forms = [
    { text: "No keyspace", form: "encoded" },
    { text: "API version 1 raw key", form: "plain", mark: "[plain] " },
    ...state.keyspaces.flatMap(({ name }) => [
      { text: `${name}, raw`, form: { raw: name }, mark: `[${name} raw] ` },
      { text: `${name}, transactional`, form: { txn: name }, mark: `[${name} txn] ` },
    ]),
  ];
  const near = (range.start ?? range.end)?.text ?? "";
  const kind = el("select", { class: "field" }, ...forms.map(({ text, mark }) => el("option", { selected: Boolean(mark && near.startsWith(mark)) }, text)));
  const key = el("input", { class: "field", required: true, autocapitalize: "off", spellcheck: "false" });
  const hex = el("input", { type: "checkbox" });
  return {
    title: `Split range ${range.id}`,
    text: "The new range starts at this key. Split at an API version 1 raw key only if the cluster has no other kinds of clients.",
    fields: [labelled("Key", key), labelled("Key type", kind), el("label", { class: "row" }, hex, "The key is hexadecimal")],
    button: "Split",
    run: () => page.change({ action: "split", range: range.id, key: key.value, hex: hex.checked, form: forms[kind.selectedIndex].form },
      `Range ${range.id} was split.`),
  };
}

/** @param {Page} page @param {Range} range @returns {Question | null} */
function merge(page, range) {
  return range.start && {
    title: `Merge range ${range.id}`,
    text: "The preceding range takes over this range's keys. Only small ranges can be merged.",
    button: "Merge",
    run: () => page.change({ action: "merge", range: range.id }, `Range ${range.id} is being merged.`),
  };
}

/** @param {Page} page @param {State} state @param {Range} range @returns {Question | null} */
function move(page, state, range) {
  const free = state.stores.filter((store) => store.state === "up" && !range.voters.includes(store.id));
  if (!free.length) return null;
  const [from, to] = [chooseStore(range.voters), chooseStore(free.map((store) => store.id))];
  return {
    title: `Move a replica of range ${range.id}`,
    text: "The old replica is removed once the new replica has caught up. While balancing is on, the replica may be moved again.",
    fields: [labelled("From", from), labelled("To", to)],
    button: "Move",
    run: () => page.change({ action: "move", range: range.id, from: Number(from.value), to: Number(to.value) },
      `Range ${range.id} is moving to store ${to.value}.`),
  };
}

/** @param {Page} page @param {Range} range @returns {Question | null} */
function lead(page, range) {
  const others = range.voters.filter((id) => id !== range.leader);
  if (!others.length) return null;
  const store = chooseStore(others);
  return {
    title: `Transfer leadership of range ${range.id}`,
    text: "While balancing is on, the leader may change again.",
    fields: [labelled("New leader", store)],
    button: "Transfer",
    run: () => page.change({ action: "lead", range: range.id, store: Number(store.value) }, `Transferring leadership of range ${range.id} to store ${store.value}.`),
  };
}

/** @param {Element} anchor @param {Page} page @param {State} state @param {Range} range */
export function openMenu(anchor, page, state, range) {
  /** @type {[string, Question | null][]} */
  const entries = [
    ["Split…", split(page, state, range)],
    ["Merge into the preceding range…", merge(page, range)],
    ["Move a replica…", move(page, state, range)],
    ["Transfer leadership…", lead(page, range)],
  ];
  const buttons = entries.map(([text, question]) => el("button", { type: "button", class: "button quiet", disabled: !question, onclick: () => {
    menu.close();
    if (anchor instanceof HTMLElement) anchor.focus(); // the form gives the focus back to this
    if (question) openForm(anchor, question);
  } }, text));
  const menu = openPopover(anchor, buttons, { label: `Change range ${range.id}`, kind: "menu" });
}
