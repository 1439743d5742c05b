//! A snapshot as a follower receives it, made from a member's state.

use kontiki_etcd_recovery::standby::{CallError, Snapshot, SnapshotContents};
use kontiki_kv::{Failure, KeyValue, RangeRequest, Reader};

use crate::etcd::requests::{every, read};

/// The number of versions that a follower gets at once. A revision can be split between two calls.
const VERSIONS_AT_ONCE: usize = 7;

pub struct SimSnapshot {
    contents: SnapshotContents,
    /// The keys at the compacted revision, and every change after it, in the order of their revisions.
    versions: Vec<KeyValue>,
    next: usize,
}

impl SimSnapshot {
    /// Kontiki keeps the deletions of the compacted revision, and older versions of etcd drop them.
    pub fn of(reader: &Reader, is_etcd: bool) -> Result<SimSnapshot, Failure> {
        let compacted = reader.compacted();
        let first_complete = if is_etcd { compacted + 1 } else { compacted }.max(1);
        let mut versions = Vec::new();
        if compacted > 0 {
            versions = reader.range(&RangeRequest { revision: compacted, ..read(every()) })?.0.kvs;
            versions.retain(|version| version.mod_revision < first_complete);
            versions.sort_by_key(|version| version.mod_revision);
        }
        let events = reader.events(first_complete, usize::MAX, usize::MAX)?.events;
        versions.extend(events.into_iter().map(|event| event.kv));
        let leases = reader.leases()?;
        let contents = SnapshotContents { revision: reader.revision(), compacted, leases, accounts: reader.accounts() };
        Ok(SimSnapshot { contents, versions, next: 0 })
    }
}

impl Snapshot for SimSnapshot {
    fn contents(&self) -> &SnapshotContents {
        &self.contents
    }

    async fn next_versions(&mut self) -> Result<Vec<KeyValue>, CallError> {
        let versions: Vec<KeyValue> = self.versions[self.next..].iter().take(VERSIONS_AT_ONCE).cloned().collect();
        self.next += versions.len();
        Ok(versions)
    }

    fn rewind(&mut self) {
        self.next = 0;
    }
}
