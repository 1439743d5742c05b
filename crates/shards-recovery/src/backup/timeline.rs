//! Keeps the change log from joining two different pasts.
//!
//! A *timeline* is a stretch of time in which every change of the cluster is in its feed. A restore, a forced recovery and the
//! destruction of a span each end one, and placement records that. The change log then begins anew after a gap, so no restore can
//! apply changes of the new timeline to a backup of the old one.
//!
//! A timeline also ends when all disks are put back to an earlier time, as with the snapshots of virtual machines. Nothing in the
//! cluster knows that. So segments and scheduled backups are announced in placement before they are written, and a file that
//! placement has not heard of shows that the cluster has forgotten some of its past.

use bytes::Bytes;
use kontiki_shards::{Client, Decision, Placement, Request, Response, Span};
use kontiki_txn::Timestamp;

use crate::error::BackupError;
use crate::repository::{Backup, ChangeLog};

const ANNOUNCED: &str = "/kontiki/backups/announced/";

/// Backups and segments are written concurrently, so each kind has a setting of its own.
#[derive(Clone, Copy, Debug)]
pub enum Files {
    Backups,
    Changes,
}

impl Files {
    fn setting(self) -> Bytes {
        let kind = match self {
            Files::Backups => "backups",
            Files::Changes => "changes",
        };
        format!("{ANNOUNCED}{kind}").into()
    }
}

/// Tells placement that a file with the state up to this timestamp follows.
pub async fn announce(client: &Client, files: Files, until: Timestamp) -> Result<(), BackupError> {
    let setting = Placement::PutSetting(files.setting(), until.to_string().into());
    client.call(Request::Placement(setting)).await?;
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
        let setting = settings.iter().find(|setting| setting.key == files.setting());
        let announced = setting.and_then(|setting| str::from_utf8(&setting.value).ok()?.parse().ok());
        // Earlier releases announce nothing.
        announced.zip(newest).is_some_and(|(announced, newest)| Timestamp(announced).max(start) < newest)
    };
    let newest_scheduled = backups.iter().rfind(|backup| backup.is_scheduled).map(|backup| backup.at);
    if is_forgotten(Files::Backups, newest_scheduled) || is_forgotten(Files::Changes, log.end()) {
        tracing::warn!("the backups are newer than anything that this cluster remembers, so a new timeline begins");
        client.decide(&Decision::Restored(now)).await?;
        return Ok(now);
    }
    Ok(start)
}
