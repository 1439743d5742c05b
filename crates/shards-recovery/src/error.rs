//! Why a backup cannot be written or read.

use kontiki_backups::Interrupted;
use kontiki_backups::destination::DestinationError;
use kontiki_backups::time::show;
use kontiki_shards::backup::{CaptureError, FileError};
use kontiki_shards::{Error, StoreId, TxnError};
use kontiki_txn::{Fault, Timestamp};

/// Paths are complete, as people would type them.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Destination(#[from] DestinationError),
    #[error("{path} {problem}")]
    File { path: String, problem: FileError },
    #[error("{path} is corrupt: the data read back differs from the data that was written")]
    Altered { path: String },
    #[error("{path} is missing, but backup {backup} depends on it")]
    MissingLayer { path: String, backup: Timestamp },
    #[error("cannot read a row in the backup: {0}")]
    Row(Fault),
    #[error("the change log from {} to {} is missing", show(.after.physical()), show(.until.physical()))]
    MissingChanges { after: Timestamp, until: Timestamp },
    #[error(
        "the change log files after {} have disappeared from the backup destination, so a new backup will be taken",
        show(.0.physical())
    )]
    ChangesGone(Timestamp),
    #[error(
        "garbage collection removed some changes before they were saved to the change log, so a new backup will be \
         taken"
    )]
    ChangesCollected,
    #[error("all earlier backups have disappeared from the backup destination. Check that the destination is mounted")]
    BackupsGone,
    #[error(
        "the backup destination has files with timestamps up to {}, which is later than the cluster's current time. \
         Check the stores' clocks",
        show(.0.physical())
    )]
    FilesFromTheFuture(Timestamp),
    #[error(
        "{path} was written by a store, but is missing from the backup destination. All stores must use the same \
         destination: a directory must be shared, for example over NFS"
    )]
    LayerNotShared { path: String },
    #[error(
        "store {other} cannot see the files that store {writer} writes to the backup destination (store {other} uses \
         {destination}). All stores must use the same destination: a directory must be shared, for example over NFS"
    )]
    NotShared { writer: StoreId, other: StoreId, destination: String },
    #[error(
        "stores {0} and {1} have different keys for backup encryption, or only one of them sets --backup-age-key-file: \
         use the same key file on all stores"
    )]
    DifferentKeys(StoreId, StoreId),
    #[error(
        "refusing to take the first backup without encryption, because store {0} has not confirmed whether it uses \
         --backup-age-key-file. Start store {0} with the same backup flags, or drain it if it is permanently lost"
    )]
    KeysUnknown(StoreId),
    #[error("the stores have different keys for backup encryption, or only some of them set --backup-age-key-file")]
    OtherRecipients,
    #[error("{file} was saved, but old backups cannot be removed: {cause}")]
    NotExpired { file: String, cause: Box<BackupError> },
    /// A store has failed to carry out an order, and has said why.
    #[error("store {store}: {problem}")]
    AtStore { store: StoreId, problem: String },
    #[error("store {store} cannot continue the backup: {cause}")]
    StoreLost { store: StoreId, cause: Error },
    #[error("unexpected response from a store: use the same version of kontiki as the stores")]
    UnexpectedResponse,
    #[error(transparent)]
    Capture(#[from] CaptureError),
    #[error(transparent)]
    Cluster(#[from] TxnError),
    #[error(
        "the cluster has started a new backup timeline (a separate series of backups); the change log restarts \
        automatically"
    )]
    NewTimeline,
    #[error("another cluster with the same ID, such as a clone of this cluster, has just written backups to {0}")]
    OtherWriter(String),
    #[error(transparent)]
    SecondWriter(kontiki_backups::heads::SecondWriter),
    #[error("cannot record the backup in the placement service: {0}")]
    NotRecorded(Error),
    #[error("this store is no longer the leader of the placement service")]
    Deposed,
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
}

impl From<Error> for BackupError {
    fn from(error: Error) -> BackupError {
        BackupError::Cluster(error.into())
    }
}
