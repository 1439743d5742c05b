//! Goes through the rows of one table, including its deletions.

use std::ops::Range;

use bytes::Bytes;

use crate::block::{Block, Handle, RowAt};
use crate::error::Error;
use crate::span::Span;
use crate::table::{Mode, Slot, Table};

/// A cursor that leaves its first block asks for the following bytes in portions, each twice as long as the last.
const AHEAD_BYTES: (u64, u64) = (48 << 10, 384 << 10);

/// A row of a table, and the way to it. It reads no block that lies outside of its span.
pub struct Cursor<'t> {
    table: &'t Table,
    mode: Mode,
    reverse: bool,
    /// From the root down. A position before the first row wraps around, and so is beyond the block like one after the last.
    path: Vec<(Block, usize)>,
    row: RowAt,
    /// The block of the row.
    leaf: Handle,
    /// The bytes of the table that were asked for last. `None` before the first row.
    ahead: Option<Range<u64>>,
}

impl<'t> Cursor<'t> {
    /// The first row of a span, or with `reverse` the last.
    pub fn seek(table: &'t Table, span: &Span, reverse: bool, mode: Mode) -> Result<Option<Cursor<'t>>, Error> {
        if !table.overlaps(span) {
            return Ok(None);
        }
        let path = Vec::with_capacity(usize::from(table.info.height) + 1);
        let mut cursor =
            Cursor { table, mode, reverse, path, row: RowAt::default(), leaf: table.info.root, ahead: None };
        let slot = Slot { depth: 0, key_before: None, last_key: &table.info.last };
        cursor.enter(table.block(table.info.root, mode, slot)?, span);
        Ok(cursor.settle(span)?.then_some(cursor))
    }

    /// Goes to the next row of the same span. False at the end.
    pub fn advance(&mut self, span: &Span) -> Result<bool, Error> {
        self.ahead.get_or_insert_default();
        self.step();
        self.settle(span)
    }

    fn bytes(&self) -> &Bytes {
        &self.path[self.path.len() - 1].0.bytes
    }

    pub fn key(&self) -> &[u8] {
        &self.bytes()[self.row.key.clone()]
    }

    /// `None` for a deletion.
    pub fn value(&self) -> Option<&[u8]> {
        self.row.value.clone().map(|value| &self.bytes()[value])
    }

    /// A value shorter than `shared_bytes_min` is copied, so that it does not keep its whole block in memory.
    pub fn owned_value(&self, shared_bytes_min: usize) -> Option<Bytes> {
        let value = self.value()?;
        Some(if value.len() < shared_bytes_min { Bytes::copy_from_slice(value) } else { self.bytes().slice_ref(value) })
    }

    /// About which bytes of the table the row has.
    pub fn extent(&self) -> (u64, u64) {
        let (block, at) = &self.path[self.path.len() - 1];
        let position = |row: usize| self.leaf.offset + u64::from(self.leaf.len) * row as u64 / block.rows() as u64;
        (position(*at), position(at + 1))
    }

    fn is_at_leaf(&self) -> bool {
        self.path.len() > usize::from(self.table.info.height)
    }

    fn step(&mut self) {
        if let Some((_, at)) = self.path.last_mut() {
            *at = if self.reverse { at.wrapping_sub(1) } else { *at + 1 };
        }
    }

    fn enter(&mut self, block: Block, span: &Span) {
        let is_leaf = self.path.len() == usize::from(self.table.info.height);
        // The index names each block by its last key. So the first block whose key is not before the end may still have rows
        // that are.
        let at = match (self.reverse, is_leaf) {
            (false, _) => block.rows_before(&span.start),
            (true, true) => block.rows_before(&span.end).wrapping_sub(1),
            (true, false) => block.rows_before(&span.end).min(block.rows().wrapping_sub(1)),
        };
        self.path.push((block, at));
    }

    /// Goes from the present position to a row.
    fn settle(&mut self, span: &Span) -> Result<bool, Error> {
        while let Some((block, at)) = self.path.last() {
            if *at >= block.rows() {
                self.path.pop();
                self.step();
                continue;
            }
            let row = block.row(*at);
            let key = &block.bytes[row.key.clone()];
            if self.reverse && *key < *span.start {
                return Ok(false);
            }
            if self.is_at_leaf() {
                let is_within = self.reverse || *key < *span.end;
                self.row = row;
                return Ok(is_within);
            }
            self.leaf = Handle::decode(&block.bytes[row.value.unwrap_or_default()]);
            if let Some(ahead) = &mut self.ahead
                && self.mode != Mode::MemoryOnly
                && self.path.len() == usize::from(self.table.info.height)
                && !ahead.contains(&(self.leaf.offset + u64::from(self.leaf.len) / 2))
            {
                let len = (2 * (ahead.end - ahead.start)).clamp(AHEAD_BYTES.0, AHEAD_BYTES.1);
                let end = self.leaf.offset + if self.reverse { u64::from(self.leaf.len) } else { len };
                *ahead = end.saturating_sub(len)..end;
                self.table.read_ahead(self.leaf, ahead.clone());
            }
            let slot = Slot { depth: self.path.len(), key_before: self.key_before(), last_key: key };
            let child = self.table.block(self.leaf, self.mode, slot)?;
            self.enter(child, span);
        }
        Ok(false)
    }

    /// The last key before the block to which the position in the index leads. `None` at the beginning of the table.
    fn key_before(&self) -> Option<&[u8]> {
        self.path.iter().rev().find_map(|(block, at)| Some(block.key(at.checked_sub(1)?)))
    }
}
