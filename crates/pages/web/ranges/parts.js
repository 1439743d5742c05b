/** What several parts of the page use. */
import { el, say } from "./common/dom.js";
import { openPopover } from "./common/popover.js";
import { sentence } from "./requests.js";

/** @type {WeakMap<Element, string>} */
const drawn = new WeakMap();

/**
 * Replaces the children of an element only if their data has changed, so that a selection of text stays.
 *
 * @param {Element} element
 * @param {unknown} data
 * @param {() => (Node | string)[]} draw
 */
export function redraw(element, data, draw) {
  const text = JSON.stringify(data);
  if (drawn.get(element) === text) return;
  drawn.set(element, text);
  element.replaceChildren(...draw());
}

/** The classes that give an element the colour of a store. There are five colours, and five paler ones. @param {number} id */
export function colour(id) {
  return id ? `term-${((id - 1) % 5) + 1}${(id - 1) % 10 < 5 ? "" : " pale"}` : "nobody";
}

/** A store's number with its colour. @param {number} id @param {string} [text] */
export const badge = (id, text = String(id)) => el("span", { class: `badge ${colour(id)}` }, text);

/** @param {string} label @param {HTMLElement} control */
export const labelled = (label, control) => el("label", {}, el("span", { class: "muted small" }, label), control);

/**
 * Asks before a change. The form stays open, with the reason, if the change is refused.
 *
 * @param {Element | DOMRect} anchor
 * @param {{ title: string, text: string, fields?: Node[], button: string, run: () => Promise<void> }} question
 */
export function openForm(anchor, { title, text, fields = [], button, run }) {
  const problem = el("p", { class: "problem", role: "alert" });
  const submit = el("button", { type: "submit", class: "button main" }, button);
  const form = el("form", { class: "question", onsubmit: async (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    submit.disabled = true;
    try {
      await run();
      popover.close();
    } catch (error) {
      say(problem, sentence(error));
      submit.disabled = false;
      popover.place();
    }
  } }, el("h3", {}, title), el("p", { class: "muted" }, text), ...fields, problem,
  el("div", { class: "row" }, el("button", { type: "button", class: "button", onclick: () => popover.close() }, "Cancel"), submit));
  const popover = openPopover(anchor, [form], { label: title });
}
