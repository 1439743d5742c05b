//! How a version of a key is encoded: flags, metadata as small differences, then the value or a pointer to it. Apart
//! from its versions every key has a *head*. It has the place and the metadata of the newest version, so the version
//! itself is read only for its value, and not even then if the head has the value too.

use bytes::Bytes;

use crate::error::KvError;
use crate::request::{Event, EventKind, KeyValue};
use crate::rows::large_value::ValuePointer;
use crate::rows::place::{ChainTip, ChangePosition, put_link, read_link};
use crate::table::Table;
use crate::wire::{Wire, put_signed, put_varint};

const TOMBSTONE: u8 = 1;
const LEASED: u8 = 2;
const APART: u8 = 4;

/// A put or a deletion of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// Main revision.
    pub main: i64,
    /// Number within that revision.
    pub sub: u32,
    /// True for a deletion. The fields below are then zero.
    pub tombstone: bool,
    /// Revision of the put that created the key.
    pub create_revision: i64,
    /// The number of puts since then.
    pub version: i64,
    /// The attached lease, or zero.
    pub lease: i64,
    /// The value; empty if it was not requested.
    pub value: Bytes,
    /// Length of the value, even if that was not requested.
    pub value_len: usize,
}

/// Where the value of a version is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// In the row, from this offset on.
    Inline(usize),
    /// In the table `values`.
    Separate(ValuePointer),
}

impl Version {
    /// A deletion at a place.
    pub(crate) fn deletion((main, sub): ChangePosition) -> Version {
        let value = Bytes::new();
        Version { main, sub, tombstone: true, create_revision: 0, version: 0, lease: 0, value, value_len: 0 }
    }

    /// The version's place in history.
    pub(crate) fn place(&self) -> ChangePosition {
        (self.main, self.sub)
    }

    /// The event for this version, without the previous value.
    pub(crate) fn event(&self, key: Bytes) -> Event {
        if self.tombstone {
            let kv = KeyValue { key, mod_revision: self.main, ..KeyValue::default() };
            return Event { kind: EventKind::Delete, kv, prev_kv: None };
        }
        Event { kind: EventKind::Put, kv: self.key_value(key), prev_kv: None }
    }

    /// The version as clients see it.
    pub(crate) fn key_value(&self, key: Bytes) -> KeyValue {
        self.with(key, self.value.clone())
    }

    /// The same, but the value moves. Sharing a value that was just read from the file would allocate a counter for it.
    pub(crate) fn take_key_value(&mut self, key: Bytes) -> KeyValue {
        let value = std::mem::take(&mut self.value);
        self.with(key, value)
    }

    fn with(&self, key: Bytes, value: Bytes) -> KeyValue {
        KeyValue {
            key,
            create_revision: self.create_revision,
            mod_revision: self.main,
            version: self.version,
            value,
            lease: self.lease,
        }
    }
}

/// Appends the part of a put's row that comes before the value.
pub(crate) fn put_metadata(row: &mut Vec<u8>, main: i64, create_revision: i64, version: i64, lease: i64) {
    row.push(if lease == 0 { 0 } else { LEASED });
    put_varint(row, (main - create_revision) as u64);
    put_varint(row, version as u64);
    if lease != 0 {
        put_signed(row, lease);
    }
}

/// The row of a deletion.
pub(crate) fn tombstone() -> Bytes {
    Bytes::from_static(&[TOMBSTONE])
}

/// Appends the row of a version whose value is in the table `values`. `metadata` is the part before the value.
pub(crate) fn put_with_pointer(row: &mut Vec<u8>, metadata: &[u8], pointer: ValuePointer) {
    let start = row.len();
    row.extend_from_slice(metadata);
    row[start] |= APART;
    put_varint(row, pointer.row);
    put_varint(row, pointer.bytes);
}

/// What is known of a key without its versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Head<'r> {
    /// The end of the key's chain of versions.
    pub tip: ChainTip<ChangePosition>,
    /// The newest version, without its value.
    pub newest: Version,
    /// The value of that version, if the head has it.
    pub value: Option<&'r [u8]>,
}

