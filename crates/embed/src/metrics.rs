//! What a node does, in a few numbers, however many groups it has.

use std::cmp::Reverse;
use std::sync::atomic::Ordering::Relaxed;

use kontiki_engine::Timings;
use kontiki_raft::GroupId;

use crate::replicas::Replicas;

/// Number of groups that are named.
const BUSIEST: usize = 10;

/// Totals of all groups of a node. Returned by [`Node::metrics`](crate::Node::metrics).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// Number of groups.
    pub groups: usize,
    /// Groups that this node leads.
    pub led: usize,
    /// Groups in which it knows no leader.
    pub without_leader: usize,
    /// Groups whose data here is being repaired.
    pub repairing: usize,
    /// Groups with members of another history. Anything above zero deserves an alert.
    pub in_conflict: usize,
    /// Groups that do not count this node as a member: it was removed, or has lost its disk. This deserves an alert.
    pub excluded: usize,
    /// True if the data directory was deleted, moved or replaced while the node runs. This deserves an alert, too.
    pub files_gone: bool,
    /// Entries that are committed, and not yet applied here.
    pub unapplied: u64,
    /// Size of the log's files, in bytes.
    pub log_bytes: u64,
    /// Commands that were applied since the last call.
    pub commands: u64,
    /// The ten groups with most of these commands, and their numbers of commands. The busiest is first.
    pub busiest: Vec<(GroupId, u64)>,
}

impl Metrics {
    pub(crate) fn collect<M>(replicas: &Replicas<M>, timings: &Timings) -> Metrics {
        let mut metrics = Metrics { log_bytes: timings.log_bytes.load(Relaxed), ..Metrics::default() };
        let mut active = Vec::new();
        for replica in replicas.all() {
            let (status, commands) = (replica.status(), replica.take_count());
            metrics.groups += 1;
            metrics.led += usize::from(status.leads);
            metrics.without_leader += usize::from(status.leader.is_none());
            metrics.repairing += usize::from(status.repairing);
            metrics.in_conflict += usize::from(status.in_conflict);
            metrics.excluded += usize::from(status.excluded);
            metrics.unapplied += status.committed.0.saturating_sub(status.applied.0);
            metrics.commands += commands;
            active.extend((commands > 0).then_some((replica.id, commands)));
        }
        active.sort_unstable_by_key(|(group, commands)| (Reverse(*commands), *group));
        metrics.busiest.extend(active.iter().take(BUSIEST));
        metrics
    }
}
