//! Segments of the log that contain values of the state. Each gets a second name (a hard link) beside the state file,
//! so it remains when the log removes its own.
//!
//! If the log is on another file system, or the file system has no hard links, no segments are kept, and the state
//! copies all values.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_kv::ValueLog;
use kontiki_log::segment_name;
use kontiki_sync::{Mutex, MutexGuard};
use kontiki_world::{Disk, File, OpenMode};

use crate::disk_waits;

/// The ending of these names, after the segment's number.
pub(super) const ENDING: &str = ".kept";
/// Most files that stay open for the next read.
const OPEN_MAX: usize = 32;

/// The kept segments in the directory of the state.
#[derive(Debug)]
pub struct KeptFiles {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    log: PathBuf,
    /// The files that were read last, the newest at the end.
    open: Mutex<VecDeque<(u64, Arc<dyn File>)>>,
}

impl KeptFiles {
    /// For segments of the log in `log`, with their second names in `dir`.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, dir: &Path, log: &Path) -> KeptFiles {
        KeptFiles { disk, dir: dir.to_owned(), log: log.to_owned(), open: Mutex::default() }
    }

    fn path(&self, segment: u64) -> PathBuf {
        self.disk.join(&self.dir, &format!("{segment:020}{ENDING}"))
    }

    fn open(&self) -> MutexGuard<'_, VecDeque<(u64, Arc<dyn File>)>> {
        self.open.lock()
    }

    fn file(&self, segment: u64) -> io::Result<Arc<dyn File>> {
        let known = self.open().iter().find(|(number, _)| *number == segment).map(|(_, file)| Arc::clone(file));
        if let Some(file) = known {
            return Ok(file);
        }
        let file = self.disk.open(&self.path(segment), OpenMode::Existing)?;
        let mut open = self.open();
        open.push_back((segment, Arc::clone(&file)));
        if open.len() > OPEN_MAX {
            open.pop_front();
        }
        Ok(file)
    }
}

impl ValueLog for KeptFiles {
    fn kept(&self) -> io::Result<Vec<u64>> {
        let names = self.disk.list(&self.dir)?;
        Ok(names.iter().filter_map(|name| name.strip_suffix(ENDING)?.parse().ok()).collect())
    }

    fn keep(&self, segment: u64) -> io::Result<()> {
        self.disk.link(&self.disk.join(&self.log, &segment_name(segment)), &self.path(segment))
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.sync_dir(&self.dir)
    }

    fn read(&self, segment: u64, offset: u64, out: &mut [u8]) -> io::Result<()> {
        disk_waits::read_exact_at(&*self.file(segment)?, out, offset)
    }

    fn release(&self, segment: u64) -> io::Result<()> {
        self.open().retain(|(number, _)| *number != segment);
        self.disk.remove(&self.path(segment))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]
mod tests {
    use kontiki_world::SimDisk;

    use super::*;

    #[test]
    fn only_the_files_that_were_read_last_stay_open() {
        let (disk, state) = (SimDisk::new(1), Path::new("/state"));
        disk.create_dir_all(state).unwrap();
        let kept = KeptFiles::new(Arc::new(disk.clone()), state, Path::new("/log"));
        for segment in 0..40 {
            disk.open(&kept.path(segment), OpenMode::New).unwrap().write_all_at(&[7], 0).unwrap();
            kept.read(segment, 0, &mut [0]).unwrap();
        }
        assert!(kept.open().iter().map(|(segment, _)| *segment).eq(40 - OPEN_MAX as u64..40));
        kept.release(39).unwrap();
        assert_eq!(kept.open().len(), OPEN_MAX - 1);
    }
}
