import { el } from "./common/dom.js";
import { icon } from "./common/icons.js";
import { carried, content, title } from "./describe.js";
import { name } from "./facts.js";
import { codeButton } from "./source.js";

/**
 * One message with its fields, as in Figure 2 of the paper, and the checks that its receiver made.
 *
 * @import { Letter, Sent, Verdict } from "./core.js"
 * @typedef {NonNullable<Verdict["failed"]>} Check
 */

/** @type {Record<string, string>} */
const MEANINGS = {
  term: "sender's currentTerm",
  lastLogIndex: "sender's last entry",
  lastLogTerm: "that entry's term",
  prevLogIndex: "preceding entry",
  prevLogTerm: "that entry's term",
  entries: "to append",
  leaderCommit: "leader's commitIndex",
  matchIndex: "last matching entry (not in Figure 2's reply)",
};

/** @type {Record<Check, [asks: string, rule: string]>} */
const CHECKS = {
  member: ["Is the sender a member? (Kontiki extension)", "membership"],
  term: ["Is term ≥ currentTerm?", "higher-term"],
  leader: ["Is the leader silent? (stickiness extension)", "sticky"],
  vote: ["Is votedFor null or this candidate?", "one-vote"],
  log: ["Is the candidate's log at least as up-to-date?", "complete-log"],
  previous: ["Does the log match at prevLogIndex?", "consistency"],
};

/** In the order in which the core checks. @type {Partial<Record<Letter["kind"], Check[]>>} */
const ORDER = {
  "request-vote": ["term", "leader", "vote", "log"],
  "request-pre-vote": ["term", "log", "leader"],
  append: ["term", "previous"],
};

/**
 * @param {import("./session.js").Session} session
 * @param {Letter | Sent} letter
 * @param {boolean} [hasLogs] false leaves out what a reader cannot know before the lesson about logs
 */
export function describeLetter(session, letter, hasLogs = true) {
  const entry = carried(letter, session.view);
  const fields = [...(letter.term ? [/** @type {const} */ (["term", letter.term])] : []), ...(hasLogs ? letter.fields : [])];
  const isPreVote = letter.kind === "request-pre-vote";
  const verdict = "verdict" in letter ? letter.verdict : null;
  const checks = verdict?.failed === "member" ? [verdict.failed] : (ORDER[letter.kind] ?? []).filter((check) => (hasLogs || check !== "log") && (!session.view.basic || check !== "leader"));
  const failed = verdict?.failed ? checks.indexOf(verdict.failed) : checks.length;
  const fate = "fate" in letter && { travels: "The message is in flight.", lost: "The message was lost.", arrived: "" }[letter.fate];
  return el("div", { class: "letter" },
    el("h3", {}, letter.agrees === null ? title(letter) : `Reply “${title(letter)}”`, el("span", { class: "muted" }, ` from ${name(letter.from)} to ${name(letter.to)}`)),
    !ORDER[letter.kind] && el("p", {}, `“${letter.text}”`),
    letter.kind.includes("pre-vote") && el("p", { class: "muted" }, "Pre-vote is an extension (dissertation §9.6): a pre-candidate checks that it could win before it increments currentTerm and starts an election."),
    letter.kind === "heartbeat" && el("p", { class: "muted" }, "In the Raft paper, a heartbeat is an AppendEntries with no entries. Kontiki uses a separate message."),
    letter.kind === "appended" && letter.agrees && hasLogs && el("p", { class: "muted" }, "Unlike in Figure 2, a follower may acknowledge one request twice: when it finds that the logs match, and again when the new entry is on disk."),
    letter.kind === "appended" && !letter.agrees && el("p", { class: "muted" }, "The suggested index is an optimization. In Figure 2, the reply has only term and success, and the leader decrements nextIndex."),
    fields.length > 0 && el("table", {}, ...fields.map(([field, value]) => el("tr", {},
      el("th", { scope: "row" }, el("code", {}, field)),
      el("td", {}, el("b", {}, field !== "entries" ? String(value) : entry?.write ? content(entry) : value ? `${value} ${value === 1 ? "entry" : "entries"}` : "none")),
      el("td", { class: "muted" }, field === "term" && (isPreVote || letter.kind === "pre-vote" && letter.agrees) ? "proposed term" : MEANINGS[field] ?? "")))),
    verdict && el("ul", { class: "tests", "aria-label": `What ${name(letter.to)} checks` }, ...checks.map((check, place) => {
      const isOff = check === "log" && session.view.broken === "newest-log-wins";
      const asks = isOff ? "Logs are not compared: this rule is off" : check === "term" && isPreVote ? "Is the proposed term > currentTerm?" : CHECKS[check][0];
      const state = isOff ? "not asked" : place < failed ? "yes" : place === failed ? "no" : "not asked";
      return el("li", { "data-state": state }, icon(state === "yes" ? "check" : state === "no" ? "close" : "minus"),
        el("span", {}, asks, el("span", { class: "for-readers" }, ` ${state}`)), codeButton(session.run.why({ rule: CHECKS[check][1] }).rule, "code"));
    })),
    (verdict || fate) && el("p", { class: "outcome", "data-bad": !!verdict?.failed }, verdict ? `${verdict.text}.` : fate));
}
