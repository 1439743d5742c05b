//! Why a backup cannot be written or read.

use kontiki_backups::Interrupted;
use kontiki_backups::destination::DestinationError;
use kontiki_kv::KvError;
use kontiki_store::tenants::TenantError;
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
    #[error("{path} is corrupt. To fall back to the previously saved tenant settings, move this file aside")]
    CorruptSettings { path: String },
    #[error("{path} has unsupported format {format}: use a newer version of Kontiki")]
    LaterFormat { path: String, format: u64 },
    #[error("cannot decode a change log record before revision {0}: use a newer version of Kontiki")]
    UnknownChange(i64),
    #[error("verification failed: {path} differs from the data that was written")]
    Altered { path: String },
    #[error("{path} does not match the size and checksum recorded in {receipt}")]
    OtherThanReceipt { path: String, receipt: String },
    #[error("{path} contains a snapshot that does not match the file name")]
    Misnamed { path: String },
    #[error("backup {0} and the change log are from different clusters. Choose a different backup with --backup")]
    ForeignChanges(u32),
    #[error(
        "the change log records after revision {0} come from a diverged copy of the cluster, probably because a \
         running machine was cloned. To restore the last state before the divergence, use --revision {0}"
    )]
    BrokenLink(i64),
    #[error("the change log files after revision {reached} have disappeared from {repository}")]
    ChangesGone { reached: i64, repository: String },
    #[error("revisions {first} to {last} are missing from the change log")]
    MissingChanges { first: i64, last: i64 },
    #[error("the revisions after {0} were compacted before they were written to the change log")]
    ChangesCompacted(i64),
    #[error("another cluster has recently written to the backup directory {0}")]
    OtherWriter(String),
    #[error(
        "backups are on hold, because tenant {name} cannot be checked for divergence from its existing backups: {cause}"
    )]
    NotCompared { name: String, cause: Box<BackupError> },
    #[error("the tenant {name} cannot be restored: {settings} lists it, but {problem}")]
    TenantWithoutBackup { name: String, settings: String, problem: String },
    #[error("member {0:x} writes unencrypted backups: set --backup-age-key-file on that member too")]
    UnencryptedWriter(u64),
    #[error(
        "the cluster has no leader, so this member's data may be stale. To back up the data anyway, use `kontiki \
         snapshot save`"
    )]
    NoLeader,
    #[error("this member is not currently an active member of its Raft cluster")]
    NotTakingPart,
    #[error("this member's data has diverged from the cluster's: {0}")]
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

impl From<TenantError> for BackupError {
    fn from(error: TenantError) -> BackupError {
        BackupError::Source(Box::new(error))
    }
}

/// What is wrong with a file of the change log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SegmentError {
    #[error("is corrupt: checksum mismatch")]
    Corrupt,
    #[error("contains changes that do not match the file name")]
    Misnamed,
    #[error("has unsupported format {0}: use a newer version of Kontiki")]
    LaterFormat(u32),
}
