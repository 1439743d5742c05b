//! Rows in memory. A reader sees them as they were when it began, while writers continue.
//!
//! The keys are divided into *leaves* with a lock each, so that different ranges are written and read in parallel. The list of
//! leaves is locked exclusively only to split one.

use std::collections::VecDeque;

use bytes::Bytes;
use kontiki_sync::RwLock;
use kontiki_sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::storage::readers::{Readers, Sequence};
use crate::storage::sorted::SortedMap;

/// What a row costs in addition to its bytes.
const ROW_OVERHEAD: u64 = 160;

/// The content of a row, or `None` if it is deleted.
type Content = Option<Bytes>;

/// Changed rows.
pub struct Memtable(RwLock<Leaves>);

struct Leaves {
    /// The first key of every leaf but the first.
    borders: Vec<Bytes>,
    leaves: Vec<RwLock<Leaf>>,
    /// A leaf with more rows is split.
    rows_max: usize,
}

#[derive(Default)]
struct Leaf {
    rows: SortedMap<Versions>,
    /// Deletions that hide nothing in older layers. They stay only while a view may need the contents before them.
    spent: VecDeque<(Bytes, Sequence)>,
}

struct Versions {
    newest: (Sequence, Content),
    /// Those that a reader may still need, the oldest first.
    older: Vec<(Sequence, Content)>,
}

/// What a change has to consult and update besides its row.
#[derive(Clone, Copy)]
pub struct Bookkeeping<'a> {
    pub readers: &'a Readers,
    /// The size of the memtable.
    pub bytes: &'a AtomicU64,
}

impl Versions {
    fn at(&self, sequence: Sequence) -> Option<&Content> {
        if self.newest.0 <= sequence {
            return Some(&self.newest.1);
        }
        self.older[..self.older.partition_point(|(changed, _)| *changed <= sequence)].last().map(|(_, content)| content)
    }

    /// Adds a version, drops those that no reader from `oldest` on can see, and returns their cost.
    fn replace(&mut self, version: (Sequence, Content), oldest: Sequence) -> u64 {
        let former = std::mem::replace(&mut self.newest, version);
        if self.newest.0 <= oldest {
            return cost(&former) + std::mem::take(&mut self.older).iter().map(cost).sum::<u64>();
        }
        self.older.push(former);
        let unseen = self.older.partition_point(|(changed, _)| *changed <= oldest).saturating_sub(1);
        self.older.drain(..unseen).map(|version| cost(&version)).sum()
    }
}

fn cost((_, content): &(Sequence, Content)) -> u64 {
    content.as_ref().map_or(0, Bytes::len) as u64 + ROW_OVERHEAD
}

impl Leaf {
    fn set(&mut self, key: Bytes, version: (Sequence, Content), books: Bookkeeping<'_>) {
        let added = cost(&version);
        match self.rows.search(&key) {
            Err(place) => {
                books.bytes.fetch_add(added + key.len() as u64, Relaxed);
                self.rows.insert(place, key, Versions { newest: version, older: Vec::new() });
            }
            Ok(place) => {
                let freed = self.rows.value_mut(place).replace(version, books.readers.oldest());
                // The addition wraps around as well, so the size can shrink.
                books.bytes.fetch_add(added.wrapping_sub(freed), Relaxed);
            }
        }
    }

    /// Forgets the spent deletions that all views see. For these views, a missing row is the same.
    fn forget_spent(&mut self, books: Bookkeeping<'_>) {
        while self.spent.front().is_some_and(|(_, sequence)| *sequence <= books.readers.oldest()) {
            if let Some((key, sequence)) = self.spent.pop_front()
                && let Ok(place) = self.rows.search(&key)
                && self.rows.value_mut(place).newest.0 == sequence
            {
                let (key, Versions { newest, older }) = self.rows.remove(place);
                books.bytes.fetch_sub(key.len() as u64 + cost(&newest) + older.iter().map(cost).sum::<u64>(), Relaxed);
            }
        }
    }
}

impl Leaves {
    fn place_of(&self, key: &[u8]) -> usize {
        self.borders.partition_point(|border| **border <= *key)
    }

    /// Splits the leaf that has a key at that key, unless another writer has been faster.
    fn split_at(&mut self, border: Bytes) {
        let place = self.place_of(&border);
        let mut leaf = self.leaves[place].write();
        if leaf.rows.len() <= self.rows_max {
            return;
        }
        let (kept, moved) = std::mem::take(&mut leaf.spent).into_iter().partition(|(key, _)| *key < border);
        leaf.spent = kept;
        let next = Leaf { rows: leaf.rows.split_off(&border), spent: moved };
        drop(leaf);
        self.borders.insert(place, border);
        self.leaves.insert(place + 1, RwLock::new(next));
    }

    /// Removes the empty leaves, which locks leave behind, so that scans need not visit them. The first leaf always stays.
    fn remove_empty(&mut self) {
        for place in (1..self.leaves.len()).rev() {
            if self.leaves[place].get_mut().rows.is_empty() {
                self.leaves.remove(place);
                self.borders.remove(place - 1);
            }
        }
    }
}

