//! Which keyspaces a restore brings back, if some have been deleted.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kontiki_code_size::CollectTree;
use kontiki_txn::Timestamp;

use crate::api::{Keyspace, KeyspaceDeletion};
use crate::backup::capture::Head;

fn deletions(settings: &[(Bytes, Bytes)]) -> impl Iterator<Item = (u32, KeyspaceDeletion)> {
    settings.iter().filter_map(|(key, value)| KeyspaceDeletion::read(key, value))
}

impl Head {
    /// Makes keyspaces and deletions those of the moment `at`. `of_backup` are the settings that were saved with the rows, and
    /// `later` the first that were saved after that moment.
    pub fn rewind_deletions(&mut self, at: Timestamp, of_backup: &[(Bytes, Bytes)], later: &[(Bytes, Bytes)]) {
        let mut records: BTreeMap<u32, KeyspaceDeletion> = deletions(later).collect_map();
        // The backup may lack the rows of these keyspaces, whatever the change log says.
        records.extend(deletions(of_backup).filter(|(_, deletion)| deletion.expired.is_some()));
        self.settings.retain(|(key, value)| KeyspaceDeletion::read(key, value).is_none());
        for (id, mut deletion) in records {
            self.keyspaces.push(Keyspace { id, name: deletion.name.clone() });
            deletion.expired = deletion.expired.filter(|expired| *expired <= at);
            if deletion.deleted <= at {
                self.settings.push((KeyspaceDeletion::key(id), deletion.value()));
            }
        }
        self.keyspaces = self.keyspaces_with_tombstones();
        self.keyspaces.retain(|keyspace| !keyspace.is_tombstone());
    }

    /// The keyspaces for the placement service of a restored cluster, which must not reuse the IDs of deleted ones.
    pub fn keyspaces_with_tombstones(&self) -> Vec<Keyspace> {
        let mut by_id: BTreeMap<u32, Keyspace> =
            self.keyspaces.iter().map(|keyspace| (keyspace.id, keyspace.clone())).collect_map();
        for (id, KeyspaceDeletion { name, expired, .. }) in deletions(&self.settings) {
            by_id.insert(id, if expired.is_some() { Keyspace::tombstone(id) } else { Keyspace { id, name } });
        }
        // A name is reused only after an expiry, so the second keyspace with a name did not exist yet.
        let mut names = BTreeSet::new();
        by_id.into_values().filter(|keyspace| names.insert(keyspace.name.clone())).collect()
    }
}
