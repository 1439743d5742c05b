//! Removes old backups, and then the layers and changes that only they have needed. This blocks.

use std::collections::BTreeSet;

use kontiki_txn::Timestamp;

use super::shelf::{Backup, Shelf};

/// Files of a backup that has no manifest are left alone for so many milliseconds, because it may still be running.
const UNFINISHED_MS: u64 = 24 * 3_600_000;

/// Which backups go. Those of the other kind stay.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    pub scheduled: bool,
    /// A backup goes if it is so many milliseconds older than the newest one,
    pub age: u64,
    /// and so many newer ones exist. So neither a clock that jumps nor a week of failures empties the place.
    pub count: usize,
}

impl Retention {
    /// Returns the number of backups that it has removed.
    pub fn apply(self, shelf: &Shelf) -> Result<u64, String> {
        let all = shelf.backups()?;
        let Some(newest) = all.last().map(|newest| newest.at.physical()) else { return Ok(0) };
        let is_older = |at: Timestamp, millis: u64| at.physical().saturating_add(millis) <= newest;
        let surplus = all.iter().rev().filter(|backup| backup.is_scheduled == self.scheduled).skip(self.count.max(1));
        let gone: BTreeSet<Backup> = surplus.filter(|backup| is_older(backup.at, self.age)).copied().collect();
        let kept: Vec<&Backup> = all.iter().filter(|backup| !gone.contains(backup)).collect();

        // A backup uses its own layers and some that its base uses. So only those whose base is gone have to be read.
        let owners: BTreeSet<Timestamp> = kept.iter().map(|backup| backup.at).collect();
        let (mut inherited, mut unknown_until) = (BTreeSet::new(), Timestamp::ZERO);
        for backup in kept.iter().filter(|backup| backup.base != Timestamp::ZERO && !owners.contains(&backup.base)) {
            match shelf.manifest(backup) {
                Ok(manifest) => inherited.extend(manifest.layers().map(|layer| (layer.backup, layer.range))),
                // It may be for a key that was given up. That must not keep everything after it.
                Err(problem) => {
                    tracing::warn!(problem, "a backup cannot be read, so all files that it may need are kept");
                    unknown_until = unknown_until.max(backup.base);
                }
            }
        }
        gone.iter().try_for_each(|backup| shelf.place.remove(&shelf.manifest_path(backup)))?;
        let has_ended = |at: Timestamp| gone.last().is_some_and(|last| at <= last.at) || is_older(at, UNFINISHED_MS);
        for (path, (backup, range, _)) in shelf.layers()? {
            let is_needed = owners.contains(&backup) || inherited.contains(&(backup, range)) || backup <= unknown_until;
            if !is_needed && has_ended(backup) {
                shelf.place.remove(&path)?;
            }
        }
        if let Some(oldest) = kept.iter().find(|backup| backup.is_scheduled && self.scheduled) {
            let mut old =
                shelf.segments()?.into_iter().filter(|segment| segment.until <= oldest.at && !gone.is_empty());
            old.try_for_each(|segment| shelf.place.remove(&shelf.segment_path(&segment)))?;
        }
        let mut unfinished = shelf.unfinished()?.into_iter().filter(|(_, at)| is_older(*at, UNFINISHED_MS));
        unfinished.try_for_each(|(path, _)| shelf.place.remove(&path))?;
        Ok(gone.len() as u64)
    }
}

#[cfg(test)]
mod tests;
