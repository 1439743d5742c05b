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
  ["Log writes, on average", "Average time to write and sync the log since the member was started. Each write waits for it.", ({ member }) =>
    member.figures && time(average(member.figures.sync))],
  ["Log writes, 99 % within", "The time within which 99 of 100 of these writes were done.", ({ member }) =>
    member.figures && time(within(member.figures.sync, 0.99))],
  ["Checkpoints, on average", "Average time to save the state.", ({ member }) =>
    member.figures && time(average(member.figures.checkpoint))],
  ["Round trip to leader", "Average time of a message to the leader and back.", ({ member, leader }) => {
    const peer = leader && member.figures?.peers.get(hex(leader.id));
    return peer ? time(average(peer.trip)) : null;
  }],
  ["Elections", "How often this member has seen a new leader since it was started.", ({ member }) =>
    member.figures && whole(member.figures.elections)],
  ["Watches", "Open watches, and how many of them are behind.", ({ member }) => {
    const { watches = 0, slowWatches = 0 } = member.figures ?? {};
    return member.figures && `${whole(watches)}${slowWatches ? ` (${whole(slowWatches)} behind)` : ""}`;
  }],
  ["Reads", "Reads that this member answers each second.", ({ member }) => {
    const recent = member.figures?.recent;
    return recent ? `${rate(recent.reads / recent.seconds)} /s` : null;
  }],
  ["Data", "Size of the state on disk and in memory.", ({ member }) => member.status && size(member.status.size)],
  ["Memory", "Memory of the process.", ({ member }) => (member.figures?.memory ? size(member.figures.memory) : null)],
  ["Running for", "Time since the process was started.", ({ member }) =>
    member.figures?.started ? span(Date.now() / 1000 - member.figures.started, 1) : null],
];

/** @param {"all" | "open" | "led" | "leaderless" | "troubled" | "full" | "moving"} name */
const counted = (name) => (/** @type {Cell} */ { member }) => (member.figures?.tenants ? whole(member.figures.tenants[name]) : null);

/** @type {typeof ROWS} */
export const TENANT_ROWS = [
  ["Tenants", "Tenants that are served, without the default one.", counted("all")],
  ["Open", "Tenants that are in use at this member. The others are dormant.", counted("open")],
  ["Led", "Tenants whose leader this member is.", counted("led")],
  ["Without a leader", "Tenants for which this member knows no leader.", counted("leaderless")],
  ["Not served", "Tenants whose data at this member is damaged or stopped.", counted("troubled")],
  ["Full", "Tenants that have reached their quota, and take no writes.", counted("full")],
  ["Moving", "Tenants that do not have all members of the cluster yet.", counted("moving")],
  ["Data", "Size of all tenants.", ({ member }) => (member.figures?.tenants ? size(member.figures.tenants.bytes) : null)],
  ["Busiest", "The tenant with the most calls at this member in the last seconds.", ({ member }) => member.figures?.tenants?.busiest ?? null],
  ["Largest", "The tenant with the most data.", ({ member }) => member.figures?.tenants?.largest ?? null],
];

/** @param {import("./cluster.js").Cluster} cluster */
export function createNumbers(cluster, rows = ROWS, label = "Members in numbers") {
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
