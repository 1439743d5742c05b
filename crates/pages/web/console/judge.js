import { hex, size } from "./format.js";

/**
 * Whether the cluster is healthy and, if not, why and what to do. The rules and the words are those of `kontiki ctl
 * status` (crates/etcd-tools/src/health/judge.rs), and clients/console compares the two. They are here as well, because
 * this page must have an answer when no member responds.
 *
 * @typedef {import("./cluster.js").Member} Member
 * @typedef {object} Finding
 * @property {"problem" | "unknown" | "note"} weight
 * @property {string} what
 * @property {string} advice
 * @property {boolean} [isAlarm] true if it is an alarm, which an operator can end
 * @property {string[]} [reasons] what the members' replicas say about it
 *
 * @typedef {object} Report
 * @property {boolean} healthy
 * @property {string} verdict
 * @property {string} bearing
 * @property {Finding[]} findings the most serious ones first
 */

/** A member may be so many entries behind without a message. */
const LAG = 1000;
/** Part of the quota from which on a member is nearly full, in percent. */
const NEARLY_FULL = 80;

const WEIGHTS = ["problem", "unknown", "note"];

/**
 * @param {{ members: Member[], trouble: string, alone: boolean, quorum: boolean | null }} facts `alone` means that the
 * only member that responds has not reached a majority since it was started
 * @returns {Report}
 */
export function judge({ members, trouble, alone, quorum }) {
  const there = members.filter((member) => member.status);
  if (alone) return waiting();
  if (!there.length) return nobody(members, trouble);
  const leader = agreedLeader(there);
  const alarms = raised(there);
  const votes = count(members, there);
  const writable = canWrite(alarms, quorum, leader !== "0", votes.reachable >= votes.quorum);
  const findings = [
    ...withoutLeader(there, leader),
    ...members.filter((member) => !member.status).map((member) => missing(member, there, votes.reachable >= votes.quorum)),
    ...alarms.map((alarm) => alarmed(alarm, members)),
    ...versions(there),
    ...lagging(there, leader),
    ...there.flatMap(ownWords),
    ...there.flatMap(space),
    ...spare(votes, writable, there),
  ].sort((a, b) => WEIGHTS.indexOf(a.weight) - WEIGHTS.indexOf(b.weight));
  const healthy = findings.every((finding) => finding.weight === "note");
  const verdict = healthy ? "The cluster is healthy"
    : findings.some((finding) => finding.weight === "problem") ? "The cluster is not healthy"
    : "The cluster seems healthy, but not everything could be checked";
  return { healthy, verdict, bearing: bearing(members, leader, votes, writable), findings };
}

/** @param {Member[]} members @param {string} trouble @returns {Report} */
function nobody(members, trouble) {
  const urls = members.flatMap((member) => member.clientUrls);
  const where = urls.length ? ` at ${urls.join(", ")}` : "";
  return {
    healthy: false,
    verdict: "The state of the cluster is not known",
    bearing: "No member responds to this page.",
    findings: [{
      weight: "problem",
      what: `no member can be reached${where}: ${trouble || members[0]?.trouble || "no response"}`,
      advice: "start the members, or check the network between this browser and them. This page continues by itself",
    }],
  };
}

/** @returns {Report} */
function waiting() {
  return {
    healthy: false,
    verdict: "The cluster is not healthy",
    bearing: "A member responds, but it does not serve clients yet.",
    findings: [{
      weight: "problem",
      what: "the member is running, but has not reached a majority of its cluster since it started. Until then, it does not serve clients",
      advice: "start the other members with their data directories, and check that members can reach each other at their peer " +
        "URLs. The log of this member names those that it cannot reach",
    }],
  };
}

/** The leader that the members of the newest term name. @param {Member[]} there */
function agreedLeader(there) {
  const newest = Math.max(...there.map((member) => member.status?.term ?? 0));
  return there.find(({ status }) => status?.term === newest && status.leader !== "0")?.status?.leader ?? "0";
}

