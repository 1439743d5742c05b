//! The entries in the logs of ranges and of placement (`docs/internals/formats/shards.md`).
//!
//! The leader works out what a request changes, and the entry has only the rows. It counts only if it is appended in the
//! term for which it was made, and only if the bounds of the range are still the same. So a proposer knows that an entry will
//! never count as soon as it has applied one of a later term.

use std::collections::BTreeSet;

use bytes::{Buf, Bytes};
use kontiki_code_size::CollectTree;
use kontiki_engine::COMMAND;
use kontiki_txn::{Fault, Timestamp, is_deletion, key_of_put};
use serde::{Deserialize, Serialize};

use crate::api::{
    Column, Keyspace, KeyspaceDeletion, Plan, RangeId, RangeInfo, Row, Span, StoreId, StoreInfo, StoreState,
};
use crate::codec::{decode, encode_after};
use crate::raw_value;
use crate::record::{Bounds, Usage};

const FORMAT: u8 = 1;

/// Who waits for an entry, and the state for which it was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    pub store: StoreId,
    pub token: u64,
    pub term: u64,
    pub version: u64,
}

/// A row to write, or without a value to delete.
pub type Change = (Column, Bytes, Option<Bytes>);

/// What an entry does. New kinds are added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Changes rows.
    Write(Vec<Change>),
    /// Changes rows that are before this safe point.
    Collect(Vec<Change>, Timestamp),
    /// Writes a raw row if it has the expected value in the second `now`.
    Swap { row: Row, expected: Option<Bytes>, now: u64 },
    /// Deletes those of these raw rows that have expired in the second `now`. Without keys, it makes the replicas compare
    /// their rows as they are at this entry; an earlier release does nothing then.
    Expire { keys: Vec<(Column, Bytes)>, now: u64 },
    /// Deletes a span of some columns.
    Clear(Vec<Column>, Span),
    /// The range had so many bytes when [`Usage::written`] was `at`, and no value expired before this second.
    Measured { bytes: u64, at: u64, expires: Option<u64> },
    /// New ranges begin at these keys, in order.
    Split(Vec<(Bytes, RangeId)>),
    /// The range stops for good, if it has at most so many bytes.
    Freeze(u64),
    /// Takes over the next range, which is frozen.
    Absorb { range: RangeId, bounds: Bounds, usage: Usage, rows: Vec<Row> },
    /// Changes what placement knows.
    Placement(Update),
    /// After a lost majority: the range gives up its keys from `end` on, and gets at least this version.
    Fit { end: Bytes, next: Option<RangeId>, version: u64 },
}

/// A change of what placement knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Update {
    /// Adds a store. With the ID zero it gets the next one.
    Join(StoreInfo),
    /// A store has other addresses.
    Addresses(StoreInfo),
    State(StoreId, StoreState),
    /// Replicas describe their ranges.
    Report(Vec<RangeInfo>),
    /// Sets the plans of ranges whose members are still those at this index.
    Plans(Vec<(RangeId, u64, Plan)>),
    /// Reserves so many IDs.
    Allocate(u64),
    /// Timestamps below this one may be handed out.
    TimestampLimit(Timestamp),
    SafePoint(Timestamp),
    Balance(bool),
    Replicas(u64),
    CreateKeyspace(String),
    Restore {
        timestamp: Timestamp,
        safe_point: Timestamp,
        keyspaces: Vec<Keyspace>,
    },
    PutSetting(Bytes, Bytes),
    DeleteSettings(Span),
    /// Sets or removes the deletion record of a keyspace, unless a request that was issued later has already been applied.
    /// Earlier releases cannot decode this update or the next one.
    KeyspaceDeletion {
        id: u32,
        issued: Timestamp,
        record: Option<KeyspaceDeletion>,
    },
    /// Makes the deletion with the timestamp `deleted` permanent, if it is still in its grace period.
    ExpireKeyspace {
        id: u32,
        deleted: Timestamp,
        at: Timestamp,
    },
}

impl Command {
    /// About how many bytes it writes.
    pub fn bytes(&self) -> usize {
        let row = |row: &Row| row.key.len() + row.value.len();
        match self {
            Command::Write(changes) | Command::Collect(changes, _) => {
                changes.iter().map(|(_, key, value)| key.len() + value.as_ref().map_or(0, Bytes::len) + 8).sum()
            }
            Command::Swap { row: new, expected, .. } => row(new) + expected.as_ref().map_or(0, Bytes::len),
            Command::Absorb { rows, .. } => rows.iter().map(row).sum(),
            Command::Split(keys) => keys.iter().map(|(key, _)| key.len() + 8).sum(),
            Command::Expire { .. }
            | Command::Clear(..)
            | Command::Measured { .. }
            | Command::Freeze(_)
            | Command::Fit { .. }
            | Command::Placement(_) => 0,
        }
    }

    /// True if a full disk should refuse it. Deletions and the ends of transactions are let through, because they lead to
    /// free space.
    pub fn takes_space(&self) -> bool {
        match self {
            Command::Write(changes) => {
                let unlocked = changes.iter().filter(|(column, _, value)| *column == Column::Lock && value.is_none());
                let unlocked: BTreeSet<&[u8]> = unlocked.map(|(_, key, _)| &key[..]).collect_set();
                changes.iter().any(|(column, key, value)| match (column, value) {
                    // A put that ends no lock is a commit in one phase, so nothing has checked the space for it before.
                    (Column::Write, Some(version)) => {
                        key_of_put(key, version).is_some_and(|key| !unlocked.contains(key))
                    }
                    (_, value) => value.is_some(),
                })
            }
            Command::Swap { row, .. } => raw_value::expiry(&row.value) != Some(raw_value::DELETED),
            _ => false,
        }
    }

