//! The rows of one replica at one moment.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use kontiki_txn::{Fault, Rows, Snapshot};

use crate::api::{Column, Row, Span};
use crate::storage::layout::{Layout, PREFIX_BYTES};
use crate::storage::view::View;

/// The rows of one replica at one moment.
#[derive(Clone)]
pub struct RangeRows {
    pub view: View,
    pub layout: Arc<Layout>,
    /// The bounds of the range.
    pub span: Span,
}

impl RangeRows {
    /// One row, which must be within the bounds.
    pub fn row(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        self.view.get(&self.layout.key(column, key))
    }

    /// Lets the disk fetch a row, or with `is_scan` the first rows from it on.
    pub fn prefetch(&self, column: Column, key: &[u8], is_scan: bool) {
        self.view.layers.saved.prefetch(&self.layout.key(column, key), is_scan);
    }

    /// The rows of a span, as far as it is within the bounds.
    pub fn rows(&self, column: Column, span: &Span, reverse: bool) -> Rows<'_> {
        self.read(column, &span.start, &span.end, reverse, true)
    }

    /// The same for those who read many rows once, and so leave the cache to others.
    pub fn once(&self, column: Column, span: &Span, reverse: bool) -> Rows<'_> {
        self.read(column, &span.start, &span.end, reverse, false)
    }

    fn read(&self, column: Column, start: &[u8], end: &[u8], reverse: bool, fills_cache: bool) -> Rows<'_> {
        let start = start.max(&self.span.start[..]);
        let end = if !end.is_empty() && self.span.ends_after(end) { end } else { &self.span.end[..] };
        if !end.is_empty() && start >= end {
            return Box::new(std::iter::empty());
        }
        if let Some(piece) = self.layout.only_piece(column, start, end) {
            return Box::new(self.view.read(piece, reverse, fills_cache).map(without_prefix));
        }
        let mut pieces = self.layout.pieces(column, &Span::new(start.to_vec(), end.to_vec()));
        if reverse {
            pieces.reverse();
        }
        let rows = pieces.into_iter().flat_map(move |piece| self.view.read(piece, reverse, fills_cache));
        Box::new(rows.map(without_prefix))
    }

    /// The rows of all columns that follow a row: at least `bytes`, unless there are no more. This is for those who
    /// read a whole range, so it leaves the cache to others.
    pub fn page(&self, after: Option<&(Column, Bytes)>, bytes: usize) -> Result<Vec<Row>, Fault> {
        let (mut page, mut taken) = (Vec::new(), 0);
        for column in Column::ALL.into_iter().filter(|column| after.is_none_or(|(last, _)| last <= column)) {
            let start = after.filter(|(last, _)| *last == column).map(|(_, key)| [key, &[0][..]].concat());
            for row in self.read(column, &start.unwrap_or_default(), &[], false, false) {
                let (key, value) = row?;
                taken += key.len() + value.len();
                page.push(Row { column, key, value });
                if taken >= bytes {
                    return Ok(page);
                }
            }
        }
        Ok(page)
    }
}

fn without_prefix(mut row: Result<(Bytes, Bytes), Fault>) -> Result<(Bytes, Bytes), Fault> {
    if let Ok((key, _)) = &mut row {
        key.advance(PREFIX_BYTES);
    }
    row
}

impl Snapshot for RangeRows {
    fn get(&self, column: kontiki_txn::Column, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        self.row(column.into(), key)
    }

    fn scan(&self, column: kontiki_txn::Column, start: &[u8], end: &[u8], reverse: bool) -> Rows<'_> {
        self.read(column.into(), start, end, reverse, true)
    }
}
