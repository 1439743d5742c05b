//! Chooses the next step of compaction.
//!
//! Two things cost: a high stack slows readers, and garbage takes space. Against the first, tables of similar size are merged,
//! so a row is written once more each time its table has grown fourfold. Against the second, all tables of a partition are
//! merged, but only while the whole tree has too much garbage, and always where its share is highest. Under even writes the
//! partitions then take turns, and each has about twice the average share when its turn comes. That halves the bytes written
//! for the same space.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use crate::partition::{Partition, row_bytes};
use crate::table::Table;
use crate::version::Version;

/// So many tables of similar size are merged.
const WIDTH: usize = 4;
/// A stack of this height comes before garbage, and its tables need not be as similar.
const HIGH: usize = 12;
/// What a deletion counts in addition to its key, because scans have to pass over it and its row.
const DELETION_BYTES: u64 = 64;
/// A partition is merged when it has so many discarded spans.
const DISCARDED_MAX: usize = 64;

/// How much garbage is tolerated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// While there are writes: an eighth of the live bytes or the size of four partitions, but not half of a partition.
    Usual,
    /// While there are hardly any: the same, but only a twentieth in a partition in which rows were deleted.
    Idle,
    /// While the disk is full: a hundredth in each partition. A step is begun only if it needs at most so many bytes.
    Full(u64),
}

/// A step of compaction.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// In each of these partitions, which are in order, some neighbouring tables become one.
    Merge(Vec<(usize, Range<usize>)>),
    /// A partition and the next one become one, with one table.
    Join(usize),
}

/// What a running compaction works on.
pub struct Claim {
    /// The first keys of its partitions.
    pub starts: Vec<Bytes>,
    /// About how much garbage it will drop.
    pub garbage_bytes: u64,
}

pub struct Planner<'v> {
    pub version: &'v Version,
    pub effort: Effort,
    /// The size that a partition should have.
    pub table_bytes: u64,
    /// A partition always begins at this key.
    pub fixed_start: &'v [u8],
    pub claims: &'v [Arc<Claim>],
}

