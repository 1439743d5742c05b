import { list } from "./common/words.js";
import { entryAt, isCutOff, name, quorum } from "./facts.js";

/**
 * Says in words what is seen of a member.
 *
 * @typedef {import("./core.js").Member} Member
 * @typedef {import("./core.js").View} View
 */

/**
 * The role that a card shows: whether the process runs comes first.
 *
 * @param {Member} member
 * @returns {import("./common/words.js").Role}
 */
export function roleOf(member) {
  if (member.membership === "none") return "outside";
  if (member.process !== "running" || !member.core) return member.process;
  if (member.membership === "learner" && member.core.role === "follower") return "learner";
  return member.core.role;
}

/**
 * One short line for the card.
 *
 * @param {Member} member
 */
export function noteOf(member) {
  const { core } = member;
  if (member.membership === "none") return "Can be added";
  if (!core) return member.process !== "down" ? "Waits until others repair its disk" : member.stored ? "Its disk is kept" : "Its disk is empty";
  if (member.process === "paused") return "Does nothing until it resumes";
  if (core.votes) {
    const kind = core.role === "pre-candidate" ? "Pre-votes" : "Votes";
    return `${kind}: ${core.votes.granted.length} of ${core.votes.voters}`;
  }
  if (core.role === "leader") return "Decides the order";
  if (core.leader !== null) return `Follows ${name(core.leader)}`;
  if (core.votedFor !== null && core.votedFor !== member.id) return `Voted for ${name(core.votedFor)}`;
  return "Knows no leader";
}

/**
 * What is wrong with its links or its disk, if anything is.
 *
 * @param {Member} member
 * @param {View} view
 */
export function warningOf({ id, disk }, view) {
  if (disk.lost) return "Lost its disk: replace it";
  if (isCutOff(view, id)) return "Cut off";
  if (disk.hangs) return "Disk hangs";
  return disk.slower > 1 ? "Slow disk" : undefined;
}

/** @param {View} view */
function leaders(view) {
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
  if (view.violation) return "The run has stopped.";
  if (view.ranges) return `${view.groups.filter(({ leader }) => leader !== null).length} of ${view.groups.length} ranges have a leader.`;
  if (view.broken === "consensus") return "Each server keeps a copy by itself.";
  const voters = view.members.filter((member) => member.membership === "voter");
  const running = voters.filter((member) => member.process === "running");
  const leading = leaders(view).sort((a, b) => (b.core?.term ?? 0) - (a.core?.term ?? 0));
  if (leading.length > 1) {
    const [newest, ...older] = leading;
    return `${name(newest.id)} leads. ${list(older.map((member) => name(member.id)))} ${older.length > 1 ? "do" : "does"} not know it yet.`;
  }
  if (leading.length) return `${name(leading[0].id)} leads in term ${leading[0].core?.term}.`;
  if (!running.length) return "No member runs.";
  if (running.length < quorum(view)) return `No leader: only ${running.length} of ${voters.length} members run.`;
  if (lacksLinks(view)) return "No leader: nobody reaches a majority.";
  const asking = running.filter((member) => member.core?.votes).map((member) => name(member.id));
  if (asking.length) return `${list(asking)} ${asking.length > 1 ? "ask" : "asks"} for votes.`;
  return view.reigns.length ? "No leader." : "No leader yet.";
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
  return running.length >= quorum(view) && running.every(({ id }) => reachedBy(view, id).length < quorum(view));
}

/**
 * What an entry holds, in a word or two.
 *
 * @param {import("./core.js").Entry} entry
 * @param {boolean} [withKey]
 */
export function content({ kind, text, write }, withKey) {
  if (write) return withKey ? `${write.key} = ${write.value}` : write.value;
  return kind === "blank" ? "empty" : text.replace(/^members /, "");
}

/**
 * The entry that an AppendEntries brings, if its sender still has it.
 *
 * @param {import("./core.js").Letter} letter
 * @param {View} view
 */
export function carried({ from, term, purpose, fields }, view) {
  const sender = view.members[from - 1].core;
  const before = new Map(fields).get("prevLogIndex");
  // A leader never changes its entries, but it may have lost them in a later term.
  return purpose === "entries" && before !== undefined && sender?.term === term && !view.ranges ? entryAt(sender.log, before + 1) : undefined;
}

/**
 * The name of a message. The two requests are named as in the paper.
 *
 * @param {import("./core.js").Letter} letter
 */
export function title({ kind, agrees }) {
  const reply = agrees === false ? "no" : "yes";
  return {
    "request-pre-vote": "PreVote",
    "pre-vote": agrees ? "I would" : "I would not",
    "request-vote": "RequestVote",
    vote: reply,
    append: "AppendEntries",
    appended: agrees ? "stored" : "refused",
    heartbeat: "Heartbeat",
    "heartbeat-reply": "Reply to a heartbeat",
    snapshot: agrees === null ? "Snapshot" : reply,
    "hand-over": "Hand-over",
    forward: agrees === null ? "Passed on" : reply,
    other: "Message",
  }[kind];
}
