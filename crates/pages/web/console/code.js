import { el } from "./common/dom.js";

/**
 * A text in which `backticks` mean code.
 *
 * @param {string} text
 */
export function plain(text) {
  return text.split("`").map((part, place) => (place % 2 ? el("code", {}, part) : part));
}

/** The line that links to the runbook of a finding, if it has one. @param {string | undefined} page */
export function runbookLine(page) {
  if (!page) return null;
  const link = el("a", { href: `./${page.replace(/\.md\b/, ".html")}`, target: "_blank", rel: "noopener" }, page);
  return el("p", { class: "muted runbook" }, "Runbook: ", link);
}
