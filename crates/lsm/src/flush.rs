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
use crate::version::{place_of, places_of};

/// So many of the first rows of a table are looked up to learn how much they replace. Then the steps between samples grow.
const SAMPLES: u64 = 16;

/// Changes of a tree. Nobody sees them before [`Flush::commit`], and without that they leave no trace.
pub struct Flush<'t> {
    tree: &'t mut Tree,
    /// In the order of their keys. The first begins with the empty key.
    parts: Vec<FlushPart>,
}

/// The changes of some neighbouring partitions. The parts of a flush can be written on different threads.
pub struct FlushPart {
    start: Bytes,
    end: Option<Bytes>,
    table_bytes: u64,
    mirrored_before: Bytes,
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
        self.flush_in_parts(discarded, &[])
    }

    /// Like [`Tree::flush`], but a new [part](Flush::parts) begins with the partition of each of the ascending keys in `cuts`.
    pub fn flush_in_parts(&mut self, discarded: &[Span], cuts: &[Bytes]) -> Flush<'_> {
        self.remove_orphans();
        let (mut partitions, discarded) = (self.version().partitions.clone(), span::united(discarded));
        for span in &discarded {
            let places = places_of(&partitions, span);
            partitions[places].iter_mut().for_each(|partition| partition.discard(span));
        }
        let mut firsts = vec![0];
        firsts.extend(cuts.iter().map(|key| place_of(&partitions, key)));
        firsts.dedup();
        let mut parts: Vec<FlushPart> = Vec::new();
        for first in firsts.into_iter().rev() {
            parts.push(FlushPart {
                start: partitions[first].start.clone(),
                end: parts.last().map(|next| next.start.clone()),
                table_bytes: self.table_bytes(),
                mirrored_before: self.options.mirrored_before.clone(),
                output: self.output(),
                done: Vec::new(),
                ahead: partitions.split_off(first).into_iter().peekable(),
                present: None,
                discarded: discarded.clone().into_iter().peekable(),
            });
        }
        parts.reverse();
        Flush { tree: self, parts }
    }
}

impl Flush<'_> {
    /// Calls [`FlushPart::add`] on the part that has the key.
    ///
    /// # Errors
    /// If the row cannot be written. The flush must then be dropped.
    pub fn add(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), Error> {
        let place = self.parts[1..].partition_point(|part| part.start <= key);
        self.parts[place].add(key, value)
    }

    /// The parts, in the order of their keys.
    pub fn parts(&mut self) -> &mut [FlushPart] {
        &mut self.parts
    }

    /// Makes all changes durable at once, together with a note that [`Tree::note`] returns from then on.
    ///
    /// # Errors
    /// If they cannot be written.
    pub fn commit(mut self, note: Bytes) -> Result<(), Error> {
        let mut partitions = Vec::new();
        let mut written = 0;
        for part in &mut self.parts {
            part.close()?;
            partitions.append(&mut part.done);
            written += part.output.written;
        }
        // One sync of the directory covers the names of all files.
        if let Some(part) = self.parts.iter_mut().find(|part| part.output.written > 0) {
            part.output.finish()?;
        }
        written += self.tree.commit(partitions, note, || {
            for part in &mut self.parts {
                part.output.keep_files();
            }
        })?;
        self.tree.written.0 += written;
        Ok(())
    }
}

impl FlushPart {
    /// The first key of this part, and that of the next part if there is one.
    #[must_use]
    pub fn bounds(&self) -> (Bytes, Option<Bytes>) {
        (self.start.clone(), self.end.clone())
    }

    /// Sets or deletes a row.
    ///
    /// # Errors
    /// If it cannot be written. The flush must then be dropped.
    ///
    /// # Panics
    /// Unless the keys are within the bounds and come in ascending order.
    pub fn add(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), Error> {
        while self.discarded.next_if(|span| *span.end <= *key).is_some() {}
        if self.discarded.peek().is_some_and(|span| *span.start <= *key) {
            return Ok(());
        }
        if self.ahead.peek().is_some_and(|next| next.start <= key) {
            self.end_partition()?;
            self.begin_partition(key);
        }
        let present = self.present.as_mut().expect("the key is within the part");
        let is_needed = present.note(key, value.is_none());
        if is_needed { self.output.add(key, value) } else { Ok(()) }
    }

    fn begin_partition(&mut self, key: &[u8]) {
        self.done.extend(std::iter::from_fn(|| self.ahead.next_if(|next| next.start <= key)));
        let mut partition = self.done.pop().expect("the caller has seen one");
        let table_bytes = self.table_bytes;
        // Rows that follow all others of a large partition get a new one. So what comes in order is written only once.
        if partition.row_bytes() >= table_bytes / 2 && partition.span().is_some_and(|span| *span.end <= *key) {
            self.done.push(partition);
            partition = Partition { start: Bytes::copy_from_slice(key), ..Partition::default() };
        }
        let bottom_bytes = partition.tables.is_empty().then_some(table_bytes);
        self.output.begin(Shape { bottom_bytes, is_mirrored: partition.start < self.mirrored_before });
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

    /// Writes and syncs the rest of the tables, so that the commit need not. No row may be added afterwards.
    ///
    /// # Errors
    /// If they cannot be written. The flush must then be dropped.
    pub fn close(&mut self) -> Result<(), Error> {
        self.end_partition()?;
        self.done.extend(&mut self.ahead);
        self.output.close_file()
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
