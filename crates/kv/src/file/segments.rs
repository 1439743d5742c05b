//! Keeps account of how much of each kept log segment is still needed. A segment is released when nothing of it is
//! needed. If only little is, the rest is copied into the state file, and the segment is released too.

use std::collections::BTreeMap;

use redb::ReadableTable;

use crate::error::{KvError, storage};
use crate::file::transaction::{RowTable, Transaction};
use crate::file::value_log::KeptSegments;
use crate::file::values;
use crate::rows::segment::{LogPointer, SegmentUsage};
use crate::table::Table;

/// A checkpoint stops copying values out of segments after this many bytes. The last segment is copied completely.
const COPIED_BYTES_MAX: u64 = if cfg!(test) { 100 } else { 4 << 20 };

/// What a checkpoint changes in the usage of segments.
#[derive(Debug, Default)]
pub(crate) struct SegmentChanges(BTreeMap<u64, Change>);

#[derive(Debug, Default)]
struct Change {
    /// Bytes that are needed in addition, and the range of rows in `values` that refer to them.
    added: u64,
    numbers: Option<(u64, u64)>,
    /// Bytes that are no longer needed.
    removed: u64,
}

impl SegmentChanges {
    /// Adds a value in a segment, to which row `number` of `values` refers.
    pub(crate) fn add(&mut self, value: LogPointer, number: u64) {
        let change = self.0.entry(value.segment).or_default();
        change.added += value.bytes;
        let first = change.numbers.map_or(number, |(first, _)| first);
        change.numbers = Some((first, number + 1));
    }

    /// Removes a value that is no longer needed.
    pub(crate) fn remove(&mut self, value: LogPointer) {
        self.0.entry(value.segment).or_default().removed += value.bytes;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Writes the usage of segments, and copies the rest of segments that are little needed. `length` returns the
    /// length of a new segment.
    pub(crate) fn write(
        self,
        transaction: &Transaction,
        kept: &KeptSegments,
        length: impl Fn(u64) -> u64,
    ) -> Result<(), KvError> {
        let mut table = transaction.table(Table::Segments)?;
        for (segment, change) in self.0 {
            change.write(&mut table, segment, &length)?;
        }
        let mut copied = 0;
        for (segment, usage) in mostly_unused(&table)? {
            if copied > COPIED_BYTES_MAX {
                break;
            }
            let mut values = transaction.table(Table::Values)?;
            values::copy_back(&mut values, kept, segment, usage.from..usage.to)?;
            table.remove(&segment.to_be_bytes()[..]).map_err(storage("writing to"))?;
            copied += usage.live;
        }
        Ok(())
    }
}

impl Change {
    /// Writes the new usage of a segment, or removes the row if nothing of the segment is needed.
    fn write(self, table: &mut RowTable<'_>, segment: u64, length: impl Fn(u64) -> u64) -> Result<(), KvError> {
        let key = segment.to_be_bytes();
        let before = table.get(&key[..]).map_err(storage("reading"))?;
        let before = before.map(|row| SegmentUsage::of(&key, row.value())).transpose()?.map(|(_, usage)| usage);
        let mut usage = before.unwrap_or_else(|| SegmentUsage { length: length(segment), ..SegmentUsage::default() });
        let live = (usage.live + self.added).checked_sub(self.removed);
        usage.live = live.ok_or(KvError::Damaged { table: Table::Segments, what: "negative usage count" })?;
        if let Some((first, end)) = self.numbers {
            usage.from = if before.is_some() { usage.from } else { first };
            usage.to = end;
        }
        if usage.live > 0 {
            table.insert(&key[..], &usage.encode()[..]).map_err(storage("writing to"))?;
        } else {
            table.remove(&key[..]).map_err(storage("writing to"))?;
        }
        Ok(())
    }
}

/// Segments of which little is needed.
fn mostly_unused(table: &RowTable<'_>) -> Result<Vec<(u64, SegmentUsage)>, KvError> {
    let mut found = Vec::new();
    for row in table.iter().map_err(storage("reading"))? {
        let (key, row) = row.map_err(storage("reading"))?;
        let (segment, usage) = SegmentUsage::of(key.value(), row.value())?;
        if usage.is_mostly_unused() {
            found.push((segment, usage));
        }
    }
    Ok(found)
}