    /// True for a step of a transaction that deletes keys and writes no long value. The log's reserve is meant for these.
    pub fn is_cleanup(&self) -> bool {
        let Command::Write(changes) = self else { return false };
        let mut written = changes.iter().filter_map(|(column, _, value)| Some((*column, value.as_ref()?)));
        written.clone().all(|(column, _)| matches!(column, Column::Lock | Column::Write))
            && written.any(|(_, content)| is_deletion(content))
    }

    /// The entry, with the engine's tag.
    pub fn encode(&self, head: Head) -> Bytes {
        let mut entry = Vec::with_capacity(self.bytes() + 64);
        entry.extend([COMMAND, FORMAT]);
        [head.store.0, head.token, head.term, head.version]
            .iter()
            .for_each(|number| entry.extend(number.to_le_bytes()));
        encode_after(entry, self)
    }

    /// Reads an entry without the engine's tag.
    pub fn decode(entry: &[u8]) -> Result<(Head, Command), Fault> {
        let unknown =
            || Fault("a log entry has an unknown format and may have been written by a newer version".to_owned());
        let (store, token, mut rest) = proposer(entry).ok_or_else(unknown)?;
        let mut number = || rest.try_get_u64_le().map_err(|_| unknown());
        let head = Head { store, token, term: number()?, version: number()? };
        Ok((head, decode(rest, "a log entry")?))
    }
}

/// The store and the token in the first bytes of an entry without the engine's tag, and the bytes after them.
pub fn proposer(entry: &[u8]) -> Option<(StoreId, u64, &[u8])> {
    let mut rest = entry.strip_prefix(&[FORMAT])?;
    Some((StoreId(rest.try_get_u64_le().ok()?), rest.try_get_u64_le().ok()?, rest))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use kontiki_txn::{Memory, Mutation, MutationKind, Prewrite, Write};

    use super::*;

    #[test]
    fn a_commit_in_one_phase_takes_space_and_a_second_phase_does_not() {
        let mut rows = Memory::default();
        let mut takes_space = |write| {
            let changes = kontiki_txn::write(&rows, &write, kontiki_txn::Bounds::default()).unwrap().changes;
            assert!(!changes.is_empty());
            rows.apply(changes.clone());
            Command::Write(changes.into_iter().map(|row| (row.column.into(), row.key, row.value)).collect())
                .takes_space()
        };
        let prewrite = |start, kind, one_phase| {
            let mutations = vec![Mutation { kind, key: "k".into(), value: "v".into(), ..Mutation::default() }];
            Write::Prewrite(Prewrite { mutations, start: Timestamp(start), one_phase, ..Prewrite::default() })
        };
        assert!(takes_space(prewrite(10, MutationKind::Put, true)));
        assert!(!takes_space(prewrite(20, MutationKind::Delete, true)));
        assert!(takes_space(prewrite(30, MutationKind::Put, false)));
        assert!(!takes_space(Write::Commit { keys: vec!["k".into()], start: Timestamp(30), commit: Timestamp(31) }));
        assert!(!takes_space(Write::Rollback { keys: vec!["k".into()], start: Timestamp(40) }));
    }

    #[test]
    fn the_locks_of_a_deletion_and_its_bookkeeping_are_cleanup() {
        let is_cleanup = |first_kind, value_bytes: usize| {
            let mutations = vec![
                Mutation { kind: first_kind, key: "file".into(), ..Mutation::default() },
                Mutation { key: "parent".into(), value: vec![1; value_bytes].into(), ..Mutation::default() },
            ];
            let write = Write::Prewrite(Prewrite { mutations, start: Timestamp(10), ..Prewrite::default() });
            let rows = kontiki_txn::write(&Memory::default(), &write, kontiki_txn::Bounds::default()).unwrap().changes;
            Command::Write(rows.into_iter().map(|row| (row.column.into(), row.key, row.value)).collect()).is_cleanup()
        };
        assert!(is_cleanup(MutationKind::Delete, 100));
        assert!(!is_cleanup(MutationKind::Delete, 10_000));
        assert!(!is_cleanup(MutationKind::Put, 100));
    }

    #[test]
    fn an_entry_has_the_documented_bytes() {
        let head = Head { store: StoreId(1), token: 2, term: 3, version: 4 };
        let command =
            Command::Write(vec![(Column::Lock, "k".into(), Some("v".into())), (Column::Plain, "j".into(), None)]);
        let entry = command.encode(head);
        let numbers = [1_u64, 2, 3, 4].map(u64::to_le_bytes).concat();
        assert_eq!(entry, [&[COMMAND, 1], &numbers[..], b"\x00\x02\x02\x01k\x01\x01v\x00\x01j\x00"].concat());
        assert_eq!(Command::decode(&entry[1..]), Ok((head, command)));
        assert!((1..entry.len()).all(|cut| Command::decode(&entry[1..cut]).is_err()));
        let refused = proposer(&entry[1..kontiki_transport::REFUSED_HEAD_BYTES]);
        assert_eq!(refused.map(|(store, token, _)| (store, token)), Some((head.store, head.token)));
    }
}
