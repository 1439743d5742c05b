//! What a member reports about itself.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_health::notice::Notice;
use kontiki_kv::{Alarm, OperationError};
use kontiki_raft::NodeId;
use tokio::sync::oneshot;

use super::Store;
use crate::data_dir::HistoryId;
use crate::error::StoreError;
use crate::slow::SlowApplies;
use crate::status::{Conflict, FILES_GONE, HistogramSnapshot, PeerStatistics, Statistics, Status};

/// A replica describes itself with its next tick, unless it is damaged or its disk does not respond.
const DESCRIBED_WITHIN: Duration = Duration::from_secs(1);

impl Store {
    /// Everything that Raft knows about this replica, with the reasons if there is no leader or nothing is committed.
    /// `None` if the replica takes no part in its group now.
    pub async fn raft_status(&self) -> Option<kontiki_raft::Status> {
        let (sender, answer) = oneshot::channel();
        self.0.link.request_status(sender);
        self.0.within(DESCRIBED_WITHIN, answer).await?.ok()
    }

    /// This member's problems.
    #[doc(hidden)]
    #[must_use]
    pub fn notices(&self) -> Vec<Notice> {
        let link = &self.0.link;
        let mut notices = Vec::new();
        if link.leadership.borrow().leader.is_none() {
            notices.push(Notice::NoLeader);
        }
        notices.extend(self.history_conflict().map(|conflict| Notice::SplitBrain(conflict.text)));
        notices.extend(link.files.get().filter(|files| files.is_gone()).map(|_| Notice::Other(FILES_GONE.to_owned())));
        if link.counters.low_space.load(Relaxed) {
            notices.push(Notice::DiskFull);
        }
        if link.counters.disk_stalled.load(Relaxed) {
            notices.push(Notice::DiskHangs);
        }
        if link.counters.repairing.load(Relaxed) {
            notices.push(Notice::Other(
                "kontiki: this member's data is corrupt; the member will rejoin the cluster once it has been repaired \
                 from its peers"
                    .to_owned(),
            ));
        }
        match link.reader().alarms() {
            Ok(alarms) => notices.extend(alarms.into_iter().map(|(member, alarm)| {
                let name = match alarm {
                    Alarm::NoSpace => "NOSPACE",
                    Alarm::Corrupt => "CORRUPT",
                };
                Notice::Alarm(format!("memberID:{member} alarm:{name} "))
            })),
            Err(error) => notices.push(Notice::Other(error.to_string())),
        }
        notices
    }

    /// The status of this member.
    #[must_use]
    pub fn status(&self) -> Status {
        let parts = &*self.0;
        let leadership = *parts.link.leadership.borrow();
        let (size, in_use) = parts.link.reader().size();
        let errors = self.notices().iter().map(Notice::to_string).collect();
        Status {
            cluster_id: parts.identity.cluster_id,
            member_id: parts.identity.member_id,
            leader: leadership.leader,
            term: leadership.term,
            is_leader: leadership.is_leader,
            is_learner: self.is_learner(),
            raft_index: parts.link.counters.commit.load(Relaxed),
            applied_index: parts.link.counters.applied.load(Relaxed),
            db_size: i64::try_from(size).unwrap_or(i64::MAX),
            db_size_in_use: i64::try_from(in_use).unwrap_or(i64::MAX),
            quota: parts.quota.load(Relaxed).max(0),
            errors,
        }
    }

    /// The connections to the other members, on which they ask each other for their status.
    #[doc(hidden)]
    #[must_use]
    pub fn transport(&self) -> Option<&kontiki_transport::Transport> {
        self.0.peers.transport()
    }

    /// The name of the lineage that this member belongs to. `None` for a moment after a bootstrap, and until a member
    /// of this version has led a cluster that an older one founded.
    #[must_use]
    #[doc(alias = "lineage")]
    pub fn history(&self) -> Option<HistoryId> {
        self.0.link.lineage_name().map(|name| name.id)
    }

    /// The timelines through which this store has gone. They cover everything that could be read before this call.
    #[doc(hidden)]
    #[must_use]
    pub fn timelines(&self) -> kontiki_history::History {
        self.0.link.history.lock().clone()
    }

