/** The pages of the manual that findings lead to. The tables are in crates/health/src/runbooks.rs. */

/** The rows of the etcd store's table for the findings that members report. A test compares them. @type {Record<string, string>} */
export const RUNBOOKS = {
  "alarm-corrupt": "docs/etcd/runbooks/data-corruption.md",
  "alarm-nospace": "docs/etcd/runbooks/disk-full.md",
  "cannot-check": "docs/etcd/doctor.md",
  "clusters-differ": "docs/etcd/bootstrap.md",
  "cutover-fence": "docs/etcd/standby.md",
  "duty-overdue": "docs/etcd/runbooks/duty-overdue.md",
  "leaders-differ": "docs/etcd/doctor.md",
  "member-cut-off": "docs/etcd/runbooks/member-down.md",
  "member-down": "docs/etcd/runbooks/member-down.md",
  "member-error": "docs/etcd/runbooks.md",
  "member-lagging": "docs/etcd/runbooks/slow-disk.md",
  "member-never-started": "docs/etcd/add-member.md",
  "no-leader": "docs/etcd/runbooks/quorum-lost.md",
  "no-quorum": "docs/etcd/runbooks/quorum-lost.md",
  "peer-link-down": "docs/etcd/runbooks/member-down.md",
  "quorum-at-risk": "docs/etcd/runbooks/member-down.md",
  "quota-nearly-full": "docs/etcd/runbooks/disk-full.md",
  "standby": "docs/etcd/standby.md",
  "tenants-moving": "docs/etcd/tenants/maintain.md",
  "two-histories": "docs/etcd/runbooks/split-brain.md",
  "unreachable": "docs/etcd/runbooks/member-down.md",
  "versions-differ": "docs/etcd/upgrade.md",
};

/**
 * Separates the advice of a sharded cluster's finding from the page at its end.
 *
 * @param {string} advice
 * @returns {{ text: string, page?: string }}
 */
export function splitAdvice(advice) {
  const found = /^(.*) Runbook: (docs\/\S+)$/s.exec(advice);
  return found ? { text: found[1], page: found[2] } : { text: advice };
}
