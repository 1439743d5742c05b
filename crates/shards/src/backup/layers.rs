//! Saves the rows of a range that differ from an earlier backup, and puts them together again.
//!
//! Raw keys have no versions that would show what has changed, and a store that remembered it would forget it with each restart
//! and move. So the layers begin with a digest of each row, and the next backup compares with these.

use std::collections::BTreeMap;
use std::io::Read;

use bytes::Bytes;
use kontiki_txn::{Change, Fault, KeyChange, Memory, Snapshot, Timestamp, key};
use sha2::{Digest, Sha256};

use crate::api::{Column, RangeId, Row, Span};
use crate::backup::blocks::{Block, BlockReader, BlockWriter};
use crate::backup::manifest::{Job, Layer, Piece};
use crate::bug::{self, planted};
use crate::raw_value::RawValue;

/// A block is closed when it has so many bytes.
const BLOCK_BYTES: usize = 1 << 20;
/// A range is saved whole again when it has this many layers, or up to twice as many, so that not all do that at once.
const LAYERS_MIN: u64 = 32;
/// The same when its layers have so many rows for each one that still counts, beyond a few.
const ROWS_PER_ROW_MAX: usize = 3;
const FEW_ROWS: usize = 1_024;

fn digest(value: &[u8]) -> u64 {
    u64::from_be_bytes(*Sha256::digest(value).first_chunk().expect("it has 32 bytes"))
}

/// The digests of the rows that a piece has.
#[derive(Debug, Default)]
pub struct Digests {
    rows: BTreeMap<(Column, Bytes), u64>,
    layers: Vec<Layer>,
    /// The number of digests that these layers have for its keys. The others are no waste: ranges that were split off use them.
    read: usize,
}

impl Digests {
    /// False if a range should be saved whole without a look at its layers.
    pub fn are_worth_reading(job: &Job) -> bool {
        (job.previous.layers.len() as u64) < LAYERS_MIN + job.range.id.0 % LAYERS_MIN
    }

    /// Reads the beginning of the next layer.
    pub fn add(&mut self, layer: &Layer, file: &mut dyn Read) -> Result<(), String> {
        let mut reader = BlockReader::new(file)?;
        while let Some(Block::Digests(digests)) = reader.block()? {
            for (column, key, digest) in digests.into_iter().filter(|(_, key, _)| layer.span.contains(key)) {
                self.read += 1;
                match digest {
                    Some(digest) => self.rows.insert((column, key), digest),
                    None => self.rows.remove(&(column, key)),
                };
            }
        }
        self.layers.push(layer.clone());
        Ok(())
    }
}

/// Makes the next layer of a range.
#[derive(Debug)]
pub struct LayerWriter {
    /// The rows that have not come yet.
    previous: Digests,
    /// The rows of the open block, and their bytes.
    open: (Vec<(Column, Bytes, Option<Bytes>)>, usize),
    file: BlockWriter,
    /// The packed blocks of rows, which wait for the end of the digests.
    rows: Vec<Vec<u8>>,
    digests: Vec<(Column, Bytes, Option<u64>)>,
    bytes: u64,
}

/// A piece, and the file of its last layer if that is new.
#[derive(Debug)]
pub struct NewLayer {
    pub piece: Piece,
    pub file: Option<Vec<u8>>,
}

impl LayerWriter {
    pub fn new(previous: Digests) -> LayerWriter {
        let is_lean = previous.read <= ROWS_PER_ROW_MAX * previous.rows.len() + FEW_ROWS;
        let previous = if is_lean { previous } else { Digests::default() };
        LayerWriter {
            previous,
            open: Default::default(),
            file: BlockWriter::default(),
            rows: Vec::new(),
            digests: Vec::new(),
            bytes: 0,
        }
    }

    /// Takes rows of the range. Each must come once.
    pub fn add(&mut self, rows: Vec<Row>) {
        for Row { column, key, value } in rows {
            let new = digest(&value);
            if self.previous.rows.remove(&(column, key.clone())) != Some(new) {
                self.push(column, key, Some((value, new)));
            }
        }
    }

    fn push(&mut self, column: Column, key: Bytes, row: Option<(Bytes, u64)>) {
        let (value, digest) = row.unzip();
        self.open.1 += key.len() + value.as_ref().map_or(0, Bytes::len);
        self.digests.push((column, key.clone(), digest));
        self.open.0.push((column, key, value));
        if self.open.1 >= BLOCK_BYTES {
            self.close_block();
        }
    }

    fn close_block(&mut self) {
        let (rows, bytes) = std::mem::take(&mut self.open);
        if !rows.is_empty() {
            self.file.add(&Block::Digests(std::mem::take(&mut self.digests)));
            self.rows.push(Block::Rows(rows).pack());
            self.bytes += bytes as u64;
        }
    }

