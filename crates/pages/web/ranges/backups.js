/** The scheduled backups, and the times to which the cluster can be restored. */
import { el } from "./common/dom.js";
import { count } from "./common/words.js";
import { span } from "./format.js";
import { redraw } from "./parts.js";

/** A time in the form that the restore command accepts. @param {number} milliseconds */
const moment = (milliseconds) => el("code", {}, new Date(milliseconds).toISOString());

/** @param {{ from_ms: number, to_ms: number }} period */
const period = ({ from_ms: from, to_ms: to }) => el("div", {}, moment(from), ...(from === to ? [] : [" to ", moment(to)]));

/** @param {string} name @param {(Node | string)[]} value */
const fact = (name, ...value) => [el("dt", { class: "muted" }, name), el("dd", {}, ...value)];

/** @param {import("./requests.js").State["backups"]} backups */
function describe({ scheduled, inventory }) {
  if (!scheduled) return el("p", { class: "muted" }, "No responding store has scheduled backups. To enable them, start all stores with ", el("code", {}, "--backup-to"), ".");
  if (!inventory) return el("p", { class: "muted" }, "The restorable time range is unknown until the placement leader can list the backup destination.");
  const { destination, interval_ms: interval, latest_ms: latest, restorable } = inventory;
  return el("dl", {},
    ...fact("Restorable", ...(restorable.length ? restorable.toReversed().map(period) : ["Nothing yet"])),
    ...fact("Latest backup", latest === null ? "None" : moment(latest)),
    ...fact("Schedule", `Every ${span(interval / 1000)}, ${count(inventory.count, "backup")} stored`),
    ...fact("Destination", el("code", {}, destination)));
}

export function createBackups() {
  const card = el("div", { class: "surface backups" });
  return {
    element: el("section", {}, el("h2", {}, "Backups"), card),
    /** @param {import("./requests.js").State} state */
    update({ backups }) {
      redraw(card, backups, () => [describe(backups)]);
    },
  };
}
