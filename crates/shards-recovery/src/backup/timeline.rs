//! Keeps the change log from joining two different pasts.
//!
//! A *timeline* is a stretch of time in which every change of the cluster is in its feed. A restore, a forced recovery and the
//! destruction of a span each end one, and placement records that. The change log then begins anew after a gap, so no restore can
//! apply changes of the new timeline to a backup of the old one.
//!
//! A timeline also ends when all disks are put back to an earlier time, as with the snapshots of virtual machines. Nothing in the
//! cluster knows that. So segments and backups are announced in placement before they are written, and a file that
//! placement has not heard of shows that the cluster has forgotten some of its past.

use bytes::Bytes;
use kontiki_shards::{Client, Decision, Placement, Request, Response, Span};
use kontiki_txn::Timestamp;

use crate::error::BackupError;
use crate::repository::{Backup, ChangeLog};

const ANNOUNCED: &str = "/kontiki/backups/announced/";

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
}

/// Tells placement that a file with the state up to this timestamp follows.
pub async fn announce(client: &Client, files: Files, until: Timestamp) -> Result<(), BackupError> {
    // The timestamp is in the key, so that the late announcement of a deposed leader cannot replace a newer one.
    let key = Bytes::from(format!("{}{:020}", files.prefix(), until.0));
    client.call(Request::Placement(Placement::PutSetting(key.clone(), Bytes::new()))).await?;
    client.call(Request::Placement(Placement::DeleteSettings(Span::new(files.prefix(), key)))).await?;
    Ok(())
}

/// The beginning of the present timeline. Whoever writes a file calls this first, because an announcement overwrites the evidence.
pub async fn start(client: &Client, backups: &[Backup], log: &ChangeLog) -> Result<Timestamp, BackupError> {
    let now = client.timestamp().await?;
    // The files of a new timeline must sort after all others.
    let newest_file = backups.last().map(|backup| backup.at).max(log.end()).unwrap_or_default();
    if now <= newest_file {
        return Err(BackupError::FilesFromTheFuture(newest_file));
    }
    let request = Request::Placement(Placement::Settings(Span::with_prefix(ANNOUNCED.as_bytes())));
    let Response::Settings(_, settings) = client.call(request).await? else {
        return Err(BackupError::UnexpectedResponse);
    };
    let start = client.policy().await?.timeline_start();
    let is_forgotten = |files: Files, newest: Option<Timestamp>| {
        let prefix = files.prefix();
        let timestamps = settings.iter().filter_map(|setting| setting.key.strip_prefix(prefix.as_bytes()));
        let announced = timestamps.filter_map(|digits| str::from_utf8(digits).ok()?.parse().ok()).max();
        // Earlier releases announce nothing, so their files may also be from a past that the cluster has forgotten.
        newest.is_some_and(|newest| Timestamp(announced.unwrap_or(0)).max(start) < newest)
    };
    let newest_backup =
        |is_scheduled| backups.iter().rfind(|it| it.is_scheduled == is_scheduled).map(|backup| backup.at);
    let newest_files = [
        (Files::Backups, newest_backup(true)),
        (Files::ManualBackups, newest_backup(false)),
        (Files::Changes, log.end()),
    ];
    if newest_files.into_iter().any(|(files, newest)| is_forgotten(files, newest)) {
        tracing::warn!(
            "this cluster has no record of its newest backups, as after an upgrade or a return to older disks, so a new timeline begins"
        );
        client.decide(&Decision::Restored(now)).await?;
        return Ok(now);
    }
    Ok(start)
}
