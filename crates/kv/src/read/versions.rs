//! Versions of keys, and how to find one of them.
//!
//! Every version is written once, in the order of history, and stays there until it is removed after a compaction. The
//! key's head has the place of its newest version. From there, links lead back: each version has a link to the one
//! before it, and one to a version up to [`STRIDE`](crate::rows::place::STRIDE) versions earlier. This is the same in
//! memory and in the file; only the form of the links differs.

use bytes::Bytes;

use crate::error::KvError;
use crate::file::base::Base;
use crate::file::values;
use crate::memory::memtable::InFile;
use crate::rows::change::Change;
use crate::rows::key;
use crate::rows::large_value::SMALL_BYTES_MAX;
use crate::rows::place::{ChangePosition, Links};
use crate::rows::record::{self, Content, Head, Version};
use crate::rows::stored::StoredVersion;
use crate::table::Table;

/// Decodes a version, with its value if that is requested.
pub(crate) fn open(base: &Base, stored: &StoredVersion, values: bool) -> Result<Version, KvError> {
    stored.version(values, |pointer| values::read(base, pointer))
}

/// The newest version of a key in the base, if the key exists; and what the next version needs to know of it.
pub(crate) fn newest(base: &Base, prefix: &[u8], values: bool) -> Result<(Option<Version>, InFile), KvError> {
    let Some(row) = base.row(Table::Keys, prefix)? else { return Ok((None, InFile::Absent)) };
    let head = Head::decode(row.value())?;
    if head.newest.tombstone {
        return Ok((None, InFile::Unknown)); // may be removed before the next version is written
    }
    let in_file = InFile::Known(head.tip, row.value().len() as u32);
    Ok((from_head(base, head, (i64::MAX, u32::MAX), values)?, in_file))
}

/// The newest version of a key in the base, at or before a place.
pub(crate) fn in_base(
    base: &Base,
    prefix: &[u8],
    place: ChangePosition,
    values: bool,
) -> Result<Option<Version>, KvError> {
    let Some(head) = base.row(Table::Keys, prefix)? else { return Ok(None) };
    from_head(base, Head::decode(head.value())?, place, values)
}

/// The newest version in the base, at or before a place, of the key with this head.
pub(crate) fn from_head(
    base: &Base,
    head: Head<'_>,
    place: ChangePosition,
    values: bool,
) -> Result<Option<Version>, KvError> {
    let mut at = head.newest.place();
    if at <= place {
        return match head.value {
            None if values => Ok(Some(Version { value: newest_value(base, &head.newest)?, ..head.newest })),
            Some(value) if values => Ok(Some(Version { value: Bytes::copy_from_slice(value), ..head.newest })),
            Some(_) | None => Ok(Some(head.newest)),
        };
    }
    while at > place {
        let row = base.row(Table::Revisions, &key::revision(at.0, at.1))?.ok_or(LOST)?;
        let Links { previous, skip } = Change::decode(at, row.value())?.links;
        let Some(next) = skip.filter(|skip| *skip > place).or(previous) else { return Ok(None) };
        at = next;
    }
    // If the version is missing, it was a deletion and has been removed.
    written_at(base, at, values)
}

const LOST: KvError =
    KvError::Damaged { table: Table::Revisions, what: "a key's version is missing from its recorded location" };

/// The value of a key's newest version, if the key's head does not have it.
fn newest_value(base: &Base, newest: &Version) -> Result<Bytes, KvError> {
    let (place, recent) = (newest.place(), base.file().recent());
    if newest.value_len <= SMALL_BYTES_MAX {
        return Ok(written_at(base, place, true)?.ok_or(LOST)?.value); // the caches have only large values
    }
    if let Some(value) = recent.get(place).filter(|value| value.len() == newest.value_len) {
        return Ok(value);
    }
    let value = if let Some(value) = values::read_again(base, place)? {
        value
    } else {
        let row = base.row(Table::Revisions, &key::revision(place.0, place.1))?.ok_or(LOST)?;
        let version = Change::decode(place, row.value())?.version;
        match record::content(version)? {
            Content::Inline(at) => return Ok(Bytes::copy_from_slice(&version[at..])),
            Content::Separate(pointer) => values::read_and_remember(base, place, pointer)?,
        }
    };
    if !base.is_uncached() {
        recent.add(place, &value);
    }
    Ok(value)
}

/// The version at a place in the base.
pub(crate) fn written_at(base: &Base, place: ChangePosition, values: bool) -> Result<Option<Version>, KvError> {
    let Some(row) = base.row(Table::Revisions, &key::revision(place.0, place.1))? else { return Ok(None) };
    decode(base, place, Change::decode(place, row.value())?.version, values).map(Some)
}

/// Decodes a version from a row in the base. Its value is copied if it is requested.
pub(crate) fn decode(base: &Base, (main, sub): ChangePosition, row: &[u8], values: bool) -> Result<Version, KvError> {
    record::decode(main, sub, row, |content| match content {
        Content::Inline(at) if values => Ok(Bytes::copy_from_slice(&row[at..])),
        Content::Separate(pointer) if values => values::read(base, pointer),
        Content::Inline(_) | Content::Separate(_) => Ok(Bytes::new()),
    })
}
