//! Finds out from the names of the files which moments can be restored, and with which files.

use std::collections::BTreeMap;
use std::fmt;

use kontiki_backups::time;

use crate::names::{BackupName, SegmentName, Timeline};
use crate::repository::Backup;

/// By how many milliseconds the clocks of two members may differ.
const SKEW: u64 = 60_000;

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

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Latest => f.write_str("the latest state"),
            Target::Time(moment) => write!(f, "the state at {}", time::show(*moment)),
            Target::Revision(revision) => write!(f, "revision {revision}"),
        }
    }
}

/// Why a target cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreachable {
    #[error("there is no backup")]
    NoBackup,
    #[error(
        "the target is earlier than the oldest usable backup, which has revision {} and was taken at {}",
        .0.revision,
        time::show(.0.time)
    )]
    TooEarly(BackupName),
    #[error("the latest backed-up revision is {last}, as of {}", time::show(*.until))]
    TooLate { last: i64, until: u64 },
    #[error(
        "there is a gap in the change log: it ends with revision {last} at {}, and the next backed-up revision is \
         {next}, at or before {}. To restore the last state before the gap, use --revision {last}. Run `kontiki backup \
         list` to see what else can be restored",
        time::show(*.until),
        time::show(*.next_time)
    )]
    Gap { last: i64, until: u64, next: i64, next_time: u64 },
    /// `earlier` is the number of the backup to use if the clock was behind afterwards.
    #[error(
        "the requested time matches two different states, because a member's clock was wrong. Revision {revision} was \
         recorded at {}, but the later revision {} was recorded at {}. {}If the clock was ahead at the earlier \
         revision, add --backup {}. Alternatively, use --revision",
        time::show(*.saved_at),
        .base.revision,
        time::show(.base.time),
        .earlier.map(|number| format!("If the clock was behind at the later revision, add --backup {number}. "))
            .unwrap_or_default(),
        .base.number
    )]
    AmbiguousTime { revision: i64, saved_at: u64, base: BackupName, earlier: Option<u32> },
}

/// A backup, and the segments that follow it without a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    /// The backup.
    pub base: Backup,
    /// The segments, in order. They can overlap, because two members may write while the leader changes.
    pub segments: Vec<SegmentName>,
    /// The newest file with notes that follow the last revision.
    pub notes: Option<SegmentName>,
    /// The first segment after a gap, if there is one.
    pub beyond: Option<SegmentName>,
}

impl Chain {
    /// `segments` are in the order of their names.
    pub fn of(base: Backup, segments: &[SegmentName]) -> Chain {
        Chain::along(base, base.name.timeline, segments)
    }

    /// The same, but a backup of `backup now` is followed by the changes of the scheduled backup before it.
    pub fn reaching_furthest(base: Backup, backups: &[Backup], segments: &[SegmentName]) -> Chain {
        let before = || backups.iter().rev().filter(|it| it.name < base.name).find_map(|it| it.name.timeline);
        Chain::along(base, base.name.timeline.or_else(before), segments)
    }

    fn along(base: Backup, timeline: Option<Timeline>, segments: &[SegmentName]) -> Chain {
        let mut chain = Chain { base, segments: Vec::new(), notes: None, beyond: None };
        let all = segments.iter().filter(|segment| Some(segment.timeline) == timeline);
        for segment in all.clone() {
            if segment.first > chain.last() + 1 {
                chain.beyond = Some(*segment);
                break;
            }
            // The restore compares the last revision of a backup without a timeline with the saved one.
            let is_proof = base.name.timeline.is_none() && chain.segments.is_empty() && segment.last == chain.last();
            if !segment.is_of_notes() && (segment.last > chain.last() || is_proof) {
                chain.segments.push(*segment);
            }
        }
        chain.notes = all.filter(|name| name.is_of_notes() && name.last == chain.last()).max().copied();
        chain
    }

    /// The last revision that can be restored.
    pub fn last(&self) -> i64 {
        self.segments.last().map_or(self.base.name.revision, |segment| segment.last)
    }

    /// The last moment that can be restored.
    pub fn until(&self) -> u64 {
        self.segments.last().into_iter().chain(&self.notes).map(|name| name.until).fold(self.base.name.time, u64::max)
    }

    /// The last moment that can be restored from this chain or from a later backup within it. A cluster without writes adds
    /// only backups.
    pub fn until_with(&self, backups: &[Backup]) -> u64 {
        backups.iter().filter(|backup| self.contains(&backup.name)).map(|it| it.name.time).fold(self.until(), u64::max)
    }

    /// Whether the chain passes through the state of a scheduled backup.
    fn contains(&self, name: &BackupName) -> bool {
        let base = self.base.name;
        name.timeline.is_some()
            && base.timeline == name.timeline
            && (base.revision..=self.last()).contains(&name.revision)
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
        if !ranges.iter().any(|range| range.contains(&backup.name)) {
            ranges.push(Chain::of(*backup, segments));
        }
    }
    ranges
}

