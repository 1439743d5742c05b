import { el, say, set } from "./common/dom.js";
import { hex, rate, size, span, time, whole } from "./format.js";
import { average, within } from "./metrics.js";

/**
 * The members beside each other, one column for each.
 *
 * @typedef {import("./cluster.js").Member} Member
 * @typedef {{ member: Member, leader: Member | null, behind: number | null }} Cell
 */

/** @type {[title: string, help: string, value: (cell: Cell) => string | null][]} */
const ROWS = [
  ["Entries behind the leader", "Log entries that the leader has committed and this member has not applied.", ({ behind }) =>
    behind === null ? null : whole(behind)],
  ["WAL fsync, average", "Average time to write and fsync the write-ahead log since the member started. Every write waits for an fsync.", ({ member }) =>
    member.figures && time(average(member.figures.sync))],
  ["WAL fsync, p99", "99th percentile of the time to write and fsync the write-ahead log.", ({ member }) =>
    member.figures && time(within(member.figures.sync, 0.99))],
  ["Checkpoint, average", "Average time to write a checkpoint of the state to disk.", ({ member }) =>
    member.figures && time(average(member.figures.checkpoint))],
  ["Round trip to leader", "Average round-trip time between this member and the leader.", ({ member, leader }) => {
    const peer = leader && member.figures?.peers.get(hex(leader.id));
    return peer ? time(average(peer.trip)) : null;
  }],
  ["Leader changes", "Number of leader changes that this member has seen since it started.", ({ member }) =>
    member.figures && whole(member.figures.elections)],
  ["Watches", "Open watches, and how many of them are lagging.", ({ member }) => {
    const { watches = 0, slowWatches = 0 } = member.figures ?? {};
    return member.figures && `${whole(watches)}${slowWatches ? ` (${whole(slowWatches)} lagging)` : ""}`;
  }],
  ["Reads", "Reads per second served by this member.", ({ member }) => {
    const recent = member.figures?.recent;
    return recent ? `${rate(recent.reads / recent.seconds)} /s` : null;
  }],
  ["Data", "Size of the state on disk and in memory.", ({ member }) => member.status && size(member.status.size)],
  ["Latest backup", "Age of the newest verified full backup that this member knows of.", ({ member }) => {
    const backups = member.figures?.backups;
    if (!backups?.isScheduled) return backups ? "Not scheduled" : null;
    return backups.latest ? `${span(Date.now() / 1000 - backups.latest, 1)} ago, ${backups.isEncrypted ? "encrypted" : "not encrypted"}` : null;
  }],
  ["Memory", "Resident memory of the process.", ({ member }) => (member.figures?.memory ? size(member.figures.memory) : null)],
  ["Uptime", "Time since the process started.", ({ member }) =>
    member.figures?.started ? span(Date.now() / 1000 - member.figures.started, 1) : null],
];

/** @param {"all" | "open" | "led" | "leaderless" | "troubled" | "full" | "moving"} name */
const counted = (name) => (/** @type {Cell} */ { member }) => (member.figures?.tenants ? whole(member.figures.tenants[name]) : null);

/** @type {typeof ROWS} */
export const TENANT_ROWS = [
  ["Tenants", "Number of tenants, excluding the default tenant.", counted("all")],
  ["Open", "Tenants that are active on this member. The others are dormant.", counted("open")],
  ["Leader of", "Tenants for which this member is the leader.", counted("led")],
  ["Without a leader", "Tenants for which this member cannot reach a leader.", counted("leaderless")],
  ["Not served", "Tenants whose replica on this member is corrupt or has stopped.", counted("troubled")],
  ["Full", "Tenants that have reached their quota and are rejecting writes.", counted("full")],
  ["Moving", "Tenants that are not yet replicated to every member of the cluster.", counted("moving")],
  ["Data", "Total size of all tenants.", ({ member }) => (member.figures?.tenants ? size(member.figures.tenants.bytes) : null)],
  ["WAL fsync, p99", "99th percentile of the time to write and fsync the write-ahead log that the tenants share.", ({ member }) =>
    (member.figures?.tenants ? time(within(member.figures.tenants.sync, 0.99)) : null)],
  ["Busiest on this member", "The tenant with the most requests on this member in the last few seconds.", ({ member }) => member.figures?.tenants?.busiest ?? null],
  ["Largest", "The tenant with the most data.", ({ member }) => member.figures?.tenants?.largest ?? null],
];

/** @param {import("./cluster.js").Cluster} cluster */
export function createNumbers(cluster, rows = ROWS, label = "Member statistics") {
  const table = el("table", { class: "numbers" });
  const element = el("div", { class: "scrolls surface", tabindex: 0, role: "region", "aria-label": label }, table);
  let shown = "";
  /** @type {HTMLElement[][]} */
  let cells = [];

  /** @param {Member[]} members */
  function build(members) {
    cells = rows.map(() => members.map(() => el("td")));
    const heads = members.map((member) => el("th", { scope: "col" }, el("a", { href: `#/member/${member.id}` }, member.name || "Not started")));
    table.replaceChildren(
      el("thead", {}, el("tr", {}, el("td"), ...heads)),
      el("tbody", {}, ...rows.map(([title, help], row) => el("tr", {}, el("th", { scope: "row", title: help }, title), ...cells[row]))));
  }

  function update() {
    const members = cluster.members();
    const names = members.map((member) => member.id + member.name).join();
    if (names !== shown) build(members);
    shown = names;
    const leader = cluster.leader();
    rows.forEach(([, , value], row) => members.forEach((member, column) => {
      const text = value({ member, leader, behind: cluster.behind(member) });
      say(cells[row][column], text || "–");
      set(cells[row][column], "data-nothing", !text);
    }));
  }

  return { element, update };
}
