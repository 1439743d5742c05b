//! What the survivors of a disaster have applied. A recovery may lose the writes after that, but none before.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_raft::NodeId;
use kontiki_shards::{Column, Row, Store, StoreId};
use kontiki_txn::{Change, KeyChange, Memory, Snapshot as _};

use super::Scene;
use super::clients::ledger_keys;
use crate::shards::clients::worker::number_in;

/// The ledger at each surviving store, with the number of the process that had it.
pub struct Survivors(BTreeMap<StoreId, (u64, BTreeMap<Bytes, i64>)>);

impl Survivors {
    pub fn read(scene: &Scene<'_, '_>) -> Survivors {
        let running = scene.driver.site.stores.lock().running.clone();
        let read = |(id, (store, _)): (&StoreId, &(Store, _))| {
            (*id, (scene.driver.cluster.lives(NodeId(id.0)), applied_ledger(store)))
        };
        Survivors(running.iter().map(read).collect())
    }

    /// A store that has had a value of this key, and the highest such value.
    pub fn highest(&self, scene: &Scene<'_, '_>, key: &Bytes) -> Option<(i64, StoreId)> {
        let lost = scene.driver.site.stores.lock().lost.clone();
        // A power cut can take entries that a store has applied, if only the lost stores had synced them.
        let has_kept_all =
            |id: &StoreId, life: u64| !lost.contains(id) && scene.driver.cluster.lives(NodeId(id.0)) == life;
        let reliable = self.0.iter().filter(|(id, (life, _))| has_kept_all(id, *life));
        reliable.filter_map(|(id, (_, ledger))| Some((*ledger.get(key)?, *id))).max()
    }
}

/// The highest committed value of each key of the ledger, in any replica of a store.
fn applied_ledger(store: &Store) -> BTreeMap<Bytes, i64> {
    let keys = ledger_keys();
    let mut ledger: BTreeMap<Bytes, i64> = BTreeMap::new();
    for replica in store.replicas() {
        let versions = versions_of(store.rows(replica.descriptor.id).unwrap_or_default());
        for (row, content) in versions.scan(kontiki_txn::Column::Write, &[], &[], false).flatten() {
            let Ok(Some(change)) = KeyChange::read(&versions, &row, &content, false) else { continue };
            if let Some(value) = change.value.filter(|_| keys.contains(&change.key)).and_then(|value| number_in(&value))
            {
                let highest = ledger.entry(change.key).or_default();
                *highest = value.max(*highest);
            }
        }
    }
    ledger
}

fn versions_of(rows: Vec<Row>) -> Memory {
    let mut versions = Memory::default();
    for Row { column, key, value } in rows {
        let column = match column {
            Column::Write => kontiki_txn::Column::Write,
            Column::Data => kontiki_txn::Column::Data,
            _ => continue,
        };
        versions.apply(vec![Change { column, key, value: Some(value) }]);
    }
    versions
}
