//! A step of compaction, in three phases. Only the first and the last need the tree, and they are short.
//!
//! 1. [`Tree::begin_compaction`] chooses partitions and *claims* them, so that no other compaction touches them.
//! 2. [`Compaction::run`] merges their tables into new files.
//! 3. [`Tree::install`] replaces the merged tables in the tree as it is by then.
//!
//! Flushes never wait for a claim. In the meantime they may put newer tables on top of a claimed partition, and discard
//! spans of it; the last phase carries both over. If a flush has dropped one of the partition's tables, or has put a new
//! partition between two that are being joined, the compaction is obsolete and changes nothing.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use crate::bug::{self, planted};
use crate::error::Error;
use crate::merge::Merge;
use crate::output::{Output, Shape, TableDirectory};
use crate::partition::{Partition, row_bytes};
use crate::plan::{Claim, Effort, Planner, Step};
use crate::span::Span;
use crate::table::{Mode, Table};
use crate::tree::Tree;
use crate::version::place_of;

/// A step of compaction that has begun. End it with [`Compaction::close`].
///
/// Dropping it does not touch the disk, because another process may own the directory by then. Files that it leaves behind
/// are orphans, as after a crash.
pub struct Compaction {
    directory: Arc<TableDirectory>,
    table_bytes: u64,
    rewrites: Vec<Rewrite>,
    /// The new tables of each rewrite. `None` before the compaction has run, and if it has met a corrupt block.
    merged: Option<Vec<Vec<Arc<Table>>>>,
    /// The new files to which certainly no manifest refers.
    files: Vec<PathBuf>,
    written: u64,
    yields: bool,
    _claim: Arc<Claim>,
}

/// Neighbouring tables that become one.
struct Rewrite {
    /// One partition, or two that are joined, as they were when the compaction began.
    claimed: Vec<Partition>,
    /// The claimed partitions as one.
    input: Partition,
    /// Which of the input's tables are merged.
    places: Range<usize>,
    is_mirrored: bool,
}

impl Tree {
    /// Makes a whole step of compaction. False if none is due.
    ///
    /// # Errors
    /// If the new tables cannot be written.
    pub fn compact(&mut self, effort: Effort) -> Result<bool, Error> {
        let Some(mut compaction) = self.begin_compaction(effort) else { return Ok(false) };
        let outcome = compaction.run().and_then(|()| self.install(&mut compaction));
        compaction.close();
        outcome.map(|()| true)
    }

    /// The number of compactions that have begun and not ended.
    #[must_use]
    pub fn running_compactions(&self) -> usize {
        self.claims.iter().filter(|claim| claim.strong_count() > 0).count()
    }

    /// Begins the most urgent step of compaction among the partitions that are not claimed. `None` if none is due.
    pub fn begin_compaction(&mut self, effort: Effort) -> Option<Compaction> {
        self.claims.retain(|claim| claim.strong_count() > 0);
        let claims: Vec<_> = self.claims.iter().filter_map(Weak::upgrade).collect();
        let table_bytes = self.table_bytes();
        let fixed_start = &self.options.mirrored_before;
        let planner = Planner { version: self.version(), effort, table_bytes, fixed_start, claims: &claims };
        let partitions = &self.version().partitions;
        let rewrites: Vec<Rewrite> = match planner.next_step()? {
            Step::Merge(merges) => {
                merges.into_iter().map(|(place, tables)| self.rewrite(&partitions[place..=place], tables)).collect()
            }
            Step::Join(place) => {
                let pair = &partitions[place..place + 2];
                vec![self.rewrite(pair, 0..pair[0].tables.len() + pair[1].tables.len())]
            }
        };
        let claimed = rewrites.iter().flat_map(|rewrite| &rewrite.claimed);
        let whole = rewrites.iter().filter(|rewrite| rewrite.is_whole());
        let claim = Arc::new(Claim {
            starts: claimed.map(|partition| partition.start.clone()).collect(),
            garbage_bytes: whole.map(|rewrite| rewrite.input.garbage_bytes()).sum(),
        });
        self.claims.push(Arc::downgrade(&claim));
        self.remove_orphans();
        let directory = Arc::clone(&self.directory);
        Some(Compaction {
            directory,
            table_bytes,
            rewrites,
            merged: None,
            files: Vec::new(),
            written: 0,
            yields: false,
            _claim: claim,
        })
    }

