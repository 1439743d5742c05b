//! What the survivors of a disaster have applied. A recovery may lose the writes after that, but none before.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use kontiki_raft::NodeId;
use kontiki_shards::rescue::Step;
use kontiki_shards::{Column, RangeId, Row, Store, StoreId};
use kontiki_txn::{Change, KeyChange, Memory, Snapshot as _};

use super::clients::ledger_keys;
use super::scene::Scene;
use super::truth::has_key;
use crate::shards::clients::worker::number_in;
use crate::shards::site::Site;

/// The highest value of a key at one store, and the range whose replica has it.
type Ledger = BTreeMap<Bytes, (i64, RangeId)>;

/// It can be shared with the thread of the command.
#[derive(Clone, Default)]
pub struct Survivors(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    /// The ledger at each surviving store, with the number of the process that had it.
    ledgers: BTreeMap<StoreId, (u64, Ledger)>,
    /// The ranges whose bounds the recovery has changed.
    fitted: BTreeSet<RangeId>,
    /// The recovery has taken a step.
    has_begun: bool,
}

impl Survivors {
    pub fn read(scene: &Scene<'_, '_>) -> Survivors {
        let running = scene.driver.site.stores.lock().running.clone();
        let read = |(id, (store, _)): (&StoreId, &(Store, _))| {
            (*id, (scene.driver.cluster.lives(NodeId(id.0)), applied_ledger(store)))
        };
        let ledgers = running.iter().map(read).collect();
        Survivors(Arc::new(Mutex::new(Known { ledgers, ..Known::default() })))
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Is told about each step before it is taken, and forgets the keys that a survivor has lost through no fault of the recovery.
    ///
    /// That happens if an outdated replica catches up from a snapshot, because its range has kept its quorum. The snapshot lacks
    /// the keys that were split off meanwhile. And a removal that was ordered before the disaster can wait for several election timeouts.
    pub fn before_step(&self, site: &Site, step: &Step) {
        let Known { ledgers, fitted, has_begun } = &mut *self.lock();
        for (store, replicas) in site.stores.replicas() {
            let Some((_, ledger)) = ledgers.get_mut(&store) else { continue };
            ledger.retain(|key, (_, range)| {
                let has_range = replicas.iter().any(|replica| replica.descriptor.id == *range);
                let has_own_copy = replicas.iter().any(|replica| has_key(&replica.descriptor.span, key));
                has_own_copy || !has_range && *has_begun || fitted.contains(range)
            });
        }
        *has_begun = true;
        if let Step::Fit { range, .. } = step {
            fitted.insert(*range);
        }
    }

    /// A store that has had a value of this key, and the highest such value.
    pub fn highest(&self, scene: &Scene<'_, '_>, key: &Bytes) -> Option<(i64, StoreId)> {
        let lost = scene.driver.site.stores.lock().lost.clone();
        // A power cut can take entries that a store has applied, if only the lost stores had synced them.
        let has_kept_all =
            |id: &StoreId, life: u64| !lost.contains(id) && scene.driver.cluster.lives(NodeId(id.0)) == life;
        let known = self.lock();
        let reliable = known.ledgers.iter().filter(|(id, (life, _))| has_kept_all(id, *life));
        reliable.filter_map(|(id, (_, ledger))| Some((ledger.get(key)?.0, *id))).max()
    }
}

/// The highest committed value of each key of the ledger, in any replica of a store.
fn applied_ledger(store: &Store) -> Ledger {
    let keys = ledger_keys();
    let mut ledger = Ledger::new();
    for replica in store.replicas() {
        let versions = versions_of(store.rows(replica.descriptor.id).unwrap_or_default());
        for (row, content) in versions.scan(kontiki_txn::Column::Write, &[], &[], false).flatten() {
            let Ok(Some(change)) = KeyChange::read(&versions, &row, &content, false) else { continue };
            if let Some(value) = change.value.filter(|_| keys.contains(&change.key)).and_then(|value| number_in(&value))
            {
                let found = (value, replica.descriptor.id);
                let highest = ledger.entry(change.key).or_insert(found);
                *highest = found.max(*highest);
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
