//! Notices when those who write backups have different keys. The newest backups of a lineage show which keys it has.
//! Those of `backup now` count only where there are no others, so that a command cannot stop the schedule.

use kontiki_code_size::ColdSort;

use crate::error::BackupError;
use crate::repository::{Backup, RECEIPT, Repository};
use crate::shared::BackupState;

fn scheduled(backups: &[Backup]) -> Vec<Backup> {
    backups.iter().filter(|backup| backup.name.timeline.is_some()).copied().collect()
}

fn check(repository: &Repository, backups: &[Backup]) -> Result<bool, BackupError> {
    let mut receipts = backups.iter().rev().map(|backup| repository.backup_path(&backup.name, RECEIPT));
    Ok(repository.destination.check_key(&mut receipts)?)
}

/// Refuses `backup now` if it cannot open the backups that are there.
pub fn check_command(repository: &Repository) -> Result<(), BackupError> {
    let backups = repository.backups()?.good;
    let scheduled = scheduled(&backups);
    check(repository, if scheduled.is_empty() { &backups } else { &scheduled }).map(drop)
}

/// The same for a member. All directories of its lineage count, because without the key it may not recognize its own.
pub(crate) fn check_writer(shared: &BackupState, lineage: u64) -> Result<(), BackupError> {
    let destination = &shared.schedule.destination;
    let mut found = Vec::new();
    for name in Repository::branches(destination, shared.store.status().cluster_id, lineage)? {
        let repository = Repository::open(destination, name)?;
        let backups = scheduled(&repository.backups()?.good);
        found.extend(backups.iter().map(|backup| (backup.name.time, repository.backup_path(&backup.name, RECEIPT))));
    }
    found.cold_sort();
    destination.check_key(&mut found.into_iter().rev().map(|(_, path)| path))?;
    Ok(())
}

/// Compares this member's keys with what another one writes. Plain backups from before its start are from before it had a key.
pub(crate) fn compare(shared: &BackupState, repository: &Repository, backups: &[Backup]) -> Result<(), BackupError> {
    let backups = scheduled(backups);
    let Some(last) = backups.last() else { return Ok(()) };
    if check(repository, &backups)?
        || repository.destination.recipients().is_empty()
        || last.name.time <= shared.started_ms
    {
        return Ok(());
    }
    Err(BackupError::UnencryptedWriter(last.name.member))
}
