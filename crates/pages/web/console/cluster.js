import { ApiError, call, raft, read, user } from "./api.js";
import { figures } from "./figures.js";
import { memberError } from "./messages.js";

/**
 * Asks all members again and again, and keeps what they say.
 *
 * @typedef {object} Settings what the server of this page says
 * @property {boolean} writes buttons may change the cluster
 * @property {boolean} gateway
 * @property {boolean} [demo] the page comes from `kontiki demo`
 * @property {boolean} [relay] the page comes from `kontiki console`
 * @property {string[]} [members] where to begin, if the page comes from no member
 *
 * @typedef {object} Status
 * @property {string} cluster
 * @property {string} id
 * @property {string} leader "0" if it knows none
 * @property {number} term
 * @property {number} index the last committed entry
 * @property {number} applied
 * @property {number} revision
 * @property {number} size
 * @property {number} inUse
 * @property {number} quota
 * @property {string} version
 * @property {import("./messages.js").MemberError[]} errors
 *
 * @typedef {object} Member
 * @property {string} id
 * @property {string} name empty if it was never started
 * @property {string[]} peerUrls
 * @property {string[]} clientUrls
 * @property {boolean} learner
 * @property {string | null} address where this page reaches it
 * @property {Status | null} status
 * @property {import("./api.js").Raft | null} raft of leaders, and of members that know none
 * @property {string} trouble why there is no status; empty while that is not known
 * @property {boolean} wasReached
 * @property {number} misses how many questions in a row it has not answered
 * @property {boolean} isAsked
 * @property {import("./figures.js").Figures | null} figures
 */

/** Milliseconds between two rounds. In a demo, people want to see an election. */
const PAUSE = 2000;
const PAUSE_IN_DEMO = 1000;
/** Members that respond later than this are shown with the next round. */
const ROUND_MAX = 700;

