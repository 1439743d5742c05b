//! Keeps the change log from joining two different pasts.
//!
//! A *timeline* is a stretch of time in which every change of the cluster is in its feed. A restore, a forced recovery and the
//! destruction of a span each end one, and placement records that. The change log then begins anew after a gap, so no restore can
//! apply changes of the new timeline to a backup of the old one.

use kontiki_shards::{Client, Decision};
use kontiki_txn::Timestamp;

use super::legacy;
use crate::error::BackupError;
use crate::repository::{Backup, ChangeLog};

/// The beginning of the present timeline. Whoever writes a file calls this first, because an announcement overwrites the evidence.
pub async fn start(client: &Client, backups: &[Backup], log: &ChangeLog) -> Result<Timestamp, BackupError> {
    let now = client.timestamp().await?;
    // The files of a new timeline must sort after all others.
    let newest_file = backups.last().map(|backup| backup.at).max(log.end()).unwrap_or_default();
    if now <= newest_file {
        return Err(BackupError::FilesFromTheFuture(newest_file));
    }
    let start = client.policy().await?.timeline_start();
    if legacy::has_forgotten_files(client, backups, log, start).await? {
        tracing::warn!(
            "starting a new backup timeline (a separate series of backups), because this cluster has no record of its \
             most recent backups; this happens after an upgrade or after disks were rolled back"
        );
        client.decide(&Decision::Restored(now)).await?;
        return Ok(now);
    }
    Ok(start)
}
