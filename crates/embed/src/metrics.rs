//! What a node does, in a few numbers, however many groups it has.

use std::cmp::Reverse;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kontiki_engine::Timings;
use kontiki_raft::GroupId;

use crate::adapter::common::Common;
use crate::upgrade_status::UpgradeStatus;

/// Number of groups that are named.
const BUSIEST: usize = 10;

/// Totals across all groups on a node. Returned by [`Node::metrics`](crate::typed::Node::metrics).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// Number of groups.
    pub groups: usize,
    /// Groups that this node leads.
    pub led: usize,
    /// Groups for which this node knows of no leader.
    pub without_leader: usize,
    /// Groups whose local replica is being repaired.
    pub repairing: usize,
    /// Groups that have a split brain. Alert on any value above zero.
    pub in_conflict: usize,
    /// Groups that do not count this node as a member, because it was removed or has lost its disk. Alert on any value
    /// above zero.
    pub excluded: usize,
    /// Groups whose local state machine has failed. Alert on any value above zero.
    pub failed: usize,
    /// Groups whose [digests](crate::Divergence) differ between members. Alert on any value above zero.
    pub diverged: usize,
    /// True if a durable state machine was missing data at startup that it had reported as durable.
    pub lost_durable_data: bool,
    /// Number of leader changes in all groups since the node started.
    pub leader_changes: u64,
    /// Number of errors and panics in leader tasks since the node started. Alert if it keeps growing.
    pub leader_task_failures: u64,
    /// Number of log writes, each with a sync, since the node started.
    pub log_writes: u64,
    /// Total duration of those log writes.
    pub log_write_time: Duration,
    /// True if the data directory was deleted, moved or replaced while the node was running. Alert on this.
    pub files_gone: bool,
    /// True if the background scrub has been held up by a disk read for a minute, or by a checkpoint for five minutes.
    /// Alert on this.
    pub scrub_stalled: bool,
    /// When this node's TLS certificate or one of its issuers expires. `None` without TLS. Alert well before that time.
    pub certificate_expiry: Option<SystemTime>,
    /// How far this node's clock is ahead of the other members' clocks, in milliseconds, if that exceeds three seconds. The
    /// node then uses their time. Alert on any value other than zero.
    pub clock_error_ms: i64,
    /// The feature level that the cluster has committed.
    pub feature_level: u32,
    /// See [`UpgradeStatus::rollback_possible`].
    pub rollback_possible: bool,
    /// Entries that are committed but not yet applied on this node.
    pub unapplied: u64,
    /// Size of the log files, in bytes.
    pub log_bytes: u64,
    /// Commands applied since the last call.
    pub commands: u64,
    /// The ten groups that applied the most commands since the last call, with their command counts, busiest first.
    pub busiest: Vec<(GroupId, u64)>,
}

impl Metrics {
    pub(crate) fn collect<M>(common: &Common<M>, timings: &Timings) -> Metrics {
        let writes = timings.log_write.snapshot();
        let upgrade = UpgradeStatus::of(&common.versions);
        let mut metrics = Metrics {
            clock_error_ms: common.timers.wall.read().1,
            feature_level: upgrade.feature_level,
            rollback_possible: upgrade.rollback_possible,
            log_bytes: timings.log_bytes.load(Relaxed),
            lost_durable_data: common.broken_promise.get().is_some(),
            leader_changes: common.leader_changes.load(Relaxed),
            leader_task_failures: common.leader_task_failures.load(Relaxed),
            log_writes: writes.counts.iter().sum(),
            log_write_time: Duration::from_secs_f64(writes.sum),
            ..Metrics::default()
        };
        let mut active = Vec::new();
        for replica in common.replicas.all() {
            let (status, commands) = (replica.status(), replica.take_count());
            metrics.groups += 1;
            metrics.led += usize::from(status.leads);
            metrics.without_leader += usize::from(status.leader.is_none());
            metrics.repairing += usize::from(status.repairing);
            metrics.in_conflict += usize::from(status.in_conflict);
            metrics.excluded += usize::from(status.excluded);
            metrics.failed += usize::from(status.failed);
            metrics.diverged += usize::from(status.diverged);
            metrics.unapplied += status.committed.0.saturating_sub(status.applied.0);
            metrics.commands += commands;
            active.extend((commands > 0).then_some((replica.id, commands)));
        }
        active.sort_unstable_by_key(|(group, commands)| (Reverse(*commands), *group));
        metrics.busiest.extend(active.iter().take(BUSIEST));
        metrics
    }

    /// Returns the totals in the Prometheus text format, with metric names that begin with `kontiki_embed_`.
    #[must_use]
    pub fn to_prometheus(&self) -> String {
        let gauges = [
            ("groups", self.groups as u64),
            ("groups_led", self.led as u64),
            ("groups_without_leader", self.without_leader as u64),
            ("groups_repairing", self.repairing as u64),
            ("groups_in_conflict", self.in_conflict as u64),
            ("groups_excluded", self.excluded as u64),
            ("groups_failed", self.failed as u64),
            ("groups_diverged", self.diverged as u64),
            ("files_gone", self.files_gone.into()),
            ("scrub_stalled", self.scrub_stalled.into()),
            ("lost_durable_data", self.lost_durable_data.into()),
            ("clock_error_seconds", self.clock_error_ms.unsigned_abs() / 1_000),
            ("feature_level", self.feature_level.into()),
            ("rollback_possible", self.rollback_possible.into()),
            ("unapplied_entries", self.unapplied),
            ("log_bytes", self.log_bytes),
        ];
        let counters = [
            ("leader_changes_total", self.leader_changes as f64),
            ("leader_task_failures_total", self.leader_task_failures as f64),
            ("log_writes_total", self.log_writes as f64),
            ("log_write_seconds_total", self.log_write_time.as_secs_f64()),
        ];
        let expiry = self.certificate_expiry.map(|time| time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs());
        let expiry = expiry.map(|seconds| ("certificate_expiry_timestamp_seconds", seconds));
        let gauges = gauges.into_iter().chain(expiry).map(|(name, value)| (name, "gauge", value as f64));
        let all = gauges.chain(counters.map(|(name, value)| (name, "counter", value)));
        all.map(|(name, kind, value)| format!("# TYPE kontiki_embed_{name} {kind}\nkontiki_embed_{name} {value}\n"))
            .collect()
    }
}