    pub fn finish(mut self, job: &Job, mark: Option<(RangeId, u64, u64)>) -> NewLayer {
        let gone = std::mem::take(&mut self.previous.rows).into_keys().filter(|_| !planted(bug::LAYER_MISSES_REMOVAL));
        gone.for_each(|(column, key)| self.push(column, key, None));
        self.close_block();
        let (span, mut layers) = (job.range.span.clone(), self.previous.layers);
        let file = (!self.rows.is_empty()).then(|| {
            self.rows.into_iter().for_each(|packed| self.file.add_packed(&packed));
            let (file, checksum) = self.file.finish();
            layers.push(Layer {
                backup: job.backup,
                range: job.range.id,
                span: span.clone(),
                checksum,
                bytes: self.bytes,
            });
            file
        });
        NewLayer { piece: Piece { span, mark, layers }, file }
    }
}

/// The rows of a piece.
#[derive(Debug, Default)]
pub struct Contents {
    raw: BTreeMap<(Column, Bytes), Bytes>,
    versions: Memory,
}

impl Contents {
    /// Reads a whole layer, and checks that it is the one that is meant.
    pub fn check(layer: &Layer, file: &mut dyn Read) -> Result<(), String> {
        Contents::default().add(&Layer { span: Span::new("\0", "\0"), ..layer.clone() }, file)
    }

    /// Reads the next layer.
    pub fn add(&mut self, layer: &Layer, file: &mut dyn Read) -> Result<(), String> {
        let mut reader = BlockReader::new(file)?;
        while let Some(block) = reader.block()? {
            let Block::Rows(rows) = block else { continue };
            for (column, key, value) in rows.into_iter().filter(|(_, key, _)| layer.span.contains(key)) {
                let column = match column {
                    Column::Plain | Column::Encoded => {
                        match value {
                            Some(value) => self.raw.insert((column, key), value),
                            None => self.raw.remove(&(column, key)),
                        };
                        continue;
                    }
                    // What they become after the backup's timestamp is among the changes.
                    Column::Lock => continue,
                    Column::Write => kontiki_txn::Column::Write,
                    Column::Data => kontiki_txn::Column::Data,
                };
                self.versions.apply(vec![Change { column, key, value }]);
            }
        }
        if reader.checksum() != layer.checksum {
            return Err("is another file than the one that the backup has written".to_owned());
        }
        Ok(())
    }

    /// The rows of raw keys.
    pub fn raw_rows(&self) -> impl Iterator<Item = Row> {
        self.raw.iter().map(|((column, key), value)| Row { column: *column, key: key.clone(), value: value.clone() })
    }

    /// The raw keys of API version 2 that are alive in this second, with their values and the seconds that they have left.
    pub fn raw_values(&self, now: u64) -> impl Iterator<Item = Result<(Bytes, Bytes, Option<u64>), Fault>> {
        self.raw_rows().filter(|row| row.column == Column::Encoded).filter_map(move |row| {
            let key = key::decode(&row.key).ok_or_else(|| Fault("a raw key has an unknown form".to_owned()));
            let live =
                key.and_then(|(key, _)| Ok(RawValue::live(Some(row.value), now)?.map(|live| (key.into(), live))));
            Some(live.transpose()?.map(|(key, live)| (key, live.value, live.expires.map(|second| second - now))))
        })
    }

    /// The changes up to the backup's timestamp, by their keys, and for each key the newest first. Of later transactions the
    /// rows may have only a part.
    pub fn changes(&self, until: Timestamp) -> impl Iterator<Item = Result<KeyChange, Fault>> {
        let until = if planted(bug::BACKUP_KEEPS_LATER_VERSIONS) { Timestamp::MAX } else { until };
        self.versions.scan(kontiki_txn::Column::Write, &[], &[], false).filter_map(move |row| {
            let read = |(key, content): (Bytes, Bytes)| match KeyChange::timestamp_of(&key) <= until {
                true => KeyChange::read(&self.versions, &key, &content, false),
                false => Ok(None),
            };
            row.and_then(read).transpose()
        })
    }

    /// The last of these changes of each key, unless that is a deletion.
    pub fn values(&self, until: Timestamp) -> impl Iterator<Item = Result<KeyChange, Fault>> {
        let mut last = None;
        self.changes(until).filter(move |change| {
            let Ok(change) = change else { return true };
            let is_newest = last.replace(change.key.clone()).is_none_or(|last| last != change.key);
            is_newest && change.value.is_some()
        })
    }

    /// The rows that record a change.
    pub fn rows_of(change: &KeyChange) -> impl Iterator<Item = Row> + use<> {
        change
            .rows()
            .into_iter()
            .filter_map(|Change { column, key, value }| Some(Row { column: column.into(), key, value: value? }))
    }
}
