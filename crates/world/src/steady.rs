//! Writes a large file without letting its unwritten pages pile up.
//!
//! The system would flush gigabytes of them at once, and a member's log on the same disk would wait for seconds.

use std::io::{self, Seek as _, Write};

/// The most that is written between two syncs.
pub const SYNC_BYTES: u64 = 4 << 20;

/// True if a sequential write of this length, which ended at this offset, has passed a multiple of [`SYNC_BYTES`].
fn is_sync_due(end: u64, length: usize) -> bool {
    end % SYNC_BYTES < length as u64
}

/// Writes the next part of a file that is written from beginning to end, and syncs it if that is due.
///
/// # Errors
/// Those of [`File::write_all_at`](crate::File::write_all_at) and [`File::sync_data`](crate::File::sync_data).
pub fn write_at(file: &dyn crate::File, bytes: &[u8], offset: u64) -> io::Result<()> {
    file.write_all_at(bytes, offset)?;
    if is_sync_due(offset + bytes.len() as u64, bytes.len()) { file.sync_data() } else { Ok(()) }
}

/// Like [`write_at`], for a file of the operating system and its own position. It has no state of its own.
#[derive(Clone, Copy, Debug)]
pub struct Steady<'f>(pub &'f std::fs::File);

impl Write for Steady<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.0.write(bytes)?;
        // A pipe has no position, and a device may have no sync.
        let is_due = self.0.stream_position().is_ok_and(|end| is_sync_due(end, written));
        if is_due && self.0.metadata()?.is_file() {
            self.0.sync_data()?;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::path::Path;

    use super::*;
    use crate::{Disk, OpenMode, SimDisk};

    #[test]
    fn aligned_and_unaligned_writes_sync_once_for_each_multiple() {
        for part_bytes in [1 << 16, 1_000_003, SYNC_BYTES] {
            let disk = SimDisk::new(1);
            disk.create_dir_all(Path::new("/data")).unwrap();
            let file = disk.open(Path::new("/data/file"), OpenMode::ExistingOrNew).unwrap();
            let before = disk.syncs();
            for offset in (0..3 * SYNC_BYTES).step_by(part_bytes as usize) {
                write_at(&*file, &vec![7; part_bytes as usize], offset).unwrap();
            }
            assert_eq!(disk.syncs() - before, 3, "parts of {part_bytes} bytes");
        }
    }

    #[test]
    #[cfg(unix)]
    fn a_file_gets_all_bytes_and_a_device_is_not_synced() {
        let bytes = vec![7; SYNC_BYTES as usize + 1];
        let file = tempfile::tempfile().unwrap();
        Steady(&file).write_all(&bytes).unwrap();
        assert_eq!(file.metadata().unwrap().len(), SYNC_BYTES + 1);
        Steady(&std::fs::File::create("/dev/null").unwrap()).write_all(&bytes).unwrap();
    }
}
