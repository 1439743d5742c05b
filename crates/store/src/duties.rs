//! What a store keeps about its [background duties](kontiki_health::duty).

use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kontiki_engine::ScrubProgress;
use kontiki_health::duty::{Status, Tracker};
use kontiki_tls::{Acceptor, Connector};

/// The voters that a cluster needs to tolerate a failure.
pub(crate) const FAULT_TOLERANT_VOTERS: usize = 3;

/// Reports the backups of a member and its tenants, which a higher layer takes.
pub trait BackupDuties: Debug + Send + Sync {
    /// The status of the scheduled backups.
    fn backup(&self) -> Option<Status>;
    /// The status of the change logs, if they are enabled.
    fn change_log(&self) -> Option<Status>;
}

#[derive(Debug, Default)]
pub(crate) struct DutyState {
    pub backups: OnceLock<Box<dyn BackupDuties>>,
    /// Set if automatic compaction is enabled.
    pub compaction: OnceLock<Arc<Tracker>>,
    /// Set if the peer port uses TLS.
    pub peer_tls: OnceLock<PeerTls>,
    /// `--expected-voters`, or zero without the flag.
    pub expected_voters: AtomicUsize,
    /// True from a forced recovery of a fault-tolerant cluster until the cluster is fault tolerant again.
    pub is_rebuilding: AtomicBool,
    /// Since when the cluster has had too few voters.
    pub voters: Tracker,
}

#[derive(Debug)]
pub(crate) struct PeerTls {
    pub acceptor: Arc<Acceptor>,
    pub connector: Option<Arc<Connector>>,
}

pub(crate) fn scrub_status(progress: ScrubProgress, now: Duration) -> Status {
    Status::at(now, progress.last, Some(progress.deadline)).because(progress.waits_for)
}