    /// Whether the cluster's feature level has timelines.
    #[doc(hidden)]
    #[must_use]
    pub fn has_timelines(&self) -> bool {
        self.levels().is_committed(crate::timelines::LEVEL)
    }

    /// Says if members of this cluster belong to another lineage, or another cluster has this member's address.
    #[must_use]
    #[doc(alias("split brain", "lineage"))]
    pub fn history_conflict(&self) -> Option<Conflict> {
        self.0.link.conflict()
    }

    /// Checks that this member is not known to differ from the others. If it is, clients must not see its data.
    ///
    /// # Errors
    /// If it is isolated by a conflict of lineages, or if the alarm CORRUPT concerns it.
    pub fn check_agreement(&self) -> Result<(), StoreError> {
        let link = &self.0.link;
        if link.isolated.load(Relaxed)
            && let Some(conflict) = self.history_conflict()
        {
            return Err(StoreError::Storage(conflict.text));
        }
        // A member that is alone differs from nobody.
        if link.accused.load(Relaxed) && link.configuration.borrow().members().len() > 1 {
            return Err(StoreError::Operation(OperationError::Corrupt));
        }
        Ok(())
    }

    /// This member's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.identity.name
    }

    /// This member's data directory.
    #[must_use]
    pub fn data_dir(&self) -> &std::path::Path {
        &self.0.data_dir
    }

    /// Numbers for metrics.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        let parts = &*self.0;
        let (counters, hub) = (&parts.link.counters, &parts.link.hub);
        Statistics {
            leader_changes: counters.leader_changes.load(Relaxed),
            low_space: counters.low_space.load(Relaxed),
            disk_stalled: counters.disk_stalled.load(Relaxed),
            proposals_committed: counters.commit.load(Relaxed),
            proposals_applied: counters.applied.load(Relaxed),
            proposals_pending: parts.link.pending() as u64,
            proposals_failed: counters.proposals_failed.load(Relaxed),
            read_indexes_failed: counters.read_indexes_failed.load(Relaxed),
            log_sync: parts.timings.log_write.snapshot(),
            log_bytes: parts.timings.log_bytes.load(Relaxed),
            checkpoint: parts.timings.checkpoint.snapshot(),
            put_total: counters.puts.load(Relaxed),
            delete_total: counters.deletes.load(Relaxed),
            txn_total: counters.txns.load(Relaxed),
            events_total: counters.events.load(Relaxed),
            watchers: i64::try_from(hub.watches()).unwrap_or(i64::MAX),
            slow_watchers: i64::try_from(hub.lagging()).unwrap_or(i64::MAX),
            watch_streams: i64::try_from(hub.streams()).unwrap_or(i64::MAX),
            leases_granted: counters.leases_granted.load(Relaxed),
            leases_revoked: counters.leases_revoked.load(Relaxed),
            leases_renewed: counters.leases_renewed.load(Relaxed),
            leases_expired: counters.leases_expired.load(Relaxed),
            snapshots_sent: counters.snapshots_sent.load(Relaxed),
            snapshots_installed: counters.snapshots_installed.load(Relaxed),
            mended: counters.mended.load(Relaxed),
            peers: parts.peers.statistics().iter().map(peer_statistics).collect(),
        }
    }

    /// Records requests that take long.
    #[must_use]
    pub fn slow_applies(&self) -> &SlowApplies {
        &self.0.link.slow
    }
}

fn peer_statistics((id, peer): (&NodeId, &kontiki_transport::PeerStatistics)) -> PeerStatistics {
    PeerStatistics {
        id: id.0,
        connected: peer.connected,
        sent_bytes: peer.bytes_sent,
        received_bytes: peer.bytes_received,
        sent_failures: peer.frames_dropped,
        disconnects: peer.disconnects,
        rtt_seconds: peer.rtt_us.map(|us| Duration::from_micros(us).as_secs_f64()),
        rtt: HistogramSnapshot {
            bounds: (0..peer.rtt_counts.len() - 1).map(|doublings| 1e-4 * f64::from(1 << doublings)).collect(),
            counts: peer.rtt_counts.to_vec(),
            sum: Duration::from_micros(peer.rtt_sum_us).as_secs_f64(),
        },
    }
}
