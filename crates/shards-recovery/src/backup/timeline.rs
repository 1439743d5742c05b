//! Keeps the change log from joining two different pasts.
//!
//! A *timeline* is a stretch of time in which every change of the cluster is in its feed. A restore, a forced recovery and the
//! destruction of a span each end one, and placement records that. The change log then begins anew after a gap, so no restore can
//! apply changes of the new timeline to a backup of the old one.
//!
//! A timeline also ends when all disks are put back to an earlier time, as with the snapshots of virtual machines. Nothing in the
//! cluster knows that. So every file is announced in placement before it is written, and a file that placement has not heard of
//! shows that the cluster has forgotten some of its past.

use kontiki_shards::{Client, Decision, Placement, Request, Response, Span};
use kontiki_txn::Timestamp;

use crate::error::BackupError;

const ANNOUNCED: &str = "/kontiki/backups/announced/";

/// Backups and segments are written concurrently, so each kind has a setting of its own.
#[derive(Clone, Copy, Debug)]
pub enum Files {
    Backups,
    Changes,
}

/// Tells placement that a file with the state up to this timestamp follows.
pub async fn announce(client: &Client, files: Files, until: Timestamp) -> Result<(), BackupError> {
    let kind = match files {
        Files::Backups => "backups",
        Files::Changes => "changes",
    };
    let setting = Placement::PutSetting(format!("{ANNOUNCED}{kind}").into(), until.to_string().into());
    client.call(Request::Placement(setting)).await?;
    Ok(())
}

/// The beginning of the present timeline. `newest_file` is the latest timestamp that a listing of the destination has shown.
pub async fn start(client: &Client, newest_file: Timestamp) -> Result<Timestamp, BackupError> {
    let now = client.timestamp().await?;
    // The files of a new timeline must sort after all others.
    if now <= newest_file {
        return Err(BackupError::FilesFromTheFuture(newest_file));
    }
    let request = Request::Placement(Placement::Settings(Span::with_prefix(ANNOUNCED.as_bytes())));
    let Response::Settings(_, settings) = client.call(request).await? else {
        return Err(BackupError::UnexpectedResponse);
    };
    let announced = settings.iter().filter_map(|setting| str::from_utf8(&setting.value).ok()?.parse().ok());
    // Earlier releases announce nothing.
    let is_forgotten = announced.max().is_some_and(|announced| Timestamp(announced) < newest_file);
    let start = client.policy().await?.timeline_start();
    if is_forgotten && start < newest_file {
        tracing::warn!("the backups are newer than anything that this cluster remembers, so a new timeline begins");
        client.decide(&Decision::Restored(now)).await?;
        return Ok(now);
    }
    Ok(start)
}
