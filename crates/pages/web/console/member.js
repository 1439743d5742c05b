import { createCard } from "./common/card.js";
import { el, say, set } from "./common/dom.js";
import { notify } from "./common/notice.js";
import { count } from "./common/words.js";
import { call } from "./api.js";
import { exactSize, hex, size, span, time, whole } from "./format.js";
import { average, within } from "./metrics.js";
import { content } from "./overview.js";
import { scopeNote } from "./scope.js";

/**
 * Everything that is known about one member.
 *
 * @typedef {import("./cluster.js").Member} Member
 *
 * @param {import("./main.js").Context} context
 * @param {string} id
 * @returns {import("./main.js").View}
 */
export function createMember({ cluster, demo, writes }, id) {
  const find = () => cluster.members().find((member) => member.id === id);
  const heading = el("h2", {}, "Member");
  const card = createCard();
  const place = el("div", { class: "place" }, card.element);
  /** @type {ReturnType<import("./demo.js").Demo["buttons"]> | null} */
  let deeds = null;
  const lead = el("button", { type: "button", class: "button", onclick: handOver }, "Transfer leadership to this member");
  const facts = el("div", { class: "facts" });
  const beside = el("div", { class: "beside", hidden: true }, place, facts);
  const gone = el("p", { class: "muted", hidden: true }, "The cluster has no such member. It may have been removed.");
  const element = el("div", { class: "member-view" },
    el("p", {}, el("a", { href: "#/" }, "All members")), heading, scopeNote("The role, log, data and watches on this page describe"), gone, beside);
  if (writes) place.append(lead);
  let shown = "";

  async function handOver() {
    const leader = cluster.leader();
    const name = find()?.name || hex(id);
    try {
      if (leader) await call(leader.address ?? "", "/v3/maintenance/transfer-leadership", { targetID: id }, 5000);
      notify(`${name} is now the leader.`);
    } catch (error) {
      notify(`Cannot transfer leadership to ${name}: ${/** @type {Error} */ (error).message}.`, { bad: true });
    }
  }

  async function update() {
    await demo?.look();
    const member = find();
    // Before the first response nobody knows the members.
    set(gone, "hidden", !!member || !cluster.members().length);
    set(beside, "hidden", !member);
    if (!member) return;
    view.title = member.name || "Member";
    say(heading, view.title);
    if (demo && member.name && !deeds) {
      deeds = demo.buttons(member.name);
      card.element.after(deeds.element);
    }
    card.update(content(member, cluster, demo?.seat(member.name)));
    deeds?.update();
    set(lead, "hidden", !member.status || member.learner || member.status.leader === id || !cluster.leader());
    const groups = describe(member, cluster);
    const text = JSON.stringify(groups);
    if (text === shown) return;
    shown = text;
    facts.replaceChildren(...groups.map(([title, rows]) => el("section", { class: "surface" }, el("h2", {}, title),
      el("dl", {}, ...rows.flatMap(([what, value]) => [el("dt", {}, what), el("dd", {}, value)])))));
  }

  /** @type {import("./main.js").View} */
  const view = { element, title: "Member", update };
  return view;
}

/** @typedef {[title: string, rows: [what: string, value: string][]]} Group */

/**
 * @param {Member} member
 * @param {import("./cluster.js").Cluster} cluster
 * @returns {Group[]}
 */
function describe(member, cluster) {
  const { status, figures } = member;
  /** @type {Group[]} */
  const groups = [["Identity", [
    ["ID", hex(member.id)],
    ["Client URLs", member.clientUrls.join(", ") || "–"],
    ["Peer URLs", member.peerUrls.join(", ")],
    ["Voting member", member.learner ? "no (learner)" : "yes"],
    ["API", status ? `etcd ${status.version}` : "–"],
  ]]];
  if (!status || !figures) return [...groups, ...seenByOthers(member, cluster)];
  const writes = (/** @type {import("./metrics.js").Histogram} */ of) =>
    of.count ? `average ${time(average(of))}, p99 ${time(within(of, 0.99))}` : "none yet";
  const reason = member.raft?.noLeader ?? member.raft?.notCommitted;
  if (reason) groups.push(["Raft", [[member.raft?.noLeader ? "No leader" : "No commits", reason]]]);
  groups.push(["Log and disk", [
    ["Committed", `entry ${whole(status.index)}`],
    ["Applied", `entry ${whole(status.applied)}`],
    ["WAL fsync latency", writes(figures.sync)],
    ["Checkpoint duration", writes(figures.checkpoint)],
    ["Log size", size(figures.log)],
    ["Repairs", figures.repaired ? `data was repaired ${count(figures.repaired, "time")}` : "none"],
  ]], ["Data", [
    ["Revision", whole(status.revision)],
    ["Oldest history", `revision ${whole(Math.max(1, figures.compacted))}`],
    ["Keys", whole(figures.keys)],
    ["Database size", `${size(status.size)}, ${size(status.inUse)} in use`],
    ["Quota", status.quota ? `${exactSize(status.quota)} (${Math.floor((100 * status.size) / status.quota)}% used)` : "none"],
  ]], ["Process", [
    ["Uptime", figures.started ? span(Date.now() / 1000 - figures.started) : "–"],
    ["Memory", size(figures.memory)],
    ["CPU time", span(Math.round(figures.processor))],
    ["Leader changes seen", whole(figures.elections)],
    ["Watches", `${whole(figures.watches)}, ${whole(figures.slowWatches)} lagging`],
    ["Proposals", `${whole(figures.pending)} pending, ${whole(figures.failed)} failed`],
  ]]);
  const names = new Map(cluster.members().map((other) => [hex(other.id), other.name || hex(other.id)]));
  const peers = [...figures.peers].map(([peer, { connected, lost, trip }]) => /** @type {[string, string]} */ ([
    names.get(peer) ?? peer,
    `${connected ? `connected, round trip ${time(average(trip))}` : "not connected"}${lost ? `, disconnected ${count(lost, "time")}` : ""}`,
  ]));
  if (peers.length) groups.push(["Peer connections", peers]);
  return groups;
}

/** What the others know about a member that does not respond. @param {Member} member @param {import("./cluster.js").Cluster} cluster @returns {Group[]} */
function seenByOthers(member, cluster) {
  const known = cluster.knownOf(member.id);
  /** @type {[string, string][]} */
  const rows = known ? [["Raft log", `matches the leader's log up to entry ${whole(known.match)}`]] : [];
  rows.push(...cluster.members().flatMap((other) => {
    const peer = other.figures?.peers.get(hex(member.id));
    return peer ? [/** @type {[string, string]} */ ([other.name, peer.connected ? "connected" : "not connected"])] : [];
  }));
  return rows.length ? [["As seen by the other members", rows]] : [];
}
