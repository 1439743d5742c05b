//! The smaller copies of states that defragmentations are writing. They give their space to a checkpoint that lacks it.
//!
//! A copy's next step follows a checkpoint, so it would otherwise hold the space for as long as that checkpoint waits.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use kontiki_sync::Mutex;
use kontiki_world::{Disk, File};

/// The copies on one disk, by their paths.
#[derive(Debug, Default)]
pub(super) struct Copies(Mutex<BTreeMap<PathBuf, Unfinished>>);

#[derive(Debug)]
struct Unfinished {
    disk: Arc<dyn Disk>,
    file: Weak<dyn File>,
}

impl Copies {
    pub(super) fn add(&self, path: PathBuf, disk: Arc<dyn Disk>, file: &Arc<dyn File>) {
        self.0.lock().insert(path, Unfinished { disk, file: Arc::downgrade(file) });
    }

    pub(super) fn contains(&self, path: &Path) -> bool {
        self.0.lock().contains_key(path)
    }

    /// After this call, nothing here touches that copy. False if it has been destroyed.
    pub(super) fn take(&self, path: &Path) -> bool {
        self.0.lock().remove(path).is_some()
    }

    /// Destroys all copies. The lock is held throughout, so that [`Copies::take`] never returns one that is half destroyed.
    pub(super) fn give_up_all(&self) {
        let mut copies = self.0.lock();
        while let Some((path, Unfinished { disk, file })) = copies.pop_first() {
            // Removing an open file frees nothing. If either call fails, the copy's owner removes it.
            drop(file.upgrade().map(|file| file.set_len(0)));
            drop(disk.remove(&path));
        }
    }
}
