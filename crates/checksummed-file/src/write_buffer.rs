//! Collects written blocks in memory, so that neighbouring blocks reach the file together.
//!
//! redb writes the pages of a commit one by one, in the order of its cache, which is arbitrary. The disk would get
//! thousands of small writes all over the file, and the next sync of the log would have to wait for them.
//!
//! A reader may have to write a page of a commit before it can use the cache. It should not pay for all the others: if
//! too many blocks have collected, it writes one portion of them, unless another thread is doing that already.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;

use bytes::Bytes;
use kontiki_sync::{Mutex, RwLock};
use redb::StorageBackend;

use crate::layout::BLOCK;

/// How many written blocks are collected in memory.
#[derive(Clone, Copy, Debug)]
pub struct Buffering {
    /// From this number of blocks on, they are written without waiting for the next sync.
    pub(crate) blocks_max: usize,
    /// The number of blocks in a portion.
    pub(crate) portion: usize,
    /// The highest number of blocks in one write.
    pub(crate) run_max: usize,
}

impl Buffering {
    /// For real files.
    pub const USUAL: Buffering = Buffering { blocks_max: 8_192, portion: 512, run_max: 64 };
    /// For tests, so that small files reach the limits.
    pub const TINY: Buffering = Buffering { blocks_max: 24, portion: 8, run_max: 4 };
}

/// The blocks, by offset. Each has exactly the memory that it needs. With a few bytes more, the allocator would put it
/// among the pages that redb caches, which live much longer.
type Blocks = BTreeMap<u64, Bytes>;

/// A file of whole blocks. Writes reach it at the latest with the next sync, in the order of their offsets.
#[derive(Debug)]
pub(crate) struct WriteBuffer {
    file: Box<dyn StorageBackend>,
    limits: Buffering,
    /// Blocks that the file may not have yet, by offset.
    blocks: RwLock<Blocks>,
    /// The next portion begins after this offset. The lock is held while a portion is written.
    written_up_to: Mutex<Option<u64>>,
}

impl WriteBuffer {
    pub(crate) fn new(file: Box<dyn StorageBackend>, limits: Buffering) -> WriteBuffer {
        WriteBuffer { file, limits, blocks: RwLock::default(), written_up_to: Mutex::default() }
    }

    /// Reads whole blocks. No other thread writes these blocks meanwhile.
    pub(crate) fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let end = offset + out.len() as u64;
        if self.blocks.read().range(offset..end).next().is_none() {
            return self.file.read(offset, out);
        }
        for (block, out) in (offset..).step_by(BLOCK).zip(out.chunks_mut(BLOCK)) {
            let held = self.blocks.read().get(&block).map(|held| out.copy_from_slice(&held[..out.len()]));
            held.map_or_else(|| self.file.read(block, out), Ok)?;
        }
        Ok(())
    }

    /// Writes whole blocks.
    pub(crate) fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut blocks = self.blocks.write();
        blocks.extend((offset..).step_by(BLOCK).zip(data.chunks(BLOCK).map(Bytes::copy_from_slice)));
        let is_full = blocks.len() >= self.limits.blocks_max;
        drop(blocks);
        match self.written_up_to.try_lock() {
            Some(mut after) if is_full => self.write_portion(&mut after),
            _ => Ok(()),
        }
    }

    /// Writes the next portion to the file, neighbouring blocks together. The blocks can still be read from memory
    /// until the file has them.
    fn write_portion(&self, after: &mut Option<u64>) -> io::Result<()> {
        let portion = self.next_portion(*after);
        let (mut start, mut run) = (0, Vec::new());
        for (offset, block) in &portion {
            if *offset != start + run.len() as u64 || run.len() >= self.limits.run_max * BLOCK {
                self.write_run(start, &run)?;
                run.clear();
                start = *offset;
            }
            run.extend_from_slice(block);
        }
        self.write_run(start, &run)?;
        *after = portion.last().map(|(offset, _)| *offset);
        self.remove(&portion);
        Ok(())
    }

    fn next_portion(&self, after: Option<u64>) -> Vec<(u64, Bytes)> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let blocks = self.blocks.read();
        let next = blocks.range((from, Bound::Unbounded)).take(self.limits.portion);
        next.map(|(offset, block)| (*offset, block.clone())).collect()
    }

    /// Removes blocks that the file has now, except those that were written again meanwhile.
    fn remove(&self, portion: &[(u64, Bytes)]) {
        let mut blocks = self.blocks.write();
        for (offset, block) in portion {
            if blocks.get(offset).is_some_and(|held| held.as_ptr() == block.as_ptr()) {
                blocks.remove(offset);
            }
        }
    }

    fn write_run(&self, start: u64, run: &[u8]) -> io::Result<()> {
        if run.is_empty() { Ok(()) } else { self.file.write(start, run) }
    }

    pub(crate) fn sync_data(&self) -> io::Result<()> {
        let mut after = self.written_up_to.lock();
        *after = None;
        while !self.blocks.read().is_empty() {
            self.write_portion(&mut after)?;
        }
        self.file.sync_data()
    }

    pub(crate) fn set_len(&self, len: u64) -> io::Result<()> {
        let _writing = self.written_up_to.lock();
        self.blocks.write().split_off(&len);
        self.file.set_len(len)
    }

    /// Closes the file. What was written since the last sync is not part of any state, and is lost.
    pub(crate) fn close(&self) -> io::Result<()> {
        self.file.close()
    }
}
