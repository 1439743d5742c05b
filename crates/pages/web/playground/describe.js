import { list } from "./common/words.js";

/**
 * Says in words what is seen of a member.
 *
 * @typedef {import("./core.js").Member} Member
 * @typedef {import("./core.js").View} View
 */

/** @param {number} id */
export const name = (id) => `n${id}`;

/**
 * The role that a card shows: whether the process runs comes first.
 *
 * @param {Member} member
 * @returns {import("./common/words.js").Role}
 */
export function roleOf(member) {
  if (member.membership === "none") return "outside";
  if (member.process === "down" || !member.core) return "down";
  if (member.process === "paused") return "paused";
  if (member.membership === "learner" && member.core.role === "follower") return "learner";
  return member.core.role;
}

/**
 * One short line for the card.
 *
 * @param {Member} member
 * @param {View} view
 */
export function noteOf(member, view) {
  const { core } = member;
  if (member.membership === "none") return "Can be added";
  if (!core) return member.process !== "down" ? "Waits until others repair its disk" : isWiped(member, view) ? "Its disk is empty" : "Its disk is kept";
  if (member.process === "paused") return "Does nothing until it resumes";
  if (core.votes) {
    const kind = core.role === "pre-candidate" ? "Pre-votes" : "Votes";
    return `${kind}: ${core.votes.granted.length} of ${core.votes.voters}`;
  }
  if (core.role === "leader") return core.log.commit < core.log.last ? "Waits for a majority" : "All entries committed";
  if (core.votedFor !== null) return `Voted for ${core.votedFor === member.id ? "itself" : name(core.votedFor)}`;
  return core.leader === null ? "Knows no leader" : `Follows ${name(core.leader)}`;
}

/** @param {Member} member @param {View} view */
function isWiped({ id }, view) {
  const last = view.events.findLast((event) => event.member === id && (event.kind === "started" || event.kind === "ended"));
  return last?.detail === "wiped";
}

/**
 * What is wrong with its disk, if anything is.
 *
 * @param {Member} member
 */
export function warningOf({ disk }) {
  if (disk.hangs) return "Disk hangs";
  return disk.slower > 1 ? `Disk ${disk.slower} times slower` : undefined;
}

/** @param {View} view */
export function leaders(view) {
  return view.members.filter((member) => member.process === "running" && member.core?.role === "leader");
}

/**
 * The voters that a member can exchange messages with, and itself.
 *
 * @param {View} view
 * @param {number} id
 */
export function reachedBy(view, id) {
  const cut = new Set(view.links.filter((link) => link.cut).flatMap(({ from, to }) => (from === id ? to : to === id ? from : [])));
  return view.members.filter((member) => member.membership === "voter" && member.process === "running" && !cut.has(member.id));
}

/**
 * The state of the cluster in one sentence.
 *
 * @param {View} view
 * @returns {string}
 */
export function headline(view) {
  if (view.violation) return "A safety property is violated.";
  const voters = view.members.filter((member) => member.membership === "voter");
  const running = voters.filter((member) => member.process === "running");
  const leading = leaders(view).sort((a, b) => (b.core?.term ?? 0) - (a.core?.term ?? 0));
  if (leading.length > 1) {
    const [newest, ...older] = leading;
    return `${name(newest.id)} leads. ${list(older.map((member) => name(member.id)))} ${older.length > 1 ? "do" : "does"} not know it yet.`;
  }
  if (leading.length) return `${name(leading[0].id)} leads in term ${leading[0].core?.term}.`;
  if (!running.length) return "No member runs.";
  if (running.length * 2 <= voters.length) return `No leader: only ${running.length} of ${voters.length} members run.`;
  if (lacksLinks(view)) return "No leader: nobody reaches a majority.";
  const asking = running.filter((member) => member.core?.votes).map((member) => name(member.id));
  if (asking.length) return `${list(asking)} ${asking.length > 1 ? "ask" : "asks"} for votes.`;
  return "No leader yet.";
}

/**
 * True if nobody leads although a majority runs, because no member reaches one.
 *
 * @param {View} view
 */
export function lacksLinks(view) {
  if (view.violation || leaders(view).length) return false;
  const voters = view.members.filter((member) => member.membership === "voter");
  const running = voters.filter((member) => member.process === "running");
  return running.length * 2 > voters.length && running.every(({ id }) => reachedBy(view, id).length * 2 <= voters.length);
}

/**
 * What a client asks for, and what came of it.
 *
 * @param {import("./core.js").Operation} operation
 */
export function asking({ kind, key, value, outcome }) {
  const reads = kind !== "write";
  if (outcome === "running") return reads ? `${key} = ?` : `${key} = ${value} …`;
  if (outcome === "done") return reads ? `${key} is ${value ?? "empty"}` : `${key} = ${value} done`;
  return `${key}: ${outcome === "refused" ? "refused" : "no answer"}`;
}

/**
 * The first thing that a message says, for a label.
 *
 * @param {import("./core.js").Message} message
 */
export function label(message) {
  if (message.kind === "appended" && message.agrees) return "Stored";
  return message.text.split(/(?<=[.!?]) /)[0].replace(/\.$/, "") || saying(message);
}

/**
 * What a message says, in a few words.
 *
 * @param {import("./core.js").Message} message
 */
export function saying(message) {
  /** @type {Record<import("./core.js").Message["kind"], string>} */
  const words = {
    "request-pre-vote": "Would you vote for me?",
    "pre-vote": message.agrees ? "I would" : "I would not",
    "request-vote": "Vote for me",
    vote: message.agrees ? "My vote" : "No vote",
    append: "New entries",
    appended: message.agrees === false ? "Does not fit" : "Stored",
    heartbeat: "I lead",
    "heartbeat-reply": "I follow",
    snapshot: "Snapshot",
    "hand-over": "Take over",
    forward: "For the leader",
    other: "Message",
  };
  return words[message.kind] ?? message.kind;
}
