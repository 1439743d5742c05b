//! Large values, which are in the table `values`, apart from their versions.
//!
//! So a scan over versions need not read them. A value that the log has is not even copied: a row has its position
//! there.

use bytes::Bytes;
use redb::ReadableTable;
use std::ops::Range;

use crate::error::{KvError, storage};
use crate::file::base::Base;
use crate::file::in_log::InLog;
use crate::file::segments::SegmentChanges;
use crate::file::transaction::{RowCursor, RowTable};
use crate::file::value_log::KeptSegments;
use crate::rows::large_value::{CUT_SHORT, Row, SMALL_BYTES_MAX, ValuePointer, counted, logged_key, rows};
use crate::rows::place::ChangePosition;
use crate::rows::record;
use crate::rows::segment::LogPointer;
use crate::rows::stored::StoredVersion;
use crate::table::Table;

/// Reads a value.
pub(crate) fn read(base: &Base, pointer: ValuePointer) -> Result<Bytes, KvError> {
    read_from(base, pointer, position_in_log(base, pointer)?)
}

/// As [`read`], for the version at a place. Remembers the value's position for [`read_again`].
pub(crate) fn read_and_remember(base: &Base, place: ChangePosition, pointer: ValuePointer) -> Result<Bytes, KvError> {
    let logged = position_in_log(base, pointer)?;
    let value = read_from(base, pointer, logged)?;
    if let Some(logged) = logged {
        base.file().positions().add(place, logged);
    }
    Ok(value)
}

/// Reads the value of the version at a place without searching any table. None if its position is not remembered.
pub(crate) fn read_again(base: &Base, place: ChangePosition) -> Result<Option<Bytes>, KvError> {
    // A checkpoint may have copied the value and released the segment. The base keeps its own segments readable.
    let is_kept = |logged: &LogPointer| base.segments().binary_search(&logged.segment).is_ok();
    base.file().positions().get(place).filter(is_kept).map(|logged| base.file().kept().read(logged)).transpose()
}

fn position_in_log(base: &Base, pointer: ValuePointer) -> Result<Option<LogPointer>, KvError> {
    if base.segments().is_empty() {
        return Ok(None);
    }
    let row = base.row(Table::Values, &logged_key(pointer.row))?;
    row.map(|row| LogPointer::decode(row.value()).ok_or(CUT_SHORT)).transpose()
}

fn read_from(base: &Base, pointer: ValuePointer, logged: Option<LogPointer>) -> Result<Bytes, KvError> {
    if let Some(logged) = logged {
        return whole(pointer, base.file().kept().read(logged)?);
    }
    let (from, to) = (pointer.row.to_be_bytes(), pointer.end().to_be_bytes());
    if pointer.places() == 1
        && let Some(value) = base.get(Table::Values, &from)?
    {
        return whole(pointer, value);
    }
    let mut value = Vec::new();
    for found in base.range(Table::Values, &from, Some(&to))? {
        let (key, row) = found?;
        match Row::of(key.value(), row.value())? {
            Row::Part(_, part) => value.extend_from_slice(part),
            Row::Logged(_, logged) => return whole(pointer, base.file().kept().read(logged)?),
        }
    }
    whole(pointer, value.into())
}

fn whole(pointer: ValuePointer, value: Bytes) -> Result<Bytes, KvError> {
    let whole = value.len() as u64 == pointer.bytes;
    if whole { Ok(value) } else { Err(KvError::Damaged { table: Table::Values, what: "incomplete value" }) }
}

/// Writes the large values of a checkpoint at the end of the table.
pub(crate) struct ValueWriter<'t> {
    end: RowCursor<'t>,
    next: u64,
    /// Bytes of the rows that were written.
    written: u64,
    /// Bytes by which these rows count for the size of the state.
    counted: u64,
    in_log: &'t InLog,
    segments: &'t mut SegmentChanges,
}