impl Planner<'_> {
    pub fn next_step(&self) -> Option<Step> {
        let high = |partition: &Partition| self.tier(partition).filter(|_| partition.tables.len() >= HIGH);
        self.gather(|partition| self.repair(partition))
            .or_else(|| self.gather(high))
            .or_else(|| self.collect_garbage())
            .or_else(|| self.gather(|partition| self.split(partition).or_else(|| self.tier(partition))))
            .or_else(|| self.join())
            .or_else(|| self.empty_file())
    }

    /// The partitions that no compaction has claimed.
    fn partitions(&self) -> impl Iterator<Item = (usize, &Partition)> {
        self.version.partitions.iter().enumerate().filter(|(_, partition)| !self.is_claimed(partition))
    }

    fn is_claimed(&self, partition: &Partition) -> bool {
        self.claims.iter().any(|claim| claim.starts.contains(&partition.start))
    }

    fn fits(&self, disk_bytes: u64) -> bool {
        !matches!(self.effort, Effort::Full(room) if disk_bytes > room)
    }

    /// All tables of a partition, if they can be merged.
    fn all(&self, partition: &Partition) -> Option<Range<usize>> {
        let tables = &partition.tables;
        let live_share = partition.live_bytes() as f64 / partition.row_bytes().max(1) as f64;
        let fits = self.fits((disk_bytes(tables) as f64 * live_share) as u64);
        (fits && readable(tables).len() == tables.len()).then_some(0..tables.len())
    }

    /// The first merges that `choose` finds, up to about the size of one partition.
    fn gather(&self, choose: impl Fn(&Partition) -> Option<Range<usize>>) -> Option<Step> {
        let (mut merges, mut bytes) = (Vec::new(), 0);
        for (place, partition) in self.partitions() {
            let Some(tables) = choose(partition) else { continue };
            bytes += row_bytes(&partition.tables[tables.clone()]);
            if !merges.is_empty() && (bytes > self.table_bytes || !self.fits(bytes)) {
                break;
            }
            merges.push((place, tables));
        }
        (!merges.is_empty()).then_some(Step::Merge(merges))
    }

    fn repair(&self, partition: &Partition) -> Option<Range<usize>> {
        let is_flawed = |table: &Arc<Table>| table.is_worn.load(Relaxed) || !table.damage().is_empty();
        let is_due = partition.discarded.len() >= DISCARDED_MAX || partition.tables.iter().any(is_flawed);
        is_due.then(|| self.all(partition))?
    }

    /// A single table is never too large: it was cut as far as its rows allow.
    fn split(&self, partition: &Partition) -> Option<Range<usize>> {
        (partition.tables.len() > 1 && partition.live_bytes() > 2 * self.table_bytes).then(|| self.all(partition))?
    }

    /// The most tables from the top of which the oldest is not much larger than each of the others.
    fn tier(&self, partition: &Partition) -> Option<Range<usize>> {
        let tables = readable(&partition.tables);
        let is_even = |count: &usize| {
            let (oldest, newer) = (tables[count - 1].info.row_bytes, row_bytes(&tables[..count - 1]));
            if tables.len() < HIGH { 5 * oldest <= 2 * newer } else { oldest <= newer || *count == WIDTH }
        };
        (WIDTH..=tables.len())
            .rfind(|count| is_even(count) && self.fits(disk_bytes(&tables[..*count])))
            .map(|count| 0..count)
    }

    fn collect_garbage(&self) -> Option<Step> {
        let totals = self.version.totals();
        let claimed: u64 = self.claims.iter().map(|claim| claim.garbage_bytes).sum();
        let is_much = totals.garbage_bytes.saturating_sub(claimed) > (totals.live_bytes / 8).max(4 * self.table_bytes);
        let deletions = |partition: &Partition| partition.tables.iter().map(|table| table.info.deletions).sum::<u64>();
        let share_min = |partition: &Partition| match self.effort {
            Effort::Full(_) => 0.01,
            // Somebody waits for this space. Nobody waits for that of replaced rows, and readers would feel the merges.
            Effort::Idle if deletions(partition) > 0 || !partition.discarded.is_empty() => 0.05,
            Effort::Usual | Effort::Idle if is_much => 0.05,
            Effort::Usual | Effort::Idle => 0.5,
        };
        let share = |partition: &Partition| {
            let garbage = partition.garbage_bytes() + deletions(partition) * DELETION_BYTES;
            garbage as f64 / partition.row_bytes().max(1) as f64
        };
        let due = self.partitions().filter(|(_, partition)| share(partition) >= share_min(partition));
        let possible = due.filter_map(|(place, partition)| Some((share(partition), (place, self.all(partition)?))));
        possible.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, merge)| Step::Merge(vec![merge]))
    }

    fn join(&self) -> Option<Step> {
        let is_due = |pair: &[Partition]| {
            let bytes = pair[0].row_bytes() + pair[1].row_bytes();
            let is_possible = |partition: &Partition| {
                self.all(partition).is_some() && !partition.tables.is_empty() && !self.is_claimed(partition)
            };
            bytes < self.table_bytes / 2
                && pair[1].start != self.fixed_start
                && self.fits(bytes)
                && pair.iter().all(is_possible)
        };
        self.version.partitions.windows(2).position(is_due).map(Step::Join)
    }

    /// Moves the last tables out of a file whose others are gone, if such files waste too much.
    fn empty_file(&self) -> Option<Step> {
        let (files, disk_bytes) = (&self.version.files, self.version.totals().disk_bytes);
        let unused = disk_bytes - files.values().map(|(_, used)| used).sum::<u64>();
        if unused <= disk_bytes / if self.effort == Effort::Usual { 25 } else { 100 } {
            return None;
        }
        let blocked: Vec<u64> =
            self.version.tables().filter(|table| table.has_needed_damage()).map(|table| table.file.number).collect();
        let possible = files.values().filter(|(file, used)| self.fits(*used) && !blocked.contains(&file.number));
        let shares = possible.map(|(file, used)| (*used as f64 / file.bytes.load(Relaxed) as f64, file.number));
        let (_, number) = shares.filter(|(share, _)| *share < 0.75).min_by(|a, b| a.0.total_cmp(&b.0))?;
        self.gather(|partition| {
            partition.tables.iter().position(|table| table.file.number == number).map(|at| at..at + 1)
        })
    }
}

/// The tables above the first one that a merge cannot read.
fn readable(tables: &[Arc<Table>]) -> &[Arc<Table>] {
    &tables[..tables.iter().position(|table| table.has_needed_damage()).unwrap_or(tables.len())]
}

fn disk_bytes(tables: &[Arc<Table>]) -> u64 {
    tables.iter().map(|table| table.disk_bytes()).sum()
}
