//! Blocks: sorted rows that are read, checked and cached together.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};

const PLAIN: u8 = 0;
const LZ4: u8 = 1;
/// Bytes after the content of a stored block: its form and its checksum.
pub const TRAILER_BYTES: usize = 5;
/// Bytes of the position of a row.
const POSITION_BYTES: usize = 4;
/// Bytes of an encoded [`Handle`].
const HANDLE_BYTES: usize = 12;
/// The longest varint at the start of a row. It is enough for any key that fits into a block.
const HEAD_BYTES_MAX: usize = 5;
/// LZ4 needs at least one byte for this many bytes of content.
const LZ4_RATIO_MAX: usize = 255;
/// After this many blocks in a row that did not compress, compression is tried on only one in this many, until it succeeds.
const COMPRESSION_PATIENCE: usize = 8;

/// Where a block is in its table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handle {
    pub offset: u64,
    pub len: u32,
}

impl Handle {
    pub fn encode(self) -> [u8; HANDLE_BYTES] {
        let mut bytes = [0; HANDLE_BYTES];
        let mut rest = &mut bytes[..];
        rest.put_u64_le(self.offset);
        rest.put_u32_le(self.len);
        bytes
    }

    pub fn decode(mut bytes: &[u8]) -> Handle {
        Handle { offset: bytes.get_u64_le(), len: bytes.get_u32_le() }
    }

    /// True if the block lies within a table of this length.
    pub fn is_within(self, table_bytes: u64) -> bool {
        self.offset.checked_add(u64::from(self.len)).is_some_and(|end| end <= table_bytes)
    }
}

/// Appends the stored form of some content. `seed` stands for its place, so that a whole block from elsewhere fails the check.
pub fn seal(content: &[u8], seed: u32, out: &mut Vec<u8>) {
    let start = out.len();
    out.put_u32_le(content.len() as u32);
    let body = out.len();
    out.resize(body + lz4_flex::block::get_maximum_output_size(content.len()), 0);
    // A small gain is not worth the time of every reader.
    match lz4_flex::block::compress_into(content, &mut out[body..]) {
        Ok(len) if len + 4 <= content.len() / 8 * 7 => {
            out.truncate(body + len);
            out.push(LZ4);
            add_checksum(start, seed, out);
        }
        Ok(_) | Err(_) => {
            out.truncate(start);
            seal_plain(content, seed, out);
        }
    }
}

/// The same without compression.
pub fn seal_plain(content: &[u8], seed: u32, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(content);
    out.push(PLAIN);
    add_checksum(start, seed, out);
}

fn add_checksum(start: usize, seed: u32, out: &mut Vec<u8>) {
    out.put_u32_le(crc32c::crc32c_append(seed, &out[start..]));
}

/// The content of a stored block. `None` if it fails its check.
pub fn unseal(mut stored: Vec<u8>, seed: u32) -> Option<Bytes> {
    let (checked, sum) = stored.split_last_chunk()?;
    if crc32c::crc32c_append(seed, checked) != u32::from_le_bytes(*sum) {
        return None;
    }
    match checked.split_last()? {
        (&LZ4, packed) => decompress(packed).map(Bytes::from),
        (&PLAIN, _) => {
            stored.truncate(stored.len() - TRAILER_BYTES);
            Some(stored.into())
        }
        _ => None,
    }
}

/// Decompresses an LZ4 block that follows the length of its content. Returns `None` if the block is malformed. A length that
/// the block cannot reach is rejected before any memory is allocated for it.
#[must_use]
pub fn decompress(packed: &[u8]) -> Option<Vec<u8>> {
    let (length, block) = packed.split_first_chunk()?;
    let length = u32::from_le_bytes(*length) as usize;
    if length > block.len().saturating_mul(LZ4_RATIO_MAX) {
        return None;
    }
    lz4_flex::block::decompress(block, length).ok()
}

/// True if `content` is a block of rows: there is at least one, each lies within the block, and the keys ascend.
pub fn has_valid_rows(content: &[u8]) -> bool {
    check_rows(content, |_| true).is_some()
}

/// True if `content` is an index block whose rows all point into a table of this length.
pub fn has_valid_index(content: &[u8], table_bytes: u64) -> bool {
    let is_handle = |value: &[u8]| value.len() == HANDLE_BYTES && Handle::decode(value).is_within(table_bytes);
    check_rows(content, |value| value.is_some_and(is_handle)).is_some()
}

/// Decodes every row with bounds checks, so that [`Block`] needs none.
fn check_rows(content: &[u8], is_valid_value: impl Fn(Option<&[u8]>) -> bool) -> Option<()> {
    let (rest, count) = content.split_last_chunk()?;
    let positions_bytes = (u32::from_le_bytes(*count) as usize).checked_mul(POSITION_BYTES)?;
    let (mut rows, positions) = rest.split_at(rest.len().checked_sub(positions_bytes)?);
    // A row ends where the next one begins, so the rows are taken from the end.
    let mut next_key = None;
    for position in positions.as_chunks().0.iter().rev() {
        let (earlier, row) = rows.split_at_checked(u32::from_le_bytes(*position) as usize)?;
        let (key, value) = split_row(row)?;
        if next_key.is_some_and(|next| key >= next) || !is_valid_value(value) {
            return None;
        }
        next_key = Some(key);
        rows = earlier;
    }
    next_key.map(drop)
}

