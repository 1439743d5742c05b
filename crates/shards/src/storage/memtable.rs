//! Rows in memory. A reader sees them as they were when it began, while the writer continues.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Bound::{Excluded, Included};
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use bytes::Bytes;

/// What a row costs in addition to its bytes.
const ROW_OVERHEAD: u64 = 160;

/// Numbers the changes.
pub type Sequence = u64;

/// The content of a row, or `None` if it is deleted.
type Content = Option<Bytes>;

/// Changed rows.
#[derive(Default)]
pub struct Memtable(RwLock<Table>);

#[derive(Default)]
struct Table {
    rows: BTreeMap<Bytes, Versions>,
    bytes: u64,
}

struct Versions {
    newest: (Sequence, Content),
    /// Those that a reader may still need, the oldest first.
    older: Vec<(Sequence, Content)>,
}

impl Versions {
    fn at(&self, sequence: Sequence) -> Option<&Content> {
        if self.newest.0 <= sequence {
            return Some(&self.newest.1);
        }
        self.older[..self.older.partition_point(|(changed, _)| *changed <= sequence)].last().map(|(_, content)| content)
    }
}

fn cost((_, content): &(Sequence, Content)) -> u64 {
    content.as_ref().map_or(0, Bytes::len) as u64 + ROW_OVERHEAD
}

impl Memtable {
    fn read(&self) -> RwLockReadGuard<'_, Table> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes a row, and returns the bytes of the table. Earlier contents are kept only if there are readers.
    pub fn set(&self, key: Bytes, version: (Sequence, Content), has_readers: bool) -> u64 {
        let Table { rows, bytes } = &mut *self.0.write().unwrap_or_else(PoisonError::into_inner);
        *bytes += cost(&version);
        match rows.entry(key) {
            Entry::Vacant(entry) => {
                *bytes += entry.key().len() as u64;
                entry.insert(Versions { newest: version, older: Vec::new() });
            }
            Entry::Occupied(mut entry) => {
                let Versions { newest, older } = entry.get_mut();
                let former = std::mem::replace(newest, version);
                if has_readers {
                    older.push(former);
                } else {
                    *bytes -= cost(&former) + std::mem::take(older).iter().map(cost).sum::<u64>();
                }
            }
        }
        *bytes
    }

    /// Forgets rows whose last changes are still these, and returns the bytes of the table. No reader may be older.
    pub fn forget(&self, changes: Vec<(Bytes, Sequence)>) -> u64 {
        let Table { rows, bytes } = &mut *self.0.write().unwrap_or_else(PoisonError::into_inner);
        for (key, sequence) in changes {
            if let Entry::Occupied(entry) = rows.entry(key)
                && entry.get().newest.0 == sequence
            {
                let (key, Versions { newest, older }) = entry.remove_entry();
                *bytes -= key.len() as u64 + cost(&newest) + older.iter().map(cost).sum::<u64>();
            }
        }
        *bytes
    }

    /// Takes over the newest contents of a later table. Those who read this one still see what they saw.
    pub fn absorb(&self, later: &Memtable) {
        for (key, versions) in &later.read().rows {
            self.set(key.clone(), versions.newest.clone(), true);
        }
    }

    /// A row as it was after a change. `None` if it had not been changed.
    pub fn get(&self, key: &[u8], sequence: Sequence) -> Option<Content> {
        self.read().rows.get(key)?.at(sequence).cloned()
    }

    /// The first or the last rows from `start` up to `end`, as they were after a change.
    pub fn some(
        &self,
        start: &[u8],
        end: &[u8],
        reverse: bool,
        sequence: Sequence,
        count: usize,
    ) -> Vec<(Bytes, Content)> {
        if start >= end {
            return Vec::new();
        }
        let table = self.read();
        let rows = table.rows.range::<[u8], _>((Included(start), Excluded(end)));
        let rows = rows.filter_map(|(key, versions)| Some((key.clone(), versions.at(sequence)?.clone())));
        if reverse { rows.rev().take(count).collect() } else { rows.take(count).collect() }
    }

    /// Passes the newest content of all rows to a function, in order.
    pub fn with_newest<T>(&self, use_rows: impl FnOnce(&mut dyn Iterator<Item = (&[u8], Option<&[u8]>)>) -> T) -> T {
        use_rows(&mut self.read().rows.iter().map(|(key, versions)| (&key[..], versions.newest.1.as_deref())))
    }
}
