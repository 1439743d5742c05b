//! Copies the state into a second, smaller file, while checkpoints go on changing the first one.
//!
//! The copy advances in steps, each of which follows a checkpoint. A step first copies again what has changed since the
//! previous one, and then a further portion of the rest. The invariant after each step: outside the spans that are left,
//! both files have the same rows. The spans are fixed at the start and only get shorter, so the copy ends however fast
//! clients write.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Weak};

use kontiki_checksummed_file::FORMAT;
use kontiki_sync::Mutex;
use redb::StorageBackend;

use crate::error::{KvError, storage};
use crate::file::base::{Base, FORMAT_ROW, File, create_tables};
use crate::file::checkpoint::CheckpointDone;
use crate::file::transaction::{Changed, Span, Transaction};
use crate::planted::{bug, planted};
use crate::table::Table;

/// The most bytes of the rest that one step copies. Commands collect in memory meanwhile.
const STEP_BYTES_MAX: u64 = if cfg!(test) { 1_000 } else { 64 << 20 };
/// A small state takes this many steps too, so that tests and simulations take the path of a large one.
const STEPS_MIN: u64 = 4;
/// The new file commits after about this many bytes of pages, which limits its memory.
const PART_BYTES: u64 = if cfg!(test) { 10_000 } else { 4 << 20 };
/// What a span costs at least.
const PAGE_BYTES: u64 = 4_096;
/// The cache of the new file until it is installed, if the old one's is not smaller. Half of it is for changed pages.
const CACHE_BYTES: usize = 32 << 20;

/// A copy of the state that is being written. Dropping it gives the copy up.
#[derive(Debug)]
pub struct Rewrite {
    source: Weak<File>,
    target: File,
    salt: u64,
    /// What checkpoints have changed since the last step.
    changed: Arc<Mutex<Changed>>,
    /// What has not been copied yet, in order. There is at most one span for each table.
    left: VecDeque<(Table, Span)>,
    step_bytes: u64,
}

impl Rewrite {
    /// Begins to copy into an empty file. `done` is the latest checkpoint, and the next one must not have begun. `salt` is a
    /// random number for the new file.
    ///
    /// # Errors
    /// If the old file cannot be read, or the new one cannot be written.
    pub fn begin(done: &CheckpointDone, target: impl StorageBackend, salt: u64) -> Result<Rewrite, KvError> {
        let base = &done.base;
        let target = File::open(target, base.file().cache_bytes().min(CACHE_BYTES), salt)?;
        if !target.is_new()? {
            return Err(KvError::NotEmpty);
        }
        let transaction = target.begin()?;
        create_tables(&transaction)?;
        transaction.commit("committing to")?;
        let mut left = VecDeque::new();
        for table in Table::ALL {
            left.extend(base.last_key(table)?.map(|last| (table, Span::through(&[], &last))));
        }
        let step_bytes = (base.mark().bytes / STEPS_MIN).clamp(1, STEP_BYTES_MAX);
        Ok(Rewrite {
            source: Arc::downgrade(base.file()),
            target,
            salt,
            changed: base.file().note_changes(),
            left,
            step_bytes,
        })
    }

    /// False if the checkpoint belongs to a state that has replaced the one being copied.
    #[must_use]
    pub fn follows(&self, done: &CheckpointDone) -> bool {
        std::ptr::eq(self.source.as_ptr(), Arc::as_ptr(done.base.file()))
    }

    /// Takes a step. `done` is the latest checkpoint, and the next one must not have begun. `rest` is called regularly, at
    /// moments when no lock is held. Returns true once the new file has this checkpoint, durably.
    ///
    /// # Errors
    /// If the old file cannot be read, or the new one cannot be written. The copy must then be dropped.
    /// [`CheckpointDone::is_damaged`] tells whether the old file is corrupt.
    ///
    /// # Panics
    /// Unless the copy [follows](Rewrite::follows) the checkpoint.
    pub fn advance(&mut self, done: &CheckpointDone, rest: &mut dyn FnMut()) -> Result<bool, KvError> {
        assert!(self.follows(done), "the changes of another file are unknown");
        let file = done.base.file();
        self.step(&done.base, rest).map_err(|error| file.explain(error))
    }

