import { list } from "./common/words.js";
import { ApiError, get } from "./api.js";
import { hex, span } from "./format.js";

/**
 * Asks every member about tenants, and adds up the responses. Each member counts only the requests that it serves, and
 * only one member knows the state of a tenant's backups.
 *
 * @typedef {object} Replica a tenant, as one member has it
 * @property {string} id
 * @property {string} name
 * @property {"serving" | "restoring" | "deleted"} state
 * @property {number} created_ms
 * @property {number | null} until_ms
 * @property {string | null} leader
 * @property {string | null} trouble
 * @property {string | null} backup_trouble
 * @property {{ taken_ms: number | null, lag_ms: number } | null} [backup]
 * @property {boolean} full
 * @property {boolean} moving
 * @property {boolean} open
 * @property {number} revision
 * @property {number} bytes
 * @property {number} recent_requests
 * @property {number} delayed_requests
 * @property {number} quota_bytes
 * @property {number | null} port
 * @property {string[]} admits
 * @property {Record<"requests_per_second" | "bytes_per_second" | "cpu_percent" | "watches", number>} limits
 * @property {string} [certificate] only in the response for one tenant
 * @property {string[]} [certificate_names] likewise
 * @property {Record<"by_certificate" | "by_name" | "by_port", string[]>} [endpoints] likewise
 *
 * @typedef {Replica & { replicas: Map<string, Replica>, backupInterval: number }} Tenant a tenant in the whole cluster;
 * its replicas are by member name
 */

/** Members count requests over this many seconds. */
const COUNTED_SECONDS = 10;
/** These two thresholds are those of the alert rules. */
const NEARLY_FULL = 0.8;
const BACKUP_GRACE_MS = 600000;

/** @param {import("./cluster.js").Member} member */
export const nameOf = (member) => member.name || hex(member.id);

/**
 * Fails only if no member gives a result.
 *
 * @param {import("./cluster.js").Cluster} cluster
 * @param {string} path the list or one tenant
 */
export async function askAll(cluster, path) {
  const members = cluster.members();
  const results = await Promise.allSettled(members.map(async (member) => {
    if (member.address === null || !member.status) throw new ApiError("away", "no member is responding");
    return get(member.address, path, 10000);
  }));
  /** @type {Map<string, Tenant>} */
  const tenants = new Map();
  /** @type {string[]} */
  const missing = [];
  /** @type {ApiError[]} */
  const errors = [];
  results.forEach((result, place) => {
    const name = nameOf(members[place]);
    if (result.status === "rejected") {
      missing.push(name);
      errors.push(result.reason);
      return;
    }
    for (const replica of result.value.tenants ?? [result.value]) {
      const tenant = tenants.get(replica.id) ?? { ...replica, recent_requests: 0, delayed_requests: 0, replicas: new Map(), backupInterval: 0 };
      add(tenant, replica);
      tenant.replicas.set(name, replica);
      tenant.backupInterval ||= result.value.backup_interval_ms ?? 0;
      tenants.set(replica.id, tenant);
    }
  });
  // A member that has rejected the request says more than one that is down.
  if (errors.length === members.length) throw errors.find((error) => error.kind !== "away") ?? errors.at(-1);
  return { tenants: [...tenants.values()], missing };
}

/** @param {Tenant} tenant @param {Replica} replica */
function add(tenant, replica) {
  tenant.recent_requests += replica.recent_requests;
  tenant.delayed_requests += replica.delayed_requests;
  tenant.open ||= replica.open;
  tenant.full ||= replica.full;
  tenant.moving ||= replica.moving;
  tenant.leader ??= replica.leader;
  tenant.backup_trouble ??= replica.backup_trouble;
  tenant.revision = Math.max(tenant.revision, replica.revision);
  tenant.bytes = Math.max(tenant.bytes, replica.bytes);
  if (replica.backup && (replica.backup.taken_ms ?? 0) >= (tenant.backup?.taken_ms ?? 0)) tenant.backup = replica.backup;
}

/** Why a request for tenants has failed. @param {unknown} error */
export const reason = (error) =>
  (error instanceof ApiError && error.kind === "denied" ? "the root role is required" : /** @type {Error} */ (error).message.replace(/^kontiki: /, ""));

/** @param {string[]} missing */
export const gapNote = (missing) =>
  (missing.length ? `No response from ${list(missing)}, so request rates and backup times may be incomplete.` : "");

/** Requests per second. @param {Replica} tenant */
export const requestRate = (tenant) => tenant.recent_requests / COUNTED_SECONDS;

/** The used part of the quota. @param {Replica} tenant */
export const quotaUsed = ({ bytes, quota_bytes: quota }) => (quota ? bytes / quota : 0);

/** @param {Tenant} tenant */
export function lastBackup({ backup }) {
  if (!backup) return "–";
  return backup.taken_ms === null ? "None found" : `${span((Date.now() - backup.taken_ms) / 1000, 1)} ago`;
}

/** Why a tenant needs attention, the most urgent reason first. @param {Tenant} tenant */
export function problems(tenant) {
  if (tenant.state !== "serving") return [];
  const found = [...tenant.replicas].flatMap(([member, { trouble }]) => (trouble ? [`Not served by ${member}: ${trouble}`] : []));
  if (!tenant.leader) found.push("No leader");
  if (tenant.full) found.push("Full: rejecting writes");
  else if (quotaUsed(tenant) > NEARLY_FULL) found.push(`Nearly full: ${Math.floor(100 * quotaUsed(tenant))}% of the quota is used`);
  if (tenant.backup_trouble) found.push(`Backup failed: ${tenant.backup_trouble}`);
  const lag = tenant.backup?.lag_ms ?? 0;
  if (lag > 2 * tenant.backupInterval + BACKUP_GRACE_MS) found.push(`Full backup overdue: changes have waited for up to ${span(lag / 1000)}`);
  return found;
}

/** The state, apart from any problems. @param {Replica} tenant */
export function activity(tenant) {
  if (tenant.state === "deleted") return `Deleted, kept until ${new Date(tenant.until_ms ?? 0).toLocaleString("en-GB")}`;
  if (tenant.state === "restoring") return "Being restored";
  return tenant.moving ? "Moving" : tenant.open ? "Open" : "Dormant";
}