/** @param {Member[]} there @param {string} leader @returns {Finding[]} */
function withoutLeader(there, leader) {
  if (leader === "0") {
    return [{
      weight: "problem",
      what: "there is no leader",
      reasons: there.flatMap(({ name, raft }) => (raft?.noLeader ? [`${name}: ${raft.noLeader}`] : [])),
      advice: "an election takes about a second. If there is still no leader after that, too few voters can reach each " +
        "other: check the unreachable members, the network between the peer URLs, and the speed of the disks",
    }];
  }
  const without = there.filter((member) => member.status?.leader === "0");
  return without.length ? [{
    weight: "problem",
    what: `${without.length} of the members that respond know no leader`,
    reasons: without.flatMap(({ name, raft }) => (raft?.noLeader ? [`${name}: ${raft.noLeader}`] : [])),
    advice: "they are cut off from the others: check the network between the peer URLs",
  }] : [];
}

/** @param {Member} member @param {Member[]} there @param {boolean} canChange @returns {Finding} */
function missing(member, there, canChange) {
  if (!member.clientUrls.length) {
    return {
      weight: "problem",
      what: `member ${hex(member.id)} was added and never started (${member.peerUrls.join(",")})`,
      advice: "start it with --initial-cluster-state=existing, or remove it with `ctl member remove`. If it did run before, the others have lost their data: start it and delete nothing",
    };
  }
  const place = `${member.name} (${hex(member.id)})`;
  const urls = member.clientUrls.join(",");
  if (!member.trouble) {
    return { weight: "unknown", what: `${place} has not responded yet`, advice: "wait a moment" };
  }
  if (isHidden(member, there)) {
    return {
      weight: "unknown",
      what: `${place} could not be checked at ${urls}: this browser cannot reach it`,
      advice: "the member itself may be healthy, because the others are connected to it. Open this page at an address " +
        "from where the browser can reach all members, and check --cors",
    };
  }
  return {
    weight: "problem",
    what: `${place} cannot be reached at ${urls}: ${member.trouble}`,
    advice: "start it with its data directory" +
      (canChange ? ". If that is lost, remove the member with `ctl member remove` and add a new one" : ""),
  };
}

/**
 * True if only this browser cannot reach a member: it never could, and the other members can.
 *
 * @param {Member} member
 * @param {Member[]} there
 */
export function isHidden(member, there) {
  return !member.wasReached && !!member.trouble && there.some((other) => other.figures?.peers.get(hex(member.id))?.connected);
}

/** @typedef {{ member: string, name: string }} Alarm */

/** The alarms, as the members report them. @param {Member[]} there @returns {Alarm[]} */
function raised(there) {
  const found = new Map();
  for (const error of there.flatMap((member) => member.status?.errors ?? [])) {
    if (error.kind === "alarm") found.set(error.text, { member: error.member, name: error.name });
  }
  return [...found.values()];
}

/** @param {Alarm} alarm @param {Member[]} members @returns {Finding} */
function alarmed(alarm, members) {
  const name = members.find((member) => member.id === alarm.member)?.name ?? hex(alarm.member);
  return alarm.name === "NOSPACE" ? {
    weight: "problem",
    isAlarm: true,
    what: `alarm NOSPACE at ${name}: only reads and deletions are served`,
    advice: "free space (`ctl del`, `ctl compaction`, `ctl defrag`) or raise --quota-backend-bytes, then run `ctl alarm disarm`",
  } : {
    weight: "problem",
    isAlarm: true,
    what: `alarm ${alarm.name} at ${name}: its data differs from that of the other members`,
    advice: "compare the members with `ctl endpoint hashkv --cluster`, replace the one that differs, then run `ctl alarm disarm`",
  };
}

/** @param {Member[]} there @returns {Finding[]} */
function versions(there) {
  const found = [...new Set(there.map((member) => member.status?.version ?? ""))].sort();
  return found.length > 1 ? [{
    weight: "note",
    what: `members run different versions: ${found.join(", ")}`,
    advice: "finish the upgrade, one member at a time",
  }] : [];
}

