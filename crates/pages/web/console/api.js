import { fromBase64, toBase64 } from "./bytes.js";
import { refusalOf } from "./messages.js";

/**
 * Requests to members: the JSON gateway, with the token of whoever has logged in. So the cluster itself decides what
 * this page may see.
 */

/** Members that do not respond for so long count as unreachable. */
const PATIENCE = 3000;
/** A request that fails so long after the end of its time says nothing about the member: the page itself stood still. */
const SLEPT = 1000;

const PLACE = "kontiki-login";

/** Why a request failed. */
export class ApiError extends Error {
  /**
   * @param {"away" | "slept" | "login" | "denied" | "refused"} kind
   * @param {string} message
   * @param {import("./messages.js").Refusal | null} [refusal] what the member has said, if it is known
   */
  constructor(kind, message, refusal = null) {
    super(message);
    this.kind = kind;
    this.refusal = refusal;
  }
}

/** @type {{ name: string, token: string } | null} */
let login = recall();

/** Called when the cluster wants a login. */
let onLogin = () => {};

/** @param {() => void} listener */
export function whenLoginIsNeeded(listener) {
  onLogin = listener;
}

function recall() {
  try {
    return JSON.parse(sessionStorage.getItem(PLACE) ?? "null");
  } catch {
    return null;
  }
}

/** @param {{ name: string, token: string } | null} next */
function remember(next) {
  login = next;
  try {
    if (next) sessionStorage.setItem(PLACE, JSON.stringify(next));
    else sessionStorage.removeItem(PLACE);
  } catch {
    // The login is then lost with a reload.
  }
}

/** The name of the user, if somebody has logged in. */
export const user = () => login?.name ?? null;

export const logOut = () => remember(null);

/** True if `kontiki console` serves the page, and forwards its requests to the members. */
let hasRelay = false;

export const useRelay = () => { hasRelay = true; };

/**
 * Where a member is asked. An empty address is the member that this page comes from.
 *
 * @param {string} address
 * @param {string} path
 */
function url(address, path) {
  if (!address) return `..${path}`;
  if (!hasRelay) return address.replace(/\/$/, "") + path;
  return `../at/${toBase64(address).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "")}${path}`;
}

/**
 * Without the header, a member refuses a browser that has a client certificate. Only this page's own origin accepts it.
 *
 * @param {string} address
 * @param {string} path
 * @param {RequestInit} init
 */
function send(address, path, init) {
  const headers = { ...init.headers, ...(address ? {} : { "kontiki-identity": "token" }) };
  return fetch(url(address, path), { cache: "no-store", credentials: "same-origin", ...init, headers });
}

/**
 * @param {string} address
 * @param {string} path
 * @param {RequestInit} init
 * @param {number} [patience]
 */
async function request(address, path, init, patience = PATIENCE) {
  const began = performance.now();
  try {
    const response = await send(address, path, { ...init, signal: AbortSignal.timeout(patience) });
    return { ok: response.ok, status: response.status, text: await response.text() };
  } catch (error) {
    if (performance.now() - began > patience + SLEPT) throw new ApiError("slept", "this page was suspended during the request; try again");
    const late = error instanceof DOMException && error.name === "TimeoutError";
    throw new ApiError("away", late ? `no response within ${patience / 1000} s` : "no response");
  }
}

/** @returns {Record<string, string>} */
const headers = () => ({ "content-type": "application/json", ...(login ? { authorization: login.token } : {}) });

