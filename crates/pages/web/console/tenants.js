import { el, follow, say, set } from "./common/dom.js";
import { count } from "./common/words.js";
import { exactSize, rate, sizeLike, whole } from "./format.js";
import { activity, askAll, gapNote, lastBackup, problems, reason, requestRate } from "./replicas.js";
import { createTenant } from "./tenant.js";

/**
 * The list of tenants.
 *
 * @typedef {import("./replicas.js").Tenant} Tenant
 */

const PAGE = 50;
/** Milliseconds between two questions. Each member's answer can have megabytes. */
const REFRESH = 5000;

/** The title of each column, its text, and the number by which it sorts. @type {[string, (tenant: Tenant) => string, ((tenant: Tenant) => number)?][]} */
const COLUMNS = [
  ["Name", (tenant) => tenant.name],
  ["State", (tenant) => problems(tenant)[0] ?? activity(tenant), (tenant) => (problems(tenant).length ? 2 : Number(tenant.state === "serving"))],
  ["Leader", (tenant) => tenant.leader ?? "–"],
  ["Port", (tenant) => `${tenant.port ?? "–"}`],
  ["Revision", (tenant) => whole(tenant.revision), (tenant) => tenant.revision],
  ["Size", ({ bytes, quota_bytes: quota }) => sizeLike(bytes, quota) + (quota ? ` of ${exactSize(quota)}` : ""), (tenant) => tenant.bytes],
  ["Requests/s", (tenant) => rate(requestRate(tenant)), (tenant) => tenant.recent_requests],
  ["Latest full backup", lastBackup, ({ backup }) => (backup ? Number.MAX_SAFE_INTEGER - (backup.taken_ms ?? 0) : 0)],
];

/**
 * @param {import("./main.js").Context} context
 * @param {string} name of the tenant to show instead of the list
 * @returns {import("./main.js").View}
 */
export const createTenants = (context, name) => (name ? createTenant(context, name) : createList(context));

/**
 * @param {import("./main.js").Context} context
 * @returns {import("./main.js").View}
 */
function createList({ cluster }) {
  /** @type {Tenant[]} */
  let all = [];
  /** The members that have not responded; null before the first response. @type {string[] | null} */
  let missing = null;
  let [limit, order, isReversed, isLoading] = [PAGE, 1, false, false];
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
    if (isLoading || !cluster.members().length || (missing && document.hidden)) return;
    isLoading = true;
    try {
      ({ tenants: all, missing } = await askAll(cluster, "/tenants"));
      draw();
    } catch (error) {
      all = [];
      missing = null;
      draw();
      say(summary, `Cannot list the tenants: ${reason(error)}.`);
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
    const traffic = rate(found.reduce((sum, tenant) => sum + requestRate(tenant), 0));
    if (missing) say(summary, all.length ? `${amount}, with ${traffic} requests per second in total. ${gapNote(missing)}` : "There are no tenants.");
    titles.forEach((title, place) => set(title, "aria-sort", place === order && (!!place !== isReversed ? "descending" : "ascending")));
    set(table, "hidden", !found.length);
    set(more, "hidden", found.length <= limit);
    follow(rows, known, found.slice(0, limit), (tenant) => tenant.id,
      () => el("tr", {}, el("th", { scope: "row" }, el("a")), ...COLUMNS.slice(1).map(() => el("td"))),
      (row, tenant) => {
        set(row, "data-problem", problems(tenant).length > 0);
        const link = row.children[0].children[0];
        // The name of a deleted tenant may belong to another tenant.
        set(link, "href", tenant.state === "serving" && `#/tenants/${tenant.name}`);
        COLUMNS.forEach(([, text], place) => say(place ? row.children[place] : link, text(tenant)));
      });
  }

  const timer = setInterval(load, REFRESH);
  // Right after the page has opened, the members are not known yet.
  return { element, title: "Tenants", update: () => void (missing || load()), close: () => clearInterval(timer) };
}
