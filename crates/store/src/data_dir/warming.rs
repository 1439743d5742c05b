//! Reads the state into the page cache after a start, while the member already serves requests.
//!
//! After a reboot, a list would otherwise fetch its values one by one, and a cloud volume allows only a few thousand reads per
//! second. Reading the files in order is many times faster. Only one read is in progress at a time, and they yield to the log.

use std::io;
use std::path::PathBuf;

use kontiki_world::platform::MemoryLimit;
use kontiki_world::{Disk, OpenMode};

use super::StateDir;

const READ_BYTES: usize = 256 << 10;
/// At most one part in this many of the memory is filled. Beyond that, later reads would only evict the earlier ones.
const MEMORY_DIVISOR: u64 = 2;

/// Starts a thread that ends when it is done, or when `state` is closed.
pub(crate) fn warm_in_background(state: StateDir) {
    let Some(memory) = MemoryLimit::current() else { return };
    // The directory's lock must be free as soon as the member has stopped, even if this thread still waits for the disk.
    let disk = state.disk();
    let files = state.files_by_use();
    let is_closed = state.closing();
    let work = move || {
        kontiki_world::lower_thread_priority();
        let bytes = warm(&*disk, &files, memory.share(MEMORY_DIVISOR), &is_closed);
        tracing::debug!(bytes, "read the state into the page cache");
    };
    if let Err(error) = std::thread::Builder::new().name("kontiki-warm".to_owned()).spawn(work) {
        tracing::warn!(%error, "cannot preload the state, so the first reads may be slow");
    }
}

/// Reads the files in this order, and returns the number of bytes.
fn warm(disk: &dyn Disk, files: &[PathBuf], bytes_max: u64, is_closed: &dyn Fn() -> bool) -> u64 {
    let mut buffer = vec![0; READ_BYTES];
    let mut left = bytes_max;
    for path in files {
        let mut read_file = || -> io::Result<()> {
            let file = disk.open(path, OpenMode::Existing)?;
            let end = file.len()?.min(left);
            for offset in (0..end).step_by(READ_BYTES).take_while(|_| !is_closed()) {
                let length = (end - offset).min(READ_BYTES as u64);
                let part = &mut buffer[..length as usize];
                file.read_exact_at(part, offset)?;
                // Up to half of the state file is a hole at its end, which would fill the cache with zeros.
                if part.iter().all(|byte| *byte == 0) {
                    break;
                }
                left -= length;
                disk.yield_to_log(length);
            }
            Ok(())
        };
        // The file may have been removed or shortened. A failing disk is reported by whoever needs the data.
        drop(read_file());
        if left == 0 || is_closed() {
            break;
        }
    }
    bytes_max - left
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::path::Path;
    use std::sync::Arc;

    use kontiki_world::{DirectoryLock, SimDisk};

    use super::*;

    #[test]
    fn warming_pauses_while_the_log_is_slow() {
        let disk = SimDisk::new(1);
        let files = [PathBuf::from("/state/state.redb")];
        disk.create_dir_all(Path::new("/state")).unwrap();
        disk.open(&files[0], OpenMode::New).unwrap().write_all_at(&vec![7; READ_BYTES], 0).unwrap();
        disk.congest(0.01);
        let began = std::time::Instant::now();
        warm(&disk, &files, u64::MAX, &|| false);
        assert!(began.elapsed().as_millis() >= 190, "99 times the 2 ms that 256 KiB are worth");
    }

    #[test]
    fn the_state_file_and_the_newest_segments_are_read_first_within_the_budget() {
        let (disk, dir) = (SimDisk::new(1), Path::new("/state"));
        let state = StateDir::open(Arc::new(disk.clone()), dir, Arc::new(DirectoryLock::unshared(dir))).unwrap();
        for name in ["01.kept", "02.kept", "incoming.redb", "state.redb"] {
            let file = disk.open(&dir.join(name), OpenMode::New).unwrap();
            file.write_all_at(&vec![7; READ_BYTES], 0).unwrap();
            file.set_len(4 * READ_BYTES as u64).unwrap();
        }
        let files = state.files_by_use();
        assert_eq!(files, ["state.redb", "02.kept", "01.kept"].map(|name| dir.join(name)));
        let is_closed = state.closing();
        assert_eq!(warm(&disk, &files, 400_000, &is_closed), 400_000);
        disk.remove(&files[1]).unwrap();
        assert_eq!(warm(&disk, &files, u64::MAX, &is_closed), 2 * READ_BYTES as u64);
        state.close();
        assert_eq!(warm(&disk, &files, u64::MAX, &is_closed), 0);
    }
}