impl Head<'_> {
    /// Appends a head, with the value if `has_value` is true, otherwise only with its length.
    pub(crate) fn put(
        row: &mut Vec<u8>,
        tip: ChainTip<ChangePosition>,
        metadata: &[u8],
        value: &[u8],
        has_value: bool,
    ) {
        let (main, sub) = tip.newest;
        put_varint(row, main as u64);
        put_varint(row, u64::from(sub));
        put_varint(row, 2 * u64::from(tip.steps) + u64::from(tip.skip.is_some()));
        if tip.skip.is_some() {
            put_link(row, tip.newest, tip.skip);
        }
        row.extend_from_slice(metadata);
        put_varint(row, value.len() as u64);
        if has_value {
            row.extend_from_slice(value);
        }
    }

    /// Decodes a head.
    pub(crate) fn decode(row: &[u8]) -> Result<Head<'_>, KvError> {
        let (tip, row) = tip(row)?;
        let (main, sub) = tip.newest;
        let newest = decode(main, sub, row, |_| Ok(Bytes::new()))?;
        let behind_marks = row.len().checked_sub(newest.value_len).map(|at| &row[at..]).unwrap_or_default();
        let mut wire = Wire::new(behind_marks);
        let value_len = wire.varint().and_then(|length| usize::try_from(length).ok());
        let value = &behind_marks[wire.position()..];
        match value_len {
            _ if newest.tombstone => Ok(Head { tip, newest, value: Some(&[]) }),
            Some(value_len) if value.len() == value_len => {
                Ok(Head { tip, newest: Version { value_len, ..newest }, value: Some(value) })
            }
            Some(value_len) if value.is_empty() => {
                Ok(Head { tip, newest: Version { value_len, ..newest }, value: None })
            }
            Some(_) | None => Err(KvError::Damaged { table: Table::Keys, what: "truncated value" }),
        }
    }
}

/// The end of the key's chain of versions, and the rest of the head.
pub(crate) fn tip(row: &[u8]) -> Result<(ChainTip<ChangePosition>, &[u8]), KvError> {
    let mut wire = Wire::new(row);
    let mut tip = || {
        let newest = (i64::try_from(wire.varint()?).ok()?, u32::try_from(wire.varint()?).ok()?);
        let steps = wire.varint()?;
        let skip = if steps % 2 == 1 { Some(read_link(&mut wire, newest)??) } else { None };
        Some(ChainTip { newest, skip, steps: u32::try_from(steps / 2).ok()? })
    };
    let tip = tip().ok_or(KvError::Damaged { table: Table::Keys, what: "truncated position" })?;
    Ok((tip, &row[wire.position()..]))
}

/// The part of a row before the value.
struct Metadata {
    tombstone: bool,
    /// Main revision minus create revision.
    age: i64,
    version: i64,
    lease: i64,
}

fn read(row: &[u8]) -> Option<(Metadata, Content)> {
    let mut wire = Wire::new(row);
    let flags = wire.byte()?;
    if flags & TOMBSTONE != 0 {
        return Some((Metadata { tombstone: true, age: 0, version: 0, lease: 0 }, Content::Inline(row.len())));
    }
    let age = i64::try_from(wire.varint()?).ok()?;
    let version = i64::try_from(wire.varint()?).ok()?;
    let lease = if flags & LEASED == 0 { 0 } else { wire.signed()? };
    let content = match flags & APART {
        0 => Content::Inline(wire.position()),
        _ => Content::Separate(ValuePointer { row: wire.varint()?, bytes: wire.varint()? }),
    };
    Some((Metadata { tombstone: false, age, version, lease }, content))
}

const DAMAGED: KvError = KvError::Damaged { table: Table::Keys, what: "truncated metadata" };

/// True if the row is a deletion.
pub(crate) fn is_deletion(row: &[u8]) -> bool {
    row.first().is_some_and(|flags| flags & TOMBSTONE != 0)
}

/// Where the value is. A deletion has an empty one.
pub(crate) fn content(row: &[u8]) -> Result<Content, KvError> {
    read(row).map(|(_, content)| content).ok_or(DAMAGED)
}

