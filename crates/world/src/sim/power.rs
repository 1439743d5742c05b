//! Power failures of a simulated disk, which may occur between any two changes, and decay of stored data.

use std::io;
use std::path::{Path, PathBuf};

use super::{SimDisk, State, not_found, split};

impl SimDisk {
    /// Lets the power fail after this many more changes to files and names. From then on, all changes fail until
    /// [`SimDisk::crash`] is called.
    pub fn lose_power_after(&self, changes: u64) {
        self.state.lock().changes_left = Some(changes);
    }

    /// Lets the power fail right after the next removal of a file from this directory. Chance seldom hits that moment.
    pub fn lose_power_after_removal(&self, dir: &Path) {
        self.state.lock().fatal_removal = Some(dir.to_owned());
    }

    /// True if the power has failed. The caller should then call [`SimDisk::crash`].
    #[must_use]
    pub fn has_lost_power(&self) -> bool {
        self.state.lock().power_failed
    }

    /// Cancels a power failure, even if it has occurred. Nothing is lost.
    pub fn keep_power(&self) {
        let mut state = self.state.lock();
        (state.changes_left, state.fatal_removal, state.power_failed) = (None, None, false);
    }

    /// Makes the data in all matching files durable, as if each had been synced.
    pub fn settle(&self, fits: impl Fn(&Path) -> bool) {
        let state = self.state.lock();
        for (dir, directory) in &state.directories {
            for (_, inode) in directory.seen.iter().filter(|(name, _)| fits(&dir.join(name))) {
                inode.body.lock().sync();
            }
        }
    }

    /// The paths of all files with their lengths, sorted.
    #[must_use]
    pub fn files(&self) -> Vec<(PathBuf, u64)> {
        let state = self.state.lock();
        let named = state.directories.iter().flat_map(|(dir, directory)| {
            directory.seen.iter().map(move |(name, inode)| (dir.join(name), inode.body.lock().seen.len()))
        });
        named.collect()
    }

    /// Flips bits of a stored byte, even if it was synced.
    ///
    /// # Errors
    /// `NotFound` if there is no such file.
    pub fn rot(&self, path: &Path, offset: u64, bits: u8) -> io::Result<()> {
        let (dir, name) = split(path)?;
        let mut state = self.state.lock();
        let inode = state.directory(dir)?.seen.get(&name).ok_or_else(|| not_found(path))?;
        let mut body = inode.body.lock();
        let body = &mut *body;
        for content in [&mut body.seen, &mut body.durable] {
            if offset < content.len() {
                let mut byte = [0];
                content.read(&mut byte, offset);
                content.write(&[byte[0] ^ bits], offset);
            }
        }
        Ok(())
    }

    /// True if a part of a file contains only zeros, as reserved space does.
    #[must_use]
    pub fn is_blank(&self, path: &Path, offset: u64, length: usize) -> bool {
        let Ok((dir, name)) = split(path) else { return true };
        let mut state = self.state.lock();
        let Ok(directory) = state.directory(dir) else { return true };
        let Some(inode) = directory.seen.get(&name) else { return true };
        let mut bytes = vec![0; length];
        inode.body.lock().seen.read(&mut bytes, offset);
        bytes.iter().all(|byte| *byte == 0)
    }
}

impl State {
    /// Counts a change. Returns an error if the power has failed.
    pub(super) fn count_change(&mut self) -> io::Result<()> {
        match &mut self.changes_left {
            None => Ok(()),
            Some(0) => {
                self.power_failed = true;
                Err(io::Error::other("the simulated power has failed"))
            }
            Some(left) => {
                *left -= 1;
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::disk::{Disk, OpenMode};

    use super::*;

    #[test]
    #[allow(clippy::unwrap_used)]
    fn power_fails_between_two_changes_and_bytes_rot_where_they_rest() {
        let disk = SimDisk::new(1);
        disk.create_dir_all(Path::new("/d")).unwrap();
        let path = Path::new("/d/f");
        let file = disk.open(path, OpenMode::New).unwrap();
        disk.sync_dir(Path::new("/d")).unwrap();
        file.write_all_at(b"first", 0).unwrap();
        disk.lose_power_after(1);
        file.sync_data().unwrap();
        assert!(!disk.has_lost_power());
        assert!(file.write_all_at(b"again", 0).is_err());
        assert!(file.sync_data().is_err() && disk.has_lost_power());
        disk.crash();
        assert!(!disk.has_lost_power());
        disk.rot(path, 1, 0x20).unwrap();
        let mut bytes = [0; 5];
        disk.open(path, OpenMode::Existing).unwrap().read_exact_at(&mut bytes, 0).unwrap();
        assert_eq!(&bytes, b"fIrst");
        assert_eq!(disk.files(), [(path.to_path_buf(), 5)]);
        assert!(disk.is_blank(path, 5, 10) && !disk.is_blank(path, 4, 1));
    }
}
