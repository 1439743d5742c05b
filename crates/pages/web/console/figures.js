import { histogram, parse, since, total } from "./metrics.js";

/**
 * What the metrics of a member say, and how it has changed since the last time.
 *
 * @typedef {import("./metrics.js").Histogram} Histogram
 *
 * @typedef {object} Peer the connection to another member
 * @property {boolean} connected
 * @property {number} lost how often it was lost
 * @property {Histogram} trip times of a message there and back
 *
 * @typedef {object} Recent what has happened between the last two looks
 * @property {number} seconds
 * @property {number} writes keys written and deleted
 * @property {number} reads
 * @property {Histogram} sync
 * @property {Histogram} read
 *
 * @typedef {ReturnType<typeof count>} Figures
 */

/**
 * @param {string} text
 * @param {Figures | null} before
 */
export function figures(text, before) {
  return count(text, performance.now(), before);
}

/**
 * @param {string} text
 * @param {number} at
 * @param {{ at: number, started: number, writes: number, reads: number, sync: Histogram, read: Histogram } | null} before
 */
function count(text, at, before) {
  const samples = parse(text);
  const value = (/** @type {string} */ name) => total(samples, name);
  /** @type {Map<string, Peer>} */
  const peers = new Map();
  for (const { labels, value: connected } of samples.get("etcd_network_active_peers") ?? []) {
    const id = /Remote="([^"]*)"/.exec(labels)?.[1] ?? "";
    peers.set(id, {
      connected: connected === 1,
      lost: total(samples, "etcd_network_disconnected_peers_total", `Remote="${id}"`),
      trip: histogram(samples, "etcd_network_peer_round_trip_time_seconds", `To="${id}"`),
    });
  }
  const now = {
    at,
    started: value("process_start_time_seconds"),
    writes: value("etcd_mvcc_put_total") + value("etcd_mvcc_delete_total"),
    reads: value("etcd_mvcc_range_total"),
    sync: histogram(samples, "etcd_disk_wal_fsync_duration_seconds"),
    checkpoint: histogram(samples, "etcd_disk_backend_commit_duration_seconds"),
    read: histogram(samples, "etcd_server_range_duration_seconds", 'success="true"'),
    elections: value("etcd_server_leader_changes_seen_total"),
    keys: value("etcd_debugging_mvcc_keys_total"),
    compacted: value("etcd_debugging_mvcc_compact_revision"),
    watches: value("etcd_debugging_mvcc_watcher_total"),
    slowWatches: value("etcd_debugging_mvcc_slow_watcher_total"),
    pending: value("etcd_server_proposals_pending"),
    failed: value("etcd_server_proposals_failed_total"),
    memory: value("process_resident_memory_bytes"),
    processor: value("process_cpu_seconds_total"),
    log: value("kontiki_log_bytes"),
    repaired: value("kontiki_mended_total"),
    backups: {
      isScheduled: value("kontiki_backup_interval_seconds") > 0,
      latest: value("kontiki_backup_last_success_timestamp_seconds"),
      isEncrypted: value("kontiki_backup_encryption_enabled") > 0,
    },
    peers,
    tenants: value("kontiki_tenants") + value("kontiki_tenants_deleted") > 0 ? tenants(samples) : null,
  };
  const earlier = before && before.started === now.started ? before : null;
  return { ...now, recent: earlier && recent(now, earlier) };
}

/**
 * @param {Parameters<typeof count>[2] & {}} now
 * @param {Parameters<typeof count>[2] & {}} before
 * @returns {Recent}
 */
function recent(now, before) {
  return {
    seconds: (now.at - before.at) / 1000,
    writes: now.writes - before.writes,
    reads: now.reads - before.reads,
    sync: since(now.sync, before.sync),
    read: since(now.read, before.read),
  };
}

/** @param {ReturnType<typeof parse>} samples */
function tenants(samples) {
  const value = (/** @type {string} */ name) => total(samples, `kontiki_tenants${name}`);
  // A member lists the greatest first.
  const first = (/** @type {string} */ name) => /tenant="([^"]*)"/.exec(samples.get(name)?.[0]?.labels ?? "")?.[1] ?? null;
  return {
    all: value(""),
    open: value("_open"),
    led: value("_led"),
    leaderless: value("_leaderless"),
    troubled: value("_troubled"),
    full: value("_full"),
    moving: value("_moving"),
    bytes: value("_size_bytes"),
    sync: histogram(samples, "kontiki_tenants_wal_fsync_duration_seconds"),
    busiest: first("kontiki_tenant_recent_requests"),
    largest: first("kontiki_tenant_size_bytes"),
  };
}
