/**
 * What the page asks its store. The same forms are printed by `kontiki ranges -w json`.
 *
 * @typedef {{ text: string, hex: string, encoded?: boolean }} Key
 *
 * @typedef {object} Store
 * @property {number} id
 * @property {"up" | "down" | "draining" | "drained" | "down, draining" | "removed"} state
 * @property {boolean} up
 * @property {string | null} trouble of a store that runs
 * @property {boolean} draining also when it has no replicas left
 * @property {string} client_url
 * @property {{ zone?: string, rack?: string, host?: string }} [labels]
 * @property {number} replicas
 * @property {number} leaders
 * @property {number} bytes
 * @property {number | null} quota
 * @property {number} requests_per_second
 *
 * @typedef {object} Range
 * @property {number} id
 * @property {Key | null} start
 * @property {Key | null} end
 * @property {number | null} leader
 * @property {number[]} voters
 * @property {number[]} learners
 * @property {number} bytes
 * @property {number} requests_per_second
 * @property {string} state for people; empty if nothing is special
 * @property {boolean} has_majority
 *
 * @typedef {object} Duty as reported by the store with the earliest deadline
 * @property {string} duty
 * @property {boolean} overdue
 * @property {number[]} overdue_on
 * @property {number | null} since_progress_ms
 * @property {number | null} due_in_ms negative once the deadline has passed; null while the duty is idle
 *
 * @typedef {object} Inventory what the backup destination holds
 * @property {string} destination
 * @property {number} interval_ms
 * @property {number} count
 * @property {number | null} latest_ms
 * @property {{ from_ms: number, to_ms: number }[]} restorable the most recent periods, the earliest first
 *
 * @typedef {object} State
 * @property {{ text: string } | null} [feature_level]
 * @property {Duty[]} duties
 * @property {{ scheduled: boolean, inventory: Inventory | null }} backups
 * @property {boolean} healthy
 * @property {{ state: string, consequence: string, action: string }} verdict
 * @property {number} answered_by
 * @property {{ problem: boolean, what: string, advice: string }[]} findings
 * @property {{ leader: number | null }} placement
 * @property {number} range_count
 * @property {{ text: string }} [survival] which losses the cluster survives
 * @property {number} replicas
 * @property {number} moving
 * @property {boolean} balancing
 * @property {{ id: number, name: string }[]} keyspaces
 * @property {Store[]} stores without those that were removed
 * @property {{ ids: number[], leaders: number[], loads: number[] }} map all ranges in order; the leader is 0 if there is none
 * @property {{ found: number, page: number, page_size: number, ranges: Range[] }} table
 *
 * @typedef {object} Lock
 * @property {Key} key
 * @property {string} kind
 * @property {string} transaction
 * @property {Key} primary
 * @property {number} age_ms
 * @property {string} state
 * @property {{ transaction: string, waited_ms: number }[]} waiters
 *
 * @typedef {{ search: string, store: number | null, page: number, sort: string }} Query which ranges the table shows
 *
 * @typedef {object} Page what every part of the page gets
 * @property {Query} query
 * @property {(change: Partial<Query>) => Promise<void>} show
 * @property {(change: object, done: string) => Promise<void>} change sends it, and shows the text if it succeeds
 */

/** @param {string} path @param {RequestInit} [options] */
async function ask(path, options) {
  const response = await fetch(path, { cache: "no-store", signal: AbortSignal.timeout(30000), ...options })
    .catch(() => { throw new Error("the store that serves this page is not responding"); });
  const body = await response.json().catch(() => null);
  if (!response.ok || !body) throw new Error(body?.error ?? `the store returned HTTP status ${response.status}`);
  return body;
}

/** In an outage the state takes some seconds, but a store that runs answers a probe at once. @returns {Promise<never>} */
const hangs = () => new Promise((_, reject) => {
  fetch("../livez", { cache: "no-store", signal: AbortSignal.timeout(2500) }).catch(() => reject(new Error("the store that serves this page is not responding")));
});

/** @param {Query} query @returns {Promise<State>} */
export async function getState({ search, store, page, sort }) {
  const parameters = new URLSearchParams({ search, sort, page: String(page) });
  if (store !== null) parameters.set("store", String(store));
  const state = /** @type {State} */ (await Promise.race([ask(`./state?${parameters}`, { signal: AbortSignal.timeout(10000) }), hangs()]));
  return { ...state, stores: state.stores.filter((one) => one.state !== "removed") };
}

/** @returns {Promise<{ locks: Lock[], more: boolean, silent_stores: number[] }>} */
export const getLocks = () => ask("./locks");

/**
 * Only `kontiki console` can pass the request on to other stores. It announces itself in the settings.
 *
 * @param {Store[]} stores
 * @param {number} seconds
 * @returns {Promise<{ answers: PromiseSettledResult<import("./busiest.js").Sample>[], isRelayed: boolean }>}
 */
export async function getBusiest(stores, seconds) {
  const isRelayed = await ask("./settings").then((settings) => settings.relay === true, () => false);
  const at = (/** @type {Store} */ store) => `../at/${btoa(store.client_url).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "")}`;
  const places = isRelayed ? stores.filter((store) => store.up).map(at) : [".."];
  return { answers: await Promise.allSettled(places.map((place) => ask(`${place}/debug/top?seconds=${seconds}`))), isRelayed };
}

/** Samples with their ages in seconds. @returns {Promise<[number, { requests: number, bytes: number }][]>} */
export const getHistory = () => ask("./history");

/** The first of these stores that answers this browser. Its response cannot be read, but that there is one is enough. @param {Store[]} stores */
export const firstAlive = (stores) => Promise.any(stores.map((store) =>
  fetch(`${store.client_url}/livez`, { mode: "no-cors", cache: "no-store", signal: AbortSignal.timeout(2000) }).then(() => store))).catch(() => null);

/** @param {object} change */
export const postChange = (change) =>
  ask("./change", { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(change) });

/** The message of an error as a sentence. @param {unknown} error */
export function sentence(error) {
  const text = error instanceof Error ? error.message : String(error);
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}
