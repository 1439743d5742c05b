import { fromBase64, toBase64 } from "./bytes.js";
import { ApiError, watch } from "./api.js";

/**
 * Reads a key, and its history as far as that is not compacted.
 *
 * @typedef {import("./bytes.js").Bytes} Bytes
 *
 * @typedef {object} Version
 * @property {boolean} deleted
 * @property {Bytes} value
 * @property {number} revision
 * @property {number} created the revision with which the key began to exist
 * @property {number} version counted from 1 since then
 * @property {string} lease "0" if there is none
 */

/**
 * The key as it was at a revision, or as it is now. Null if it did not exist.
 *
 * @param {import("./cluster.js").Cluster} cluster
 * @param {Bytes} key
 * @param {number} [revision]
 * @returns {Promise<Version | null>}
 */
export async function get(cluster, key, revision = 0) {
  const { kvs = [] } = await cluster.ask("/v3/kv/range", { key: toBase64(key), revision: String(revision), serializable: true });
  const [kv] = kvs;
  return kv ? {
    deleted: false,
    value: fromBase64(kv.value),
    revision: Number(kv.mod_revision),
    created: Number(kv.create_revision),
    version: Number(kv.version),
    lease: kv.lease ?? "0",
  } : null;
}

/**
 * The versions before one, the newest first, back to when the key began to exist.
 *
 * @param {import("./cluster.js").Cluster} cluster
 * @param {Bytes} key
 * @param {Version} newest
 * @param {number} most
 * @returns {Promise<{ versions: Version[], compacted: boolean }>}
 */
export async function earlier(cluster, key, newest, most) {
  /** @type {Version[]} */
  const versions = [];
  let last = newest;
  while (last.version > 1 && versions.length < most) {
    try {
      const before = await get(cluster, key, last.revision - 1);
      if (!before) break;
      versions.push(before);
      last = before;
    } catch (error) {
      if (error instanceof ApiError && error.refusal === "compacted") return { versions, compacted: true };
      throw error;
    }
  }
  return { versions, compacted: false };
}

/**
 * Everything that has happened to a key, the newest first, also before it was deleted and created again. The member
 * reads its whole history for this.
 *
 * @param {import("./cluster.js").Cluster} cluster
 * @param {Bytes} key
 * @returns {Promise<{ versions: Version[], from: number }>} `from` is the first revision that is not compacted
 */
export async function everything(cluster, key) {
  /** @type {Version[]} */
  const versions = [];
  const done = new AbortController();
  let from = 1;
  for (let tries = 0; tries < 2; tries++) {
    try {
      const creation = { key: toBase64(key), start_revision: String(from) };
      await watch(cluster.addresses()[0], creation, done.signal, ({ changes, created }) => {
        for (const change of changes) versions.unshift(change);
        if (!changes.length && !created) done.abort(); // the progress that was asked for
      }, true);
    } catch (error) {
      const compacted = /** @type {{ compacted?: number }} */ (error).compacted;
      if (done.signal.aborted) break;
      if (!compacted) throw error;
      from = compacted;
    }
  }
  return { versions, from };
}
