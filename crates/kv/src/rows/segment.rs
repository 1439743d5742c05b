//! Log segments that hold large values: where a value is in a segment, and how much of each segment is still needed.

use crate::error::KvError;
use crate::table::Table;
use crate::wire::{Wire, put_varint};

/// No segment of the log is longer, so no position or length in one is larger.
const SEGMENT_BYTES_MAX: u64 = 1 << 33;

/// Where a value is in a kept segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogPointer {
    pub segment: u64,
    pub offset: u64,
    pub bytes: u64,
    /// CRC-32C of the value.
    pub checksum: u32,
}

impl LogPointer {
    /// Encodes the row.
    pub(crate) fn encode(self) -> Vec<u8> {
        let mut row = Vec::with_capacity(24);
        [self.segment, self.offset, self.bytes].into_iter().for_each(|number| put_varint(&mut row, number));
        row.extend_from_slice(&self.checksum.to_be_bytes());
        row
    }

    pub(crate) fn decode(row: &[u8]) -> Option<LogPointer> {
        let mut wire = Wire::new(row);
        let (segment, offset, bytes) = (wire.varint()?, wire.varint()?, wire.varint()?);
        let checksum = u32::from_be_bytes(row[wire.position()..].try_into().ok()?);
        (offset.max(bytes) <= SEGMENT_BYTES_MAX).then_some(LogPointer { segment, offset, bytes, checksum })
    }

    /// The error if the value is not there, or not intact.
    pub(crate) fn damaged(self, what: &'static str) -> KvError {
        KvError::Segment { segment: self.segment, offset: self.offset, what }
    }
}

/// A segment is released when less than one part in this many is needed.
const NEEDED_PARTS: u64 = 4;

/// A row of the table `segments`: how much of a segment is needed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SegmentUsage {
    /// Bytes of the values there that still belong to a version.
    pub live: u64,
    /// Length of the segment.
    pub length: u64,
    /// The rows of `values` that refer to the segment are in this range of numbers.
    pub from: u64,
    pub to: u64,
}

impl SegmentUsage {
    /// Decodes a row: the segment's number, and its usage.
    pub(crate) fn of(key: &[u8], row: &[u8]) -> Result<(u64, SegmentUsage), KvError> {
        let damaged = || KvError::Damaged { table: Table::Segments, what: "invalid row length" };
        let segment = key.try_into().map(u64::from_be_bytes).map_err(|_| damaged())?;
        let (words, rest) = row.as_chunks::<8>();
        match *words {
            [live, length, from, to] if rest.is_empty() => {
                let [live, length, from, to] = [live, length, from, to].map(u64::from_be_bytes);
                if live.max(length) > SEGMENT_BYTES_MAX {
                    return Err(KvError::Damaged { table: Table::Segments, what: "invalid length" });
                }
                Ok((segment, SegmentUsage { live, length, from, to }))
            }
            _ => Err(damaged()),
        }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        [self.live, self.length, self.from, self.to].iter().flat_map(|word| word.to_be_bytes()).collect()
    }

    /// True if so little of the segment is needed that it should be released.
    pub(crate) fn is_mostly_unused(self) -> bool {
        self.live < self.length / NEEDED_PARTS
    }
}
