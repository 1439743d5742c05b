//! Saves the rows of a range that differ from an earlier backup.
//!
//! Raw keys have no versions that would show what has changed, and a store that remembered it would forget it with each restart
//! and move. So the layers begin with a digest of each row, and the next backup compares with these.
//!
//! The versions of one key cannot be split, so a range can be much larger than the memory of its store. A layer is therefore
//! written as a stream, and the digests of the earlier layers are used only if they are few enough.

use std::collections::BTreeMap;
use std::io::Read;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use crate::api::{Column, RangeId, Row};
use crate::backup::blocks::{Block, BlockReader, BlockWriter, FileError};
use crate::backup::manifest::{Job, Layer, Piece};
use crate::bug::{self, planted};
use crate::thresholds::Thresholds;

/// A range with more rows is saved whole. The digest of a row takes about 50 bytes of memory.
const DIGESTS_MAX: usize = 1 << 20;
/// A range is saved whole again when it has this many layers, or up to twice as many, so that not all do that at once.
const LAYERS_MIN: u64 = 32;
/// The same when its layers have this many rows for each one that still counts, beyond a few.
const ROWS_PER_ROW_MAX: usize = 3;
const FEW_ROWS: usize = 1_024;

fn digest(value: &[u8]) -> u64 {
    u64::from_be_bytes(*Sha256::digest(value).first_chunk().expect("it has 32 bytes"))
}

/// Stands for a key in memory, however long that is.
type KeyHash = [u8; 16];

fn key_hash(column: Column, key: &[u8]) -> KeyHash {
    *Sha256::new().chain_update([column as u8]).chain_update(key).finalize().first_chunk().expect("it has 32 bytes")
}

/// A row of the earlier backup.
#[derive(Clone, Copy, Debug)]
struct Earlier {
    digest: u64,
    /// True once the new layer has dealt with its key.
    is_visited: bool,
}

/// The digests of the rows that a piece has.
#[derive(Debug, Default)]
pub struct Digests {
    rows: BTreeMap<KeyHash, Earlier>,
    layers: Vec<Layer>,
    /// The number of digests that these layers have for its keys. The others are no waste: ranges that were split off use them.
    read: usize,
    are_too_many: bool,
}

/// Passes on the digests of the rows that count in a layer, until `take` returns false.
fn read_digests(
    layer: &Layer,
    file: &mut dyn Read,
    mut take: impl FnMut(Column, Bytes, Option<u64>) -> bool,
) -> Result<(), FileError> {
    let mut reader = BlockReader::new(file)?;
    while let Some(Block::Digests(digests)) = reader.block()? {
        let mut own = digests.into_iter().filter(|(_, key, _)| layer.span.contains(key));
        if !own.all(|(column, key, digest)| take(column, key, digest)) {
            break;
        }
    }
    Ok(())
}

impl Digests {
    /// False if a range should be saved whole without a look at its layers.
    pub fn are_worth_reading(job: &Job) -> bool {
        (job.previous.layers.len() as u64) < LAYERS_MIN + job.range.id.0 % LAYERS_MIN
    }

    /// Reads the beginning of the next layer.
    pub fn add(&mut self, layer: &Layer, file: &mut dyn Read) -> Result<(), FileError> {
        self.layers.push(layer.clone());
        read_digests(layer, file, |column, key, digest| {
            self.read += 1;
            match digest {
                Some(digest) => self.rows.insert(key_hash(column, &key), Earlier { digest, is_visited: false }),
                None => self.rows.remove(&key_hash(column, &key)),
            };
            self.are_too_many |= self.rows.len() > DIGESTS_MAX;
            !self.are_too_many
        })
    }
}

type ChangedRow = (Column, Bytes, Option<Bytes>);

/// Items that wait for their block to be full.
#[derive(Debug)]
struct OpenBlock<T> {
    items: Vec<T>,
    bytes: usize,
    bytes_max: usize,
}

impl<T> OpenBlock<T> {
    fn new(bytes_max: usize) -> OpenBlock<T> {
        OpenBlock { items: Vec::new(), bytes: 0, bytes_max }
    }

    /// Returns the items when they fill a block.
    fn push(&mut self, item: T, bytes: usize) -> Option<Vec<T>> {
        self.items.push(item);
        self.bytes += bytes + size_of::<T>();
        if self.bytes >= self.bytes_max { self.close() } else { None }
    }

    fn close(&mut self) -> Option<Vec<T>> {
        self.bytes = 0;
        Some(std::mem::take(&mut self.items)).filter(|items| !items.is_empty())
    }
}

/// Makes the next layer of a range. The caller takes the bytes as they arise.
///
/// A layer has all digests before all rows, so it takes two passes. Each pass gets every row of the range through
/// [`LayerWriter::add`], and then the [earlier layers](LayerWriter::layers_with_removals) through [`LayerWriter::add_removals`].
/// [`LayerWriter::end_pass`] tells if the second pass is needed.
#[derive(Debug)]
pub struct LayerWriter {
    previous: Digests,
    is_second_pass: bool,
    digests: OpenBlock<(Column, Bytes, Option<u64>)>,
    rows: OpenBlock<ChangedRow>,
    /// The packed blocks of rows during the first pass, with their total length. `None` once they were too many.
    buffered: Option<(Vec<Vec<u8>>, usize)>,
    buffered_bytes_max: usize,
    file: BlockWriter,
    /// The bytes of the keys and values that differ. `None` while no row does.
    changed_bytes: Option<u64>,
}

