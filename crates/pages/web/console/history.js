import { merged } from "./metrics.js";

/**
 * What has happened since this page was opened: figures for the plots, and events in words.
 *
 * @typedef {import("./metrics.js").Histogram} Histogram
 *
 * @typedef {object} Point
 * @property {number} at seconds
 * @property {number | null} writes for each second; null if no member told it
 * @property {number | null} reads
 * @property {Histogram} sync
 * @property {Histogram} read
 * @property {Histogram} put
 * @property {number} term zero without a leader
 *
 * @typedef {{ at: Date, text: string, bad: boolean }} Happening
 *
 * @typedef {object} Fact something that is true of the cluster in one round
 * @property {string} text
 * @property {boolean} [bad]
 * @property {boolean} [usual] true if it is no news when the page is opened
 * @property {string} [ended] what to tell when it is no longer true
 */

/** Ten minutes. */
const POINTS_MAX = 600;
const HAPPENINGS_MAX = 200;

/** @param {import("./cluster.js").Cluster} cluster */
export function createHistory(cluster) {
  /** @type {Point[]} */
  const points = [];
  /** @type {Happening[]} */
  const happenings = [];
  /** @type {Map<string, Fact>} */
  let before = new Map();

  /** @param {string} text @param {boolean} [bad] */
  function tell(text, bad = false) {
    happenings.unshift({ at: new Date(), text, bad });
    happenings.length = Math.min(happenings.length, HAPPENINGS_MAX);
  }

  /** Compares the members with how they were a round before. */
  function compare() {
    /** @type {Map<string, Fact>} */
    const now = new Map();
    const leader = cluster.leader();
    if (leader) now.set("leader", { text: `${leader.name} leads in term ${leader.status?.term}` });
    for (const member of cluster.members()) {
      if (!member.status && !member.wasReached) continue;
      const name = member.name || "A new member";
      now.set(member.id, member.status ? { text: `${name} responds`, usual: true } : { text: `${name} does not respond`, bad: true });
      for (const error of member.status?.errors ?? []) {
        if (error.kind !== "alarm") continue;
        now.set(error.text, { text: `Alarm ${error.name} is raised`, bad: true, ended: `Alarm ${error.name} is over` });
      }
    }
    const isFirst = before.size === 0;
    for (const [what, { text, bad, usual }] of now) {
      const isNews = before.get(what)?.text !== text && !(isFirst && usual);
      if (isNews) tell(text, bad);
    }
    if (before.has("leader") && !now.has("leader")) tell("There is no leader", true);
    for (const [what, { ended }] of before) if (ended && !now.has(what)) tell(ended);
    before = now;
  }

  function add() {
    const recents = cluster.members().flatMap((member) => member.figures?.recent ?? []);
    // Every member applies all writes, but each read is served by one member.
    const rates = recents.map((recent) => recent.writes / recent.seconds);
    const reads = recents.reduce((sum, recent) => sum + recent.reads / recent.seconds, 0);
    points.push({
      at: performance.now() / 1000,
      writes: rates.length ? Math.max(...rates) : null,
      reads: rates.length ? reads : null,
      sync: merged(recents.map((recent) => recent.sync)),
      read: merged(recents.map((recent) => recent.read)),
      put: merged(recents.map((recent) => recent.put)),
      term: cluster.leader()?.status?.term ?? 0,
    });
    if (points.length > POINTS_MAX) points.shift();
    compare();
  }

  return { points, happenings, add, tell };
}

/** @typedef {ReturnType<typeof createHistory>} History */
