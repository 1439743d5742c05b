//! Notices when those who write backups have different keys. The newest backups of a history show which keys it has. Those of `backup now`
//! count only where there are no others, so that a command cannot stop the schedule.

use super::shared::BackupState;
use super::shelf::{Backup, RECEIPT, Shelf};

fn scheduled(backups: &[Backup]) -> Vec<Backup> {
    backups.iter().filter(|backup| backup.name.timeline.is_some()).copied().collect()
}

fn check(shelf: &Shelf, backups: &[Backup]) -> Result<bool, String> {
    shelf.place.check_key(&mut backups.iter().rev().map(|backup| shelf.backup_path(&backup.name, RECEIPT)))
}

/// Refuses `backup now` if it cannot open the backups that are there.
pub fn check_command(shelf: &Shelf) -> Result<(), String> {
    let backups = shelf.backups()?.good;
    let scheduled = scheduled(&backups);
    check(shelf, if scheduled.is_empty() { &backups } else { &scheduled }).map(drop)
}

/// The same for a member. All folders of its history count, because without the key it may not recognize its own.
pub(super) fn check_writer(shared: &BackupState, history: u64) -> Result<(), String> {
    let (place, mut found) = (&shared.settings.place, Vec::new());
    for name in Shelf::branches(place, shared.store.status().cluster_id, history)? {
        let shelf = Shelf::open(place, name)?;
        let backups = scheduled(&shelf.backups()?.good);
        found.extend(backups.iter().map(|backup| (backup.name.time, shelf.backup_path(&backup.name, RECEIPT))));
    }
    found.sort_unstable();
    place.check_key(&mut found.into_iter().rev().map(|(_, path)| path)).map(drop)
}

/// Compares this member's keys with what another one writes. Plain backups from before its start are from before it had a key.
pub(super) fn compare(shared: &BackupState, shelf: &Shelf, backups: &[Backup]) -> Result<(), String> {
    let backups = scheduled(backups);
    let Some(last) = backups.last() else { return Ok(()) };
    if check(shelf, &backups)? || shelf.place.recipients().is_empty() || last.name.time <= shared.started_ms {
        return Ok(());
    }
    Err(format!("member {:x} writes backups without encryption: give it --backup-age-key-file too", last.name.member))
}
