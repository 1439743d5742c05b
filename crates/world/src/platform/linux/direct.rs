//! Appends that bypass the page cache (`O_DIRECT`), so that a sync costs a fraction of the processor time.
//!
//! A write through the page cache marks pages as dirty, and a sync has to find them, write them and wait for them. The
//! first write to reserved space also changes the metadata of the file system, which the sync has to write as well.
//! Here whole blocks go directly from memory to the disk, and space is filled with zeros some way ahead, so the sync
//! has nothing left to write (decision 38).

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};

use rustix::fs::{Advice, OFlags, SeekFrom, fadvise, seek};
use rustix::io::Errno;

/// Size and alignment of direct writes: enough for disks with sectors of up to this size.
const BLOCK: usize = 4_096;
/// Space is filled with zeros this far ahead.
const AHEAD: u64 = 256 << 10;
/// Nothing is filled with zeros while appends are this long on average. The zeros double the bytes that reach the disk,
/// but what they save is the same for each sync, however many entries share it.
const UNFILLED_BYTES_MIN: usize = 10 << 10;
/// The average covers about this many appends.
const AVERAGED: usize = 16;
/// Longer appends go through the page cache, which costs them no more and lets them be read from there.
const BYTES_MAX: usize = 64 << 10;
/// After a longer append, this many short ones must follow before direct writes start again: each switch has to read
/// the last block back and fill space with zeros again.
const SMALL_IN_A_ROW: u32 = 16;

/// A second descriptor of an open file, used only for appending.
#[derive(Debug)]
pub struct Direct {
    /// Opened with `O_DIRECT`: accepts only whole blocks from aligned memory.
    blocks: File,
    /// Length of the file. Nothing is written beyond it.
    len: u64,
    /// Blocks before this offset have been written already.
    written: u64,
    /// Number of appends since the last one that was too long.
    small: u32,
    /// Moving average of the length of direct appends.
    average_bytes: usize,
    /// End of the last append, and the bytes before it in the same block. `None` if the file may have been written in
    /// another way since.
    last: Option<(u64, Vec<u8>)>,
}

impl Direct {
    /// Returns `None` if the system does not support direct writes to this file.
    pub(crate) fn open(file: &File) -> Option<Direct> {
        let flags = OFlags::DIRECT.bits() as i32;
        // The file may have been renamed since it was opened.
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        let blocks = OpenOptions::new().write(true).custom_flags(flags).open(path).ok()?;
        let len = file.metadata().ok()?.len();
        Some(Direct { blocks, len, written: 0, small: SMALL_IN_A_ROW, average_bytes: 0, last: None })
    }

    /// Must be called after a write that did not go through [`Direct::append`].
    pub(crate) fn forget(&mut self) {
        self.last = None;
    }

