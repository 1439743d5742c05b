import { el, follow, say, set } from "./common/dom.js";
import { icon } from "./common/icons.js";
import { runbookLine } from "./code.js";
import { exactSize, rate, size, sizeLike, span, whole } from "./format.js";
import { activity, askAll, gapNote, lastBackup, nameOf, problems, quotaUsed, reason, requestRate } from "./replicas.js";

/**
 * Everything that is known about one tenant. Looking at a dormant tenant does not wake it.
 *
 * @typedef {import("./replicas.js").Tenant} Tenant
 * @typedef {import("./replicas.js").Replica} Replica
 */

/** @type {[title: string, text: (replica: Replica) => string][]} */
const COLUMNS = [
  ["State", (replica) => (replica.trouble ? "Not served" : activity(replica))],
  ["Leader seen", (replica) => replica.leader ?? "None"],
  ["Revision", (replica) => whole(replica.revision)],
  ["Size", (replica) => size(replica.bytes)],
  ["Requests/s", (replica) => rate(requestRate(replica))],
  ["Throttled", (replica) => whole(replica.delayed_requests)],
];

/** @param {number} milliseconds */
const moment = (milliseconds) => new Date(milliseconds).toLocaleString("en-GB");

/**
 * @param {import("./main.js").Context} context
 * @param {string} name as it is in the address
 * @returns {import("./main.js").View}
 */
export function createTenant({ cluster }, name) {
  const isValid = /^[a-z0-9-]+$/.test(name);
  const status = el("p", { class: "muted", role: "status" }, isValid ? "Loading …" : "This is not a valid tenant name.");
  const findings = el("ul", { class: "findings" });
  const attention = el("section", { hidden: true, "aria-label": "Problems" }, findings, runbookLine("docs/etcd/tenants.md"));
  const used = el("meter", { min: 0, max: 1, high: 0.8, optimum: 0, "aria-label": "Quota used" });
  const facts = el("div", { class: "facts" });
  const rows = el("tbody");
  const content = el("div", { class: "tenant-content", hidden: true }, attention, facts,
    el("h2", {}, "Replicas"),
    el("div", { class: "scrolls surface", tabindex: 0, role: "region", "aria-label": "Replicas" },
      el("table", { class: "tenants" },
        el("thead", {}, el("tr", {}, ...["Member", ...COLUMNS.map(([title]) => title)].map((title) => el("th", { scope: "col" }, title)))), rows)),
    el("p", { class: "muted small" }, "To read this tenant's keys, use ", el("code", {}, `kontiki ctl --tenant ${name}`), "."));
  const element = el("div", { class: "tenant-view" },
    el("p", {}, el("a", { href: "#/tenants" }, "All tenants")), el("h1", {}, `Tenant ${name}`), status, content);
  /** @type {Record<"findings" | "groups" | "rows", Map<string | number, Element>>} */
  const known = { findings: new Map(), groups: new Map(), rows: new Map() };
  let isLoading = false;

  async function load() {
    // Right after the page has opened, the members are not known yet.
    if (isLoading || !isValid || !cluster.members().length) return;
    isLoading = true;
    try {
      const { tenants: [tenant], missing } = await askAll(cluster, `/tenants/${name}`);
      draw(tenant);
      say(status, gapNote(missing));
      set(content, "hidden", false);
    } catch (error) {
      say(status, `Cannot show the tenant: ${reason(error)}.`);
      set(content, "hidden", true);
    }
    isLoading = false;
  }

  /** Elements are kept, so that an update does not clear the text that somebody is selecting. @param {Tenant} tenant */
  function draw(tenant) {
    const found = problems(tenant);
    set(attention, "hidden", !found.length);
    follow(findings, known.findings, found, (text) => text, (text) =>
      el("li", { "data-weight": "problem" }, icon("warning"), el("p", { class: "what" }, text)));
    set(used, "value", quotaUsed(tenant));
    set(used, "hidden", !tenant.quota_bytes);
    follow(facts, known.groups, describe(tenant), ([title, pairs]) => `${title} ${pairs.map(([what]) => what)}`,
      ([title, pairs]) => el("section", { class: "surface" }, el("h2", {}, title),
        el("dl", {}, ...pairs.flatMap(([what]) => [el("dt", {}, what), el("dd")])), title === "Data" && used),
      (section, [, pairs]) => section.querySelectorAll("dd").forEach((value, place) => say(value, pairs[place][1])));
    follow(rows, known.rows, cluster.members(), (member) => member.id,
      (member) => el("tr", {}, el("th", { scope: "row" }, el("a", { href: `#/member/${member.id}` }, nameOf(member))), ...COLUMNS.map(() => el("td"))),
      (row, member) => {
        const replica = tenant.replicas.get(nameOf(member));
        set(row, "data-problem", !replica || !!replica.trouble);
        COLUMNS.forEach(([, text], place) => say(row.children[place + 1], replica ? text(replica) : place ? "–" : "No response"));
      });
  }

  return { element, title: `Tenant ${name}`, update: load };
}

/** @param {Tenant} tenant @returns {import("./member.js").Group[]} */
function describe(tenant) {
  const { limits, endpoints, quota_bytes: quota } = tenant;
  const limit = (/** @type {number} */ most, /** @type {(most: number) => string} */ show) => (most ? show(most) : "no limit");
  const urls = (/** @type {string[] | undefined} */ found) => found?.join(", ") || "–";
  return [["Status", [
    ["State", activity(tenant)],
    ["Leader", tenant.leader ?? "none"],
    ["ID", tenant.id],
    ["Created", moment(tenant.created_ms)],
  ]], ["Data", [
    ["Revision", whole(tenant.revision)],
    ["Size", sizeLike(tenant.bytes, quota)],
    ["Quota", quota ? `${exactSize(quota)} (${Math.floor(100 * quotaUsed(tenant))}% used)` : "none"],
  ]], ["Traffic on all members", [
    ["Requests", `${rate(requestRate(tenant))} per second`],
    ["Throttled", `${whole(tenant.delayed_requests)} since the members started`],
  ]], ["Backups", backups(tenant)], ["Limits per member", [
    ["Requests", limit(limits.requests_per_second, (most) => `${whole(most)} per second`)],
    ["Bandwidth", limit(limits.bytes_per_second, (most) => `${exactSize(most)} per second`)],
    ["CPU", limit(limits.cpu_percent, (most) => `${most}% of one core`)],
    ["Watches", limit(limits.watches, whole)],
  ]], ["Access", [
    ["Port", `${tenant.port ?? "none"}`],
    ["By port", urls(endpoints?.by_port)],
    ["By host name", urls(endpoints?.by_name)],
    ["By certificate", urls(endpoints?.by_certificate)],
    ["Common name", tenant.certificate ?? "–"],
    ["Bound names", tenant.certificate_names?.join(", ") || "none"],
    ["Admits", tenant.admits.join(", ") || "no other tenant"],
  ]]];
}

/** @param {Tenant} tenant @returns {[string, string][]} */
function backups(tenant) {
  const { backup, backupInterval } = tenant;
  if (!backupInterval) return [["Schedule", "none (--backup-to is not set)"]];
  const lag = backup?.lag_ms ? "not yet in a full backup" : "none";
  return [
    ["Schedule", `every ${span(backupInterval / 1000)}, if the tenant has changed`],
    ["Latest full backup", backup?.taken_ms ? `${moment(backup.taken_ms)} (${lastBackup(tenant)})` : backup ? "none found" : "unknown"],
    ["Later changes", backup ? lag : "unknown"],
  ];
}
