import { past } from "./api.js";
import { merged, since } from "./metrics.js";

/**
 * Figures for the plots, also from before this page was opened, and the events since then in words.
 *
 * @typedef {import("./metrics.js").Histogram} Histogram
 *
 * @typedef {object} Point
 * @property {number} at seconds since 1970
 * @property {number | null} writes for each second; null if no member told it
 * @property {number | null} reads
 * @property {Histogram} sync
 * @property {Histogram} read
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

/** Seconds for which points are kept. */
const KEPT = 3600;
/** Seconds between two samples of a member. */
const INTERVAL = 10;
const HAPPENINGS_MAX = 200;

/** @typedef {import("./figures.js").Recent} Recent */

/** @param {number} at @param {Recent[]} recents one of each member @param {number} term @returns {Point} */
function pointOf(at, recents, term) {
  // Every member applies all writes, but each read is served by one member.
  const rates = recents.map((recent) => recent.writes / recent.seconds);
  const reads = recents.reduce((sum, recent) => sum + recent.reads / recent.seconds, 0);
  return {
    at,
    writes: rates.length ? Math.max(...rates) : null,
    reads: rates.length ? reads : null,
    sync: merged(recents.map((recent) => recent.sync)),
    read: merged(recents.map((recent) => recent.read)),
    term,
  };
}

/**
 * What a member has done from each sample of its counters to the next, with its age. The first is left out: after a start, a member
 * counts the old entries that it applies again.
 *
 * @param {[number, any][]} samples
 * @returns {[number, Recent & { term: number }][]}
 */
function differences(samples) {
  const counted = (/** @type {Histogram} */ one) => ({ ...one, count: one.counts.reduce((sum, count) => sum + count, 0) });
  return samples.slice(2).map(([age, now], place) => {
    const [earlier, before] = samples[place + 1];
    const [sync, read] = ["sync", "read"].map((name) => since(counted(now[name]), counted(before[name])));
    return [age, { seconds: earlier - age, writes: now.writes - before.writes, reads: now.reads - before.reads, sync, read, term: now.term }];
  });
}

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
    if (leader) now.set("leader", { text: `${leader.name} is the leader in term ${leader.status?.term}` });
    for (const member of cluster.members()) {
      if (!member.status && !member.wasReached) continue;
      const name = member.name || "A new member";
      now.set(member.id, member.status ? { text: `${name} is responding`, usual: true } : { text: `${name} is not responding`, bad: true });
      for (const error of member.status?.errors ?? []) {
        if (error.kind !== "alarm") continue;
        now.set(error.text, { text: `${error.name} alarm raised`, bad: true, ended: `${error.name} alarm cleared` });
      }
    }
    const isFirst = before.size === 0;
    for (const [what, { text, bad, usual }] of now) {
      const isNews = before.get(what)?.text !== text && !(isFirst && usual);
      if (isNews) tell(text, bad);
    }
    if (before.has("leader") && !now.has("leader")) tell("The cluster has no leader", true);
    for (const [what, { ended }] of before) if (ended && !now.has(what)) tell(ended);
    before = now;
  }

  /** Puts what the members remember before the first point. */
  async function recall() {
    const now = Date.now() / 1000;
    /** @type {Map<number, (Recent & { term: number })[]>} */
    const slots = new Map();
    for (const samples of await Promise.all(cluster.addresses().map(past))) {
      for (const [age, recent] of differences(samples)) {
        const slot = Math.ceil(age / INTERVAL);
        slots.set(slot, [...(slots.get(slot) ?? []), recent]);
      }
    }
    const earlier = [...slots].map(([slot, recents]) => pointOf(now - slot * INTERVAL, recents, Math.max(...recents.map(({ term }) => term))));
    points.unshift(...earlier.sort((a, b) => a.at - b.at));
  }

  function add() {
    if (!cluster.members().some((member) => member.status) && !points.length) return;
    // One missed poll may be this browser's fault, so only the second is recorded as an outage.
    if (cluster.members().some((member) => member.wasReached && member.misses === 1)) return;
    if (!points.length) recall();
    const now = Date.now() / 1000;
    points.push(pointOf(now, cluster.members().flatMap((member) => member.figures?.recent ?? []), cluster.leader()?.status?.term ?? 0));
    points.splice(0, points.findIndex((point) => now - point.at <= KEPT));
    compare();
  }

  return { points, happenings, add, tell };
}

/** @typedef {ReturnType<typeof createHistory>} History */
