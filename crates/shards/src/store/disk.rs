//! What a store tells about its disk and its tables.

use std::sync::atomic::Ordering::Relaxed;

use kontiki_world::DiskSpace;

use crate::api::StoreId;
use crate::store::Store;

/// The disk and the tables of a store. Counts begin at its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskStatus {
    /// The size of its file system, if the system tells it.
    pub space: Option<DiskSpace>,
    /// True if writes that take space are refused.
    pub is_full: bool,
    /// Number of files with tables. Each is open.
    pub files: u64,
    /// The most tables that a read has to consider.
    pub height: u64,
    /// About how many bytes of rows in the tables are replaced or deleted.
    pub garbage_bytes: u64,
    /// Bytes in the cache.
    pub cached_bytes: u64,
    /// Bytes that checkpoints have written.
    pub checkpoint_bytes: u64,
    /// Bytes that compaction has written.
    pub compaction_bytes: u64,
    /// How far compaction is behind: 0 while it keeps up, and at most 100.
    pub pressure: u8,
    /// Writes that had to wait for the compaction of this store or another one.
    pub slowed_writes: u64,
    /// Damaged blocks that were found, also those that had a second copy.
    pub damaged_blocks: u64,
    /// Replicas that were repaired from other stores.
    pub repairs: u64,
    /// Comparisons of a replica with others.
    pub comparisons: u64,
    /// Those in which it differed.
    pub mismatches: u64,
}

impl Store {
    /// The state of this store's disk and tables.
    #[must_use]
    pub fn disk(&self) -> DiskStatus {
        let (storage, counts) = (&self.0.storage, &self.0.counts);
        let (saved, (checkpoint_bytes, compaction_bytes)) = (storage.saved(), storage.written());
        DiskStatus {
            space: storage.space(),
            is_full: storage.is_full(),
            files: saved.totals().files,
            height: saved.totals().height,
            garbage_bytes: saved.totals().garbage_bytes,
            cached_bytes: saved.cached_bytes(),
            checkpoint_bytes,
            compaction_bytes,
            pressure: storage.pressure(),
            slowed_writes: counts.slowed.load(Relaxed),
            damaged_blocks: saved.findings(),
            repairs: counts.repairs.load(Relaxed),
            comparisons: counts.comparisons.load(Relaxed),
            mismatches: counts.mismatches.load(Relaxed),
        }
    }

    /// The size of a store's file system, as it has last reported it to placement.
    #[must_use]
    pub fn space_of(&self, store: StoreId) -> Option<DiskSpace> {
        let (available, capacity) = self.0.healths.lock().get(&store)?.space?;
        Some(DiskSpace { available, capacity })
    }
}