impl<'t> ValueWriter<'t> {
    pub(crate) fn new(
        table: &'t mut RowTable<'_>,
        in_log: &'t InLog,
        segments: &'t mut SegmentChanges,
    ) -> Result<ValueWriter<'t>, KvError> {
        let last = table.last().map_err(storage("reading"))?;
        let end = |(key, row): (redb::AccessGuard<'_, &[u8]>, redb::AccessGuard<'_, &[u8]>)| {
            Row::of(key.value(), row.value()).map(|row| row.end())
        };
        let next = last.map(end).transpose()?.unwrap_or(0);
        let end = table.end()?;
        Ok(ValueWriter { end, next, written: 0, counted: 0, in_log, segments })
    }

    /// Appends the encoded version as it is stored in the file: with its value, or with a pointer if the value is
    /// large.
    pub(crate) fn append_version(&mut self, version: &StoredVersion, row: &mut Vec<u8>) -> Result<(), KvError> {
        match version.parts()? {
            Some((metadata, value)) if value.len() > SMALL_BYTES_MAX => {
                let pointer = match self.in_log.get(version.place) {
                    Some(logged) => self.refer(logged)?,
                    None => self.append(value)?,
                };
                record::put_with_pointer(row, metadata, pointer);
            }
            Some(_) | None => row.extend_from_slice(&version.row),
        }
        Ok(())
    }

    fn append(&mut self, value: &[u8]) -> Result<ValuePointer, KvError> {
        let pointer = ValuePointer { row: self.next, bytes: value.len() as u64 };
        for (key, row) in rows(self.next, value) {
            self.insert(&key, row)?;
        }
        Ok(self.take_places(pointer))
    }

    /// Writes a row with the value's position in the log.
    fn refer(&mut self, logged: LogPointer) -> Result<ValuePointer, KvError> {
        let pointer = ValuePointer { row: self.next, bytes: logged.bytes };
        self.insert(&logged_key(self.next), &logged.encode())?;
        self.segments.add(logged, self.next);
        Ok(self.take_places(pointer))
    }

    fn insert(&mut self, key: &[u8], row: &[u8]) -> Result<(), KvError> {
        self.written += (key.len() + row.len()) as u64;
        self.end.insert(key, row).map_err(storage("writing to"))
    }

    fn take_places(&mut self, pointer: ValuePointer) -> ValuePointer {
        self.next += pointer.places();
        self.counted += counted(pointer.bytes);
        pointer
    }

    /// Bytes of the rows written so far.
    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    /// Ends writing. Returns the bytes by which the rows count for the size of the state.
    pub(crate) fn close(self) -> Result<u64, KvError> {
        self.end.close()?;
        Ok(self.counted)
    }
}

/// Removes values whose versions were removed. Returns the bytes by which their rows counted for the size of the state.
pub(crate) fn remove(
    table: &mut RowTable<'_>,
    mut gone: Vec<ValuePointer>,
    segments: &mut SegmentChanges,
) -> Result<u64, KvError> {
    gone.sort_unstable();
    let (mut bytes, mut unreadable) = (0, None);
    // Values that were written together are often removed together, so neighbours are removed in one pass.
    for neighbours in gone.chunk_by(|before, next| before.end() == next.row) {
        let (from, to) = (neighbours[0].row, neighbours[neighbours.len() - 1].end());
        table.remove_range(&from.to_be_bytes(), &to.to_be_bytes(), |key, row| {
            match Row::of(key, row) {
                Ok(row) => {
                    bytes += row.counted();
                    if let Row::Logged(_, logged) = row {
                        segments.remove(logged);
                    }
                }
                Err(error) => unreadable = Some(error),
            }
            true
        })?;
    }
    unreadable.map_or(Ok(bytes), Err)
}

/// Copies the values of a segment into the table, in place of the rows with their positions. These rows are in the
/// range `numbers`, together with others.
pub(crate) fn copy_back(
    table: &mut RowTable<'_>,
    kept: &KeptSegments,
    segment: u64,
    numbers: Range<u64>,
) -> Result<(), KvError> {
    let mut logged = Vec::new();
    let (from, to) = (numbers.start.to_be_bytes(), numbers.end.to_be_bytes());
    for row in table.range::<&[u8]>(&from[..]..&to[..]).map_err(storage("reading"))? {
        let (key, row) = row.map_err(storage("reading"))?;
        match Row::of(key.value(), row.value())? {
            Row::Logged(number, value) if value.segment == segment => logged.push((number, value)),
            Row::Logged(..) | Row::Part(..) => {}
        }
    }
    for (number, value) in logged {
        let value = kept.read(value)?;
        table.remove(&logged_key(number)[..]).map_err(storage("writing to"))?;
        for (key, row) in rows(number, &value) {
            table.insert(&key[..], row).map_err(storage("writing to"))?;
        }
    }
    Ok(())
}
