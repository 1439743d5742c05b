//! The work of a storage besides checkpoints: compaction, watching the disk, and the search for damage. All of it blocks.

use std::sync::atomic::Ordering::Relaxed;

use kontiki_lsm::{Damage, Effort};
use kontiki_txn::Fault;

use crate::lock::lock;
use crate::storage::Storage;
use crate::storage::room::Demand;

/// Compaction writes at most about so many bytes for each one that a checkpoint has written.
const AMPLIFICATION: u64 = 6;
/// Writers are slowed when compaction is so many checkpoints behind, and nearly stopped at the second number.
const DEBT_CHECKPOINTS: (u64, u64) = (3, 10);

impl Storage {
    /// Looks at the disk, and makes one step of compaction if one is due. True if another one may be.
    pub fn maintain(&self, is_idle: bool, is_log_full: bool) -> Result<bool, Fault> {
        let mut tree = lock(&self.tree);
        if is_log_full {
            self.room.give_up_reserve();
        } else {
            self.review_room();
        }
        let effort = match (self.is_full(), is_idle) {
            (true, _) => Effort::Full(self.room.usable_bytes()),
            (false, true) => Effort::Idle,
            (false, false) => Effort::Usual,
        };
        let before = tree.written().1;
        let outcome = self.attempt(|| tree.compact(effort))?;
        self.is_compaction_stuck.store(outcome.is_none(), Relaxed);
        let has_merged = outcome == Some(true);
        // The last step may have written little, but it has shown that nothing is left.
        let paid = if has_merged { (tree.written().1 - before) / AMPLIFICATION } else { u64::MAX };
        self.debt.store(self.debt.load(Relaxed).saturating_sub(paid), Relaxed);
        self.publish(&tree, false);
        Ok(has_merged)
    }

    /// Why checkpoints or compaction cannot write their tables at present.
    pub fn write_failure(&self) -> Option<String> {
        let is_stuck = self.is_stuck() || self.is_compaction_stuck.load(Relaxed);
        if is_stuck { lock(&self.postponed_by).clone() } else { None }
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
        lock(&self.tree).scrub(bytes);
    }

    /// Has the files that somebody has deleted written again.
    pub fn rescue_deleted(&self) {
        if let [first, others @ ..] = &lock(&self.tree).find_deleted()[..] {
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
