//! Why a backup cannot be written or read.

use kontiki_backups::Interrupted;
use kontiki_backups::destination::DestinationError;
use kontiki_kv::KvError;
use kontiki_store::{SnapshotError, StoreError};

/// Paths are complete, as people would type them.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Destination(#[from] DestinationError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error("{path} {problem}")]
    Segment { path: String, problem: SegmentError },
    #[error("{path} has format {format}: use a newer version of Kontiki")]
    LaterFormat { path: String, format: u64 },
    #[error("a change before revision {0} cannot be read: use a newer version of Kontiki")]
    UnknownChange(i64),
    #[error("{path} differs from what was written")]
    Altered { path: String },
    #[error("{path} does not match {receipt}")]
    OtherThanReceipt { path: String, receipt: String },
    #[error("{path} contains another snapshot than its name says")]
    Misnamed { path: String },
    #[error("backup {0} and the saved changes are of different clusters. Choose another one with --backup")]
    ForeignChanges(u32),
    #[error("changes after revision {reached} were saved in {repository}, and are gone")]
    ChangesGone { reached: i64, repository: String },
    #[error("the changes of revisions {first} to {last} are missing")]
    MissingChanges { first: i64, last: i64 },
    #[error("the changes after revision {0} were compacted before they were saved")]
    ChangesCompacted(i64),
    #[error("another cluster has just written to {0}")]
    OtherWriter(String),
    #[error("member {0:x} writes backups without encryption: give it --backup-age-key-file too")]
    UnencryptedWriter(u64),
    #[error(
        "the cluster has no leader, so this member's data may be old. To save it nevertheless, use `kontiki snapshot save`"
    )]
    NoLeader,
    #[error("this member takes no part in its cluster at the moment")]
    NotTakingPart,
    #[error("this member's data differs from the cluster's: {0}")]
    Diverged(StoreError),
    #[error("cannot take a snapshot: {0}")]
    NoSnapshot(StoreError),
    #[error("cannot read the snapshot: {0}")]
    UnreadableSnapshot(StoreError),
    /// The snapshot comes from another process, or from a tenant that cannot be opened.
    #[error("{0}")]
    Source(Box<dyn std::error::Error + Send + Sync>),
    #[error(transparent)]
    State(#[from] KvError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
}

/// What is wrong with a file of the change log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SegmentError {
    #[error("is damaged: it does not match its checksum")]
    Corrupt,
    #[error("does not contain the changes that its name says")]
    Misnamed,
    #[error("has format {0}: use a newer version of Kontiki")]
    LaterFormat(u32),
}