/** @param {number} milliseconds */
const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/** @param {Settings} settings */
export function createCluster(settings) {
  /** @type {Member[]} */
  let members = [];
  /** @type {Set<() => void>} */
  const listeners = new Set();
  /** Changes whenever the questions begin or end. */
  let session = 0;

  /** Addresses of members that respond, the best one first. */
  function addresses() {
    const there = members.filter((member) => member.status && member.address !== null);
    const own = there.filter((member) => member.address === "");
    const others = there.filter((member) => member.address !== "" && member.status?.leader !== "0");
    const found = [...(own[0]?.status?.leader === "0" ? [] : own), ...others, ...there].map((member) => member.address ?? "");
    return found.length ? [...new Set(found)] : (settings.members ?? [""]);
  }

  /**
   * Calls any member that responds.
   *
   * @param {string} path
   * @param {object} [body]
   * @param {number} [patience]
   */
  async function ask(path, body, patience) {
    /** @type {unknown} */
    let error;
    for (const address of addresses()) {
      try {
        return await call(address, path, body, patience);
      } catch (failure) {
        error = failure;
        if (!(failure instanceof ApiError) || failure.kind !== "away") break;
      }
    }
    throw error;
  }

  async function round() {
    try {
      const list = await ask("/v3/cluster/member/list", { linearizable: false });
      const before = new Map(members.map((member) => [member.id, member]));
      members = (list.members ?? []).map((/** @type {any} */ one) => Object.assign(before.get(one.ID) ?? {
        address: null, status: null, raft: null, trouble: "", wasReached: false, misses: 0, isAsked: false, figures: null,
      }, {
        id: one.ID, name: one.name ?? "", peerUrls: one.peerURLs ?? [], clientUrls: one.clientURLs ?? [], learner: !!one.isLearner,
      })).sort((/** @type {Member} */ a, /** @type {Member} */ b) => a.name.localeCompare(b.name, "en", { numeric: true }));
      if (!settings.members && !members.some((member) => member.address === "")) await findOwn();
    } catch (error) {
      if (error instanceof ApiError && ["slept", "login"].includes(error.kind)) return;
    }
    await Promise.race([Promise.all(members.map(look)), sleep(ROUND_MAX)]);
  }

  /** Finds out which member this page comes from. */
  async function findOwn() {
    const answer = await call("", "/v3/maintenance/status").catch(() => null);
    const own = members.find((member) => member.id === answer?.header?.member_id);
    if (own) own.address = "";
  }

  /** @param {Member} member */
  async function look(member) {
    if (member.isAsked) return;
    member.isAsked = true;
    await describe(member);
    member.isAsked = false;
  }

  /** @param {Member} member */
  async function describe(member) {
    const places = member.address !== null ? [member.address] : member.clientUrls.filter((url) => url.startsWith("http"));
    if (!places.length) member.trouble = "the member has no client URL";
    for (const address of places) {
      try {
        const [answer, metrics] = await Promise.all([call(address, "/v3/maintenance/status"), read(address, "/metrics?verdict=no")]);
        if (answer.header.member_id !== member.id) throw new ApiError("refused", "a different member responds at this address");
        member.status = status(answer);
        member.figures = figures(metrics.text, member.figures);
        member.raft = ["0", member.id].includes(member.status.leader) ? await raft(address) : null;
        Object.assign(member, { address, trouble: "", wasReached: true, misses: 0 });
        return;
      } catch (error) {
        if (error instanceof ApiError && error.kind === "slept") return;
        member.trouble = error instanceof Error ? error.message : String(error);
      }
    }
    Object.assign(member, { status: null, figures: null, raft: null, misses: member.misses + 1 });
    if (member.address) member.address = null; // it may have moved
  }

  async function start() {
    const own = ++session;
    while (own === session) {
      if (!document.hidden || !members.length) {
        await round();
        for (const listener of listeners) listener();
      }
      await sleep(settings.demo ? PAUSE_IN_DEMO : PAUSE);
    }
  }

  return {
    settings,
    ask,
    addresses,
    /** Where to ask about the cluster: at the members that respond, or else at all that are known. */
    places() {
      const known = members.flatMap((member) => member.clientUrls.filter((url) => url.startsWith("http")).slice(0, 1));
      return members.some((member) => member.status) ? addresses() : [...new Set([...addresses(), ...known])];
    },
    members: () => members,
    /** What the leader knows of a member. @param {string} id */
    knownOf: (id) => members.flatMap((member) => member.raft?.followers ?? []).find((follower) => follower.id === id) ?? null,
    /**
     * How many committed entries a member lacks. Of one that this page cannot reach, the leader knows it.
     *
     * @param {Member} member
     */
    behind(member) {
      const front = this.leader()?.status?.index;
      const known = this.knownOf(member.id);
      const reached = member.status?.applied ?? (known?.active ? known.match : undefined);
      return front === undefined || reached === undefined ? null : Math.max(0, front - reached);
    },
    /** A member that believes it leads has been deposed if another member follows a leader in a newer term. */
    leader() {
      const newest = Math.max(...members.map(({ status }) => status && status.leader !== "0" ? status.term : 0));
      return members.find(({ id, status }) => status?.leader === id && status.term === newest) ?? null;
    },
    /** @param {() => void} listener called after each round; returns what ends that */
    follow(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    start,
    stop: () => { session++; },
    /** True if somebody must log in before anything can be seen. */
    async isLocked() {
      if (user()) return false;
      // Without a majority this has no answer, and the next question shows whether a login is needed.
      const answer = await ask("/v3/auth/status", {}, 1000).catch(() => null);
      if (!answer?.enabled) return false;
      // A client certificate can identify the user too.
      return ask("/v3/maintenance/status").then(() => false, (error) => error instanceof ApiError && error.kind !== "away");
    },
  };
}

/** @typedef {ReturnType<typeof createCluster>} Cluster */

/** @param {any} answer @returns {Status} */
function status(answer) {
  return {
    cluster: answer.header.cluster_id,
    id: answer.header.member_id,
    leader: answer.leader ?? "0",
    term: Number(answer.raftTerm ?? 0),
    index: Number(answer.raftIndex ?? 0),
    applied: Number(answer.raftAppliedIndex ?? 0),
    revision: Number(answer.header.revision ?? 0),
    size: Number(answer.dbSize ?? 0),
    inUse: Number(answer.dbSizeInUse ?? 0),
    quota: Number(answer.dbSizeQuota ?? 0),
    version: answer.version ?? "",
    errors: (answer.errors ?? []).map(memberError),
  };
}
