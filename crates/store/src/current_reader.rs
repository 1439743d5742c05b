//! The reader of the state that is in force. After a repair or a snapshot from the leader, it is another one.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use kontiki_kv::Reader;
use kontiki_sync::RwLock;

/// Gives out readers of the current state.
#[derive(Debug)]
pub struct CurrentReader {
    reader: RwLock<Reader>,
    replacements: AtomicU64,
}

impl CurrentReader {
    pub fn new(reader: Reader) -> CurrentReader {
        CurrentReader { reader: RwLock::new(reader), replacements: AtomicU64::new(0) }
    }

    /// A reader of the current state.
    pub fn get(&self) -> Reader {
        self.reader.read().clone()
    }

    /// Replaces the state.
    pub fn replace(&self, reader: Reader) {
        *self.reader.write() = reader;
        self.replacements.fetch_add(1, Relaxed);
    }

    /// How often the state was replaced. While this number stays the same, a damaged state is still the same one.
    pub fn replacements(&self) -> u64 {
        self.replacements.load(Relaxed)
    }
}