    /// Writes `bytes` at `offset`, followed by zeros up to the end of a block at least, and makes them durable. Returns
    /// `false` if direct writes do not suit these bytes; then nothing was written.
    pub(crate) fn append(&mut self, file: &File, bytes: &[u8], offset: u64) -> io::Result<bool> {
        let end = offset + bytes.len() as u64;
        let (first, mut behind) = (offset - offset % BLOCK as u64, end.next_multiple_of(BLOCK as u64));
        self.small = if bytes.len() > BYTES_MAX { 0 } else { self.small.saturating_add(1) };
        if self.small < SMALL_IN_A_ROW || behind > self.len {
            return Ok(false);
        }
        self.average_bytes = (self.average_bytes * (AVERAGED - 1) + bytes.len()) / AVERAGED;
        if behind > self.written && self.average_bytes < UNFILLED_BYTES_MIN {
            // Reserved space counts as a hole, unless it was read and is in the page cache.
            let _ = fadvise(file, first, None, Advice::DontNeed);
            self.written = seek(&self.blocks, SeekFrom::Hole(first)).unwrap_or(self.len);
            if behind > self.written {
                behind = (behind + AHEAD).min(self.len - self.len % BLOCK as u64);
                self.written = behind;
            }
        }
        let before = match self.last.take() {
            Some((end, before)) if end == offset => before,
            _ => {
                let mut before = vec![0; (offset - first) as usize];
                file.read_exact_at(&mut before, first)?;
                before
            }
        };
        let bytes_in_all = (behind - first) as usize;
        let mut room = vec![0; bytes_in_all + BLOCK];
        let start = room.as_ptr().align_offset(BLOCK);
        let blocks = &mut room[start..start + bytes_in_all];
        blocks[..before.len()].copy_from_slice(&before);
        blocks[before.len()..][..bytes.len()].copy_from_slice(bytes);
        // `O_DSYNC` is not used, because a file system in user space may leave it to its program, which may ignore it.
        // The sync uses the descriptor of all other writes: the system reports a failed write once to each descriptor,
        // and some of those writes may have failed.
        let durable = self.blocks.write_all_at(blocks, first).and_then(|()| file.sync_data());
        if let Err(error) = durable {
            if Errno::from_io_error(&error) == Some(Errno::INVAL) {
                self.len = 0; // the file system needs larger blocks, and always will
                return Ok(false);
            }
            self.written = 0; // after a full disk, the same bytes may be written again
            return Err(error);
        }
        let used = (end - first) as usize;
        let mut last = before;
        last.clear();
        last.extend_from_slice(&blocks[used - used % BLOCK..used]);
        self.last = Some((end, last));
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use super::*;
    use crate::{Disk, OpenMode, RealDisk};

    const LEN: u64 = 2 << 20;

    fn file(dir: &std::path::Path) -> Arc<dyn crate::File> {
        let file = RealDisk.open(&dir.join("log"), OpenMode::New).unwrap();
        file.allocate(LEN).unwrap();
        file
    }

    fn append(file: &dyn crate::File, bytes: &[u8], offset: u64) {
        if !file.append(bytes, offset).unwrap() {
            file.write_all_at(bytes, offset).unwrap();
        }
    }

    /// Appends of all lengths, direct or not and mixed with other writes, are read back correctly through another
    /// descriptor.
    #[test]
    fn what_is_appended_is_there_however_it_went() {
        let temporary = tempfile::tempdir().unwrap();
        let (file, mut expected) = (file(temporary.path()), b"a header".to_vec());
        file.write_all_at(&expected, 0).unwrap();
        let reader = RealDisk.open(&temporary.path().join("log"), OpenMode::Existing).unwrap();
        for round in 0..300_usize {
            let bytes = match round % 50 {
                17 => BYTES_MAX + round,
                40 => 2 * BLOCK - expected.len() % BLOCK, // ends at the end of a block
                _ => round * 37 % 5_000 + 1,
            };
            let bytes: Vec<u8> = (0..bytes).map(|at| (at + round) as u8 | 1).collect();
            if expected.len() + bytes.len() > LEN as usize {
                break;
            }
            append(&*file, &bytes, expected.len() as u64);
            expected.extend_from_slice(&bytes);
            if round % 7 == 3 {
                let at = expected.len() - expected.len() % BLOCK; // in the block in which the next append begins
                expected[at..].fill(round as u8);
                file.write_all_at(&expected[at..], at as u64).unwrap();
            }
            let mut found = vec![0; expected.len()];
            reader.read_exact_at(&mut found, 0).unwrap();
            assert!(found == expected, "round {round}");
        }
        assert_eq!(file.len().unwrap(), LEN);
    }

    /// A file that ends within a block keeps its length. The log makes such files for a single large batch.
    #[test]
    fn nothing_is_written_behind_the_end() {
        let temporary = tempfile::tempdir().unwrap();
        let file = file(temporary.path());
        file.set_len(10_000).unwrap();
        for offset in [0, 5_000, 9_000] {
            append(&*file, &[7; 1_000], offset);
            assert_eq!(file.len().unwrap(), 10_000);
        }
        let mut found = [0; 1_000];
        file.read_exact_at(&mut found, 9_000).unwrap();
        assert_eq!(found, [7; 1_000]);
    }

    #[test]
    fn space_is_written_some_way_ahead_of_short_appends() {
        let temporary = tempfile::tempdir().unwrap();
        file(temporary.path());
        let file = File::options().read(true).write(true).open(temporary.path().join("log")).unwrap();
        if seek(&file, SeekFrom::Hole(0)).unwrap() == LEN {
            return; // this file system does not distinguish reserved space from written space
        }
        file.read_exact_at(&mut vec![0; LEN as usize], 0).unwrap(); // as the log does when it starts
        let Some(mut direct) = Direct::open(&file) else { return }; // direct writes are not supported here
        if !direct.append(&file, &[7; 100], 50).unwrap() {
            return;
        }
        let written = direct.written;
        assert!((AHEAD..LEN).contains(&written), "{written}");
        assert!(direct.append(&file, &[8; 9_000], 150).unwrap());
        assert_eq!(direct.written, written, "once for many");
        assert_eq!(direct.last.as_ref().unwrap().1.len(), 9_150 % BLOCK);

        let mut end = 9_150;
        let mut filled_after = |bytes: &[u8]| {
            for _ in 0..2 * AVERAGED {
                assert!(direct.append(&file, bytes, end).unwrap());
                end += bytes.len() as u64;
            }
            direct.written.saturating_sub(end)
        };
        assert_eq!(filled_after(&vec![9; 3 * UNFILLED_BYTES_MIN]), 0);
        assert!(filled_after(&[9; 1_000]) > AHEAD / 2);
        let mut appended = vec![0; end as usize - 9_150];
        file.read_exact_at(&mut appended, 9_150).unwrap();
        assert!(appended.iter().all(|byte| *byte == 9));
    }
}
