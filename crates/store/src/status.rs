//! What a member reports about itself, to clients and for metrics.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

pub use kontiki_engine::HistogramSnapshot;
use kontiki_engine::Progress;

/// The current leader, as far as this member knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// Current term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<u64>,
    /// True if this member is the leader.
    pub is_leader: bool,
}

/// A member's status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The cluster's ID.
    pub cluster_id: u64,
    /// This member's ID.
    pub member_id: u64,
    /// The leader, if known.
    pub leader: Option<u64>,
    /// Current term.
    pub term: u64,
    /// True if this member is the leader.
    pub is_leader: bool,
    /// True if this member is a learner.
    pub is_learner: bool,
    /// Index of the last entry that is known to be committed.
    pub raft_index: u64,
    /// Index of the last entry that was applied.
    pub applied_index: u64,
    /// Bytes of the state, on disk and in memory.
    pub db_size: i64,
    /// How many of these bytes are in use.
    pub db_size_in_use: i64,
    /// The quota in bytes.
    pub quota: i64,
    /// Problems. Where etcd has a text for one, it is used.
    pub errors: Vec<String>,
}

/// Begins the entry of [`Status::errors`] about members of another history, so that programs can find it.
#[doc(alias = "split brain")]
pub const HISTORY_CONFLICT: &str = "HISTORY CONFLICT";

/// The entry of [`Status::errors`] about a data directory that was deleted, moved or replaced.
pub(crate) const FILES_GONE: &str = "kontiki: this member's data files were deleted or moved while it was running. The \
    member keeps using the open files, but will not find them after a restart. If the files were moved, stop the \
    member and put the correct data directory in place. If they were deleted, save the data now with `kontiki \
    snapshot save`, and then replace this member";

/// Members of this cluster belong to another history than this one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Conflict {
    /// True if this member cannot be part of a quorum any more, and serves nothing.
    pub isolated: bool,
    /// What has happened, and how to go on with either history.
    pub text: String,
}

/// Counters and gauges that the store keeps as it works.
#[derive(Debug, Default)]
pub struct Counters {
    pub(crate) term: AtomicU64,
    pub(crate) commit: AtomicU64,
    pub(crate) applied: AtomicU64,
    /// The size of the state, as it counts for the quota.
    pub(crate) state_bytes: AtomicU64,
    pub(crate) low_space: AtomicBool,
    pub(crate) disk_stalled: AtomicBool,
    pub(crate) leader_changes: AtomicU64,
    pub(crate) proposals_applied: AtomicU64,
    pub(crate) proposals_failed: AtomicU64,
    pub(crate) read_indexes_failed: AtomicU64,
    pub(crate) puts: AtomicU64,
    pub(crate) deletes: AtomicU64,
    pub(crate) txns: AtomicU64,
    pub(crate) events: AtomicU64,
    pub(crate) leases_granted: AtomicU64,
    pub(crate) leases_revoked: AtomicU64,
    pub(crate) leases_renewed: AtomicU64,
    pub(crate) leases_expired: AtomicU64,
    pub(crate) snapshots_sent: AtomicU64,
    pub(crate) snapshots_installed: AtomicU64,
    pub(crate) repairing: AtomicBool,
    pub(crate) mended: AtomicU64,
}

impl Counters {
    pub(crate) fn add(counter: &AtomicU64, amount: u64) {
        counter.fetch_add(amount, Relaxed);
    }

    pub(crate) fn observe(&self, progress: Progress) {
        self.term.store(progress.term.0, Relaxed);
        self.commit.store(progress.commit.0, Relaxed);
        self.applied.store(progress.applied.0, Relaxed);
        self.low_space.store(progress.low_space, Relaxed);
        self.disk_stalled.store(progress.disk_stalled, Relaxed);
        self.repairing.store(progress.mending, Relaxed);
    }
}

/// Traffic with one peer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PeerStatistics {
    /// The peer's ID.
    pub id: u64,
    /// True if there is a connection to it.
    pub connected: bool,
    /// Bytes sent to it.
    pub sent_bytes: u64,
    /// Bytes received from it.
    pub received_bytes: u64,
    /// Frames that could not be sent.
    pub sent_failures: u64,
    /// How often an established connection to it was lost.
    pub disconnects: u64,
    /// The last round-trip time in seconds, if it was measured.
    pub rtt_seconds: Option<f64>,
    /// All round-trip times in seconds.
    pub rtt: HistogramSnapshot,
}

/// Figures for metrics. Counters begin at the start of the process.
#[derive(Clone, Debug, Default)]
pub struct Statistics {
    /// True if a disk is full. Commands that need space are then refused.
    pub low_space: bool,
    /// True if a write of the log has taken longer than an election timeout.
    pub disk_stalled: bool,
    /// How often the leader has changed.
    pub leader_changes: u64,
    /// Index of the last committed entry.
    pub proposals_committed: u64,
    /// Index of the last applied entry.
    pub proposals_applied: u64,
    /// Proposals that are waiting here.
    pub proposals_pending: u64,
    /// Proposals that failed here.
    pub proposals_failed: u64,
    /// Reads that could not be confirmed.
    pub read_indexes_failed: u64,
    /// Times of writing and syncing the log, in seconds.
    pub log_sync: HistogramSnapshot,
    /// Bytes of the log on disk.
    pub log_bytes: u64,
    /// Times of checkpoints, in seconds.
    pub checkpoint: HistogramSnapshot,
    /// Puts applied.
    pub put_total: u64,
    /// Deletions applied.
    pub delete_total: u64,
    /// Transactions applied.
    pub txn_total: u64,
    /// Events for watches.
    pub events_total: u64,
    /// Watches that are open.
    pub watchers: i64,
    /// Watches that are behind and read the history from the storage.
    pub slow_watchers: i64,
    /// Watch streams that are open.
    pub watch_streams: i64,
    /// Leases granted.
    pub leases_granted: u64,
    /// Leases revoked.
    pub leases_revoked: u64,
    /// Leases that this member has renewed as the leader.
    pub leases_renewed: u64,
    /// Leases that have ended while this member was the leader.
    pub leases_expired: u64,
    /// Snapshots that this member sent.
    pub snapshots_sent: u64,
    /// Snapshots that this member installed.
    pub snapshots_installed: u64,
    /// How often damage of this member was found and repaired.
    pub mended: u64,
    /// Traffic by peer.
    pub peers: Vec<PeerStatistics>,
}
