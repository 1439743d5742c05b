//! Shares a directory with releases before 0.1.4, which write no [heads](super::branch).
//!
//! They only announce the timestamp of each file in placement. This release does so too, for the sake of a rollback. A file that
//! placement has not heard of begins a new [timeline](super::timeline).

use bytes::Bytes;
use kontiki_shards::{Client, Placement, Request, Response, Span};
use kontiki_txn::Timestamp;

use crate::error::BackupError;
use crate::repository::{Backup, ChangeLog};

const ANNOUNCED: &str = "/kontiki/backups/announced/";
/// Manual backups go to any destination, so a later one proves nothing about an earlier one. This many stay on record.
const MANUAL_BACKUPS_KEPT: usize = 1_000;

/// Backups and segments are written concurrently, so each kind has settings of its own.
#[derive(Clone, Copy, Debug)]
pub enum Files {
    Backups,
    /// Backups outside the schedule.
    ManualBackups,
    Changes,
}

impl Files {
    fn prefix(self) -> String {
        let kind = match self {
            Files::Backups => "backups",
            Files::ManualBackups => "manual",
            Files::Changes => "changes",
        };
        format!("{ANNOUNCED}{kind}/")
    }

    /// The timestamp is in the key, so that the late announcement of a deposed leader cannot replace a newer one.
    fn key(self, until: Timestamp) -> Bytes {
        Bytes::from(format!("{}{:020}", self.prefix(), until.0))
    }
}

/// Tells placement that a file with the state up to this timestamp follows.
pub async fn announce(client: &Client, files: Files, until: Timestamp) -> Result<(), BackupError> {
    let key = files.key(until);
    client.call(Request::Placement(Placement::PutSetting(key.clone(), Bytes::new()))).await?;
    let oldest_kept = match files {
        Files::Backups | Files::Changes => Some(key),
        Files::ManualBackups => {
            let announced = announced(client, files).await?;
            announced.iter().nth_back(MANUAL_BACKUPS_KEPT - 1).map(|oldest| files.key(*oldest))
        }
    };
    if let Some(key) = oldest_kept {
        client.call(Request::Placement(Placement::DeleteSettings(Span::new(files.prefix(), key)))).await?;
    }
    Ok(())
}

/// The timestamps of the announcements that placement has, in order.
async fn announced(client: &Client, files: Files) -> Result<Vec<Timestamp>, BackupError> {
    let prefix = files.prefix();
    let request = Request::Placement(Placement::Settings(Span::with_prefix(prefix.as_bytes())));
    let Response::Settings(_, settings) = client.call(request).await? else {
        return Err(BackupError::UnexpectedResponse);
    };
    let numbers = settings.iter().filter_map(|setting| setting.key.strip_prefix(prefix.as_bytes()));
    Ok(numbers.filter_map(|digits| str::from_utf8(digits).ok()?.parse().ok()).map(Timestamp).collect())
}

/// True if placement has not heard of one of the files with these timestamps.
async fn is_forgotten(client: &Client, files: Files, found: &[Timestamp]) -> Result<bool, BackupError> {
    if found.is_empty() {
        return Ok(false);
    }
    let announced = announced(client, files).await?;
    let is_known = |at: &Timestamp| match files {
        Files::Backups | Files::Changes => announced.last().is_some_and(|last| last >= at),
        Files::ManualBackups => announced.contains(at),
    };
    Ok(!found.iter().all(is_known))
}

/// True if placement has not heard of one of the newest files in the timeline that began at `start`.
pub async fn has_forgotten_files(
    client: &Client,
    backups: &[Backup],
    log: &ChangeLog,
    start: Timestamp,
) -> Result<bool, BackupError> {
    let newest_scheduled = backups.iter().rfind(|backup| backup.is_scheduled);
    // If the cluster remembers a scheduled backup, it also remembers the manual ones before it.
    let later_manual = backups.iter().rev().take_while(|backup| !backup.is_scheduled);
    let newest_files = [
        (Files::Backups, Vec::from_iter(newest_scheduled.map(|backup| backup.at))),
        (Files::ManualBackups, later_manual.map(|backup| backup.at).collect()),
        (Files::Changes, Vec::from_iter(log.end())),
    ];
    for (files, mut found) in newest_files {
        found.retain(|at| *at > start);
        // Release 0.1.2 announces nothing, so its files may also be from a past that the cluster has forgotten.
        if is_forgotten(client, files, &found).await? {
            return Ok(true);
        }
    }
    Ok(false)
}