/** @param {Member[]} there @param {string} leader @returns {Finding[]} */
function lagging(there, leader) {
  const front = there.find((member) => member.id === leader)?.status?.index ?? 0;
  const behind = there.map((member) => ({ name: member.name, entries: front - (member.status?.applied ?? 0) }));
  return behind.filter(({ entries }) => entries > LAG).map(({ name, entries }) => ({
    weight: "problem",
    what: `${name} is ${entries} log entries behind the leader`,
    advice: "if the number becomes smaller, the member is catching up. If not, check its disk and its network",
  }));
}

/** @param {Member} member @returns {Finding[]} */
function ownWords({ name, status }) {
  const own = (status?.errors ?? []).filter((error) => error.kind !== "no-leader" && error.kind !== "alarm");
  return own.map((error) => ({
    weight: "problem",
    what: `${name} reports: ${error.text}`,
    advice: error.kind === "history-conflict"
      ? "delete nothing, and decide which history is to go on. `kontiki dump` shows what is in the data directory of a stopped member"
      : "see its log for details. If the disk fails, replace the member and its disk",
  }));
}

/** @param {Member} member @returns {Finding[]} */
function space({ name, status }) {
  const percent = status?.quota ? Math.floor((status.size * 100) / status.quota) : 0;
  return status && percent >= NEARLY_FULL ? [{
    weight: "note",
    what: `${name} has used ${percent}% of its quota (${size(status.size)} of ${size(status.quota)})`,
    advice: "delete keys that are not needed and run `ctl compaction` and `ctl defrag`, or raise --quota-backend-bytes",
  }] : [];
}

/** @typedef {{ voters: number, reachable: number, quorum: number, known: boolean }} Votes */

/** @param {Member[]} members @param {Member[]} there @returns {Votes} */
function count(members, there) {
  const voters = members.filter((member) => !member.learner);
  const reachable = voters.filter((member) => member.status).length;
  const known = !voters.some((member) => !member.status && isHidden(member, there));
  return { voters: voters.length, reachable, quorum: Math.floor(voters.length / 2) + 1, known };
}

/** @param {Alarm[]} alarms @param {boolean | null} quorum @param {boolean} hasLeader @param {boolean} led */
function canWrite(alarms, quorum, hasLeader, led) {
  if (alarms.some((alarm) => alarm.name === "NOSPACE")) return false;
  // The last confirmed read may be older than the loss of the leader.
  return hasLeader && (quorum ?? led);
}

/** @param {Votes} votes @param {boolean} writable @param {Member[]} there @returns {Finding[]} */
function spare({ voters, reachable, quorum, known }, writable, there) {
  if (reachable < quorum && !writable) {
    return [{
      weight: "problem",
      what: `${reachable} of ${voters} voters answer, ${quorum} are needed: nothing can be written`,
      reasons: there.flatMap(({ name, raft }) => (raft?.notCommitted ? [`${name}: ${raft.notCommitted}`] : [])),
      advice: "first try to start the missing members with their data directories. Only if half or more of the members " +
        "are permanently lost, start one that is left with --force-new-cluster. If none is left, restore a snapshot " +
        "(`kontiki snapshot restore`)",
    }];
  }
  return known && reachable === quorum && voters > 2 ? [{
    weight: "note",
    what: "if one more voter fails, nothing can be written",
    advice: "start or replace the missing member before you change anything else",
  }] : [];
}

/** @param {Member[]} members @param {string} leader @param {Votes} votes @param {boolean} writable */
function bearing(members, leader, { voters, reachable, quorum, known }, writable) {
  const term = Math.max(...members.map((member) => member.status?.term ?? 0));
  const name = members.find((member) => member.id === leader)?.name ?? hex(leader);
  const led = leader === "0" ? "there is no leader" : `${name} leads at term ${term}`;
  const cutOff = members.filter((member) => !member.learner && member.status?.leader === "0").length;
  const left = known && leader !== "0" ? reachable - cutOff - quorum : -1;
  const bears = left < 0 ? (writable ? "it accepts writes" : "writes have stopped")
    : left === 0 ? "the loss of any voter stops writes"
    : `it survives the loss of ${left} more voter${left === 1 ? "" : "s"}`;
  return `${reachable} of ${voters} voters answer, ${led}; ${bears}.`;
}
