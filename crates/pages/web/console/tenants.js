import { el, follow, say, set } from "./common/dom.js";
import { count } from "./common/words.js";
import { ApiError, get } from "./api.js";
import { exactSize, size, whole } from "./format.js";

/**
 * The tenants, as one member has them.
 *
 * @typedef {object} Tenant
 * @property {string} id
 * @property {string} name
 * @property {"serving" | "restoring" | "deleted"} state
 * @property {number | null} until_ms
 * @property {string | null} leader
 * @property {string | null} trouble
 * @property {string | null} backup_trouble
 * @property {boolean} full
 * @property {boolean} moving
 * @property {boolean} open
 * @property {number} revision
 * @property {number} bytes
 * @property {number} recent_requests
 * @property {number} quota_bytes
 * @property {number | null} port
 */

const PAGE = 50;
/** Milliseconds between two questions. The answer can have megabytes. */
const REFRESH = 5000;

/** Why a tenant needs somebody, if it does. @param {Tenant} tenant */
function problem({ state, trouble, backup_trouble, leader, full }) {
  if (state !== "serving") return null;
  if (trouble) return `Not served by this member: ${trouble}`;
  if (!leader) return "No leader";
  return full ? "Full: rejecting writes" : backup_trouble && `Backup failed: ${backup_trouble}`;
}

/** @param {Tenant} tenant */
function condition(tenant) {
  if (tenant.state === "deleted") return `Deleted, kept until ${new Date(tenant.until_ms ?? 0).toLocaleString("en-GB")}`;
  if (tenant.state === "restoring") return "Being restored";
  return problem(tenant) ?? (tenant.moving ? "Moving" : tenant.open ? "Open" : "Dormant");
}

/** The title of each column, its text, and the number by which it sorts. @type {[string, (tenant: Tenant) => string, ((tenant: Tenant) => number)?][]} */
const COLUMNS = [
  ["Name", (tenant) => tenant.name],
  ["State", condition, (tenant) => (problem(tenant) ? 2 : Number(tenant.state === "serving"))],
  ["Leader", (tenant) => tenant.leader ?? "–"],
  ["Port", (tenant) => `${tenant.port ?? "–"}`],
  ["Revision", (tenant) => whole(tenant.revision), (tenant) => tenant.revision],
  ["Size", ({ bytes, quota_bytes: quota }) => size(bytes) + (quota ? ` of ${exactSize(quota)}` : ""), (tenant) => tenant.bytes],
  ["Requests (last 10 s)", (tenant) => whole(tenant.recent_requests), (tenant) => tenant.recent_requests],
];

/**
 * @param {import("./main.js").Context} context
 * @returns {import("./main.js").View}
 */
export function createTenants({ cluster }) {
  /** @type {Tenant[]} */
  let all = [];
  let [limit, order, isReversed, isLoading, source] = [PAGE, 1, false, false, ""];
  /** @type {Map<string | number, Element>} */
  const known = new Map();

  const summary = el("p", { class: "muted", role: "status" }, "Loading …");
  const field = el("input", { class: "field", type: "search", spellcheck: "false", autocapitalize: "none", placeholder: "Name contains …", "aria-label": "Name contains", oninput: draw });
  const titles = COLUMNS.map(([title, , rank], place) => el("th", { scope: "col" },
    rank || place === 0 ? el("button", { type: "button", onclick: () => { [order, isReversed] = [place, order === place && !isReversed]; draw(); } }, title) : title));
  const rows = el("tbody");
  const table = el("div", { class: "scrolls surface", tabindex: 0, role: "region", "aria-label": "Tenants", hidden: true },
    el("table", { class: "tenants" }, el("thead", {}, el("tr", {}, ...titles)), rows));
  const more = el("button", { type: "button", class: "button", hidden: true, onclick: () => { limit += PAGE; draw(); } }, "Show more");
  const element = el("div", { class: "tenants-view" }, el("h1", {}, "Tenants"), summary, field, table, more,
    el("p", { class: "muted small" }, "The Keys and Leases pages show the default tenant. For other tenants, use ", el("code", {}, "kontiki ctl --tenant NAME"), "."));

  async function load() {
    if (isLoading) return;
    isLoading = true;
    try {
      const [address = ""] = cluster.addresses();
      all = (await get(address, "/tenants", 10000)).tenants;
      source = cluster.members().find((member) => member.address === address)?.name ?? "a member";
      draw();
    } catch (error) {
      const isDenied = error instanceof ApiError && error.kind === "denied";
      all = [];
      draw();
      say(summary, `Cannot list the tenants: ${isDenied ? "the root role is required" : /** @type {Error} */ (error).message}.`);
    }
    isLoading = false;
  }

  function draw() {
    const [rank = () => 0, wanted] = [COLUMNS[order][2], field.value.trim().toLowerCase()];
    const found = all.filter((tenant) => tenant.name.includes(wanted))
      .sort((one, other) => rank(other) - rank(one) || one.name.localeCompare(other.name, "en", { numeric: true }));
    if (isReversed) found.reverse();
    const deleted = all.filter((tenant) => tenant.state === "deleted").length;
    const total = count(all.length - deleted, "tenant") + (deleted ? ` and ${whole(deleted)} deleted` : "");
    const amount = wanted ? `${whole(found.length)} found among ${total}` : total;
    if (source) say(summary, all.length ? `${amount}, as reported by ${source}.` : "There are no tenants.");
    titles.forEach((title, place) => set(title, "aria-sort", place === order && (!!place !== isReversed ? "descending" : "ascending")));
    set(table, "hidden", !found.length);
    set(more, "hidden", found.length <= limit);
    follow(rows, known, found.slice(0, limit), (tenant) => tenant.id,
      () => el("tr", {}, el("th", { scope: "row" }), ...COLUMNS.slice(1).map(() => el("td"))),
      (row, tenant) => {
        set(row, "data-problem", !!problem(tenant));
        COLUMNS.forEach(([, text], place) => say(row.children[place], text(tenant)));
      });
  }

  const timer = setInterval(load, REFRESH);
  // Right after the page has opened, the members are not known yet.
  return { element, title: "Tenants", update: () => void (source || load()), close: () => clearInterval(timer) };
}
