//! Leases: IDs with a time to live, to which keys can be attached. Nothing here measures time. The leader does, and
//! ends a lease with a command.

use bytes::Bytes;

use crate::apply::mvcc::RevisionWriter;
use crate::apply::recorder::Recorder;
use crate::apply::state::State;
use crate::error::{Failure, KvError, OperationError};
use crate::read::row_scan::{Row, RowScan};
use crate::read::view::View;
use crate::request::Reply;
use crate::rows::key;
use crate::table::Table;

/// The stored row of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseRow {
    /// The time to live that was granted, in seconds.
    pub ttl: i64,
    /// The index of the entry that granted the lease. It distinguishes leases that had the same ID one after another.
    pub granted: u64,
    /// The seconds that were left when the leader last recorded them. None if the lease has its full time.
    pub left: Option<i64>,
}

impl LeaseRow {
    pub(crate) fn encode(self) -> Bytes {
        let mut row = Vec::with_capacity(24);
        row.extend_from_slice(&self.ttl.to_be_bytes());
        row.extend_from_slice(&self.granted.to_be_bytes());
        row.extend(self.left.iter().flat_map(|left| left.to_be_bytes()));
        Bytes::from(row)
    }

    /// Decodes a row. Older versions wrote rows without the index of the entry.
    pub(crate) fn decode(row: &[u8]) -> Result<LeaseRow, KvError> {
        let (words, rest) = row.as_chunks::<8>();
        let word = |at: usize| words.get(at).map(|word| i64::from_be_bytes(*word));
        match (word(0), words.len(), rest.len()) {
            (Some(ttl), 1..=3, 0) => Ok(LeaseRow { ttl, granted: word(1).unwrap_or(0).cast_unsigned(), left: word(2) }),
            _ => Err(KvError::Damaged { table: Table::Leases, what: "invalid row length" }),
        }
    }
}

/// Creates a lease.
pub(crate) fn grant(state: &mut State, id: i64, ttl: i64) -> Result<Reply, Failure> {
    if row(&state.view, id)?.is_some() {
        return Err(OperationError::LeaseExists.into());
    }
    let granted = LeaseRow { ttl, granted: state.index, left: None };
    state.write_row(Table::Leases, &key::lease(id), Some(granted.encode()));
    Ok(Reply::LeaseGrant { id, ttl })
}

/// Creates a lease that comes from another store. It has its full time.
pub(crate) fn load(state: &mut State, id: i64, ttl: i64) {
    state.write_row(Table::Leases, &key::lease(id), Some(LeaseRow { ttl, granted: state.index, left: None }.encode()));
}

/// Gives every lease its full time again.
pub(crate) fn reset_all(state: &mut State) -> Result<(), KvError> {
    for (id, row) in page(&state.view, i64::MIN, usize::MAX)? {
        if row.left.is_some() {
            load(state, id, row.ttl);
        }
    }
    Ok(())
}

/// Removes a lease, unless keys are attached to it.
pub(crate) fn remove_if_unused(state: &mut State, id: i64) -> Result<(), KvError> {
    let from = key::lease(id);
    let to = id.checked_add(1).map(key::lease);
    let first_key = RowScan::new(&state.view, Table::LeaseKeys, &from, to.as_ref().map(|to| &to[..])).next();
    if first_key.transpose()?.is_none() && row(&state.view, id)?.is_some() {
        state.write_row(Table::Leases, &from, None);
    }
    Ok(())
}

/// The leases that have keys but do not exist. Only a state from another store can have any.
pub(crate) fn missing(view: &View) -> Result<Vec<i64>, KvError> {
    let (mut missing, mut last) = (Vec::new(), None);
    for attached in RowScan::all(view, Table::LeaseKeys) {
        let id = key::split_lease(Table::LeaseKeys, &attached?.0)?.0;
        if last.replace(id) != Some(id) && row(view, id)?.is_none() {
            missing.push(id);
        }
    }
    Ok(missing)
}

/// Records how much time leases have left. A lease that was granted after entry `applied` is skipped: it only has the
/// same ID.
pub(crate) fn checkpoint(state: &mut State, applied: u64, leases: &[(i64, Option<i64>)]) -> Result<Reply, Failure> {
    for (id, left) in leases {
        let Some(before) = row(&state.view, *id)?.filter(|lease| lease.granted <= applied) else { continue };
        let after = LeaseRow { left: *left, ..before };
        if after != before {
            state.write_row(Table::Leases, &key::lease(*id), Some(after.encode()));
        }
    }
    Ok(Reply::LeaseCheckpoint)
}

/// Ends a lease and deletes its keys, in the order of keys and in one revision.
pub(crate) fn revoke(state: &mut State, id: i64, recorder: &mut Recorder) -> Result<Reply, Failure> {
    if row(&state.view, id)?.is_none() {
        return Err(OperationError::LeaseNotFound.into());
    }
    let keys = keys(&state.view, id)?;
    state.write_row(Table::Leases, &key::lease(id), None);
    let mut writer = RevisionWriter::new(state, recorder);
    for key in keys {
        writer.delete_attached(key, id)?;
    }
    writer.finish()?;
    Ok(Reply::LeaseRevoke)
}

/// Ends a lease that has expired. A lease that was granted after entry `applied` stays: it only has the same ID.
pub(crate) fn expire(state: &mut State, applied: u64, id: i64, recorder: &mut Recorder) -> Result<Reply, Failure> {
    if row(&state.view, id)?.is_some_and(|lease| lease.granted > applied) {
        return Err(OperationError::LeaseNotFound.into());
    }
    revoke(state, id, recorder)
}

/// The keys that are attached to a lease, in order.
pub(crate) fn keys(view: &View, id: i64) -> Result<Vec<Bytes>, KvError> {
    let from = key::lease(id);
    let to = id.checked_add(1).map(key::lease);
    RowScan::new(view, Table::LeaseKeys, &from, to.as_ref().map(|to| &to[..])).map(attached_key).collect()
}

/// True if `holds` is true for every key that is attached to any lease.
pub(crate) fn all_keys(view: &View, mut holds: impl FnMut(&Bytes) -> bool) -> Result<bool, KvError> {
    for row in RowScan::all(view, Table::LeaseKeys) {
        if !holds(&attached_key(row)?) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The user key in a row of the table `lease_keys`.
fn attached_key(row: Result<Row, KvError>) -> Result<Bytes, KvError> {
    let (row_key, _) = row?;
    let (_, key) = key::split_lease(Table::LeaseKeys, &row_key)?;
    Ok(Bytes::copy_from_slice(key))
}

/// The row of a lease, if the lease exists.
pub(crate) fn row(view: &View, id: i64) -> Result<Option<LeaseRow>, KvError> {
    view.get(Table::Leases, &key::lease(id))?.as_deref().map(LeaseRow::decode).transpose()
}

/// At most `count` leases from an ID on, in order.
pub(crate) fn page(view: &View, from: i64, count: usize) -> Result<Vec<(i64, LeaseRow)>, KvError> {
    let decode = |row: Result<Row, KvError>| {
        let (row_key, row) = row?;
        Ok((key::split_lease(Table::Leases, &row_key)?.0, LeaseRow::decode(&row)?))
    };
    RowScan::new(view, Table::Leases, &key::lease(from), None).take(count).map(decode).collect()
}
