//! Finds out from the names of the files which moments can be restored, and with which files.

use super::names::{BackupName, SegmentName};
use super::shelf::Backup;
use super::time;

/// What to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The newest state.
    Latest,
    /// The state at a moment.
    Time(u64),
    /// The state at a revision.
    Revision(i64),
}

/// A backup, and the segments that follow it without a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    /// The backup.
    pub base: Backup,
    /// The segments, in order. They can overlap, because two members may write while the leader changes.
    pub segments: Vec<SegmentName>,
    /// The first segment after a gap, if there is one.
    pub beyond: Option<SegmentName>,
}

impl Chain {
    /// `segments` are in the order of their names.
    pub fn of(base: Backup, segments: &[SegmentName]) -> Chain {
        let mut chain = Chain { base, segments: Vec::new(), beyond: None };
        for segment in segments.iter().filter(|segment| Some(segment.timeline) == base.name.timeline) {
            if segment.first > chain.last() + 1 {
                chain.beyond = Some(*segment);
                break;
            }
            if segment.last > chain.last() {
                chain.segments.push(*segment);
            }
        }
        chain
    }

    /// The last revision that can be restored.
    pub fn last(&self) -> i64 {
        self.segments.last().map_or(self.base.name.revision, |segment| segment.last)
    }

    /// The time of that revision.
    pub fn until(&self) -> u64 {
        self.segments.last().map_or(0, |segment| segment.until).max(self.base.name.time)
    }

    /// The first revision after the chain of which there is a trace, with its time.
    fn continued(&self, backups: &[Backup]) -> Option<(i64, u64)> {
        let is_later = |name: &&BackupName| name.number > self.base.name.number && name.revision > self.last();
        let later = backups.iter().map(|backup| &backup.name).find(is_later).map(|name| (name.revision, name.time));
        self.beyond.map(|segment| (segment.first, segment.until)).into_iter().chain(later).min()
    }
}

/// The ranges that can be restored, each as the chain from its first backup.
pub fn ranges(backups: &[Backup], segments: &[SegmentName]) -> Vec<Chain> {
    let mut ranges: Vec<Chain> = Vec::new();
    for backup in backups {
        let name = backup.name;
        let contains = |range: &Chain| {
            let base = range.base.name;
            name.timeline.is_some()
                && base.timeline == name.timeline
                && (base.revision..=range.last()).contains(&name.revision)
        };
        if !ranges.iter().any(contains) {
            ranges.push(Chain::of(*backup, segments));
        }
    }
    ranges
}

/// Chooses the files for a target. `bases` are those of the `backups` that may be used, the oldest first.
pub fn plan(target: Target, bases: &[Backup], backups: &[Backup], segments: &[SegmentName]) -> Result<Chain, String> {
    let oldest = bases.first().ok_or("there is no backup")?.name;
    let too_early = || {
        let (revision, time) = (oldest.revision, time::show(oldest.time));
        format!("this is before the first backup that can be used, which has revision {revision} and is from {time}")
    };
    let chain = match target {
        Target::Revision(revision) => {
            let earlier = bases.iter().filter(|base| base.name.revision <= revision);
            let mut chains = earlier.clone().rev().map(|base| Chain::of(*base, segments));
            let reaching = chains.find(|chain| chain.last() >= revision);
            reaching.or_else(|| furthest(earlier, segments)).ok_or_else(too_early)?
        }
        Target::Time(time) => {
            furthest(bases.iter().filter(|base| base.name.time <= time), segments).ok_or_else(too_early)?
        }
        Target::Latest => furthest(bases.iter(), segments).ok_or_else(too_early)?,
    };
    let is_reached = match target {
        Target::Revision(revision) => chain.last() >= revision,
        Target::Time(time) => chain.until() >= time,
        Target::Latest => false,
    };
    let (last, until) = (chain.last(), time::show(chain.until()));
    match (chain.continued(backups), target) {
        _ if is_reached => Ok(chain),
        (Some((next, time)), _) => Err(format!(
            "there is a gap in the saved changes: they end with revision {last} at {until}, and the next thing that \
             was saved is revision {next}, at or before {}. To restore the last state before the gap, use --revision \
             {last}. `kontiki backup list` shows what else can be restored",
            time::show(time)
        )),
        (None, Target::Revision(_)) => Err(format!("the last revision that was saved is {last}, at {until}")),
        (None, Target::Time(_) | Target::Latest) => Ok(chain),
    }
}

/// The chain of the newest scheduled backup, unless a backup of `backup now` is newer than all of that chain.
fn furthest<'b>(bases: impl Iterator<Item = &'b Backup> + Clone, segments: &[SegmentName]) -> Option<Chain> {
    let newest = |scheduled| bases.clone().filter(|base| base.name.timeline.is_some() == scheduled).last();
    let [scheduled, manual] = [true, false].map(|kind| newest(kind).map(|base| Chain::of(*base, segments)));
    match (scheduled, manual) {
        (Some(chain), Some(manual))
            if manual.base.name > chain.base.name
                && manual.until() > chain.until()
                && manual.last() != chain.last() =>
        {
            Some(manual)
        }
        (scheduled, manual) => scheduled.or(manual),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::backup::names::Timeline;

    /// Revision N is made at second N.
    fn backup(number: u32, revision: i64, chance: Option<u32>) -> Backup {
        let timeline = chance.map(|chance| Timeline { founder: 1, chance });
        Backup { name: BackupName { number, time: revision as u64 * 1000, revision, member: 1, timeline }, bytes: 1 }
    }

    fn segments(ranges: &[(u32, i64, i64)]) -> Vec<SegmentName> {
        let segment = |&(chance, first, last): &(u32, i64, i64)| SegmentName {
            timeline: Timeline { founder: 1, chance },
            first,
            last,
            until: last as u64 * 1000,
        };
        ranges.iter().map(segment).collect()
    }

    #[test]
    fn a_target_is_reached_from_the_nearest_backup_with_changes() {
        let backups = [backup(1, 10, Some(1)), backup(2, 20, Some(1)), backup(3, 22, None)];
        let segments = segments(&[(1, 8, 15), (1, 12, 14), (1, 14, 25), (1, 26, 30), (2, 31, 40)]);
        let base = |target| plan(target, &backups, &backups, &segments).map(|chain| chain.base.name.number);
        assert_eq!([19, 20, 22, 23].map(|revision| base(Target::Revision(revision)).unwrap()), [1, 2, 3, 2]);
        assert_eq!([Target::Time(19_999), Target::Time(24_000), Target::Latest].map(|at| base(at).unwrap()), [1, 2, 2]);
        assert!(base(Target::Revision(31)).unwrap_err().contains("the last revision that was saved is 30"));
        assert!(base(Target::Time(9_000)).unwrap_err().contains("before the first backup"));
        assert_eq!(ranges(&backups, &segments).iter().map(Chain::last).collect::<Vec<_>>(), [30, 22]);
    }

    #[test]
    fn a_target_in_a_gap_is_refused() {
        let backups = [backup(1, 10, Some(1)), backup(2, 30, Some(2))];
        let segments = segments(&[(1, 11, 15), (2, 31, 35), (2, 38, 40)]);
        for target in [Target::Revision(16), Target::Time(20_000), Target::Revision(39), Target::Latest] {
            let refusal = plan(target, &backups, &backups, &segments).unwrap_err();
            assert!(refusal.contains("there is a gap"), "{target:?}: {refusal}");
        }
        assert!(plan(Target::Time(34_000), &backups, &backups, &segments).is_ok());
    }
}