/// The key and the value of a row. A deletion has no value.
fn split_row(row: &[u8]) -> Option<(&[u8], Option<&[u8]>)> {
    let head_bytes = 1 + row.iter().take(HEAD_BYTES_MAX).position(|byte| *byte < 0x80)?;
    let (head, rest) = row.split_at(head_bytes);
    let head = head.iter().rfold(0_u64, |head, byte| head << 7 | u64::from(byte & 0x7f));
    let (key, value) = rest.split_at_checked(usize::try_from(head >> 1).ok()?)?;
    Some((key, (head & 1 == 0).then_some(value)))
}

/// Collects the rows of a block.
#[derive(Default)]
pub struct BlockBuilder {
    bytes: Vec<u8>,
    starts: Vec<u32>,
    last_key: Range<usize>,
    /// The number of blocks since the last compressed one.
    plain_blocks: usize,
}

impl BlockBuilder {
    /// Adds a row after all others. Without a value it is a deletion.
    pub fn add(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.starts.push(u32::try_from(self.bytes.len()).expect("a block ends long before 4 GiB"));
        let mut head = key.len() << 1 | usize::from(value.is_none());
        while head >= 0x80 {
            self.bytes.push(head as u8 | 0x80);
            head >>= 7;
        }
        self.bytes.push(head as u8);
        self.last_key = self.bytes.len()..self.bytes.len() + key.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value.unwrap_or_default());
    }

    pub fn rows(&self) -> usize {
        self.starts.len()
    }

    pub fn bytes(&self) -> usize {
        self.bytes.len() + self.rows() * POSITION_BYTES
    }

    pub fn last_key(&self) -> &[u8] {
        &self.bytes[self.last_key.clone()]
    }

    /// Appends the stored form, and begins the next block.
    pub fn seal(&mut self, seed: u32, out: &mut Vec<u8>) {
        let rows = self.rows() as u32;
        self.starts.drain(..).chain([rows]).for_each(|number| self.bytes.put_u32_le(number));
        if self.plain_blocks < COMPRESSION_PATIENCE || self.plain_blocks.is_multiple_of(COMPRESSION_PATIENCE) {
            seal(&self.bytes, seed, out);
        } else {
            seal_plain(&self.bytes, seed, out);
        }
        let is_plain = out[out.len() - TRAILER_BYTES] == PLAIN;
        self.plain_blocks = if is_plain { self.plain_blocks + 1 } else { 0 };
        self.bytes.clear();
        self.last_key = 0..0;
    }
}

/// A block that has passed its check. The default has no rows.
#[derive(Default)]
pub struct Block {
    pub bytes: Bytes,
    rows: usize,
    /// Where the positions of the rows begin.
    starts: usize,
}

/// Where a row is in its block.
#[derive(Clone, Default)]
pub struct RowAt {
    pub key: Range<usize>,
    pub value: Option<Range<usize>>,
}

impl Block {
    /// The content must have passed [`has_valid_rows`] or [`has_valid_index`].
    pub fn new(bytes: Bytes) -> Block {
        let rows = (&bytes[bytes.len() - POSITION_BYTES..]).get_u32_le() as usize;
        Block { rows, starts: bytes.len() - (rows + 1) * POSITION_BYTES, bytes }
    }

    pub fn rows(&self) -> usize {
        self.rows
    }

    fn start(&self, row: usize) -> usize {
        (&self.bytes[self.starts + row * POSITION_BYTES..]).get_u32_le() as usize
    }

    /// Where the key of a row is, and whether the row is a deletion.
    fn head(&self, row: usize) -> (Range<usize>, bool) {
        let (mut at, mut head, mut shift) = (self.start(row), 0, 0);
        loop {
            let byte = self.bytes[at];
            head |= usize::from(byte & 0x7f) << shift;
            at += 1;
            shift += 7;
            if byte < 0x80 {
                return (at..at + (head >> 1), head & 1 == 1);
            }
        }
    }

    pub fn key(&self, row: usize) -> &[u8] {
        &self.bytes[self.head(row).0]
    }

    pub fn row(&self, row: usize) -> RowAt {
        let (key, is_deletion) = self.head(row);
        let end = if row + 1 < self.rows { self.start(row + 1) } else { self.starts };
        RowAt { value: (!is_deletion).then_some(key.end..end), key }
    }

    /// Number of rows before a key.
    pub fn rows_before(&self, key: &[u8]) -> usize {
        let (mut low, mut high) = (0, self.rows);
        while low < high {
            let middle = low.midpoint(high);
            if self.key(middle) < key {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }
}
