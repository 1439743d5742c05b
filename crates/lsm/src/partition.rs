//! A partition: the tables of some keys, and how much of them is garbage.

use std::sync::Arc;

use bytes::Bytes;

use crate::cursor::Cursor;
use crate::error::Error;
use crate::filter;
use crate::span::Span;
use crate::table::{Mode, Table};

/// The keys from `start` up to the start of the next partition.
#[derive(Clone, Default)]
pub struct Partition {
    pub start: Bytes,
    /// The newest first.
    pub tables: Vec<Arc<Table>>,
    /// Spans that nobody reads or writes any more, but of which the tables still have rows.
    pub discarded: Vec<Span>,
    /// About how many bytes these rows have.
    pub discarded_bytes: u64,
}

impl Partition {
    /// A partition for each of these tables, which follow each other. There is at least one.
    pub fn for_each_of(tables: Vec<Arc<Table>>, start: Bytes) -> Vec<Partition> {
        let alone = |table: Arc<Table>| Partition {
            start: table.info.first.clone(),
            tables: vec![table],
            ..Partition::default()
        };
        let mut partitions: Vec<Partition> = tables.into_iter().map(alone).collect();
        partitions.resize_with(partitions.len().max(1), Partition::default);
        partitions[0].start = start;
        partitions
    }

    /// The newest row or deletion of a key.
    pub fn find(&self, key: &[u8], mode: Mode) -> Result<Option<Cursor<'_>>, Error> {
        let (hash, mut span) = (filter::hash(key), None);
        for table in self.tables.iter().filter(|table| table.may_have(key, hash, mode)) {
            let span = span.get_or_insert_with(|| Span::inclusive(key, key));
            if let Some(row) = Cursor::seek(table, span, false, mode)? {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }

    /// The keys from the first row to the last.
    pub fn span(&self) -> Option<Span> {
        let first = self.tables.iter().map(|table| &table.info.first).min()?;
        Some(Span::inclusive(first, self.tables.iter().map(|table| &table.info.last).max()?))
    }

    /// Bytes of all keys and values, including garbage.
    pub fn row_bytes(&self) -> u64 {
        row_bytes(&self.tables)
    }

    /// About how many of these a merge of all tables would drop.
    pub fn garbage_bytes(&self) -> u64 {
        let hidden: u64 = self.tables.iter().map(|table| table.info.hidden_bytes + table.info.deletion_bytes).sum();
        (hidden + self.discarded_bytes).min(self.row_bytes())
    }

    pub fn live_bytes(&self) -> u64 {
        self.row_bytes() - self.garbage_bytes()
    }

    /// Drops the tables that lie within a span, and notes how much the others have of it.
    pub fn discard(&mut self, span: &Span) {
        self.tables.retain(|table| table.info.first < span.start[..] || table.info.last >= span.end[..]);
        let bytes: u64 = self.tables.iter().map(|table| row_bytes_within(table, span)).sum();
        if self.tables.is_empty() {
            (self.discarded, self.discarded_bytes) = (Vec::new(), 0);
        } else if bytes > 0 {
            self.discarded.push(span.clone());
            self.discarded_bytes += bytes;
        }
    }
}

pub fn row_bytes(tables: &[Arc<Table>]) -> u64 {
    tables.iter().map(|table| table.info.row_bytes).sum()
}

/// An estimate from the positions of the first and the last row. It is zero only if there is certainly no row.
fn row_bytes_within(table: &Table, span: &Span) -> u64 {
    let seek = |reverse| Cursor::seek(table, span, reverse, Mode::Once);
    match (seek(false), seek(true)) {
        (Ok(Some(first)), Ok(Some(last))) => {
            let share = last.extent().1.saturating_sub(first.extent().0) as f64 / table.info.bytes as f64;
            ((share * table.info.row_bytes as f64) as u64).max(1)
        }
        (Ok(None), _) | (_, Ok(None)) => 0,
        (Err(_), _) | (_, Err(_)) => 1,
    }
}
