//! Why a restore fails, and what the operator can do about it.

use bytes::Bytes;
use kontiki_backups::Interrupted;
use kontiki_backups::time::show;
use kontiki_cli::output::gotext::size;
use kontiki_cli::units;
use kontiki_shards::backup::CaptureError;
use kontiki_shards::{Error, StoreId, TxnError};
use kontiki_txn::Timestamp;

use super::catalog::Window;
use crate::copy::CopyError;
use crate::error::BackupError;
use crate::repository::Backup;

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("no matching backup was found: the requested backup does not exist, or the requested time is too early")]
    NoSuchBackup { windows: Vec<Window> },
    #[error("the latest state cannot be restored: the change log from {} to {} is missing", time(*.end), time(*.next))]
    Gap { end: Timestamp, next: Timestamp },
    #[error(
        "the latest state cannot be restored: a forced recovery or a similar event started a new backup timeline (a \
         separate series of backups) at {}, and that timeline has no backup yet",
        time(*.start)
    )]
    TimelineWithoutBackup { end: Timestamp, start: Timestamp },
    #[error("cannot restore to {}: the change log ends at {}", time(*.wanted), time(*.end))]
    NotSaved { wanted: Timestamp, end: Timestamp, windows: Vec<Window> },
    /// `earlier` is the backup before, and how near to the wanted moment its changes lead.
    #[error("{cause}")]
    UnusableBackup { cause: Box<BackupError>, earlier: Option<(Backup, Timestamp)> },
    #[error("{cause}")]
    UnusableSegment { cause: Box<BackupError>, backup: Timestamp, reached: Timestamp },
    #[error("the backup was taken from the cluster that you are restoring into")]
    OwnBackup,
    #[error("a restore requires an empty cluster, but {0}")]
    NotEmpty(Occupant),
    #[error(
        "nothing was restored: the backup contains access control rules, but store {0} cannot enforce them, so every \
         client would have full access"
    )]
    PermissionsNotEnforced(StoreId),
    #[error("this cluster has an unfinished restore from a different backup ({})", .mark.escape_ascii())]
    OtherRestore { mark: Bytes },
    #[error("another restore has claimed this cluster, so this restore made no changes")]
    TakenOver,
    #[error(
        "this restore stopped because another run of the same restore has already finished and opened the cluster to \
         clients"
    )]
    FinishedElsewhere,
    /// The cluster refuses clients.
    #[error("{0}")]
    Unfinished(Box<RestoreError>),
    /// The same, because the backup cannot be read any further.
    #[error("{0}")]
    SourceFailed(Box<dyn std::error::Error + Send + Sync>),
    #[error("the backup has no keyspace {wanted:?}; it contains {}", quoted(.known))]
    NoSuchKeyspace { wanted: String, known: Vec<String> },
    #[error("keyspace {0:?} is not empty")]
    KeyspaceInUse(String),
    #[error(
        "nothing was changed: the restored keyspace would hold about {} including old versions, which exceeds its \
         quota of {}",
        size(*.needed),
        units::shown(*.quota)
    )]
    OverQuota { needed: u64, quota: u64 },
    #[error(
        "no keys were changed: store {store} would hold about {} including old versions, which is too close to its \
         quota of {}",
        size(*.needed),
        units::shown(*.quota)
    )]
    OverStoreQuota { store: StoreId, needed: u64, quota: u64 },
    #[error(
        "no keys were changed: store {0} has not reported its size and quota, so it may not have enough space for the \
         keyspace"
    )]
    SpaceUnknown(StoreId),
    #[error("the keyspace differs from the backup, because another client has written to it during the restore")]
    KeyspaceDiffers,
    #[error("cannot compare the keyspace with the backup: {0}")]
    NotVerified(CopyError),
    #[error("the restore has stopped, because it was aborted or another restore of the keyspace has begun")]
    KeyspaceRestoreEnded,
    #[error("{cause}")]
    KeyspaceIncomplete { cause: Box<RestoreError>, keyspace: String, flags: String },
    #[error(transparent)]
    Capture(#[from] CaptureError),
    #[error(transparent)]
    Cluster(#[from] TxnError),
    #[error(transparent)]
    Backup(#[from] BackupError),
}

/// What shows that a cluster is in use.
#[derive(Debug, thiserror::Error)]
pub enum Occupant {
    #[error("this cluster already has keyspace {0:?}")]
    Keyspace(String),
    #[error("this cluster's safe point is already past the backup's safe point")]
    SafePoint,
    #[error("this cluster contains keys, or old versions of deleted keys")]
    Rows,
}

impl From<Error> for RestoreError {
    fn from(error: Error) -> RestoreError {
        RestoreError::Cluster(error.into())
    }
}

impl From<Interrupted> for RestoreError {
    fn from(interrupted: Interrupted) -> RestoreError {
        RestoreError::Backup(interrupted.into())
    }
}

fn time(at: Timestamp) -> String {
    show(at.physical())
}

fn quoted(names: &[String]) -> String {
    names.iter().take(20).map(|name| format!("{name:?}")).collect::<Vec<_>>().join(", ")
}

fn restorable(windows: &[Window]) -> String {
    format!(
        "The data can be restored {}. `kontiki ranges backups list` shows the backups.",
        Window::describe_all(windows)
    )
}

impl RestoreError {
    pub(super) fn unfinished(error: impl Into<RestoreError>) -> RestoreError {
        match error.into() {
            RestoreError::FinishedElsewhere => RestoreError::FinishedElsewhere,
            error => RestoreError::Unfinished(Box::new(error)),
        }
    }

    /// What to do next.
    pub fn advice(&self) -> Option<String> {
        let advice = match self {
            RestoreError::NoSuchBackup { windows } => restorable(windows),
            RestoreError::Gap { end, .. } => {
                format!("Put the missing change log files back, or restore up to the gap with --time {end}.")
            }
            RestoreError::TimelineWithoutBackup { end, .. } => {
                format!(
                    "If the cluster is running, wait for its next backup. Otherwise restore the last state of the \
                     previous timeline with --time {end}."
                )
            }
            RestoreError::NotSaved { windows, .. } => format!(
                "{} If the requested time is recent, try again: changes reach the change log within seconds, but while \
                 the cluster is idle, the log can lag by up to a minute.",
                restorable(windows)
            ),
            RestoreError::UnusableBackup { earlier: None, .. } => {
                "Replace the file with a good copy. There is no earlier backup to fall back on.".to_owned()
            }
            RestoreError::UnusableBackup { earlier: Some((backup, at)), .. } => format!(
                "Replace the file with a good copy, or start from the previous backup: --backup {} --time {at} \
                 restores transactional keys as of {} and raw keys as of {}.",
                backup.at,
                time(*at),
                time(backup.at)
            ),
            RestoreError::UnusableSegment { backup, reached, .. } => format!(
                "Replace the file with a good copy, or use --backup {backup} --time {reached} to restore only up to \
                 {}.",
                time(*reached)
            ),
            RestoreError::OwnBackup => {
                "To restore into a new cluster, select the old cluster's backups with --cluster. To restore one \
                 keyspace into a cluster that is in use, pass --keyspace."
                    .to_owned()
            }
            RestoreError::NotEmpty(_) => {
                "Start the stores with empty data directories, and restore before clients connect.".to_owned()
            }
            RestoreError::PermissionsNotEnforced(_) => {
                "Start all stores with mutual TLS (--cert-file and --trusted-ca-file, without --allow-plaintext). To \
                 restore the data without the permissions, pass --allow-open-access."
                    .to_owned()
            }
            RestoreError::SpaceUnknown(_) => {
                "Check that store. If you know that it has enough room or no quota, pass --assume-enough-space."
                    .to_owned()
            }
            RestoreError::OtherRestore { .. } => {
                "To finish the earlier restore, run it again with the same --time. Otherwise, restore into a new \
                 cluster."
                    .to_owned()
            }
            RestoreError::Unfinished(_) => {
                "The restore has not finished. Client requests are rejected until you run the same command again."
                    .to_owned()
            }
            RestoreError::SourceFailed(_) => {
                "The restore has not finished, and client requests are rejected. Replace any corrupt file with a good \
                 copy, and run the same command again. To restore an earlier backup or time instead, start the stores \
                 with empty data directories."
                    .to_owned()
            }
            RestoreError::KeyspaceInUse(_) => {
                "Restore into a different keyspace with --into NAME, or stop the keyspace's clients and overwrite its \
                 contents with --replace. After an interrupted restore, --replace is required."
                    .to_owned()
            }
            RestoreError::OverQuota { .. } => {
                "Remove the quota for the restore with `kontiki ranges keyspace set NAME --quota none`.".to_owned()
            }
            RestoreError::OverStoreQuota { .. } => {
                "A full store rejects the writes of all keyspaces. Raise --quota-bytes, add stores, or free space with \
                 `kontiki ranges gc`."
                    .to_owned()
            }
            RestoreError::KeyspaceIncomplete { keyspace, flags, .. } => {
                format!(
                    "Keyspace {keyspace:?} is only partly restored. Stop its clients, and run the command again with \
                     {flags}."
                )
            }
            RestoreError::KeyspaceRestoreEnded => {
                "The data that this restore wrote remains in the keyspace. If another restore has finished in the \
                 meantime, run that restore again, because this restore may have overwritten some of its data."
                    .to_owned()
            }
            RestoreError::FinishedElsewhere => {
                "The cluster is ready to use. If you changed any permissions or limits after the other run finished, \
                 check them, because this run may have reset one of them to its value in the backup."
                    .to_owned()
            }
            RestoreError::TakenOver
            | RestoreError::KeyspaceDiffers
            | RestoreError::NotVerified(_)
            | RestoreError::NoSuchKeyspace { .. }
            | RestoreError::Capture(_)
            | RestoreError::Cluster(_)
            | RestoreError::Backup(_) => return None,
        };
        Some(advice)
    }
}
