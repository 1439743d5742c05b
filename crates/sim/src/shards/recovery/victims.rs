//! Chooses the stores that a disaster destroys.
//!
//! A recovery is hardest if a survivor was down for a while, so that its replicas are from before splits, merges and moves. Random
//! choices seldom leave such a replica as the only copy of some keys, so these are aimed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kontiki_shards::{RangeId, StoreId};

use super::Scene;
use crate::observation::Violation;
use crate::script::{Action, Target};
use crate::swarm::Dice;

/// The longest wait for the right moment.
const AMBUSH: Duration = Duration::from_secs(15);

/// Returns the victims. They are removed from `others`, and so is one store that is certain to survive.
pub fn choose(scene: &mut Scene<'_, '_>, others: &mut Vec<StoreId>) -> Result<BTreeSet<StoreId>, Violation> {
    let merging = if scene.random.one_in(2) { wait_for(scene, store_with_frozen_replica)? } else { None };
    let place = others.iter().position(|store| Some(*store) == merging);
    let absent = others.swap_remove(place.unwrap_or_else(|| scene.random.below(others.len() as u64) as usize));
    let mut aimed = None;
    if merging.is_some() || !scene.random.one_in(4) {
        let replicas = scene.driver.site.stores.replicas().remove(&absent).unwrap_or_default();
        let known: BTreeSet<RangeId> = replicas.iter().map(|replica| replica.descriptor.id).collect();
        scene.driver.site.stores.lock().absent = Some(absent);
        scene.driver.cluster.act(&Action::Kill(Target::Member(absent.0)))?;
        scene.pass(500, 12_000)?;
        if !scene.random.one_in(3) {
            aimed = wait_for(scene, |scene| holders_of_new_range(scene, &known, others))?;
        }
    }
    if let Some(victims) = aimed {
        others.retain(|store| !victims.contains(store));
        return Ok(victims);
    }
    let mut victims = BTreeSet::new();
    for _ in 0..=scene.random.below(others.len() as u64) {
        victims.insert(others.swap_remove(scene.random.below(others.len() as u64) as usize));
    }
    Ok(victims)
}

fn wait_for<T>(
    scene: &mut Scene<'_, '_>,
    find: impl Fn(&mut Scene<'_, '_>) -> Option<T>,
) -> Result<Option<T>, Violation> {
    let until = scene.driver.cluster.now() + AMBUSH;
    while scene.driver.cluster.now() < until {
        if let Some(found) = find(scene) {
            return Ok(Some(found));
        }
        scene.driver.step()?;
    }
    Ok(None)
}

fn store_with_frozen_replica(scene: &mut Scene<'_, '_>) -> Option<StoreId> {
    let mut stores = scene.driver.site.stores.replicas().into_iter();
    stores.find(|(_, replicas)| replicas.iter().any(|replica| replica.descriptor.frozen)).map(|(store, _)| store)
}

/// All stores that have a range which is not among the `known` ones, if another one of the `candidates` is left.
fn holders_of_new_range(
    scene: &mut Scene<'_, '_>,
    known: &BTreeSet<RangeId>,
    candidates: &[StoreId],
) -> Option<BTreeSet<StoreId>> {
    let mut holders: BTreeMap<RangeId, BTreeSet<StoreId>> = BTreeMap::new();
    for (store, replicas) in scene.driver.site.stores.replicas() {
        let new = replicas.iter().map(|replica| replica.descriptor.id).filter(|range| !known.contains(range));
        for range in new.filter(|_| candidates.contains(&store)) {
            holders.entry(range).or_default().insert(store);
        }
    }
    holders.retain(|_, stores| stores.len() < candidates.len());
    let ranges: Vec<RangeId> = holders.keys().copied().collect();
    holders.remove(&Dice(&mut scene.random).pick(&ranges)?)
}
