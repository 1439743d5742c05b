//! The work of a storage besides checkpoints: compaction, watching the disk, and the search for damage. All of it blocks.

use std::sync::atomic::Ordering::Relaxed;

use kontiki_lsm::{Compaction, Damage, Effort};
use kontiki_txn::Fault;

use crate::storage::Storage;
use crate::storage::room::Demand;

/// Compaction writes at most about so many bytes for each one that a checkpoint has written.
const AMPLIFICATION: u64 = 6;
/// Writers are slowed when compaction is so many checkpoints behind, and nearly stopped at the second number.
const DEBT_CHECKPOINTS: (u64, u64) = (3, 10);
/// A compaction writes at most about this many times the size of a partition.
const COMPACTION_PARTITIONS: u64 = 3;

/// What the storage needs to know about the rest of the store to plan its work.
#[derive(Clone, Copy)]
pub struct Conditions {
    /// True if there are hardly any writes.
    pub is_idle: bool,
    pub is_log_full: bool,
    /// True if the caller can run another compaction.
    pub may_compact: bool,
}

impl Storage {
    /// Looks at the disk, and begins a compaction if one is due. Pass it to [`Storage::merge`].
    pub fn maintain(&self, conditions: Conditions) -> Result<Option<Compaction>, Fault> {
        self.writer().layers.active.tidy(self.books());
        let mut tree = self.tree.lock();
        if conditions.is_log_full {
            self.room.give_up_reserve();
        } else {
            self.review_room();
        }
        // Each compaction needs space before it frees any, so they run one at a time when space is short.
        let running = tree.running_compactions() as u64;
        let needed = (running + 1) * COMPACTION_PARTITIONS * tree.table_bytes();
        let has_room = running == 0 || !self.is_full() && self.room.has_spare(needed);
        if !conditions.may_compact || !has_room {
            return Ok(None);
        }
        let effort = match (self.is_full(), conditions.is_idle) {
            (true, _) => Effort::Full(self.room.usable_bytes()),
            (false, true) => Effort::Idle,
            (false, false) => Effort::Usual,
        };
        let compaction = self.attempt(|| Ok(tree.begin_compaction(effort)))?.flatten();
        if compaction.is_none() {
            // Compaction may have written less than expected, but only the running steps are left to do.
            self.debt.fetch_min(running * COMPACTION_PARTITIONS * tree.table_bytes() / AMPLIFICATION, Relaxed);
            if running == 0 {
                self.is_compaction_stuck.store(false, Relaxed);
            }
        }
        Ok(compaction)
    }

    /// Writes the tables of a compaction without holding any lock. Pass the result to [`Storage::install`]. `None` if there
    /// is no space.
    pub fn merge(&self, mut compaction: Compaction) -> Result<Option<Compaction>, Fault> {
        // A compaction that is behind throttles the writes, which is worse for them than a slow log.
        if self.debt.load(Relaxed) < DEBT_CHECKPOINTS.0 * self.checkpoint_bytes / 2 && !self.is_full() {
            compaction.yield_to_log();
        }
        if self.attempt(|| compaction.run())?.is_none() {
            self.is_compaction_stuck.store(true, Relaxed);
            return Ok(None);
        }
        Ok(Some(compaction))
    }

    /// Ends a compaction. False if there is no space.
    pub fn install(&self, mut compaction: Compaction) -> Result<bool, Fault> {
        let mut tree = self.tree.lock();
        let before = tree.written().1;
        let is_done = self.attempt(|| tree.install(&mut compaction))?.is_some();
        self.is_compaction_stuck.store(!is_done, Relaxed);
        let paid = (tree.written().1 - before) / AMPLIFICATION;
        self.debt.store(self.debt.load(Relaxed).saturating_sub(paid), Relaxed);
        self.publish(&tree, false);
        drop(tree);
        // After the lock, because closing the replaced files makes the file system free their space.
        compaction.close();
        Ok(is_done)
    }

    /// Why checkpoints or compaction cannot write their tables at present.
    pub fn write_failure(&self) -> Option<String> {
        let is_stuck = self.is_stuck() || self.is_compaction_stuck.load(Relaxed);
        if is_stuck { self.postponed_by.lock().clone() } else { None }
    }

    pub(super) fn review_room(&self) {
        let unsaved = self.unsaved_bytes() + self.frozen.load(Relaxed);
        self.room.review(Demand { changed: self.changed_bytes(), unsaved, data: self.data_bytes() });
    }

    /// How far compaction is behind: 0 while it keeps up, and at most 100.
    pub fn pressure(&self) -> u8 {
        let (from, to) = (DEBT_CHECKPOINTS.0 * self.checkpoint_bytes, DEBT_CHECKPOINTS.1 * self.checkpoint_bytes);
        (100 * (self.debt.load(Relaxed).clamp(from, to) - from) / (to - from).max(1)) as u8
    }

    /// Reads about so many bytes of the tables again.
    pub fn scrub(&self, bytes: u64) {
        self.tree.lock().scrub(bytes);
    }

    /// Has the files that somebody has deleted written again.
    pub fn rescue_deleted(&self) {
        if let [first, others @ ..] = &self.tree.lock().find_deleted()[..] {
            tracing::error!(
                file = %first.display(),
                others = others.len(),
                "files in `tables/` were deleted. The store still has them open and is rewriting their data: keep the \
                 store running, and do not delete anything in its data directory"
            );
            self.has_work.notify_one();
        }
    }

    /// The blocks that are known to be damaged.
    pub fn damage(&self) -> Vec<Damage> {
        self.saved().damage()
    }

    /// Lets compaction drop damaged blocks in which no replica has rows any more.
    pub fn abandon(&self, blocks: &[Damage]) -> Result<(), Fault> {
        // Otherwise a crash could bring a replica back, with rows missing and nothing to show it.
        if self.save_all()? {
            let saved = self.saved();
            blocks.iter().for_each(|block| saved.abandon(block));
            self.has_work.notify_one();
        }
        Ok(())
    }
}
