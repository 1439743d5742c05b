//! Notices when those who write backups have different keys. The newest scheduled backup shows which keys the history has: one of
//! `backup now` may be for a key of its own.

use super::shared::BackupState;
use super::shelf::{Backup, RECEIPT, Shelf};

fn newest_scheduled(backups: &[Backup]) -> Option<&Backup> {
    backups.iter().rfind(|backup| backup.name.timeline.is_some())
}

fn check(shelf: &Shelf, backup: &Backup) -> Result<bool, String> {
    shelf.place.check_key(&shelf.backup_path(&backup.name, RECEIPT))
}

/// Refuses `backup now` without a key where the backups are encrypted.
pub fn check_command(shelf: &Shelf, backups: &[Backup]) -> Result<(), String> {
    let last = newest_scheduled(backups).or(backups.last()).filter(|_| shelf.place.recipients().is_empty());
    last.map_or(Ok(()), |last| check(shelf, last).map(drop))
}

/// Refuses a member that cannot open the newest backup of its history. All folders count, because without the key the member may not
/// recognize its own.
pub(super) fn check_writer(shared: &BackupState, history: u64) -> Result<(), String> {
    let (place, mut found) = (&shared.settings.place, Vec::new());
    for name in Shelf::branches(place, shared.store.status().cluster_id, history)? {
        let shelf = Shelf::open(place, name)?;
        found.extend(newest_scheduled(&shelf.backups()?.good).map(|backup| (*backup, shelf)));
    }
    let last = found.iter().max_by_key(|(backup, _)| backup.name.time);
    last.map_or(Ok(()), |(backup, shelf)| check(shelf, backup).map(drop))
}

/// Compares this member's keys with what another one writes. Plain backups from before its start are from before it had a key.
pub(super) fn compare(shared: &BackupState, shelf: &Shelf, backups: &[Backup]) -> Result<(), String> {
    let Some(last) = newest_scheduled(backups) else { return Ok(()) };
    let is_encrypted = check(shelf, last)?;
    if is_encrypted || shelf.place.recipients().is_empty() || last.name.time <= shared.started_ms {
        return Ok(());
    }
    Err(format!("member {:x} writes backups without encryption: give it --backup-age-key-file too", last.name.member))
}
