//! Removes old and unfinished files. Only files with our names that are certainly of this history are ever considered.

use std::collections::BTreeMap;

use kontiki_backups::place::PART;

use super::names::{BackupName, Timeline};
use super::save;
use super::shelf::{Backup, Backups, Shelf};

/// After this many milliseconds, nobody is still writing an unfinished backup.
const ABANDONED: u64 = 24 * 3600 * 1000;

/// Which backups are kept. A backup is removed only if both its age and the number of newer ones allow it. So a clock
/// that jumps, or a long time without backups, removes no more of them than usual.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// True for the backups of members, and false for those of `backup now`.
    pub scheduled: bool,
    /// The number of newest backups that are always kept.
    pub count: usize,
    /// True if all members make backups. Then the count is that of a single member.
    pub by_all: bool,
    /// Younger backups are kept. In milliseconds.
    pub age: u64,
}

impl Retention {
    fn expired(&self, good: &[Backup], now: u64) -> Vec<BackupName> {
        let mut newer: BTreeMap<Option<u64>, usize> = BTreeMap::new();
        let older = good.iter().rev().filter(|it| it.name.timeline.is_some() == self.scheduled).skip_while(|it| {
            let are_enough = newer.values().any(|count| *count >= self.count.max(1));
            *newer.entry(self.by_all.then_some(it.name.member)).or_default() += usize::from(!it.is_cut());
            !are_enough
        });
        // A backup from the future was made while the clock was wrong. It must not stay until then.
        older.map(|it| it.name).filter(|name| name.time.abs_diff(now) >= self.age).collect()
    }

    /// Removes what has expired, and returns the number of removed backups. `newest` was just verified, and stays, as do
    /// the backups of the members in `spared`.
    pub fn apply(&self, shelf: &Shelf, newest: &BackupName, spared: &[u64], now: u64) -> Result<usize, String> {
        let mut backups = shelf.backups()?;
        let is_own = |backup: &Backup| shelf.owns(&backup.name) && !spared.contains(&backup.name.member);
        let own: Vec<Backup> = backups.good.iter().copied().filter(is_own).collect();
        let mut expired = self.expired(&own, now);
        expired.retain(|name| name != newest);
        expired.iter().rev().try_for_each(|name| save::remove(shelf, name))?;
        backups.good.retain(|backup| !expired.contains(&backup.name));
        if self.scheduled {
            self.remove_changes(shelf, &backups, now)?;
        }
        Ok(expired.len())
    }

    /// Removes the changes that no backup comes before.
    fn remove_changes(&self, shelf: &Shelf, backups: &Backups, now: u64) -> Result<(), String> {
        let mut oldest: BTreeMap<Timeline, i64> = BTreeMap::new();
        for name in backups.names() {
            let Some(timeline) = name.timeline else { continue };
            let revision = oldest.entry(timeline).or_insert(name.revision);
            *revision = name.revision.min(*revision);
        }
        let segments = shelf.segments()?;
        let whole = segments.whole.iter().map(|name| (*name, shelf.segment_path(name)));
        for (name, path) in whole.chain(segments.unfinished).filter(|(name, _)| shelf.owns_changes(name.timeline)) {
            // The first backup of a young timeline may be about to be written.
            let is_old = || name.until.abs_diff(now) >= self.age;
            // Notes are on the revision after their last one.
            if oldest.get(&name.timeline).map_or_else(is_old, |revision| name.last.max(name.first) <= *revision) {
                shelf.place.remove(&path)?;
            }
        }
        Ok(())
    }
}

/// Removes unfinished backups that nobody is writing: those of `member`, which is the caller, and old ones.
pub fn clean(shelf: &Shelf, backups: &Backups, member: Option<u64>, now: u64) -> Result<(), String> {
    let is_left = |(name, path): &&(BackupName, String)| {
        let is_own = name.timeline.is_some() && Some(name.member) == member;
        // A snapshot that has only lost its receipt may be the last one, and a clock may be wrong.
        let is_replaced = backups.good.last().is_some_and(|newest| newest.name > *name);
        let is_old = name.time.abs_diff(now) > ABANDONED;
        shelf.owns(name) && if is_replaced { is_own || is_old } else { is_own && path.ends_with(PART) }
    };
    backups.unfinished.iter().filter(is_left).try_for_each(|(_, path)| shelf.place.remove(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;
    /// The backups of this hour have lost their ends.
    const CUT: u64 = 50;
    const RULE: Retention = Retention { scheduled: true, count: 3, by_all: false, age: 2 * HOUR };

    /// The numbers of the expired backups among those that were taken at these hours.
    fn expired(rule: Retention, hours: &[u64], now: u64) -> Vec<u32> {
        let timeline = Some(Timeline { founder: 1, chance: 1 });
        let backup = |(number, hour): (u32, &u64)| Backup {
            name: BackupName { number, time: hour * HOUR, revision: 1, member: u64::from(number % 3), timeline },
            bytes: if *hour == CUT { 512 } else { 544 },
        };
        let good: Vec<Backup> = (1..).zip(hours).map(backup).collect();
        rule.expired(&good, now * HOUR).iter().map(|name| name.number).collect()
    }

    #[test]
    fn old_backups_expire_and_young_ones_do_not() {
        assert_eq!(expired(RULE, &[10, 11, 12, 13, 14], 14), [2, 1]);
        assert_eq!(expired(RULE, &[10, 11, 12, CUT, CUT, 60], 60), [1]);
        assert_eq!(expired(RULE, &[13, 13, 13, 14, 14], 14), [0; 0]);
        assert_eq!(expired(Retention { scheduled: false, ..RULE }, &[1, 2, 3, 4, 5], 14), [0; 0]);
    }

    #[test]
    fn a_clock_that_jumps_removes_no_more_than_usual() {
        assert_eq!(expired(RULE, &[10, 11, 12, 9000], 9000), [1]);
        assert_eq!(expired(RULE, &[9000, 9001, 9002, 10], 10), [1]);
        assert_eq!(expired(Retention { count: 0, age: 0, ..RULE }, &[10, 11], 9000), [1]);
        let three_members = [10, 10, 10, 11, 11, 11, 12, 9000];
        assert_eq!(expired(Retention { by_all: true, ..RULE }, &three_members, 9000), [1]);
    }
}
