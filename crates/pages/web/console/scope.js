import { el } from "./common/dom.js";

/**
 * Says that a part of a page covers only the default tenant. It is visible only in a cluster that has other tenants.
 *
 * @param {string} subject the beginning of the sentence
 */
export const scopeNote = (subject) =>
  el("p", { class: "scope muted small" }, `${subject} only the default tenant. See also `, el("a", { href: "#/tenants" }, "the other tenants"), ".");
