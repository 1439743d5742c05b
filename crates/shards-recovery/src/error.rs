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
    #[error("{path} is not what was written")]
    Altered { path: String },
    #[error("{path} is missing, which backup {backup} needs")]
    MissingLayer { path: String, backup: Timestamp },
    #[error("the backup has a row that cannot be read: {0}")]
    Row(Fault),
    #[error("the changes from {} to {} are missing", show(.after.physical()), show(.until.physical()))]
    MissingChanges { after: Timestamp, until: Timestamp },
    #[error("those after {} were saved and are gone, so another backup follows", show(.0.physical()))]
    ChangesGone(Timestamp),
    #[error("some were collected as garbage before, so another backup follows")]
    ChangesCollected,
    #[error("all earlier ones are gone from the place. Check that it is mounted")]
    BackupsGone,
    #[error(
        "the destination has files up to {}, which the cluster's timestamps have not reached. Check the clocks",
        show(.0.physical())
    )]
    FilesFromTheFuture(Timestamp),
    #[error(
        "{path} is not there, although a store has written it. All stores need the same place: a folder must be one that they share, \
         as with NFS"
    )]
    LayerNotShared { path: String },
    #[error(
        "store {other} does not see in {destination} what store {writer} writes to its backup destination. All stores need the same \
         one: a directory must be shared, for example through NFS"
    )]
    NotShared { writer: StoreId, other: StoreId, destination: String },
    #[error(
        "the stores {0} and {1} have different keys in --backup-age-key-file, or only one has it: give all the same"
    )]
    DifferentKeys(StoreId, StoreId),
    #[error("the stores have different keys in --backup-age-key-file, or only some have one")]
    OtherRecipients,
    #[error("{file} is saved, but old backups cannot be removed: {cause}")]
    NotExpired { file: String, cause: Box<BackupError> },
    /// A store has failed to carry out an order, and has said why.
    #[error("store {store}: {problem}")]
    AtStore { store: StoreId, problem: String },
    #[error("store {store} does not go on with the backup: {cause}")]
    StoreLost { store: StoreId, cause: Error },
    #[error("a store has given a response of the wrong kind: use the same version of kontiki as the stores")]
    UnexpectedResponse,
    #[error(transparent)]
    Capture(#[from] CaptureError),
    #[error(transparent)]
    Cluster(#[from] TxnError),
    #[error("the cluster has begun a new timeline")]
    NewTimeline,
    #[error("this store no longer leads placement")]
    Deposed,
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
}

impl From<Error> for BackupError {
    fn from(error: Error) -> BackupError {
        BackupError::Cluster(error.into())
    }
}
