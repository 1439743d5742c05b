//! Puts the rows of a range together again from its [layers](super::layers).

use std::collections::BTreeMap;
use std::io::Read;

use bytes::Bytes;
use kontiki_txn::{Change, Fault, KeyChange, Memory, Snapshot, Timestamp, key};

use crate::api::{Column, RangeId, Row, Span};
use crate::backup::blocks::{Block, BlockReader, FileError};
use crate::backup::manifest::Layer;
use crate::bug::{self, planted};
use crate::raw_value::RawValue;

/// The rows of a piece.
#[derive(Debug, Default)]
pub struct Contents {
    raw: BTreeMap<(Column, Bytes), Bytes>,
    versions: Memory,
    /// How many more bytes of long values are kept. `None` means all.
    budget: Option<usize>,
    /// The values that were not kept, each with the layer that has it. `versions` has them as empty values.
    skipped: BTreeMap<ValueId, LayerId>,
}

/// The key of a long value, and the transaction that has written it.
type ValueId = (Bytes, Timestamp);
type LayerId = (Timestamp, RangeId);

fn value_id(row_key: &[u8]) -> Option<ValueId> {
    let (key, _) = key::decode(row_key)?;
    Some((key.into(), KeyChange::timestamp_of(row_key)))
}

fn layer_id(layer: &Layer) -> LayerId {
    (layer.backup, layer.range)
}

/// Changes whose values [`Contents`] has not kept, by the layers that have these values.
#[derive(Debug, Default)]
pub struct SkippedValues(BTreeMap<LayerId, BTreeMap<ValueId, KeyChange>>);

impl SkippedValues {
    /// Returns a change of `contents` if it is complete, and keeps it otherwise.
    pub fn sort_out(&mut self, contents: &Contents, change: KeyChange) -> Option<KeyChange> {
        let id = (change.key.clone(), change.start);
        let Some(layer) = contents.skipped.get(&id).filter(|_| change.value.as_ref().is_some_and(Bytes::is_empty))
        else {
            return Some(change);
        };
        self.0.entry(*layer).or_default().insert(id, change);
        None
    }

    /// Whether a layer has any of the values.
    pub fn needs(&self, layer: &Layer) -> bool {
        self.0.get(&layer_id(layer)).is_some_and(|changes| !changes.is_empty())
    }

    /// Whether all changes have been completed.
    pub fn is_empty(&self) -> bool {
        self.0.values().all(BTreeMap::is_empty)
    }

    /// Reads a layer again, and passes on the changes that each of its blocks completes. Returns false as soon as `take` does.
    pub fn complete(
        &mut self,
        layer: &Layer,
        file: &mut dyn Read,
        take: &mut dyn FnMut(Vec<KeyChange>) -> bool,
    ) -> Result<bool, FileError> {
        let waiting = self.0.entry(layer_id(layer)).or_default();
        let mut reader = BlockReader::new(file)?;
        while let Some(block) = reader.block()? {
            let Block::Rows(rows) = block else { continue };
            let mut completed = Vec::new();
            for (_, row_key, value) in rows.into_iter().filter(|(column, ..)| *column == Column::Data) {
                if let Some(mut change) = value_id(&row_key).and_then(|id| waiting.remove(&id)) {
                    change.value = Some(value.ok_or(FileError::Replaced)?);
                    completed.push(change);
                }
            }
            if !completed.is_empty() && !take(completed) {
                return Ok(false);
            }
        }
        if reader.checksum() == layer.checksum { Ok(true) } else { Err(FileError::Replaced) }
    }
}

impl Contents {
    /// Keeps only this many bytes of long values. Each change must then pass through [`SkippedValues::sort_out`].
    pub fn with_budget(bytes: usize) -> Contents {
        Contents { budget: Some(bytes), ..Contents::default() }
    }

    /// What is kept of a row with a long value.
    fn within_budget(&mut self, layer: &Layer, row_key: &Bytes, value: Option<Bytes>) -> Option<Bytes> {
        let (Some(budget), Some(id)) = (&mut self.budget, value_id(row_key)) else { return value };
        self.skipped.remove(&id);
        let value = value?;
        if let Some(rest) = budget.checked_sub(value.len()) {
            *budget = rest;
            return Some(value);
        }
        self.skipped.insert(id, layer_id(layer));
        Some(Bytes::new())
    }

    /// Reads a whole layer, and checks that it is the one that is meant.
    pub fn check(layer: &Layer, file: &mut dyn Read) -> Result<(), FileError> {
        Contents::default().add(&Layer { span: Span::new("\0", "\0"), ..layer.clone() }, file)
    }

    /// Reads the next layer.
    pub fn add(&mut self, layer: &Layer, file: &mut dyn Read) -> Result<(), FileError> {
        let mut reader = BlockReader::new(file)?;
        while let Some(block) = reader.block()? {
            let Block::Rows(rows) = block else { continue };
            for (column, key, mut value) in rows.into_iter().filter(|(_, key, _)| layer.span.contains(key)) {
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
                    Column::Data => {
                        value = self.within_budget(layer, &key, value);
                        kontiki_txn::Column::Data
                    }
                };
                self.versions.apply(vec![Change { column, key, value }]);
            }
        }
        if reader.checksum() != layer.checksum {
            return Err(FileError::Replaced);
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
            let key = key::decode(&row.key).ok_or_else(|| Fault("a raw key has an invalid encoding".to_owned()));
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