/// Decodes a row. `value` fetches the value.
pub(crate) fn decode(
    main: i64,
    sub: u32,
    row: &[u8],
    value: impl FnOnce(Content) -> Result<Bytes, KvError>,
) -> Result<Version, KvError> {
    let (Metadata { tombstone, age, version, lease }, content) = read(row).ok_or(DAMAGED)?;
    let create_revision = if tombstone { 0 } else { main.checked_sub(age).ok_or(DAMAGED)? };
    let value_len = match content {
        Content::Inline(at) => row.len() - at,
        Content::Separate(pointer) => usize::try_from(pointer.bytes).map_err(|_| DAMAGED)?,
    };
    let value = if tombstone { Bytes::new() } else { value(content)? };
    Ok(Version { main, sub, tombstone, create_revision, version, lease, value, value_len })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(main: i64, create_revision: i64, version: i64, lease: i64, value: &[u8]) -> Bytes {
        let mut row = Vec::new();
        put_metadata(&mut row, main, create_revision, version, lease);
        [&row, value].concat().into()
    }

    #[test]
    fn a_put_round_trips() {
        for (lease, value) in [(0, &b"v"[..]), (7, b""), (i64::MIN, b"\0\0"), (i64::MAX, b"long enough to see")] {
            let row = encode(90, 12, 3, lease, value);
            let here = |content| match content {
                Content::Inline(at) => Ok(row.slice(at..)),
                Content::Separate(_) => panic!("it was not moved"),
            };
            let version = decode(90, 4, &row, here).unwrap();
            assert_eq!((version.create_revision, version.version, version.lease), (12, 3, lease));
            assert_eq!((version.main, version.sub, &version.value[..]), (90, 4, value));
            assert_eq!(decode(90, 4, &row, |_| Ok(Bytes::new())).unwrap().value_len, value.len());
        }
    }

    #[test]
    fn a_moved_value_is_found_by_its_pointer() {
        let row = encode(90, 12, 3, -7, b"value");
        let Content::Inline(at) = content(&row).unwrap() else { panic!("it is here") };
        let pointer = ValuePointer { row: 300, bytes: 5 };
        let mut moved = Vec::new();
        put_with_pointer(&mut moved, &row[..at], pointer);
        assert_eq!(content(&moved).unwrap(), Content::Separate(pointer));
        let version = decode(90, 4, &moved, |_| Ok(Bytes::new())).unwrap();
        assert_eq!((version.create_revision, version.version, version.lease, version.value_len), (12, 3, -7, 5));
    }

    #[test]
    fn a_head_round_trips_with_and_without_its_value() {
        for value in [&[][..], &[7; 300]] {
            let row = encode(90, 12, 3, -7, value);
            let (metadata, _) = row.split_at(row.len() - value.len());
            let newest = decode(90, 4, &row, |_| Ok(Bytes::new())).unwrap();
            for has_value in [false, true] {
                for (skip, steps) in [(None, 0), (Some((80, 0)), 200)] {
                    let tip = ChainTip { newest: (90, 4), skip, steps };
                    let mut head = Vec::new();
                    Head::put(&mut head, tip, metadata, value, has_value);
                    let value = (has_value || value.is_empty()).then_some(value);
                    assert_eq!(Head::decode(&head).unwrap(), Head { tip, newest: newest.clone(), value });
                }
            }
        }
        let mut head = Vec::new();
        Head::put(&mut head, ChainTip::begin((90, 4)), &tombstone(), &[], false);
        assert!(Head::decode(&head).unwrap().newest.tombstone);
    }

    #[test]
    fn damage_is_an_error() {
        let (metadata, value) = ([90, 4, 0, 0, 0, 1], [90, 4, 0, 0, 0, 1, 2, 7]);
        for row in
            [&[][..], &[90], &[90, 4], &[90, 4, 1], &[90, 4, 1, 0], &metadata, &[90, 4, 0, 4, 0, 1, 9, 9], &value]
        {
            assert!(Head::decode(row).is_err(), "{row:?}");
        }
        for row in [&[][..], &[0, 0x80], &[2, 0, 1], &[4, 0, 1, 9]] {
            assert!(decode(1, 0, row, |_| Ok(Bytes::new())).is_err(), "{row:?}");
        }
    }
}
