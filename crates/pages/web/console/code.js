import { el } from "./common/dom.js";

/**
 * A text in which `backticks` mean code.
 *
 * @param {string} text
 */
export function plain(text) {
  return text.split("`").map((part, place) => (place % 2 ? el("code", {}, part) : part));
}

/** The line that names the runbook of a finding, if it has one. @param {string | undefined} page */
export const runbookLine = (page) => (page ? el("p", { class: "muted runbook" }, "Runbook: ", el("code", {}, page)) : null);