impl Memtable {
    pub fn new(leaf_rows: usize) -> Memtable {
        Memtable(RwLock::new(Leaves { borders: Vec::new(), leaves: vec![RwLock::default()], rows_max: leaf_rows }))
    }

    /// Changes a row. Earlier contents are kept as far as readers may need them.
    pub fn set(&self, key: Bytes, content: Content, books: Bookkeeping<'_>) {
        self.change(key, books, |leaf, key| leaf.set(key, (books.readers.next_sequence(), content), books));
    }

    /// Deletes a row that no older layer has. The deletion itself is forgotten once no reader is older.
    pub fn erase(&self, key: Bytes, books: Bookkeeping<'_>) {
        self.change(key, books, |leaf, key| {
            let sequence = books.readers.next_sequence();
            leaf.spent.push_back((key.clone(), sequence));
            leaf.set(key, (sequence, None), books);
        });
    }

    fn change(&self, key: Bytes, books: Bookkeeping<'_>, change: impl FnOnce(&mut Leaf, Bytes)) {
        let all = self.0.read();
        let place = all.place_of(&key);
        let mut leaf = all.leaves[place].write();
        change(&mut leaf, key);
        leaf.forget_spent(books);
        let rows = leaf.rows.len();
        let middle = (rows > all.rows_max).then(|| leaf.rows.entry(rows / 2).0.clone());
        drop(leaf);
        drop(all);
        if let Some(middle) = middle {
            self.0.write().split_at(middle);
        } else if rows == 0 && place > 0 {
            self.0.write().remove_empty();
        }
    }

    /// Forgets the spent deletions in leaves that have not been changed since their last reader ended.
    pub fn tidy(&self, books: Bookkeeping<'_>) {
        for leaf in &self.0.read().leaves {
            leaf.write().forget_spent(books);
        }
        self.0.write().remove_empty();
    }

    /// Takes over the newest contents of a later table. Those who read this one still see what they saw.
    pub fn absorb(&self, later: &Memtable, readers: &Readers) {
        // The size of a frozen table is not kept up to date.
        let books = Bookkeeping { readers, bytes: &AtomicU64::new(0) };
        for leaf in &later.0.read().leaves {
            // The rows are copied, because a list of leaves is never locked after a leaf.
            let newest = |(key, versions): &(Bytes, Versions)| (key.clone(), versions.newest.clone());
            let rows: Vec<_> = leaf.read().rows.range(&[], None).map(newest).collect();
            for (key, version) in rows {
                self.change(key, books, |leaf, key| leaf.set(key, version, books));
            }
        }
    }

    /// A row as it was after a change. `None` if it had not been changed.
    pub fn get(&self, key: &[u8], sequence: Sequence) -> Option<Content> {
        let all = self.0.read();
        let leaf = all.leaves[all.place_of(key)].read();
        let (_, versions) = leaf.rows.entry(leaf.rows.search(key).ok()?);
        versions.at(sequence).cloned()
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
        let mut found = Vec::new();
        if start >= end {
            return found;
        }
        let visible = |(key, versions): &(Bytes, Versions)| Some((key.clone(), versions.at(sequence)?.clone()));
        let all = self.0.read();
        let mut place = all.place_of(if reverse { end } else { start });
        loop {
            let leaf = all.leaves[place].read();
            let rows = leaf.rows.range(start, Some(end)).filter_map(visible);
            let missing = count - found.len();
            let next = if reverse {
                found.extend(rows.rev().take(missing));
                place.checked_sub(1).filter(|previous| *start < *all.borders[*previous])
            } else {
                found.extend(rows.take(missing));
                all.borders.get(place).is_some_and(|border| **border < *end).then_some(place + 1)
            };
            match next {
                Some(next) if found.len() < count => place = next,
                Some(_) | None => return found,
            }
        }
    }

    /// Keys that divide the table into at most this many parts, with similar numbers of rows.
    pub fn cuts(&self, parts: usize) -> Vec<Bytes> {
        let all = self.0.read();
        let leaves_per_part = all.leaves.len().div_ceil(parts);
        all.borders.iter().skip(leaves_per_part - 1).step_by(leaves_per_part).cloned().collect()
    }

    /// Passes the newest content of the rows from `start` up to `end` to a function, in order.
    pub fn for_each_newest<E>(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        mut use_row: impl FnMut(&[u8], Option<&[u8]>) -> Result<(), E>,
    ) -> Result<(), E> {
        let all = self.0.read();
        let last = end.map_or(all.borders.len(), |end| all.place_of(end));
        for leaf in &all.leaves[all.place_of(start)..=last] {
            for (key, versions) in leaf.read().rows.range(start, end) {
                use_row(key, versions.newest.1.as_deref())?;
            }
        }
        Ok(())
    }
}
