//! The state consists of up to three layers of tables: an active one in memory, to which commands write; a frozen one
//! in memory, while a checkpoint writes it out; and the base on disk. A row in a newer layer hides the row with the
//! same key in an older one.
//!
//! A [`View`] refers to one of each and stays valid: after a freeze, its active layer gets no more rows, and its base
//! can be read even after later checkpoints. Versions never change. So a reader that remembers the revision at which it
//! began sees the same state all the time, while commands go on.

use std::sync::Arc;

use bytes::Bytes;

use crate::error::KvError;
use crate::file::base::Base;
use crate::memory::memtable::{InFile, Lookup, SharedMemtable};
use crate::memory::range_tombstone::RangeTombstone;
use crate::read::versions;
use crate::rows::key;
use crate::rows::place::ChangePosition;
use crate::rows::record::Version;
use crate::table::Table;

/// The layers at one moment.
#[derive(Clone, Debug)]
pub(crate) struct View {
    pub active: SharedMemtable,
    pub frozen: Option<SharedMemtable>,
    pub base: Arc<Base>,
}

impl View {
    /// A view of the base alone.
    pub(crate) fn of_base(base: Arc<Base>) -> View {
        View { active: SharedMemtable::default(), frozen: None, base }
    }

    /// The layers in memory, newest first.
    pub(crate) fn memtables(&self) -> impl Iterator<Item = &SharedMemtable> {
        std::iter::once(&self.active).chain(&self.frozen)
    }

    /// Those range tombstones of the layers in memory for which `is_wanted` is true.
    pub(crate) fn range_tombstones(&self, is_wanted: impl Fn(&RangeTombstone) -> bool) -> Vec<RangeTombstone> {
        let mut found = Vec::new();
        for memtable in self.memtables() {
            found.extend(memtable.read().range_tombstones().iter().filter(|tombstone| is_wanted(tombstone)).cloned());
        }
        found
    }

    /// A row. This ignores range tombstones, so it must not be used for the table `lease_keys`.
    pub(crate) fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        for memtable in self.memtables() {
            if let Some(row) = memtable.read().get(table, key) {
                return Ok(row.clone());
            }
        }
        self.base.get(table, key)
    }

    /// The newest version of a key at or before a place in history. This may be a deletion. None if there was no
    /// version yet, or if a range tombstone has deleted the key.
    pub(crate) fn version_at(
        &self,
        prefix: &[u8],
        place: ChangePosition,
        values: bool,
    ) -> Result<Option<Version>, KvError> {
        for memtable in self.memtables() {
            match memtable.read().lookup(prefix, place) {
                Lookup::Version(version) => return versions::open(&self.base, version, values).map(Some),
                Lookup::InDeletedRange => return Ok(None),
                Lookup::Unknown => {}
            }
        }
        if self.base.mark().revision == 1 {
            return Ok(None); // no checkpoint has a key yet
        }
        versions::in_base(&self.base, prefix, place, values)
    }

    /// The newest version of a key, if the key exists; and what the state file has of it.
    pub(crate) fn newest(&self, prefix: &[u8], values: bool) -> Result<(Option<Version>, InFile), KvError> {
        for memtable in self.memtables() {
            match memtable.read().lookup(prefix, (i64::MAX, u32::MAX)) {
                Lookup::Version(version) => {
                    let version = versions::open(&self.base, version, values)?;
                    return Ok(((!version.tombstone).then_some(version), InFile::Unknown));
                }
                Lookup::InDeletedRange => return Ok((None, InFile::Unknown)),
                Lookup::Unknown => {}
            }
        }
        if self.base.mark().revision == 1 {
            return Ok((None, InFile::Absent)); // no checkpoint has a key yet
        }
        versions::newest(&self.base, prefix, values)
    }

    /// The version at exactly this place, unless it was removed after a compaction.
    pub(crate) fn written_at(&self, place: ChangePosition) -> Result<Option<Version>, KvError> {
        for memtable in self.memtables() {
            let memtable = memtable.read();
            if let Some(version) = memtable.written_at(place) {
                return versions::open(&self.base, version, true).map(Some);
            }
            if memtable.range_tombstones().iter().any(|range| (range.first..range.end()).contains(&place)) {
                return Ok(Some(Version::deletion(place)));
            }
        }
        versions::written_at(&self.base, place, true)
    }

    /// The version of a key at a revision, if the key existed then.
    pub(crate) fn visible(&self, prefix: &[u8], at: i64) -> Result<Option<Version>, KvError> {
        self.version_at(prefix, (at, u32::MAX), true).map(|version| version.filter(|version| !version.tombstone))
    }

    /// As [`View::visible`], without the value.
    pub(crate) fn visible_metadata(&self, prefix: &[u8], at: i64) -> Result<Option<Version>, KvError> {
        self.version_at(prefix, (at, u32::MAX), false).map(|version| version.filter(|version| !version.tombstone))
    }

    /// As [`View::visible`], for a user key.
    pub(crate) fn live(&self, key: &[u8], at: i64) -> Result<Option<Version>, KvError> {
        self.visible(&key::prefix(key), at)
    }
}
