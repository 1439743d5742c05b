/**
 * Turns the fixed messages of members into kinds. In etcd's protocol many errors differ only in their text, which clients
 * are meant to compare. No other script of the console looks at these texts.
 *
 * @typedef {"no-user" | "invalid-token" | "old-token" | "wrong-password" | "denied" | "compacted"} Refusal
 *
 * @typedef {{ kind: "no-leader" | "history-conflict" | "other", text: string, warning?: string }
 *   | { kind: "alarm", text: string, member: string, name: string }} MemberError
 */

/** @type {[string, Refusal][]} */
const REFUSALS = [
  ["user name is empty", "no-user"],
  ["invalid auth token", "invalid-token"],
  ["revision of auth store is old", "old-token"],
  ["authentication failed", "wrong-password"],
  ["permission denied", "denied"],
  ["required revision has been compacted", "compacted"],
];

/** The kind of a failed request's message; null for all others. @param {string} message @returns {Refusal | null} */
export function refusalOf(message) {
  return REFUSALS.find(([words]) => message.includes(words))?.[1] ?? null;
}

/**
 * Reads one of the errors in the status of a member, as crates/etcd-health/src/messages.rs does. Those that etcd does not
 * have also give a warning for the member's card.
 *
 * @param {string} text
 * @returns {MemberError}
 */
export function memberError(text) {
  if (text === "etcdserver: no leader") return { kind: "no-leader", text };
  const conflict = /^HISTORY CONFLICT(?:: )?(.*)/s.exec(text);
  if (conflict) return { kind: "history-conflict", text: conflict[1] };
  // An alarm is a message in the text form of protobuf, which omits an ID of zero and varies its spaces.
  const alarm = /^(?:memberID:(\d+)\s+)?alarm:(\w+)/.exec(text);
  if (alarm) return { kind: "alarm", text, member: alarm[1] ?? "0", name: alarm[2] };
  return { kind: "other", text, warning: /^kontiki: (.*)/s.exec(text)?.[1] };
}
