//! Reads the next values of a range ahead of time, so that several threads can wait for the disk at once.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::read::view::View;

/// Values that a [range](crate::RangePages) is about to read. Reading them here only fills the caches.
#[derive(Debug)]
pub struct Prefetch {
    view: View,
    revision: i64,
    keys: Vec<Vec<u8>>,
    /// The position of the first key that no thread has taken.
    next: AtomicUsize,
}

impl Prefetch {
    pub(super) fn new(view: View, revision: i64, keys: Vec<Vec<u8>>) -> Prefetch {
        Prefetch { view, revision, keys, next: AtomicUsize::new(0) }
    }

    /// The number of values.
    #[must_use]
    pub fn values(&self) -> usize {
        self.keys.len()
    }

    /// Reads values until none is left. Any number of threads may call this. An error is left for the range itself to report.
    pub fn run(&self) {
        while let Some(key) = self.keys.get(self.next.fetch_add(1, Relaxed)) {
            if self.view.live(key, self.revision).is_err() {
                return;
            }
        }
    }
}
