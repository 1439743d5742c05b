//! The rows of one replica at one moment.

use std::sync::Arc;

use bytes::Bytes;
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
        self.view.saved.prefetch(&self.layout.key(column, key), is_scan);
    }

    /// The rows of a span, as far as it is within the bounds.
    pub fn rows(&self, column: Column, span: &Span, reverse: bool) -> Rows<'_> {
        self.read(column, span, reverse, true)
    }

    /// The same for those who read many rows once, and so leave the cache to others.
    pub fn once(&self, column: Column, span: &Span, reverse: bool) -> Rows<'_> {
        self.read(column, span, reverse, false)
    }

    fn read(&self, column: Column, span: &Span, reverse: bool, fills_cache: bool) -> Rows<'_> {
        let mut pieces = self.span.intersect(span).map(|span| self.layout.pieces(column, &span)).unwrap_or_default();
        if reverse {
            pieces.reverse();
        }
        let rows = pieces.into_iter().flat_map(move |piece| self.view.read(piece, reverse, fills_cache));
        Box::new(rows.map(|row| row.map(|(key, value)| (key.slice(PREFIX_BYTES..), value))))
    }

    /// The rows of all columns that follow a row: at least `bytes`, unless there are no more. This is for those who
    /// read a whole range, so it leaves the cache to others.
    pub fn page(&self, after: Option<&(Column, Bytes)>, bytes: usize) -> Result<Vec<Row>, Fault> {
        let (mut page, mut taken) = (Vec::new(), 0);
        for column in Column::ALL.into_iter().filter(|column| after.is_none_or(|(last, _)| last <= column)) {
            let start = after.filter(|(last, _)| *last == column).map(|(_, key)| [key, &[0][..]].concat());
            for row in self.read(column, &Span::new(start.unwrap_or_default(), Bytes::new()), false, false) {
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

impl Snapshot for RangeRows {
    fn get(&self, column: kontiki_txn::Column, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        self.row(column.into(), key)
    }

    fn scan(&self, column: kontiki_txn::Column, start: &[u8], end: &[u8], reverse: bool) -> Rows<'_> {
        self.rows(column.into(), &Span::new(start.to_vec(), end.to_vec()), reverse)
    }
}
