//! Puts changed rows on top of the tables.

use std::iter::Peekable;
use std::vec::IntoIter;

use bytes::Bytes;

use crate::error::Error;
use crate::output::{Output, Shape};
use crate::partition::Partition;
use crate::span::{self, Span};
use crate::table::Mode;
use crate::tree::Tree;
use crate::version::places_of;

/// So many of the first rows of a table are looked up to learn how much they replace. Then the steps between samples grow.
const SAMPLES: u64 = 16;

/// Changes of a tree. Nobody sees them before [`Flush::commit`], and without that they leave no trace.
pub struct Flush<'t> {
    tree: &'t mut Tree,
    output: Output,
    /// The partitions before the present one, and those after it.
    done: Vec<Partition>,
    ahead: Peekable<IntoIter<Partition>>,
    present: Option<Present>,
    discarded: Peekable<IntoIter<Span>>,
}

/// The partition that gets rows now.
struct Present {
    partition: Partition,
    hidden_bytes: u64,
    rows: u64,
    next_sample: u64,
}

impl Tree {
    /// Begins to change rows. The rows of the spans in `discarded` are given up: nobody may read or write their keys again.
    /// This costs next to nothing, however many there are.
    pub fn flush(&mut self, discarded: &[Span]) -> Flush<'_> {
        self.remove_orphans();
        let (mut partitions, discarded) = (self.version().partitions.clone(), span::united(discarded));
        for span in &discarded {
            let places = places_of(&partitions, span);
            partitions[places].iter_mut().for_each(|partition| partition.discard(span));
        }
        let (ahead, discarded) = (partitions.into_iter().peekable(), discarded.into_iter().peekable());
        Flush { output: self.output(), tree: self, done: Vec::new(), ahead, present: None, discarded }
    }
}

impl Flush<'_> {
    /// Sets or deletes a row.
    ///
    /// # Errors
    /// If it cannot be written. The flush must then be dropped.
    ///
    /// # Panics
    /// Unless the keys come in ascending order.
    pub fn add(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), Error> {
        while self.discarded.next_if(|span| *span.end <= *key).is_some() {}
        if self.discarded.peek().is_some_and(|span| *span.start <= *key) {
            return Ok(());
        }
        if self.ahead.peek().is_some_and(|next| next.start <= key) {
            self.end_partition()?;
            self.begin_partition(key);
        }
        let present = self.present.as_mut().expect("the first partition begins with the empty key");
        let is_needed = present.note(key, value.is_none());
        if is_needed { self.output.add(key, value) } else { Ok(()) }
    }

    fn begin_partition(&mut self, key: &[u8]) {
        self.done.extend(std::iter::from_fn(|| self.ahead.next_if(|next| next.start <= key)));
        let mut partition = self.done.pop().expect("the caller has seen one");
        let table_bytes = self.tree.table_bytes();
        // Rows that follow all others of a large partition get a new one. So what comes in order is written only once.
        if partition.row_bytes() >= table_bytes / 2 && partition.span().is_some_and(|span| *span.end <= *key) {
            self.done.push(partition);
            partition = Partition { start: Bytes::copy_from_slice(key), ..Partition::default() };
        }
        let bottom_bytes = partition.tables.is_empty().then_some(table_bytes);
        self.output.begin(Shape { bottom_bytes, is_mirrored: self.tree.is_mirrored(&partition) });
        self.present = Some(Present { partition, hidden_bytes: 0, rows: 0, next_sample: 0 });
    }

    fn end_partition(&mut self) -> Result<(), Error> {
        let Some(Present { mut partition, hidden_bytes, .. }) = self.present.take() else { return Ok(()) };
        let tables = self.output.end(|_| hidden_bytes.min(partition.live_bytes()))?;
        if partition.tables.is_empty() {
            self.done.extend(Partition::for_each_of(tables, partition.start));
        } else {
            partition.tables.splice(..0, tables);
            self.done.push(partition);
        }
        Ok(())
    }

    /// Makes all changes durable at once, together with a note that [`Tree::note`] returns from then on.
    ///
    /// # Errors
    /// If they cannot be written.
    pub fn commit(mut self, note: Bytes) -> Result<(), Error> {
        self.end_partition()?;
        self.done.extend(self.ahead);
        self.tree.flushed(self.done, self.output, note)
    }
}

impl Present {
    /// Counts what a row hides. False for a deletion that has nothing to delete.
    ///
    /// Every deletion is looked up, because a few bytes can free megabytes. Of the other rows, samples are enough.
    fn note(&mut self, key: &[u8], is_deletion: bool) -> bool {
        let mut weight = 1;
        if !is_deletion {
            self.rows += 1;
            if self.rows <= self.next_sample {
                return true;
            }
            weight += self.next_sample / SAMPLES;
            self.next_sample += weight;
        }
        // Deletions are often neighbours, and then share their blocks.
        let Ok(older) = self.partition.find(key, if is_deletion { Mode::Cached } else { Mode::Once }) else {
            return true;
        };
        let bytes = older.and_then(|row| Some(key.len() + row.value()?.len()));
        self.hidden_bytes += weight * bytes.unwrap_or(0) as u64;
        !is_deletion || bytes.is_some()
    }
}
