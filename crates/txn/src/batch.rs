//! Collects the changes of one request.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::record::{self, Lock, Record};
use crate::reply::{KeyError, Kind};
use crate::snapshot::{Change, Column, Fault};
use crate::timestamp::Timestamp;
use crate::versions::Entry;

/// Why a request ends early. Its changes are dropped.
pub(crate) enum Stop {
    Refused(Vec<KeyError>),
    Fault(Fault),
}

impl From<KeyError> for Stop {
    fn from(error: KeyError) -> Stop {
        Stop::Refused(vec![error])
    }
}

impl From<Fault> for Stop {
    fn from(fault: Fault) -> Stop {
        Stop::Fault(fault)
    }
}

/// The rows to write and to delete. The rules do not read them back, so a key that a request names twice has the same
/// effect twice.
#[derive(Default)]
pub(crate) struct Batch(BTreeMap<(Column, Bytes), Option<Bytes>>);

impl Batch {
    pub fn into_changes(self) -> Vec<Change> {
        self.0.into_iter().map(|((column, key), value)| Change { column, key, value }).collect()
    }

    pub fn lock(&mut self, entry: &Entry<'_>, lock: &Lock) {
        self.0.insert((Column::Lock, entry.encoded.clone()), Some(lock.encode()));
    }

    pub fn unlock(&mut self, entry: &Entry<'_>) {
        self.0.insert((Column::Lock, entry.encoded.clone()), None);
    }

    pub fn set_value(&mut self, entry: &Entry<'_>, start: Timestamp, value: Option<Bytes>) {
        self.0.insert((Column::Data, record::stamped(&entry.encoded, start).into()), value);
    }

    fn set_record(&mut self, entry: &Entry<'_>, commit: Timestamp, record: Option<&Record>) {
        self.0.insert((Column::Write, record::stamped(&entry.encoded, commit).into()), record.map(Record::encode));
    }

    /// Removes a version, with its value.
    pub fn remove(&mut self, entry: &Entry<'_>, record: &Record) {
        self.set_record(entry, record.commit, None);
        if record.kind == Kind::Put && record.value.is_none() {
            self.set_value(entry, record.start, None);
        }
    }

    /// Writes the version for a lock.
    pub fn commit(&mut self, entry: &Entry<'_>, lock: Lock, commit: Timestamp) -> Result<(), Fault> {
        // The search for the fate of a transaction ends at its start, and would miss an earlier version.
        assert!(commit > lock.start, "a transaction commits after its start");
        assert!(lock.kind != Kind::Pessimistic, "only a prewritten lock becomes a version");
        // A timestamp that a range has chosen can also be the start of another transaction, whose rollback must stay.
        let protected = entry.record_at(commit)?.is_some_and(|record| record.rolls_back(commit));
        let record = Record { commit, kind: lock.kind, start: lock.start, protected, value: lock.value };
        self.set_record(entry, commit, Some(&record));
        Ok(())
    }

    /// Records a rollback, or protects the one that is there.
    pub fn roll_back(&mut self, entry: &Entry<'_>, start: Timestamp, protected: bool) -> Result<(), Fault> {
        let rollback = Record { commit: start, kind: Kind::Rollback, start, protected, value: None };
        match entry.records(start).next().transpose()? {
            Some(same) if same.commit == start => {
                if !same.protected && (protected || same.kind != Kind::Rollback) {
                    self.set_record(entry, start, Some(&Record { protected: true, ..same }));
                }
            }
            previous => {
                // The new rollback is a conflict for every older prewrite, so it can replace the one before it.
                if let Some(previous) = previous.filter(|record| record.kind == Kind::Rollback && !record.protected) {
                    self.remove(entry, &previous);
                }
                self.set_record(entry, start, Some(&rollback));
            }
        }
        Ok(())
    }

    /// Removes the lock of a transaction that has not committed the key, and records the rollback.
    pub fn roll_back_lock(&mut self, entry: &Entry<'_>, lock: &Lock) -> Result<(), Fault> {
        self.unlock(entry);
        if lock.kind == Kind::Put && lock.value.is_none() {
            self.set_value(entry, lock.start, None);
        }
        // The primary key decides the transaction, so its rollback must stay for whoever asks later.
        self.roll_back(entry, lock.start, entry.key == lock.primary)
    }
}