    fn rewrite(&self, claimed: &[Partition], places: Range<usize>) -> Rewrite {
        let mut input = claimed[0].clone();
        for next in &claimed[1..] {
            // The partitions have no key in common, so the order of their tables does not matter.
            input.tables.extend_from_slice(&next.tables);
            input.discarded.extend_from_slice(&next.discarded);
        }
        Rewrite { claimed: claimed.to_vec(), is_mirrored: self.is_mirrored(&input), input, places }
    }

    /// Makes the result of a compaction durable. One that is obsolete or has met a corrupt block changes nothing, and later
    /// ones go around that block.
    ///
    /// # Errors
    /// If the result cannot be written. After [`Error::Full`], the call may be repeated.
    pub fn install(&mut self, compaction: &mut Compaction) -> Result<(), Error> {
        let Some(merged) = &compaction.merged else { return Ok(()) };
        let mut partitions = self.version().partitions.clone();
        let mut output = self.output();
        for (rewrite, merged) in compaction.rewrites.iter().zip(merged) {
            let Some(places) = rewrite.locate(&partitions) else { return Ok(()) };
            match rewrite.replace(&partitions[places.clone()], merged.clone(), &mut output) {
                Ok(replacement) => drop(partitions.splice(places, replacement)),
                Err(Error::Damaged { .. }) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        output.finish()?;
        let mut files = Vec::new();
        let manifest_bytes = self.commit(partitions, self.note().clone(), || {
            files = output.keep_files();
            files.append(&mut compaction.files);
        })?;
        // A span that was discarded in the meantime may have covered all tables of a new file.
        files.retain(|path| !self.version().files.values().rev().any(|(file, _)| file.path == *path));
        compaction.files = files;
        self.written.1 += compaction.written + output.written + manifest_bytes;
        Ok(())
    }
}

impl Compaction {
    /// Lets the merge [pause while the log's writes are slow](kontiki_world::Disk::yield_to_log).
    pub fn yield_to_log(&mut self) {
        self.yields = true;
    }

    /// Merges the tables, and makes the new ones durable. This takes long, and does not need the tree.
    ///
    /// # Errors
    /// If the new tables cannot be written. They are then removed, and after [`Error::Full`] the call may be repeated.
    ///
    /// # Panics
    /// If the tables have been merged already.
    pub fn run(&mut self) -> Result<(), Error> {
        assert!(self.merged.is_none(), "a compaction writes its tables once");
        let mut output = Output::new(&self.directory, self.table_bytes);
        output.yields = self.yields;
        let merged = self.rewrites.iter().map(|rewrite| rewrite.merge(self.table_bytes, &mut output));
        let merged = match merged.collect() {
            Ok(merged) => merged,
            Err(Error::Damaged { .. }) => return Ok(()),
            Err(error) => return Err(error),
        };
        output.finish()?;
        self.merged = Some(merged);
        self.files = output.keep_files();
        self.written = output.written;
        Ok(())
    }

    /// Releases the partitions, and removes the new files unless they were installed.
    pub fn close(self) {
        for path in &self.files {
            self.directory.remove(path);
        }
    }
}

impl Rewrite {
    /// True if all tables are merged. Only then can the bounds of partitions change.
    fn is_whole(&self) -> bool {
        self.places.len() == self.input.tables.len()
    }

    fn merge(&self, table_bytes: u64, output: &mut Output) -> Result<Vec<Arc<Table>>, Error> {
        let tables = &self.input.tables[self.places.clone()];
        let is_whole = self.is_whole();
        // Parts of equal size. The last one may be smaller, because the live bytes are only an estimate.
        let live = self.input.live_bytes();
        let part_bytes = if live > 2 * table_bytes {
            live / (live / table_bytes) / 16 * 17
        } else {
            2 * table_bytes + table_bytes / 4
        };
        output.begin(Shape { bottom_bytes: is_whole.then_some(part_bytes), is_mirrored: self.is_mirrored });
        // A deletion is needed for as long as an older table may have its key.
        let keeps_deletions = self.places.end < self.input.tables.len() && !planted(bug::DELETION_DROPPED_EARLY);
        let discarded = if is_whole { &self.input.discarded[..] } else { &[] };
        for span in self.input.span().into_iter().flat_map(|span| span.without(discarded)) {
            copy_rows(tables, &span, keeps_deletions, output)?;
        }
        // What the tables have hidden of each other is gone now.
        output.end(|bytes| if is_whole { 0 } else { (hidden_bytes(tables) + bytes).saturating_sub(row_bytes(tables)) })
    }

    /// Where the claimed partitions are now. `None` if flushes have done more than add tables and discarded spans to them.
    fn locate(&self, partitions: &[Partition]) -> Option<Range<usize>> {
        let first = place_of(partitions, &self.input.start);
        let places = first..first + self.claimed.len();
        let is_intact = |(now, then): (&Partition, &Partition)| {
            now.start == then.start
                && now.tables.len() >= then.tables.len()
                && now.tables.iter().rev().zip(then.tables.iter().rev()).all(|(now, then)| Arc::ptr_eq(now, then))
                && now.discarded.starts_with(&then.discarded)
        };
        partitions.get(places.clone())?.iter().zip(&self.claimed).all(is_intact).then_some(places)
    }

    /// The partitions that take the place of the claimed ones, whose present state is `current`.
    fn replace(
        &self,
        current: &[Partition],
        merged: Vec<Arc<Table>>,
        output: &mut Output,
    ) -> Result<Vec<Partition>, Error> {
        let mut added = Partition::default();
        for (now, then) in current.iter().zip(&self.claimed) {
            added.tables.extend_from_slice(&now.tables[..now.tables.len() - then.tables.len()]);
            added.discarded.extend_from_slice(&now.discarded[then.discarded.len()..]);
        }
        if !self.is_whole() {
            let mut partition = current[0].clone();
            let shift = added.tables.len();
            partition.tables.splice(self.places.start + shift..self.places.end + shift, merged);
            return Ok(vec![partition]);
        }
        if planted(bug::CONCURRENT_FLUSH_LOST) {
            added.tables.clear();
        }
        let mut parts = Partition::for_each_of(merged, self.input.start.clone());
        // The oldest first, because each table goes on top.
        for table in added.tables.iter().rev() {
            self.put_on_top(table, &mut parts, output)?;
        }
        // Discarding reads the tables, and would take one that is still in the buffer for corrupt.
        if !added.discarded.is_empty() {
            output.close_file()?;
        }
        for part in &mut parts {
            for span in &added.discarded {
                part.discard(span);
            }
        }
        Ok(parts)
    }

    /// Adds a table that was flushed in the meantime. A table must lie within one partition, so it is cut if the compaction
    /// has split the partition among its keys.
    fn put_on_top(&self, table: &Arc<Table>, parts: &mut [Partition], output: &mut Output) -> Result<(), Error> {
        let first = place_of(parts, &table.info.first);
        let last = place_of(parts, &table.info.last);
        if first == last {
            parts[first].tables.insert(0, Arc::clone(table));
            return Ok(());
        }
        let hidden_share = table.info.hidden_bytes as f64 / table.info.row_bytes.max(1) as f64;
        for place in first..=last {
            let end = if place < last { parts[place + 1].start.to_vec() } else { table.span().end };
            let span = Span { start: parts[place].start.to_vec(), end };
            output.begin(Shape { bottom_bytes: None, is_mirrored: self.is_mirrored });
            copy_rows(std::slice::from_ref(table), &span, true, output)?;
            let piece = output.end(|bytes| (bytes as f64 * hidden_share) as u64)?;
            parts[place].tables.splice(..0, piece);
        }
        Ok(())
    }
}

fn copy_rows(tables: &[Arc<Table>], span: &Span, keeps_deletions: bool, output: &mut Output) -> Result<(), Error> {
    let mut rows = Merge::new(tables, span, false, Mode::Merge)?;
    while let Some(row) = rows.next(span)? {
        if keeps_deletions || row.value().is_some() {
            output.add(row.key(), row.value())?;
        }
    }
    Ok(())
}

fn hidden_bytes(tables: &[Arc<Table>]) -> u64 {
    tables.iter().map(|table| table.info.hidden_bytes).sum()
}
