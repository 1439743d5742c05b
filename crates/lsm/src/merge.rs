//! Reads several tables as one. Of equal keys, the newest table counts.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;

use crate::cursor::Cursor;
use crate::error::Error;
use crate::partition::Partition;
use crate::span::Span;
use crate::table::{Mode, Table};

/// A scan returns most of the rows of its blocks, so even fairly short values can refer to the block instead of being copied.
const SHARED_VALUE_BYTES: usize = 512;

/// The rows and deletions of a stack of tables. Stacks are low, so comparing all cursors is faster than keeping a heap.
#[derive(Default)]
pub struct Merge<'t> {
    /// The newest first.
    cursors: Vec<Cursor<'t>>,
    reverse: bool,
    /// The cursors that are at the row that was returned last. They move only when another row is wanted.
    used: Vec<usize>,
}

impl<'t> Merge<'t> {
    pub fn new(tables: &'t [Arc<Table>], span: &Span, reverse: bool, mode: Mode) -> Result<Merge<'t>, Error> {
        let cursors = tables.iter().filter_map(|table| Cursor::seek(table, span, reverse, mode).transpose());
        Ok(Merge { cursors: cursors.collect::<Result<_, _>>()?, reverse, used: Vec::new() })
    }

    /// The cursor at the next row. After an error the merge must not be used again.
    pub fn next(&mut self, span: &Span) -> Result<Option<&Cursor<'t>>, Error> {
        while let Some(used) = self.used.pop() {
            if !self.cursors[used].advance(span)? {
                self.cursors.remove(used);
            }
        }
        let mut best: Option<&[u8]> = None;
        for (place, cursor) in self.cursors.iter().enumerate() {
            let key = cursor.key();
            match best.map_or(Ordering::Less, |best| if self.reverse { best.cmp(key) } else { key.cmp(best) }) {
                Ordering::Less => {
                    best = Some(key);
                    self.used.clear();
                    self.used.push(place);
                }
                Ordering::Equal => self.used.push(place),
                Ordering::Greater => {}
            }
        }
        Ok(self.used.first().map(|newest| &self.cursors[*newest]))
    }
}

/// The rows of a span. Blocks are read only when their rows are asked for. It ends after an error.
pub struct Scan<'v> {
    /// Those that were not begun.
    partitions: &'v [Partition],
    span: Span,
    reverse: bool,
    mode: Mode,
    merge: Merge<'v>,
}

impl<'v> Scan<'v> {
    pub(crate) fn new(partitions: &'v [Partition], span: Span, reverse: bool, mode: Mode) -> Scan<'v> {
        Scan { partitions, span, reverse, mode, merge: Merge::default() }
    }

    /// The whole span of the scan, including the rows that were already returned.
    #[must_use]
    pub fn span(&self) -> &Span {
        &self.span
    }

    fn try_next(&mut self) -> Result<Option<(Bytes, Bytes)>, Error> {
        loop {
            while let Some(row) = self.merge.next(&self.span)? {
                if let Some(value) = row.owned_value(SHARED_VALUE_BYTES) {
                    return Ok(Some((Bytes::copy_from_slice(row.key()), value)));
                }
            }
            let next = if self.reverse { self.partitions.split_off_last() } else { self.partitions.split_off_first() };
            let Some(partition) = next else { return Ok(None) };
            self.merge = Merge::new(&partition.tables, &self.span, self.reverse, self.mode)?;
        }
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<(Bytes, Bytes), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.try_next().inspect_err(|_| (self.partitions, self.merge) = (&[], Merge::default())).transpose()
    }
}