/** @param {string} text */
function parsed(text) {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

/**
 * Calls the JSON gateway of a member.
 *
 * @param {string} address
 * @param {string} path such as /v3/kv/range
 * @param {object} [body]
 * @param {number} [patience]
 * @returns {Promise<any>}
 */
export const call = async (address, path, body = {}, patience) =>
  answerIn(await request(address, path, { method: "POST", headers: headers(), body: JSON.stringify(body) }, patience));

/** The same for what is asked with GET. @param {string} address @param {string} path @param {number} [patience] */
export const get = async (address, path, patience) => answerIn(await request(address, path, { headers: headers() }, patience));

/** @param {Awaited<ReturnType<typeof request>>} response */
function answerIn(response) {
  const answer = parsed(response.text);
  if (response.ok && answer) return answer;
  throw failure(response.status, answer?.message ?? answer?.error?.message ?? `status ${response.status}`);
}

/**
 * @param {number} status
 * @param {string} message
 */
function failure(status, message) {
  const refusal = refusalOf(message);
  const wantsLogin = status === 401 || refusal === "no-user" || refusal === "invalid-token" || refusal === "old-token";
  if (wantsLogin) {
    if (refusal !== "old-token") onLogin();
    return new ApiError("login", "log in first");
  }
  const text = message.replace(/^etcdserver: /, "");
  return new ApiError(status === 403 ? "denied" : status === 503 ? "away" : "refused", text, refusal);
}

/**
 * Reads a text, such as the metrics.
 *
 * @param {string} address
 * @param {string} path
 * @param {number} [patience]
 */
export const read = (address, path, patience) => request(address, path, {}, patience);

/**
 * What a member's replica knows. Null if the member does not tell it, because its console is off.
 *
 * @typedef {object} Raft
 * @property {"follower" | "pre-candidate" | "candidate" | "leader" | "none"} role
 * @property {string | null} [noLeader] why it knows no leader
 * @property {string | null} [notCommitted] why this leader commits nothing
 * @property {{ id: string, match: number, active: boolean, pace: string }[]} [followers] what a leader knows of the others
 *
 * @param {string} address
 * @returns {Promise<Raft | null>}
 */
export async function raft(address) {
  const response = await request(address, "/ui/raft", { headers: headers() }).catch(() => null);
  return response?.ok ? parsed(response.text) : null;
}

/**
 * The verdict of a member on its cluster.
 *
 * @param {string} address
 * @param {string[]} running the members that answer this page
 * @returns {Promise<import("./health.js").Report>}
 */
export async function report(address, running) {
  const response = await request(address, `/ui/health?running=${running.join(",")}`, { headers: headers() });
  const found = response.ok && parsed(response.text);
  if (!found) throw new ApiError("refused", `status ${response.status}`);
  return found;
}

/** What a member has counted in the last hour. Empty if it does not tell. @param {string} address */
export async function past(address) {
  const response = await request(address, "/ui/history", {}).catch(() => null);
  return (response?.ok && parsed(response.text)) || [];
}

/**
 * Logs in. The token is valid at every member.
 *
 * @param {string} address
 * @param {string} name
 * @param {string} password
 */
export async function logIn(address, name, password) {
  remember(null);
  const answer = await call(address, "/v3/auth/authenticate", { name, password }, 10000);
  remember({ name, token: answer.token });
}

/**
 * Watches a range until `signal` aborts.
 *
 * @typedef {import("./versions.js").Version & { key: string }} Change
 * @typedef {{ changes: Change[], created: boolean, revision: number }} News
 *
 * @param {string} address
 * @param {object} creation the fields of a WatchCreateRequest
 * @param {AbortSignal} signal
 * @param {(news: News) => void} onnews called for each response
 * @param {boolean} [reportsEnd] an empty response says when all changes until now have arrived
 */
export async function watch(address, creation, signal, onnews, reportsEnd = false) {
  const body = JSON.stringify({ create_request: creation }) + (reportsEnd ? JSON.stringify({ progress_request: {} }) : "");
  const response = await send(address, "/v3/watch", { method: "POST", headers: headers(), body, signal })
    .catch(() => { throw new ApiError("away", "no response"); });
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const part = await reader?.read();
    if (!part || part.done) throw new ApiError("away", "the member closed the stream");
    const lines = (rest + part.value).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines.filter(Boolean)) onnews(news(JSON.parse(line)));
  }
}

/** @param {any} line @returns {News} */
function news({ result, error }) {
  if (error) throw failure(error.http_code, error.message);
  if (result.canceled) {
    const compacted = Number(result.compact_revision ?? 0);
    const reason = compacted ? "the requested revision has been compacted" : (result.cancel_reason ?? "the watch was rejected").replace(/^.*desc = /, "");
    throw Object.assign(failure(refusalOf(reason) === "denied" ? 403 : 400, reason), { compacted });
  }
  return { changes: (result.events ?? []).map(change), created: !!result.created, revision: Number(result.header?.revision ?? 0) };
}

/** @param {any} event @returns {Change} */
function change({ type, kv }) {
  return {
    deleted: type === "DELETE",
    key: fromBase64(kv.key),
    value: fromBase64(kv.value),
    revision: Number(kv.mod_revision ?? 0),
    created: Number(kv.create_revision ?? 0),
    version: Number(kv.version ?? 0),
    lease: kv.lease ?? "0",
  };
}