impl LayerWriter {
    pub fn new(previous: Digests, thresholds: &Thresholds) -> LayerWriter {
        let is_lean = previous.read <= ROWS_PER_ROW_MAX * previous.rows.len() + FEW_ROWS;
        LayerWriter {
            previous: if is_lean && !previous.are_too_many { previous } else { Digests::default() },
            is_second_pass: false,
            digests: OpenBlock::new(thresholds.backup_block_bytes),
            rows: OpenBlock::new(thresholds.backup_block_bytes),
            buffered: Some((Vec::new(), 0)),
            buffered_bytes_max: thresholds.backup_buffer_bytes,
            file: BlockWriter::default(),
            changed_bytes: None,
        }
    }

    /// Takes rows of the range. Each must come once in a pass.
    pub fn add(&mut self, rows: Vec<Row>) {
        for Row { column, key, value } in rows {
            let new = digest(&value);
            let earlier = self.previous.rows.get_mut(&key_hash(column, &key));
            let old = earlier.map(|earlier| {
                earlier.is_visited = true;
                earlier.digest
            });
            if old != Some(new) {
                self.push((column, key, Some(value)), Some(new));
            }
        }
    }

    /// The earlier layers, if they have rows that the range no longer has. Only they know the keys of these rows.
    pub fn layers_with_removals(&self) -> Vec<Layer> {
        let has_removals = self.previous.rows.values().any(|earlier| !earlier.is_visited);
        if has_removals && !planted(bug::LAYER_MISSES_REMOVAL) { self.previous.layers.clone() } else { Vec::new() }
    }

    /// Records the removal of the rows of an earlier layer that have not come in this pass.
    pub fn add_removals(&mut self, layer: &Layer, file: &mut dyn Read) -> Result<(), FileError> {
        read_digests(layer, file, |column, key, _| {
            let earlier = self.previous.rows.get_mut(&key_hash(column, &key));
            if earlier.is_some_and(|earlier| !std::mem::replace(&mut earlier.is_visited, true)) {
                self.push((column, key, None), None);
            }
            true
        })
    }

    fn push(&mut self, row: ChangedRow, digest: Option<u64>) {
        let (column, key, value) = &row;
        let bytes = key.len() + value.as_ref().map_or(0, Bytes::len);
        if !self.is_second_pass {
            *self.changed_bytes.get_or_insert(0) += bytes as u64;
            // A copy, because the key shares its memory with the values of a whole page.
            if let Some(digests) = self.digests.push((*column, Bytes::copy_from_slice(key), digest), key.len()) {
                self.file.add(&Block::Digests(digests));
            }
        }
        if self.is_second_pass || self.buffered.is_some() {
            let full = self.rows.push(row, bytes);
            self.emit_rows(full);
        }
    }

    fn emit_rows(&mut self, rows: Option<Vec<ChangedRow>>) {
        let Some(packed) = rows.map(|rows| Block::Rows(rows).pack()) else { return };
        if self.is_second_pass {
            self.file.add_packed(&packed);
        } else if let Some((blocks, bytes)) = &mut self.buffered {
            *bytes += packed.len();
            blocks.push(packed);
            self.buffered.take_if(|(_, bytes)| *bytes > self.buffered_bytes_max);
        }
    }

    /// Returns true if the layer is complete, and false if a second pass must follow.
    pub fn end_pass(&mut self) -> bool {
        if let Some(digests) = self.digests.close() {
            self.file.add(&Block::Digests(digests));
        }
        let rest = self.rows.close();
        self.emit_rows(rest);
        if let Some((blocks, _)) = self.buffered.take() {
            blocks.iter().for_each(|packed| self.file.add_packed(packed));
        } else if !self.is_second_pass {
            self.is_second_pass = true;
            self.previous.rows.values_mut().for_each(|earlier| earlier.is_visited = false);
            return false;
        }
        self.file.add(&Block::End);
        true
    }

    /// True as soon as a row differs. A range without such a row needs no file.
    pub fn has_changes(&self) -> bool {
        self.changed_bytes.is_some()
    }

    /// The next bytes of the file.
    pub fn take_bytes(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.file.bytes)
    }

    /// The piece that consists of the earlier layers and this complete one.
    pub fn piece(self, job: &Job, mark: Option<(RangeId, u64, u64)>) -> Piece {
        let span = job.range.span.clone();
        let checksum = self.file.checksum();
        let mut layers = self.previous.layers;
        if let Some(bytes) = self.changed_bytes {
            layers.push(Layer { backup: job.backup, range: job.range.id, span: span.clone(), checksum, bytes });
        }
        Piece { span, mark, layers }
    }
}