    fn step(&mut self, base: &Base, rest: &mut dyn FnMut()) -> Result<bool, KvError> {
        let mut writer = Writer { target: &self.target, part: Some(self.target.begin()?), part_bytes: 0, rest };
        for table in Table::ALL {
            if table == Table::Keys && planted(bug::REWRITE_MISSES_CHANGED_HEADS) {
                continue;
            }
            let left = self.left.iter().find(|(of, _)| *of == table).map(|(_, span)| span);
            let is_left = |span: &Span| left.is_some_and(|left| left.from <= span.from && span.to <= left.to);
            let changed = self.changed.lock().take(table);
            for mut span in changed.into_iter().filter(|span| !is_left(span)) {
                while writer.copy_some(base, table, &mut span, PART_BYTES)?.is_some() {}
            }
        }

        // The rest is read only once, and would drive more useful pages out of the cache.
        let uncached = Arc::new(Base::pin(Arc::clone(base.file()))?).uncached()?;
        let mut budget = self.step_bytes;
        while budget > 0
            && let Some((table, span)) = self.left.front_mut()
        {
            match writer.copy_some(&uncached, *table, span, budget.min(PART_BYTES))? {
                Some(bytes) => budget = budget.saturating_sub(bytes),
                None => drop(self.left.pop_front()),
            }
        }
        writer.finish(self.left.is_empty())?;
        Ok(self.left.is_empty())
    }

    /// Ends a complete copy, and returns its checkpoint, which takes the place of `done`. `install` must durably replace the old
    /// file with the new one, and open it. After a crash at any point there is one of the two, and both have this checkpoint.
    ///
    /// # Errors
    /// If the new file cannot replace the old one. As for any checkpoint, this is final.
    ///
    /// # Panics
    /// Unless the last [step](Rewrite::advance) has completed the copy, with this checkpoint.
    pub fn install<C: StorageBackend>(
        self,
        done: &CheckpointDone,
        install: impl FnOnce() -> io::Result<C>,
    ) -> Result<CheckpointDone, KvError> {
        assert!(self.follows(done) && self.left.is_empty(), "only a complete copy is installed");
        drop(self.target);
        let old = done.base.file();
        let installed = install().map_err(|source| KvError::from_io("replacing", source))?;
        let file = File::open(installed, old.cache_bytes(), self.salt)?.beside(old.kept().clone());
        let base = Base::pin(Arc::new(file))?;
        assert_eq!(base.mark(), done.base.mark(), "the copy has the latest checkpoint");
        Ok(CheckpointDone { base })
    }
}

/// Writes one step into the new file, in parts.
struct Writer<'w> {
    target: &'w File,
    /// None only while one part follows another.
    part: Option<Transaction>,
    part_bytes: u64,
    rest: &'w mut dyn FnMut(),
}

impl Writer<'_> {
    /// Makes the beginning of a span equal in both files, and shortens the span by that. Returns the bytes that were copied if
    /// something is left, which is only after `bytes_max` or more.
    fn copy_some(
        &mut self,
        base: &Base,
        table: Table,
        span: &mut Span,
        bytes_max: u64,
    ) -> Result<Option<u64>, KvError> {
        let part = self.part.take().expect("a part is open");
        let (bytes, next) = copy_rows(base, &part, table, span, bytes_max)?;
        self.part_bytes += bytes.max(PAGE_BYTES);
        self.part = Some(if self.part_bytes < PART_BYTES { part } else { self.next_part(part)? });
        let Some(next) = next else { return Ok(None) };
        span.from = next;
        Ok(Some(bytes))
    }

    fn next_part(&mut self, part: Transaction) -> Result<Transaction, KvError> {
        part.commit_part_of_copy("committing a copy to")?;
        self.part_bytes = 0;
        (self.rest)();
        self.target.begin()
    }

    fn finish(self, is_complete: bool) -> Result<(), KvError> {
        let part = self.part.expect("a part is open");
        if !is_complete {
            return part.commit_part_of_copy("committing a copy to");
        }
        // The copy has no pending heads.
        part.table(Table::Meta)?.insert(FORMAT_ROW, &FORMAT.to_be_bytes()).map_err(storage("writing to"))?;
        part.commit("committing a copy to")
    }
}

/// Replaces the rows of a span with those of `base`. Returns their bytes, and the key at which it has stopped early.
fn copy_rows(
    base: &Base,
    part: &Transaction,
    table: Table,
    span: &Span,
    bytes_max: u64,
) -> Result<(u64, Option<Vec<u8>>), KvError> {
    let mut target = part.table(table)?;
    if span.is_one_key() {
        let replaced = match base.row(table, &span.from)? {
            Some(row) => target.insert(&span.from, row.value()),
            None => target.remove(&span.from),
        };
        return replaced.map(|_| (0, None)).map_err(storage("writing to"));
    }
    target.remove_range(&span.from, &span.to, |_, _| true)?;
    let mut gap = target.gap_at(&span.from)?;
    let mut bytes = 0;
    let mut next = None;
    base.visit(table, &span.from, Some(&span.to), |key, row| {
        if bytes >= bytes_max {
            next = Some(key.to_vec());
            return Ok(false);
        }
        gap.insert(key, row).map_err(storage("writing to"))?;
        bytes += (key.len() + row.len()) as u64;
        Ok(true)
    })?;
    gap.close()?;
    Ok((bytes, next))
}
