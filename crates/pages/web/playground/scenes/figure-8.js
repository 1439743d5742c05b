import { isWhole } from "../facts.js";

/** @param {number[]} ids @returns {(message: import("../core.js").Message) => boolean} */
const appendsTo = (...ids) => ({ kind, to }) => kind === "append" && ids.includes(to);

/** @type {import("../scenes.js").Scene} */
export const figure8 = {
  id: "figure-8",
  title: "Figure 8: entries from earlier terms",
  source: "Raft paper §5.4.2",
  shows: ["terms", "stored"],
  columns: 3,
  steps: [
    {
      title: "Is an entry safe once a majority has it?",
      text: "{n1} to {n5} are the paper's S1 to S5. Each box is a log entry, labeled with its term. All members have the term-1 entry at index 1, and every new leader will append one entry of its own. A message labeled “4 at #3” carries the term-4 entry at index 3.",
      cluster: ["seed 1", "members 5"],
      play(script) {
        script.elect(3);
        script.until(isWhole);
      },
    },
    {
      title: "(a) The term-2 entry reaches only one follower",
      text: "{n1} is elected for {term 2} and appends an entry at index 2. It replicates the entry to {n2}, but its other AppendEntries requests are lost. Unlike in the paper, {n2} acknowledges twice: index 1 as soon as it finds that the logs match, and index 2 once the new entry is on disk.",
      play(script) {
        script.elect(1);
        script.settle(appendsTo(3, 4, 5));
      },
    },
    {
      title: "(b) Another leader appends a different entry at index 2",
      text: "{n1} crashes. {n5} wins {term 3} with the votes of {n3}, {n4} and itself, and appends a term-3 entry at index 2.",
      play(script) {
        script.do("crash n1");
        script.elect(5);
      },
    },
    {
      title: "(c) n1 resumes replicating the term-2 entry",
      text: "{n5} crashes before its entry reaches anyone. {n1} restarts, which resets its `commitIndex` to 0, and wins {term 4} on its second attempt. It appends a term-4 entry at index 3, but first has to send the term-2 entry at index 2 to {n3}. Once three of five members store that entry, is it safe to commit?",
      play(script) {
        script.do("crash n5", "start n1");
        script.campaign(1);
        script.elect(1);
        // n1 cannot also learn what n2 stores: any request that n2 could acknowledge carries the term-4 entry.
        script.until(() => script.core(1).followers.some(({ match }) => match === 2), appendsTo(2, 4));
      },
    },
    {
      title: "(d) No: the term-2 entry can still be overwritten",
      text: "{n1} crashes. {n5} restarts and wins {term 5}, because its log ends in a later term than those of {n2}, {n3} and {n4}. Its term-3 entry replaces the term-2 entry at index 2 everywhere, even on {n1} after a restart.",
      play(script) {
        script.do("crash n1", "start n5");
        script.campaign(5);
        script.elect(5);
        script.do("start n1");
        script.until(isWhole);
        script.settle();
      },
    },
    {
      title: "(e) Back to (c): the term-4 entry reaches a majority",
      text: "Suppose that {n1} does not crash yet, and replicates the term-4 entry at index 3 to a majority. That entry is from its current term, so {n1} commits it, and with it the term-2 entry at index 2.",
      after: 3,
      play: (script) => script.until(() => [1, 2, 3].every((id) => script.core(id).log.commit === 3), appendsTo(4)),
    },
    {
      title: "Now n5 cannot be elected",
      text: "{n1} crashes and {n5} tries again, but {n2} and {n3} have more up-to-date logs and reject it. This is why a leader counts replicas only for entries from its current term.",
      play(script) {
        script.do("crash n1", "start n5");
        script.campaign(5);
        script.campaign(5);
      },
    },
  ],
};
