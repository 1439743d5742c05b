//! Writes a large file without letting its unwritten pages pile up.
//!
//! The system would flush gigabytes of them at once, and a member's log on the same disk would wait for seconds.

use std::fs::File;
use std::io::{self, Seek as _, Write};

/// The most that is written between two syncs.
pub const SYNC_BYTES: u64 = 4 << 20;

/// Syncs a regular file whenever its position passes a multiple of some megabytes. It has no state of its own.
#[derive(Clone, Copy, Debug)]
pub struct Steady<'f>(pub &'f File);

impl Write for Steady<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.0.write(bytes)?;
        // A pipe has no position, and a device may have no sync.
        let has_passed = self.0.stream_position().is_ok_and(|end| end % SYNC_BYTES < written as u64);
        if has_passed && self.0.metadata()?.is_file() {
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
    use super::*;

    #[test]
    fn a_file_gets_all_bytes_and_a_device_is_not_synced() {
        let bytes = vec![7; SYNC_BYTES as usize + 1];
        let file = tempfile::tempfile().unwrap();
        Steady(&file).write_all(&bytes).unwrap();
        assert_eq!(file.metadata().unwrap().len(), SYNC_BYTES + 1);
        Steady(&File::create("/dev/null").unwrap()).write_all(&bytes).unwrap();
    }
}
