//! A temporary file as the place for a state. Like a [steady](kontiki_world::steady) writer, it syncs every few megabytes.

use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use kontiki_world::freeing::SharedFile;
use kontiki_world::steady::SYNC_BYTES;

/// The storage of a state that only this process uses.
#[derive(Debug)]
pub struct Scratch {
    file: Arc<SharedFile>,
    unsynced: AtomicU64,
}

impl Scratch {
    pub fn new(file: Arc<SharedFile>) -> Scratch {
        Scratch { file, unsynced: AtomicU64::new(0) }
    }
}

impl redb::StorageBackend for Scratch {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(out, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.unsynced.store(0, Relaxed);
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_all_at(data, offset)?;
        if self.unsynced.fetch_add(data.len() as u64, Relaxed) < SYNC_BYTES { Ok(()) } else { self.sync_data() }
    }
}
