//! Keeps compacted history for watches that were up to date.
//!
//! A revision with very many events makes all watches read it from the storage, through no fault of their clients. etcd would have
//! delivered those events at once, so a compaction that follows must not cancel these watches.

use std::time::Duration;

use kontiki_kv::Reader;
use kontiki_sync::Mutex;

/// Retained history keeps its space in the state file, so a client that does not read loses it after this time.
const RETENTION: Duration = Duration::from_secs(30);
const COMPACTIONS_MAX: usize = 8;

/// The history before recent compactions. The displaced watches own it together, so it ends when the last of them has caught up.
#[derive(Debug, Default)]
pub struct Retained(Mutex<Vec<Frozen>>);

#[derive(Debug)]
struct Frozen {
    reader: Reader,
    /// None until the hub's task has seen it.
    expires_at: Option<Duration>,
}

impl Retained {
    /// Adds the history before another compaction.
    pub fn add(&self, reader: Reader) {
        let mut all = self.0.lock();
        if all.len() < COMPACTIONS_MAX {
            all.push(Frozen { reader, expires_at: None });
        }
    }

    /// The history from this revision on, if the `current` state has lost it. The compacted revision itself has lost its
    /// previous values.
    pub fn reader_for(&self, next: i64, current: &Reader) -> Option<Reader> {
        if next > current.compacted() {
            return None;
        }
        let readers: Vec<Reader> = self.0.lock().iter().map(|frozen| frozen.reader.clone()).collect();
        readers.into_iter().rfind(|reader| reader.compacted() < next && next <= reader.revision())
    }

    /// Drops the history whose time is up, and returns when that of the next will be.
    pub fn expire(&self, now: Duration) -> Option<Duration> {
        let mut all = self.0.lock();
        all.retain_mut(|frozen| now < *frozen.expires_at.get_or_insert(now + RETENTION));
        all.first()?.expires_at
    }
}
