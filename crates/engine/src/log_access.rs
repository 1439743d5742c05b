//! A group's access to the log during a turn.
//!
//! The thread that runs the turn owns the log. While [workers](crate::workers) run, they share it for reading, without
//! a lock. A worker collects its writes, and they are staged when all workers have finished. Until then, the worker
//! reads a group's new entries from the collected write.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use kontiki_log::{Entry, Log, LogError, Write};
use kontiki_raft::{GroupId, Index};

#[cfg(test)]
mod tests;

/// The methods work for both the owner and the workers. Only the owner may dereference this to reach the whole log.
#[allow(clippy::large_enum_variant, reason = "the large variant is the usual one, and there is one per engine")]
pub(crate) enum LogAccess {
    Owned(Log),
    /// A worker finishes with one group before it begins the next, so only the last write can still change.
    Shared {
        log: Arc<Log>,
        writes: Vec<Write>,
    },
    /// The owner waits for the workers.
    Lent,
}

impl LogAccess {
    /// Gives up the log until [`LogAccess::take_back`].
    pub fn lend(&mut self) -> Arc<Log> {
        match std::mem::replace(self, LogAccess::Lent) {
            LogAccess::Owned(log) => Arc::new(log),
            LogAccess::Shared { .. } | LogAccess::Lent => unreachable!("only the owner lends the log"),
        }
    }

    pub fn take_back(&mut self, log: Arc<Log>) {
        *self = LogAccess::Owned(Arc::into_inner(log).expect("all workers have finished"));
    }

    /// Ends a worker's access, and returns the writes to stage.
    pub fn into_writes(self) -> Vec<Write> {
        match self {
            LogAccess::Shared { writes, .. } => writes,
            LogAccess::Owned(_) | LogAccess::Lent => unreachable!("only a worker collects writes"),
        }
    }

    /// The log, and the unstaged entries of a group. These replace everything in the log from their first index on.
    #[inline]
    fn layers(&self, group: GroupId) -> (&Log, &[Entry]) {
        match self {
            LogAccess::Owned(log) => (log, &[]),
            LogAccess::Shared { log, writes } => match writes.last() {
                Some(write) if write.group == group => (log, &write.entries),
                _ => (log, &[]),
            },
            LogAccess::Lent => unreachable!("the owner waits while the log is lent"),
        }
    }

    /// See [`Log::save`].
    pub fn save(&mut self, write: Write) {
        let LogAccess::Shared { writes, .. } = self else { return Log::save(self, write) };
        let Some(earlier) = writes.last_mut().filter(|earlier| earlier.group == write.group) else {
            return writes.push(write);
        };
        // Both would be in the same batch, which is atomic, so a crash cannot tell them from one write.
        earlier.ticket = earlier.ticket.max(write.ticket);
        earlier.hard_state = write.hard_state.or(earlier.hard_state);
        if let Some(first) = write.entries.first() {
            earlier.entries.truncate(earlier.entries.partition_point(|entry| entry.index < first.index));
            earlier.entries.extend(write.entries);
        }
    }

    /// See [`Log::first`].
    pub fn first(&self, group: GroupId) -> Index {
        self.layers(group).0.first(group)
    }

    /// See [`Log::last`].
    pub fn last(&self, group: GroupId) -> Index {
        let (log, unstaged) = self.layers(group);
        unstaged.last().map_or_else(|| log.last(group), |entry| entry.index)
    }

    /// See [`Log::is_only_on_disk`].
    pub fn is_only_on_disk(&self, group: GroupId, index: Index) -> bool {
        let (log, unstaged) = self.layers(group);
        unstaged.first().is_none_or(|entry| index < entry.index) && log.is_only_on_disk(group, index)
    }

    /// See [`Log::background_share`].
    pub fn background_share(&self) -> f64 {
        match self {
            LogAccess::Owned(log) => log.background_share(),
            LogAccess::Shared { log, .. } => log.background_share(),
            LogAccess::Lent => unreachable!("the owner waits while the log is lent"),
        }
    }

    /// See [`Log::entries`].
    pub fn entries(&self, group: GroupId, first: Index, last: Index, bytes_max: u64) -> Result<Vec<Entry>, LogError> {
        let (log, unstaged) = self.layers(group);
        let Some(border) = unstaged.first().map(|entry| entry.index).filter(|border| *border <= last) else {
            return log.entries(group, first, last, bytes_max);
        };
        let mut entries = Vec::new();
        if first < border {
            entries = log.entries(group, first, border.previous(), bytes_max)?;
            if entries.last().is_none_or(|entry| entry.index.next() < border) {
                return Ok(entries); // the size limit or a lost entry has ended the read
            }
        }
        let bytes = entries.iter().map(Entry::size).sum();
        entries.extend_from_slice(fitting(within(unstaged, first, last), bytes, bytes_max));
        Ok(entries)
    }

    /// See [`Log::fit`].
    pub fn fit(&self, group: GroupId, first: Index, last: Index, bytes_max: u64) -> (Index, u64) {
        let (log, unstaged) = self.layers(group);
        let Some(border) = unstaged.first().map(|entry| entry.index).filter(|border| *border <= last) else {
            return log.fit(group, first, last, bytes_max);
        };
        let (end, bytes) = log.fit(group, first, border.previous(), bytes_max);
        if end.next() < border {
            return (end, bytes);
        }
        let more = fitting(within(unstaged, first, last), bytes, bytes_max);
        (more.last().map_or(end, |entry| entry.index), bytes + more.iter().map(Entry::size).sum::<u64>())
    }
}

fn within(entries: &[Entry], first: Index, last: Index) -> &[Entry] {
    let entries = &entries[entries.partition_point(|entry| entry.index < first)..];
    &entries[..entries.partition_point(|entry| entry.index <= last)]
}

/// The entries that fit after others of `bytes` bytes. The first entry of a read always fits.
fn fitting(entries: &[Entry], mut bytes: u64, bytes_max: u64) -> &[Entry] {
    for (count, entry) in entries.iter().enumerate() {
        if bytes > 0 && bytes + entry.size() > bytes_max {
            return &entries[..count];
        }
        bytes += entry.size();
    }
    entries
}

impl Deref for LogAccess {
    type Target = Log;

    #[inline]
    fn deref(&self) -> &Log {
        let LogAccess::Owned(log) = self else { unreachable!("a worker would miss its unstaged entries") };
        log
    }
}

impl DerefMut for LogAccess {
    #[inline]
    fn deref_mut(&mut self) -> &mut Log {
        let LogAccess::Owned(log) = self else { unreachable!("a worker only appends to the log") };
        log
    }
}
