import { isWhole, name } from "../facts.js";

/**
 * A history that leads to the logs of Figure 7. For each term: its leader, and for each entry that the leader appends,
 * the followers that receive it. The first entry of a term is its no-op.
 */
const HISTORY = [
  { leader: 1, entries: [[2, 3, 4, 5, 6, 7], [2, 3, 4, 5, 6, 7], [2, 3, 4, 5, 6, 7]] },
  { leader: 7, entries: [[], [], []] },
  { leader: 7, entries: [[], [], [], [], []] },
  { leader: 6, entries: [[1, 2, 3, 4, 5], [1, 2, 4, 5], [], []] },
  { leader: 1, entries: [[2, 4, 5], [2, 4, 5]] },
  { leader: 4, entries: [[1, 2, 5], [1, 2, 5], [1, 5], []] },
  { leader: 5, entries: [[], []] },
];

/** @param {import("./script.js").Script} script */
function replayHistory(script) {
  for (const { leader, entries } of HISTORY) {
    script.elect(leader);
    for (const [position, receivers] of entries.entries()) {
      const unreachable = script.run.view.links.filter(({ from, to, cut }) => from === leader && !cut && !receivers.includes(to));
      script.do(...unreachable.map(({ to }) => `cut ${name(leader)} ${name(to)}`));
      if (position > 0) script.do(`write ${name(leader)} x ${script.run.view.operations.length + 1}`);
      script.wait(0.25);
    }
    script.until(() => script.core(leader).log.durable === script.core(leader).log.last);
    script.do(`crash ${name(leader)}`, "heal", `start ${name(leader)}`);
    script.wait(0.1);
  }
}

/** @type {import("../scenes.js").Scene} */
export const figure7 = {
  id: "figure-7",
  title: "Figure 7: repairing inconsistent logs",
  source: "Raft paper §5.3",
  shows: ["terms", "indexes"],
  columns: 12,
  steps: [
    {
      title: "Seven logs after a series of crashes",
      text: "Each box is an entry, labeled with its term. {n2} to {n7} are the paper's followers (a) to (f). Compared with {n1}, they lack entries (n2, n3), have extra uncommitted entries (n4, n5), or both (n6, n7). `commitIndex` is 0 on n4 to n7 because a restart resets it.",
      cluster: ["seed 1", "members 7"],
      play: replayHistory,
    },
    {
      title: "n1 is elected for term 8",
      text: "{n4} and {n5} have more up-to-date logs and reject {n1}, but the other votes are enough. For every follower, {n1} initializes `nextIndex` to 11 and `matchIndex` to 0. It then appends and sends a no-op entry, “8 at #11”: term 8, index 11.",
      play: (script) => script.elect(1),
    },
    {
      title: "The consistency check",
      text: "AppendEntries names the preceding entry: index 10, {term 6}. Four followers lack it and reject the request. {n4} and {n5} replace their conflicting entries with the term-8 entry. Unlike in the paper, each acknowledges twice: index 10 as soon as the check passes, and index 11 once the new entry is on disk.",
      play: (script) => script.wait(0.06),
    },
    {
      title: "The leader lowers nextIndex",
      text: "After a rejection, {n1} lowers `nextIndex` for that follower and retries. The paper's Figure 2 decrements it by one; here a hint skips entries that cannot match. Once a follower matches, `nextIndex` advances on sending (*pipelining*), so it can be 12 while `matchIndex` is 10.",
      play: (script) => script.until(() => script.core(1).followers.every(({ next }) => next !== 11)),
    },
    {
      title: "The logs converge",
      text: "Once the check succeeds, a follower replaces any conflicting entries with the leader's, and the leader advances `matchIndex` for that follower. The leader never overwrote or deleted an entry of its own: that is *Leader Append-Only*.",
      play(script) {
        script.until(isWhole);
        script.settle();
      },
    },
  ],
};
