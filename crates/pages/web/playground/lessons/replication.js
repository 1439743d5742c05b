import { isWhole, leader } from "../facts.js";
import { all, confirmed, elected, press, quiet, scene, write } from "./parts.js";

/** The leader has lowered its nextIndex for n3 to the missing entry. @type {import("../lessons.js").Goal} */
const hasSteppedBack = (view) => !!leader(view)?.core.followers.some(({ id, next }) => id === 3 && next === 4);

/** @type {import("../lessons.js").Lesson} */
export const replication = {
  id: "replication",
  title: "Log replication",
  minutes: 6,
  shows: ["roles", "client", "logs"],
  steps: [
    {
      title: "One order for everyone",
      stretch: 4,
      scene: scene(4, "seed 4", "members 3", "3.9 link n1 n3 slow"),
      says: [
        "Each member keeps a sequence of commands, its *log*. Each *entry* has an index and records the term in which a leader created it.",
        "Entry 1 is a *no-op*, which changes no data. Every new {leader} appends one, an addition to the basic algorithm (§8).",
      ],
      todo: [write("Oslo", 1)],
      until: (view) => view.messages.some(({ purpose, sent }) => purpose === "entries" && view.now - sent > 20_000),
      result: ["{n1} has appended {Oslo} to its own log as entry 2, and is sending it to the followers in *AppendEntries* requests. The client is still waiting."],
    },
    {
      title: "When is a write safe?",
      shows: ["stored", "sequence"],
      stretch: 4,
      says: [
        "A {follower} writes the entry to disk before it replies. The dots under the logs count the disks that store each entry.",
        "In this run, the link to {n3} is slow.",
      ],
      ask: { question: "When does {n1} acknowledge the write to the client?", options: ["When its own disk has the entry", "When two of the three disks have it", "When all three disks have it"], answer: 1 },
      until: confirmed,
      result: [
        "{n1} does not wait for {n3}. Once a majority stores an entry from the leader's current term, the entry is *committed*: it will never be lost or changed.",
        "The vertical bar is `commitIndex`, the highest index a member knows to be committed. A member applies entries to its state machine only up to that bar.",
      ],
      rule: "majority",
    },
    {
      title: "The followers catch up",
      shows: ["indexes"],
      says: ["So far, only {n1} knows that entry 2 is committed. For each follower, the leader tracks ● `matchIndex`, the last entry known to be replicated there, and ▲ `nextIndex`, the next entry to send."],
      ask: { question: "AppendEntries also carries the leader's `commitIndex`. What happens to the followers' bars?", options: ["They move past Oslo too", "They stay where they are"], answer: 0 },
      until: all(isWhole, quiet),
      result: [
        "Both followers advanced their `commitIndex` and applied {Oslo}. When {n3} replied, the leader raised `matchIndex` for {n3} to 2.",
        "The leader's `nextIndex` for {n3} was already 3: this implementation advances it on sending, without waiting for the reply. That optimization is called pipelining (dissertation §10.2.2).",
      ],
    },
    {
      title: "Writing to a follower",
      scene: scene(4, "seed 4", "members 3", "3 write n1 city Oslo"),
      says: ["A client does not always know which member is the leader."],
      ask: { question: "What can a follower safely do with a client's write?", options: ["Append it to its own log", "Apply it immediately", "Forward it to the leader"], answer: 2 },
      todo: [write("Rome", "follower")],
      until: all(confirmed, isWhole),
      result: [
        "The follower forwarded the write to {n1}, because only the leader creates entries.",
        "Forwarding is an option from the dissertation (§6.2). In the paper, the follower redirects the client to the leader instead (§8).",
      ],
    },
    {
      title: "A missing entry",
      says: [
        "A new leader assumes that the followers have its whole log, and sets each ▲ `nextIndex` just past the end.",
        "AppendEntries names the preceding entry by index and term, and the follower must already have it. This is the *consistency check*.",
      ],
      ask: { question: "{n3} misses entry 4. Then a new leader sends it entry 5. What does {n3} do?", options: ["It appends entry 5 and leaves a gap", "It rejects the request"], answer: 1 },
      todo: [press("crash", 3), write("Lima", 1, all(confirmed, quiet)), press("crash", 1), press("start", 3)],
      until: all(elected, hasSteppedBack),
      result: [
        "{n3} lacks entry 4, so it rejected entry 5. The new leader {n2} has moved ▲ `nextIndex` for {n3} back from 5 to 4.",
        "What happened to term 2? {n3} ran for election in that term and lost. The next lesson shows why.",
      ],
      rule: "consistency",
    },
    {
      title: "Repairing the log",
      stretch: 2,
      says: [
        "{n2} retries from entry 4. The leader's ● `matchIndex` for {n3} stays at 0 until a request succeeds.",
        "Basic Raft steps back one entry per rejection. As an optimization, rejections here carry a hint that can skip several entries.",
      ],
      ask: { question: "The retry names entry 3 from term 1 as the preceding entry. Does {n3} accept it?", options: ["Yes, it has that entry", "No, that term is over"], answer: 0 },
      until: all(quiet, (view) => view.members[2].core?.log.applied === 5),
      result: [
        "{n3} acknowledged the retry twice: when the check passed, and when entry 4 was on disk. Entry 5 followed, so ● `matchIndex` is now 5.",
        "Every append passes this check, and a leader creates only one entry per index in its term. Together, these rules give *Log Matching*: two logs that share an entry's index and term are identical up to and including that entry.",
      ],
      rule: "consistency",
    },
  ],
  summary: [
    "The leader appends each write to its log and replicates it. An entry from the leader's current term is committed once a majority stores it, and so are all earlier entries (§5.3, §5.4.2).",
    "The consistency check preserves Log Matching. To repair a follower, the leader lowers `nextIndex` until the two logs agree, then sends the rest (§5.3).",
  ],
};
