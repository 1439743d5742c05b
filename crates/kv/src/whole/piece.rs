//! The pieces of a snapshot.
//!
//! A piece is a kind byte, rows or totals, and a CRC-32C of both. Rows consist of table, key and value, and are in the
//! order of tables and keys. The last piece has the number of rows and a checksum of all of them, so a piece that is
//! missing, repeated or exchanged is noticed.

use bytes::Bytes;

use crate::error::KvError;
use crate::table::Table;
use crate::wire::{Wire, put_bytes, put_varint};

const ROWS: u8 = 1;
const END: u8 = 2;

/// The highest capacity that is reserved for a piece. Larger pieces grow.
const CAPACITY_MAX: usize = 1 << 20;

/// The content of the last piece.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    rows: u64,
    /// A checksum of all rows.
    pub checksum: u32,
}

impl Totals {
    fn add(&mut self, rows: u64, bytes: &[u8]) {
        self.rows += rows;
        self.checksum = crc32c::crc32c_append(self.checksum, bytes);
    }

    fn decode(bytes: &[u8]) -> Option<Totals> {
        let mut wire = Wire::new(bytes);
        let rows = wire.varint()?;
        let checksum = u32::from_be_bytes(bytes[wire.position()..].try_into().ok()?);
        Some(Totals { rows, checksum })
    }
}

/// A piece that is being filled.
pub(crate) struct Piece {
    bytes: Vec<u8>,
    bytes_max: usize,
    rows: u64,
}

impl Piece {
    /// A piece of about `bytes_max`.
    pub(crate) fn new(bytes_max: usize) -> Piece {
        let capacity = bytes_max.min(CAPACITY_MAX);
        let mut bytes = Vec::with_capacity(capacity + capacity / 8);
        bytes.push(ROWS);
        Piece { bytes, bytes_max, rows: 0 }
    }

    pub(crate) fn add(&mut self, table: Table, key: &[u8], row: &[u8]) {
        self.bytes.push(table as u8);
        put_bytes(&mut self.bytes, key);
        put_bytes(&mut self.bytes, row);
        self.rows += 1;
    }

    /// True if no more rows should be added. A piece has at least one row, however large that is.
    pub(crate) fn is_full(&self) -> bool {
        self.rows > 0 && self.bytes.len() >= self.bytes_max
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// Completes the piece. An empty one becomes the last, with the totals.
    pub(crate) fn finish(mut self, totals: &mut Totals) -> Bytes {
        if self.is_empty() {
            self.bytes[0] = END;
            put_varint(&mut self.bytes, totals.rows);
            self.bytes.extend_from_slice(&totals.checksum.to_be_bytes());
        }
        totals.add(self.rows, &self.bytes[1..]);
        let checksum = crc32c::crc32c(&self.bytes);
        self.bytes.extend_from_slice(&checksum.to_be_bytes());
        Bytes::from(self.bytes)
    }
}

/// Checks pieces in the order in which they arrive.
#[derive(Debug, Default)]
pub(crate) struct Received {
    pieces: u64,
    pub totals: Totals,
    /// True after the last piece, if its totals were right.
    complete: bool,
}

impl Received {
    /// Checks the next piece. Returns its rows, or none for the last piece. [`Received::accept`] must follow.
    pub(crate) fn check(&mut self, piece: &Bytes) -> Result<Option<Bytes>, KvError> {
        if self.complete {
            return Err(self.unusable("it follows the final chunk"));
        }
        let (content, checksum) = piece.split_last_chunk::<4>().ok_or_else(|| self.unusable("too short"))?;
        if crc32c::crc32c(content) != u32::from_be_bytes(*checksum) {
            return Err(self.unusable("checksum mismatch"));
        }
        match content.split_first() {
            Some((&ROWS, rows)) => {
                let count = count_rows(rows).ok_or_else(|| self.unusable("truncated rows"))?;
                self.totals.add(count, rows);
                Ok(Some(piece.slice_ref(rows)))
            }
            Some((&END, totals)) => {
                let totals =
                    Totals::decode(totals).ok_or_else(|| self.unusable("malformed totals in the final chunk"))?;
                if totals != self.totals {
                    return Err(self.unusable(
                        "the totals in the final chunk do not match the data received: a chunk is missing or \
                         duplicated",
                    ));
                }
                self.complete = true;
                Ok(None)
            }
            Some(_) | None => Err(self.unusable("unknown chunk type")),
        }
    }

    /// Counts the piece that was checked, after its rows were used.
    pub(crate) fn accept(&mut self) {
        self.pieces += 1;
    }

    /// Returns an error if the last piece is missing.
    pub(crate) fn check_complete(&self) -> Result<(), KvError> {
        if self.complete { Ok(()) } else { Err(self.unusable("the snapshot ends before its final chunk")) }
    }

    /// The error for the current piece.
    pub(crate) fn unusable(&self, what: &'static str) -> KvError {
        KvError::Snapshot { piece: self.pieces, what }
    }
}

/// Decodes the next row: table, key and value. Returns `None` at the end, and if the row is incomplete.
pub(crate) fn next_row<'a>(wire: &mut Wire<'a>) -> Option<(Table, &'a [u8], &'a [u8])> {
    let table = *Table::ALL.get(usize::from(wire.byte()?))?;
    Some((table, wire.slice()?, wire.slice()?))
}

/// The number of rows. None if they are incomplete.
fn count_rows(rows: &[u8]) -> Option<u64> {
    let mut wire = Wire::new(rows);
    let mut count = 0;
    while wire.remaining() > 0 {
        next_row(&mut wire)?;
        count += 1;
    }
    Some(count)
}
