import { el } from "./common/dom.js";

/**
 * A text in which `backticks` mean code.
 *
 * @param {string} text
 */
export function plain(text) {
  return text.split("`").map((part, place) => (place % 2 ? el("code", {}, part) : part));
}
