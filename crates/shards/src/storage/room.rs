//! Keeps enough of the disk free that a store can always delete.
//!
//! Deleting needs space first: for its entries in the log, for a checkpoint, and for the tables that a merge writes. So the
//! disk counts as *full* while a margin is left. Another program can take that margin at any time, so a file also holds a
//! *reserve*, which is given up when a write finds no space. The disk then counts as full until the reserve is back.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use kontiki_sync::Mutex;
use kontiki_world::{Disk, DiskSpace, OpenMode};

/// The margin is this part of the disk, up to a limit.
const MARGIN_DIVISOR: u64 = 20;
const MARGIN_BYTES_MAX: u64 = 1 << 30;
const RESERVE_BYTES_MIN: u64 = 64 << 10;

/// The bytes that are still free when a disk with this capacity counts as full.
pub fn margin_bytes(capacity: u64) -> u64 {
    (capacity / MARGIN_DIVISOR).min(MARGIN_BYTES_MAX)
}

pub struct Room {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    path: PathBuf,
    reserve_bytes_max: u64,
    /// Bytes that the reserve has.
    reserved: AtomicU64,
    /// Held while the size of the reserve is decided and changed.
    resizing: Mutex<()>,
    space: Mutex<Option<DiskSpace>>,
    /// The disk is full when so many bytes have been changed since the start.
    full_at: AtomicU64,
}

/// What the store has written.
#[derive(Clone, Copy)]
pub struct Demand {
    /// Bytes of all changes since the start.
    pub changed: u64,
    /// Bytes that the next checkpoint has to write.
    pub unsaved: u64,
    /// Bytes of all rows.
    pub data: u64,
}

impl Room {
    pub fn new(disk: Arc<dyn Disk>, dir: &Path, reserve_bytes_max: u64) -> Room {
        Room {
            disk,
            dir: dir.to_owned(),
            path: dir.join("reserve"),
            reserve_bytes_max,
            reserved: AtomicU64::new(0),
            resizing: Mutex::default(),
            space: Mutex::default(),
            full_at: AtomicU64::new(u64::MAX),
        }
    }

    /// True if writes that take space must be refused, after so many bytes of changes since the start.
    pub fn is_full(&self, changed: u64) -> bool {
        changed >= self.full_at.load(Relaxed)
    }

    /// The size of the disk at the last review.
    pub fn space(&self) -> Option<DiskSpace> {
        *self.space.lock()
    }

    /// Bytes that could be written at the last review, by giving up the reserve.
    pub fn usable_bytes(&self) -> u64 {
        self.space().map_or(u64::MAX, |space| space.available + self.reserved.load(Relaxed))
    }

    /// True if this many bytes could be written at the last review without touching the margin.
    pub fn has_spare(&self, bytes: u64) -> bool {
        self.space().is_none_or(|space| space.available.saturating_sub(margin_bytes(space.capacity)) >= bytes)
    }

    /// Looks at the disk, and gives the reserve its size. This blocks.
    pub fn review(&self, demand: Demand) {
        let _resizing = self.resizing.lock();
        // In steps, so that the file seldom changes. A small store needs little to delete all that it has.
        let wanted = demand.data.next_power_of_two().min(self.reserve_bytes_max).max(RESERVE_BYTES_MIN);
        let reserved = self.reserved.load(Relaxed);
        let spare = |missing: u64| {
            let space = self.disk.space(&self.dir);
            *self.space.lock() = space;
            let Some(DiskSpace { available, capacity }) = space else { return Some(u64::MAX) };
            available.checked_sub(margin_bytes(capacity) + demand.unsaved + missing)
        };
        let mut left = spare(wanted.saturating_sub(reserved));
        if wanted < reserved || wanted > reserved && left.is_some() {
            left = self.resize(wanted).ok().and_then(|()| spare(0));
        }
        // A change takes space twice, in the log and in a table. So the store stops in time, however late the next review is.
        self.full_at.store(left.map_or(0, |left| demand.changed.saturating_add(left / 2)), Relaxed);
    }

    /// Takes note of the reserve that an earlier process has left. This blocks.
    pub fn find_reserve(&self) {
        let found = self.disk.open(&self.path, OpenMode::Existing).and_then(|file| file.len());
        self.reserved.store(found.unwrap_or(0), Relaxed);
    }

    /// A write has found no space. True if there was a reserve to give up for it. This blocks.
    pub fn give_up_reserve(&self) -> bool {
        let _resizing = self.resizing.lock();
        self.full_at.store(0, Relaxed);
        let had_some = self.reserved.load(Relaxed) > 0 && self.resize(0).is_ok();
        *self.space.lock() = self.disk.space(&self.dir);
        had_some
    }

    fn resize(&self, bytes: u64) -> std::io::Result<()> {
        let (file, before) = (self.disk.open(&self.path, OpenMode::ExistingOrNew)?, self.reserved.load(Relaxed));
        if bytes < before {
            file.set_len(bytes)?;
        } else if let Err(error) = file.allocate(bytes) {
            file.set_len(before)?; // it may have taken all that was left
            return Err(error);
        }
        self.reserved.store(bytes, Relaxed);
        Ok(())
    }
}
