//! Removes expired backups, and then the layers and changes that only they have needed. This blocks.

use std::collections::BTreeSet;

use kontiki_backups::retention::{Candidate, Retention};
use kontiki_code_size::CollectTree;
use kontiki_txn::Timestamp;

use crate::error::BackupError;
use crate::repository::{Backup, Layers, Repository};

/// Files of a backup that has no manifest are left alone for this many milliseconds, because it may still be running.
const UNFINISHED_MS: u64 = 24 * 3_600_000;

/// Applies a rule to the scheduled backups, or to those of commands. Returns the number of backups that it has removed.
pub fn apply(repository: &Repository, rule: Retention, scheduled: bool) -> Result<u64, BackupError> {
    let destination = &repository.destination;
    let all = repository.backups()?;
    // Ages count from the newest backup, so a week of failures does not empty the destination.
    let Some(newest_ms) = all.last().map(|newest| newest.at.physical()) else { return Ok(0) };
    let of_kind: Vec<Backup> = all.iter().copied().filter(|backup| backup.is_scheduled == scheduled).collect();
    let layers = repository.layers()?;
    let expired = choose(rule, &of_kind, newest_ms, |backup| is_restorable(repository, backup, &layers));
    let kept: Vec<&Backup> = all.iter().filter(|backup| !expired.contains(backup)).collect();

    // A backup uses its own layers and some that its base uses. So only those whose base is gone have to be read.
    let owners: BTreeSet<Timestamp> = kept.iter().map(|backup| backup.at).collect_set();
    let mut inherited = BTreeSet::new();
    let mut unknown_until = Timestamp::ZERO;
    for backup in kept.iter().filter(|backup| backup.base != Timestamp::ZERO && !owners.contains(&backup.base)) {
        match repository.manifest(backup) {
            Ok(manifest) => inherited.extend(manifest.layers().map(|layer| (layer.backup, layer.range))),
            // It may be for a key that was given up. That must not keep everything after it.
            Err(problem) => {
                tracing::warn!(%problem, "cannot read a backup, so any files that it might depend on will be kept");
                unknown_until = unknown_until.max(backup.base);
            }
        }
    }
    for backup in &expired {
        destination.remove(&repository.manifest_path(backup))?;
    }
    let is_abandoned = |at: Timestamp| at.physical().saturating_add(UNFINISHED_MS) <= newest_ms;
    let has_ended = |at: Timestamp| expired.last().is_some_and(|last| at <= last.at) || is_abandoned(at);
    for (path, file) in layers {
        let is_needed = owners.contains(&file.backup)
            || inherited.contains(&(file.backup, file.range))
            || file.backup <= unknown_until;
        if !is_needed && has_ended(file.backup) {
            destination.remove(&path)?;
        }
    }
    if let Some(oldest) = kept.iter().find(|backup| backup.is_scheduled).filter(|_| scheduled && !expired.is_empty()) {
        remove_changes(repository, oldest.at)?;
    }
    for (path, _) in repository.unfinished()?.iter().filter(|(_, at)| is_abandoned(*at)) {
        destination.remove(path)?;
    }
    Ok(expired.len() as u64)
}

/// The backups that have expired, and that a restorable one replaces.
fn choose(
    rule: Retention,
    backups: &[Backup],
    newest_ms: u64,
    is_restorable: impl Fn(&Backup) -> bool,
) -> BTreeSet<Backup> {
    // There can be thousands of scheduled backups, so each is read only when its predecessor is about to be removed.
    let describe = |backup: &Backup| Candidate {
        time_ms: backup.at.physical(),
        is_usable: backup.is_scheduled || is_restorable(backup),
        writer: 0,
    };
    let mut expired = rule.expired(backups, describe, newest_ms);
    let is_replaced = |old: &Backup| backups.iter().find(|next| *next > old).is_some_and(&is_restorable);
    while expired.last().is_some_and(|last| !is_replaced(last)) {
        expired.pop();
    }
    expired.into_iter().collect_set()
}

/// True if the manifest can be read, and all its layers exist.
fn is_restorable(repository: &Repository, backup: &Backup, layers: &Layers) -> bool {
    let problem = match repository.manifest(backup) {
        Ok(manifest) => match repository.missing(manifest.layers(), layers) {
            Some(path) => BackupError::MissingLayer { path, backup: backup.at },
            None => return true,
        },
        // The destination vouches for the file. Otherwise, nothing would ever expire from a bucket that archives old files.
        Err(BackupError::Destination(error)) if error.is_archived() => return true,
        Err(problem) => problem,
    };
    tracing::warn!(%problem, "a backup may not be restorable, so an older backup is being kept");
    false
}

fn remove_changes(repository: &Repository, until: Timestamp) -> Result<(), BackupError> {
    let log = repository.change_log()?;
    let segments = log.segments.iter().filter(|segment| segment.until <= until);
    let timelines = log.timelines.iter().filter(|start| **start <= until);
    let paths = segments.map(|segment| repository.segment_path(segment));
    for path in paths.chain(timelines.map(|start| repository.timeline_path(*start))) {
        repository.destination.remove(&path)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