/// Chooses the files for a target. `bases` are those of the `backups` that may be used, the oldest first.
pub fn plan(
    target: Target,
    bases: &[Backup],
    backups: &[Backup],
    segments: &[SegmentName],
    now: u64,
) -> Result<Chain, Unreachable> {
    let oldest = bases.first().ok_or(Unreachable::NoBackup)?.name;
    let too_early = || Unreachable::TooEarly(oldest);
    let chain = match target {
        Target::Revision(revision) => {
            let earlier = bases.iter().filter(|base| base.name.revision <= revision);
            let mut chains = earlier.clone().rev().map(|base| Chain::reaching_furthest(*base, backups, segments));
            let reaching = chains.find(|chain| chain.last() >= revision);
            reaching.or_else(|| newest(earlier, backups, segments)).ok_or_else(too_early)?
        }
        Target::Time(time) => {
            let chain = newest(bases.iter().filter(|base| base.name.time <= time), backups, segments);
            let chain = chain.ok_or_else(too_early)?;
            // With a single base, the operator has chosen.
            if bases.len() > 1 {
                check_clock(time, &chain.base.name, bases, segments, now)?;
            }
            chain
        }
        Target::Latest => newest(bases.iter(), backups, segments).ok_or_else(too_early)?,
    };
    let is_reached = match target {
        Target::Revision(revision) => chain.last() >= revision,
        Target::Time(time) => chain.until() >= time,
        Target::Latest => false,
    };
    let last = chain.last();
    let until = chain.until();
    match (chain.continued(backups), target) {
        _ if is_reached => Ok(chain),
        (Some((next, next_time)), _) => Err(Unreachable::Gap { last, until, next, next_time }),
        (None, Target::Revision(_)) => Err(Unreachable::TooLate { last, until }),
        (None, Target::Time(_) | Target::Latest) => Ok(chain),
    }
}

/// Refuses a moment that the members' clocks had passed before `base` was made. One clock was wrong, and the files cannot show which.
fn check_clock(
    moment: u64,
    base: &BackupName,
    bases: &[Backup],
    segments: &[SegmentName],
    now: u64,
) -> Result<(), Unreachable> {
    let saved =
        bases.iter().map(|it| (it.name.revision, it.name.time)).chain(segments.iter().map(|it| (it.last, it.until)));
    // A time that has not come yet is certainly the wrong one.
    let later = moment.max(base.time + SKEW) + 1..=now;
    let Some((revision, time)) = saved.filter(|(at, time)| *at < base.revision && later.contains(time)).min() else {
        return Ok(());
    };
    let earlier = bases.iter().rfind(|it| it.name.revision <= revision && it.name.time <= moment);
    Err(Unreachable::AmbiguousTime { revision, saved_at: time, base: *base, earlier: earlier.map(|it| it.name.number) })
}

/// The chain of the newest backup. Two backups that are taken at once can get their numbers in the wrong order.
fn newest<'b>(bases: impl Iterator<Item = &'b Backup>, backups: &[Backup], segments: &[SegmentName]) -> Option<Chain> {
    let base = bases.max_by_key(|base| (base.name.revision, base.name))?;
    Some(Chain::reaching_furthest(*base, backups, segments))
}

/// Divides the backups of a directory without a lineage into those that can follow each other in one cluster's life.
pub fn lines(backups: &[Backup], segments: &[SegmentName]) -> Vec<Vec<Backup>> {
    let mut ends: BTreeMap<Timeline, (i64, u64)> = BTreeMap::new();
    let scheduled = backups.iter().filter_map(|it| Some((it.name.timeline?, it.name.revision, it.name.time)));
    for (timeline, revision, time) in scheduled.chain(segments.iter().map(|it| (it.timeline, it.last, it.until))) {
        let end = ends.entry(timeline).or_default();
        *end = (end.0.max(revision), end.1.max(time));
    }
    let can_follow = |earlier: &BackupName, name: &BackupName| match (earlier.timeline, name.timeline) {
        // A cluster begins a timeline after its last one has ended.
        (Some(old), Some(new)) => {
            let (revision, time) = ends[&old];
            name.revision >= revision && (old.founder == new.founder || name.time + SKEW >= time)
        }
        _ => name.revision >= earlier.revision || name.time <= earlier.time,
    };
    let mut lines: Vec<Vec<Backup>> = Vec::new();
    for backup in backups {
        let name = &backup.name;
        let has_timeline =
            |line: &Vec<Backup>| name.timeline.is_some() && line.iter().any(|it| it.name.timeline == name.timeline);
        let leads_here = |line: &Vec<Backup>| line.iter().all(|it| can_follow(&it.name, name));
        match lines.iter().position(has_timeline).or_else(|| lines.iter().rposition(leads_here)) {
            Some(line) => lines[line].push(*backup),
            None => lines.push(vec![*backup]),
        }
    }
    lines
}

#[cfg(test)]
mod tests;
