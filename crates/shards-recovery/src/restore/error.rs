//! Why a restore fails, and what the operator can do about it.

use bytes::Bytes;
use kontiki_backups::Interrupted;
use kontiki_backups::time::show;
use kontiki_cli::output::gotext::size;
use kontiki_shards::backup::CaptureError;
use kontiki_shards::{Error, TxnError};
use kontiki_txn::Timestamp;

use super::catalog::Window;
use crate::error::BackupError;
use crate::repository::Backup;

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("the cluster has no such backup, or none that is so old")]
    NoSuchBackup { windows: Vec<Window> },
    #[error("the latest state cannot be restored: the changes from {} to {} are missing", time(*.end), time(*.next))]
    Gap { end: Timestamp, next: Timestamp },
    #[error(
        "the latest state cannot be restored: a forced recovery or a similar event began a new timeline at {}, which has no \
         backup yet",
        time(*.start)
    )]
    TimelineWithoutBackup { end: Timestamp, start: Timestamp },
    #[error("the changes up to {} are not saved: they end at {}", time(*.wanted), time(*.end))]
    NotSaved { wanted: Timestamp, end: Timestamp, windows: Vec<Window> },
    /// `earlier` is the backup before, and how near to the wanted moment its changes lead.
    #[error("{cause}")]
    UnusableBackup { cause: Box<BackupError>, earlier: Option<(Backup, Timestamp)> },
    #[error("{cause}")]
    UnusableSegment { cause: Box<BackupError>, backup: Timestamp, reached: Timestamp },
    #[error("this is a backup of this very cluster")]
    OwnBackup,
    #[error("a restore needs an empty cluster, but {0}")]
    NotEmpty(Occupant),
    #[error("the restore of another backup has not finished ({})", .mark.escape_ascii())]
    OtherRestore { mark: Bytes },
    #[error("another restore has taken over, so this one did nothing")]
    TakenOver,
    /// The cluster refuses clients.
    #[error("{0}")]
    Unfinished(Box<RestoreError>),
    /// The same, because the backup cannot be read any further.
    #[error("{0}")]
    SourceFailed(Box<dyn std::error::Error + Send + Sync>),
    #[error("the backup has no keyspace {wanted:?}, but {}", quoted(.known))]
    NoSuchKeyspace { wanted: String, known: Vec<String> },
    #[error("the keyspace {0:?} has keys")]
    KeyspaceInUse(String),
    #[error(
        "nothing was changed, because the keyspace would have about {} with its old versions, and its quota is {}",
        size(*.needed),
        size(*.quota)
    )]
    OverQuota { needed: u64, quota: u64 },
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
    #[error("this one has the keyspace {0:?}")]
    Keyspace(String),
    #[error("the safe point of this one was raised beyond that of the backup")]
    SafePoint,
    #[error("this one has keys, or versions of deleted keys")]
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
    format!("It can be restored {}. `kontiki ranges backups list` shows the backups.", Window::describe_all(windows))
}

impl RestoreError {
    pub(super) fn unfinished(error: impl Into<RestoreError>) -> RestoreError {
        RestoreError::Unfinished(Box::new(error.into()))
    }

    /// What to do next.
    pub fn advice(&self) -> Option<String> {
        let advice = match self {
            RestoreError::NoSuchBackup { windows } => restorable(windows),
            RestoreError::Gap { end, .. } => format!("Put their files back, or restore what is there with --time {end}."),
            RestoreError::TimelineWithoutBackup { end, .. } => {
                format!("If the cluster runs, wait for its next backup. Or restore the last state before, with --time {end}.")
            }
            RestoreError::NotSaved { windows, .. } => format!(
                "{} If the time is recent, try again: changes take some seconds to get there, and up to a minute to show that there were none.",
                restorable(windows)
            ),
            RestoreError::UnusableBackup { earlier: None, .. } => {
                "Put back a good copy of the file. There is no earlier backup.".to_owned()
            }
            RestoreError::UnusableBackup { earlier: Some((backup, at)), .. } => format!(
                "Put back a good copy of the file. Or begin with the backup before: --backup {} --time {at} restores the \
                 transactional keys of {}, and the raw keys of {}.",
                backup.at,
                time(*at),
                time(backup.at)
            ),
            RestoreError::UnusableSegment { backup, reached, .. } => format!(
                "Put back a good copy of the file. Or restore what was saved up to {}, with --backup {backup} --time {reached} \
                 instead.",
                time(*reached)
            ),
            RestoreError::OwnBackup => "To fill a new cluster, choose the old one with --cluster. To restore into a cluster \
                                        that is in use, give --keyspace."
                .to_owned(),
            RestoreError::NotEmpty(_) => {
                "Start stores with new data directories, and restore before clients connect.".to_owned()
            }
            RestoreError::OtherRestore { .. } => {
                "Repeat that one, without a --time of your own, or start a new cluster.".to_owned()
            }
            RestoreError::Unfinished(_) => {
                "The restore has not finished. Clients are refused until you run the same command again.".to_owned()
            }
            RestoreError::SourceFailed(_) => "The restore has not finished, and clients are refused. Put back a good copy of a \
                                              damaged file, and run the same command again. For an earlier backup or time, \
                                              start the stores with new data directories."
                .to_owned(),
            RestoreError::KeyspaceInUse(_) => "Restore beside it with --into NAME. Or stop its clients, and delete what it has \
                                               now with --replace, as you must after a restore that was interrupted."
                .to_owned(),
            RestoreError::OverQuota { .. } => {
                "Lift it for the restore with `kontiki ranges keyspace set NAME --quota none`.".to_owned()
            }
            RestoreError::KeyspaceIncomplete { keyspace, flags, .. } => {
                format!("The keyspace {keyspace:?} is incomplete. Run the command again, with {flags}.")
            }
            RestoreError::TakenOver
            | RestoreError::NoSuchKeyspace { .. }
            | RestoreError::Capture(_)
            | RestoreError::Cluster(_)
            | RestoreError::Backup(_) => return None,
        };
        Some(advice)
    }
}
