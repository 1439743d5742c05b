//! Committed changes, for those who follow them or save them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::record::{self, Lock, Record, SHORT_VALUE_MAX};
use crate::reply::Kind;
use crate::snapshot::{Change, Column, Fault, Snapshot};
use crate::timestamp::Timestamp;
use crate::versions::{Entry, first_change};

/// A put or a deletion that has committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyChange {
    /// The key, not encoded.
    pub key: Bytes,
    /// The transaction.
    pub start: Timestamp,
    /// Its commit.
    pub commit: Timestamp,
    /// The new value. `None` for a deletion.
    pub value: Option<Bytes>,
    /// The value before, if there was one and it was asked for.
    pub previous: Option<Bytes>,
}

impl KeyChange {
    /// The change in a row of [`Column::Write`]. `None` if that is a rollback, or has only locked its key.
    ///
    /// # Errors
    /// If rows cannot be read or are damaged.
    pub fn read(
        rows: &dyn Snapshot,
        row_key: &Bytes,
        content: &Bytes,
        with_previous: bool,
    ) -> Result<Option<KeyChange>, Fault> {
        let Some(record) = Some(Record::decode(row_key, content)?).filter(Record::is_change) else { return Ok(None) };
        let entry = Entry::of_encoded(rows, row_key.slice_ref(record::split(row_key)?.0))?;
        let value_of = |record: Record| (record.kind == Kind::Put).then(|| entry.value(record.start, record.value));
        let (start, commit) = (record.start, record.commit);
        let earlier =
            if with_previous { first_change(entry.records(Timestamp(commit.0.saturating_sub(1))))? } else { None };
        let (value, previous) = (value_of(record).transpose()?, earlier.and_then(value_of).transpose()?);
        Ok(Some(KeyChange { key: entry.key, start, commit, value, previous }))
    }

    /// The timestamp in the key of a row of [`Column::Write`].
    #[must_use]
    pub fn timestamp_of(row_key: &[u8]) -> Timestamp {
        record::split(row_key).map_or(Timestamp::ZERO, |(_, commit)| commit)
    }

    /// The rows that record it.
    #[must_use]
    pub fn rows(&self) -> Vec<Change> {
        let (encoded, mut short) = (crate::key::encode(&self.key), self.value.clone());
        let kind = if short.is_some() { Kind::Put } else { Kind::Delete };
        let long = short.take_if(|value| value.len() > SHORT_VALUE_MAX);
        let version = Record { commit: self.commit, kind, start: self.start, protected: false, value: short }.encode();
        let row = |column, at, value| Change { column, key: record::stamped(&encoded, at).into(), value: Some(value) };
        long.map(|long| row(Column::Data, self.start, long))
            .into_iter()
            .chain([row(Column::Write, self.commit, version)])
            .collect()
    }

    /// About how many bytes it has.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of::<KeyChange>() + self.key.len() + self.value.iter().chain(&self.previous).map(Bytes::len).sum::<usize>()
    }
}

/// The latest timestamp at or before which none of the locks in these rows can become a change.
///
/// A pessimistic lock does not count: its transaction has to prewrite first, and gets its timestamp after that.
///
/// # Errors
/// If rows cannot be read or are damaged.
pub fn resolved_by_locks(rows: &dyn Snapshot) -> Result<Timestamp, Fault> {
    resolved_by_bounded_locks(rows, &|_| Timestamp::ZERO)
}

/// Like [`resolved_by_locks`], for a caller that has asked primary keys. `min_commit` gives the earliest commit timestamp of the
/// transaction with a start timestamp, or zero if that is not known.
///
/// # Errors
/// If rows cannot be read or are damaged.
pub fn resolved_by_bounded_locks(
    rows: &dyn Snapshot,
    min_commit: &dyn Fn(Timestamp) -> Timestamp,
) -> Result<Timestamp, Fault> {
    rows.scan(Column::Lock, &[], &[], false).try_fold(Timestamp::MAX, |resolved, row| {
        let lock = row.and_then(|(row_key, content)| Lock::decode(&row_key, &content))?;
        let min_commit = lock.min_commit.max(min_commit(lock.start));
        let before_commit = lock.start.max(Timestamp(min_commit.0.saturating_sub(1)));
        Ok(if matches!(lock.kind, Kind::Put | Kind::Delete) { resolved.min(before_commit) } else { resolved })
    })
}
