//! The limit for entries in memory: how much they take, and what is evicted next.

use std::collections::VecDeque;

use kontiki_raft::{GroupId, Index};

use crate::types::Entry;

/// Counts the cached entries of all groups, and knows in which order they became durable. The groups hold the entries
/// themselves.
#[derive(Debug)]
pub(crate) struct Cache {
    bytes: u64,
    limit: u64,
    /// Groups with the last index of cached entries that became durable, oldest first.
    queue: VecDeque<Evictable>,
    /// Length at which the queue is cleaned up. Compaction removes entries from the cache, but not from the queue.
    sweep_at: usize,
}

/// Entries that may be evicted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Evictable {
    pub(crate) group: GroupId,
    pub(crate) last: Index,
}

impl Cache {
    pub(crate) fn new(limit: u64) -> Cache {
        Cache { bytes: 0, limit, queue: VecDeque::new(), sweep_at: SWEEP_MIN }
    }

    pub(crate) fn add(&mut self, entry: &Entry) {
        self.bytes += cost(entry);
    }

    pub(crate) fn remove(&mut self, entry: &Entry) {
        self.bytes -= cost(entry);
    }

    pub(crate) fn allow_eviction(&mut self, evictable: Evictable) {
        self.queue.push_back(evictable);
    }

    /// The entries to evict next, while the cache exceeds its limit.
    pub(crate) fn next_evictable(&mut self) -> Option<Evictable> {
        if self.bytes > self.limit { self.queue.pop_front() } else { None }
    }

    /// Removes items of the queue that no longer refer to cached entries, if the queue is long.
    pub(crate) fn sweep(&mut self, of_use: impl FnMut(&Evictable) -> bool) {
        if self.queue.len() >= self.sweep_at {
            self.queue.retain(of_use);
            self.sweep_at = SWEEP_MIN.max(self.queue.len() * 2);
        }
    }

    /// Frees the queue if nothing is left to evict.
    pub(crate) fn relax(&mut self) {
        if self.bytes == 0 {
            (self.queue, self.sweep_at) = (VecDeque::new(), SWEEP_MIN);
        }
    }

    #[cfg(test)]
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }
}

/// Memory of an entry: its payload, if that has an allocation of its own, and its place in the deque.
fn cost(entry: &Entry) -> u64 {
    (entry.payload.len() + size_of::<Entry>()) as u64
}

const SWEEP_MIN: usize = 1024;
