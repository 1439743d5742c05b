/** The locks of transactions. Looking for them wakes every range, so the page does it once, or when it is asked to. */
import { el, say } from "./common/dom.js";
import { count, list } from "./common/words.js";
import { clock, span, time } from "./format.js";
import { getLocks, sentence } from "./requests.js";

/** With more ranges than this, the page does not look by itself. */
const RANGES_MAX = 200;

/** @param {number} milliseconds */
const age = (milliseconds) => (milliseconds < 60000 ? time(milliseconds / 1000) : span(milliseconds / 1000));

/** @param {import("./requests.js").Lock} lock */
function row(lock) {
  const key = (/** @type {string} */ text) => el("td", { class: "bound" }, el("code", { title: text }, text));
  const waiters = lock.waiters.map((waiter) => `${waiter.transaction} for ${age(waiter.waited_ms)}`).join(", ");
  return el("tr", {}, key(lock.key.text), el("td", {}, lock.kind), el("td", {}, el("code", {}, lock.transaction)), key(lock.primary.text),
    el("td", {}, age(lock.age_ms)), el("td", { class: lock.state === "expired" && "problem" }, lock.state), el("td", {}, waiters));
}

export function createLocks() {
  let asked = false;
  const summary = el("p", { class: "muted space", role: "status" }, "Scanning for locks queries every range.");
  const button = el("button", { type: "button", class: "button", onclick: look }, "Scan for locks");
  const body = el("tbody");
  const titles = ["Key", "Type", "Transaction", "Primary key", "Age", "State", "Waiters"].map((title) => el("th", { scope: "col" }, title));
  const table = el("div", { class: "surface scrolls", hidden: true, tabindex: 0 }, el("table", { class: "locks" }, el("thead", {}, el("tr", {}, ...titles)), body));

  async function look() {
    asked = true;
    button.disabled = true;
    try {
      const { locks, more, silent_stores: silent } = await getLocks();
      const found = locks.length ? `${more ? "More than " : ""}${count(locks.length, "lock")}` : "No locks";
      const missing = silent.length ? ` Waiters are not shown for store ${list(silent.map(String))}, which did not respond.` : "";
      say(summary, `${found} at ${clock(new Date())}.${missing}`);
      if (locks.length) summary.append(" ", el("code", {}, "kontiki ranges unlock"), " ends a transaction and releases its locks.");
      body.replaceChildren(...locks.map(row));
      table.hidden = !locks.length;
    } catch (error) {
      say(summary, sentence(error));
      table.hidden = true;
    }
    button.disabled = false;
  }

  return {
    element: el("section", {}, el("h2", {}, "Locks"), el("div", { class: "row filters" }, summary, button), table),
    /** @param {import("./requests.js").State} state */
    update(state) {
      if (!asked && state.healthy && state.range_count <= RANGES_MAX) look();
    },
  };
}
