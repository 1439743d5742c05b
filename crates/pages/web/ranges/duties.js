/** The background duties: when each last made progress, and when it is due. The findings explain those that are overdue. */
import { el } from "./common/dom.js";
import { list } from "./common/words.js";
import { span } from "./format.js";
import { redraw } from "./parts.js";

/** @type {Record<string, string>} */
const TITLES = {
  certificates: "Certificate renewal",
  "re-replication": "Re-replication",
  "resolved-timestamp": "Resolved timestamp",
  backup: "Scheduled backup",
  "change-log": "Change log",
  "garbage-collection": "Garbage collection",
  compaction: "Compaction",
  scrub: "Scrub",
};

/** A time relative to now. @param {number | null} milliseconds negative for the past */
function relative(milliseconds) {
  if (milliseconds === null) return "–";
  if (Math.abs(milliseconds) < 2000) return "just now";
  return milliseconds < 0 ? `${span(-milliseconds / 1000)} ago` : `in ${span(milliseconds / 1000)}`;
}

/** @param {import("./requests.js").Duty} duty */
function state(duty) {
  if (duty.overdue) return `overdue on ${duty.overdue_on.length > 1 ? "stores" : "store"} ${list(duty.overdue_on.map(String))}`;
  return duty.due_in_ms === null ? "not running" : "on time";
}

/** @param {import("./requests.js").Duty} duty */
const row = (duty) => el("tr", {},
  el("td", {}, TITLES[duty.duty] ?? duty.duty),
  el("td", { class: duty.overdue && "problem" }, state(duty)),
  el("td", {}, relative(duty.since_progress_ms === null ? null : -duty.since_progress_ms)),
  el("td", {}, relative(duty.due_in_ms)));

export function createDuties() {
  const body = el("tbody");
  const titles = ["Duty", "State", "Last progress", "Deadline"].map((title) => el("th", { scope: "col" }, title));
  const table = el("table", { class: "duties" }, el("thead", {}, el("tr", {}, ...titles)), body);
  return {
    element: el("section", {}, el("h2", {}, "Background duties"), el("div", { class: "surface scrolls", tabindex: 0 }, table)),
    /** @param {import("./requests.js").State} cluster */
    update({ duties }) {
      redraw(body, duties, () => duties.map(row));
    },
  };
}
