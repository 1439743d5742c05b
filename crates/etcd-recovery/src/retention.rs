//! Removes old and unfinished files. Only files with our names that are certainly of this lineage are ever considered.

use std::collections::BTreeMap;

use kontiki_backups::destination::PART;
use kontiki_backups::retention::{Candidate, Retention};

use crate::error::BackupError;
use crate::names::{BackupName, Timeline};
use crate::repository::{Backup, Backups, Repository};
use crate::save;

/// After this many milliseconds, nobody is still writing an unfinished backup.
const ABANDONED: u64 = 24 * 3600 * 1000;

/// A retention rule, and the backups to which it applies.
#[derive(Clone, Copy, Debug)]
pub struct Expiry {
    pub rule: Retention,
    /// True for the backups of members, and false for those of `backup now`.
    pub scheduled: bool,
    /// True if all members make backups. Then the count is that of a single member.
    pub by_all: bool,
}

impl Expiry {
    /// Removes what has expired, and returns the number of removed backups. `newest` was just verified, and stays, as do
    /// the backups of the members in `spared`.
    pub fn apply(
        &self,
        repository: &Repository,
        newest: &BackupName,
        spared: &[u64],
        now: u64,
    ) -> Result<usize, BackupError> {
        self.apply_except(repository, &|name| name == newest, spared, now)
    }

    /// As [`Expiry::apply`]. The backups that are `needed` count for the rule, but stay.
    pub fn apply_except(
        &self,
        repository: &Repository,
        needed: &dyn Fn(&BackupName) -> bool,
        spared: &[u64],
        now: u64,
    ) -> Result<usize, BackupError> {
        let mut backups = repository.backups()?;
        let is_own = |backup: &Backup| repository.owns(&backup.name) && !spared.contains(&backup.name.member);
        let is_of_kind = |backup: &Backup| backup.name.timeline.is_some() == self.scheduled;
        let mut own: Vec<Backup> = backups.good.iter().copied().filter(is_own).filter(is_of_kind).collect();
        let by_listing = |backup: &Backup| Candidate {
            time_ms: backup.name.time,
            is_usable: !backup.is_cut(),
            writer: if self.by_all { backup.name.member } else { 0 },
        };
        if !self.rule.expired(&own, by_listing, now).is_empty() {
            // A truncated backup must not replace an intact one. Only its header shows that of an encrypted file.
            for backup in &mut own {
                match repository.measure(backup) {
                    Ok(measured) => *backup = measured,
                    Err(error) => tracing::warn!(%error, "a backup cannot be read, so it does not count as a \
                                                          replacement for older backups"),
                }
            }
        }
        let describe =
            |backup: &Backup| Candidate { is_usable: backup.is_measured && !backup.is_cut(), ..by_listing(backup) };
        let expired = self.rule.expired(&own, describe, now).into_iter().map(|backup| backup.name);
        let expired: Vec<BackupName> = expired.filter(|name| !needed(name)).collect();
        expired.iter().try_for_each(|name| save::remove(repository, name))?;
        backups.good.retain(|backup| !expired.contains(&backup.name));
        if self.scheduled {
            self.remove_changes(repository, &backups, now)?;
        }
        Ok(expired.len())
    }

    /// Removes the changes that no backup comes before.
    fn remove_changes(&self, repository: &Repository, backups: &Backups, now: u64) -> Result<(), BackupError> {
        let mut oldest: BTreeMap<Timeline, i64> = BTreeMap::new();
        for name in backups.names() {
            let Some(timeline) = name.timeline else { continue };
            let revision = oldest.entry(timeline).or_insert(name.revision);
            *revision = name.revision.min(*revision);
        }
        let segments = repository.segments()?;
        let whole = segments.whole.iter().map(|name| (*name, repository.segment_path(name)));
        for (name, path) in whole.chain(segments.unfinished).filter(|(name, _)| repository.owns_changes(name.timeline))
        {
            // The first backup of a young timeline may be about to be written.
            let is_old = || name.until.abs_diff(now) >= self.rule.age_ms;
            // Notes are on the revision after their last one.
            if oldest.get(&name.timeline).map_or_else(is_old, |revision| name.last.max(name.first) <= *revision) {
                repository.destination.remove(&path)?;
            }
        }
        Ok(())
    }
}

/// Removes unfinished backups that nobody is writing: those of `member`, which is the caller, and old ones.
pub fn clean(repository: &Repository, backups: &Backups, member: Option<u64>, now: u64) -> Result<(), BackupError> {
    let is_left = |(name, path): &&(BackupName, String)| {
        let is_own = name.timeline.is_some() && Some(name.member) == member;
        // A snapshot that has only lost its receipt may be the last one, and a clock may be wrong.
        let is_replaced = backups.good.last().is_some_and(|newest| newest.name > *name);
        let is_old = name.time.abs_diff(now) > ABANDONED;
        repository.owns(name) && if is_replaced { is_own || is_old } else { is_own && path.ends_with(PART) }
    };
    Ok(backups.unfinished.iter().filter(is_left).try_for_each(|(_, path)| repository.destination.remove(path))?)
}

#[cfg(test)]
mod tests;
