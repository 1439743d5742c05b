//! Chooses the stores that a disaster destroys.
//!
//! A recovery is hardest if a survivor was down for a while, so that its replicas are from before splits, merges and moves. Random
//! choices seldom leave such a replica as the only copy of some keys, so these are aimed.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kontiki_shards::{Descriptor, Operation, Span, Steer, StoreId};
use kontiki_txn::key;

use super::clients::ledger_keys;
use super::scene::Scene;
use crate::observation::Violation;
use crate::script::{Action, Target};
use crate::shards::clients::operator::steer;
use crate::shards::clients::worker::Worker;
use crate::swarm::Dice;

/// The longest wait for the right moment.
const AMBUSH: Duration = Duration::from_secs(15);
const LOOK_AGAIN: Duration = Duration::from_millis(200);

/// Returns the victims. They are removed from `others`, and so is one store that is certain to survive.
pub fn choose(scene: &mut Scene<'_, '_>, others: &mut Vec<StoreId>) -> Result<BTreeSet<StoreId>, Violation> {
    let merging = match scene.random.below(4) {
        0 => wait_for(scene, store_with_frozen_replica)?,
        1 => {
            let worker = scene.terminal.worker();
            drop(scene.driver.spawn(merge_across_stores(worker)));
            wait_for(scene, store_with_half_of_a_merge)?
        }
        _ => None,
    };
    let place = others.iter().position(|store| Some(*store) == merging);
    let absent = others.swap_remove(place.unwrap_or_else(|| scene.random.below(others.len() as u64) as usize));
    let mut aimed = None;
    if merging.is_some() || !scene.random.one_in(4) {
        let replicas = scene.driver.site.stores.replicas().remove(&absent).unwrap_or_default();
        let ranges: Vec<Descriptor> = replicas.into_iter().map(|replica| replica.descriptor).collect();
        scene.driver.site.stores.lock().absent = Some(absent);
        scene.driver.cluster.act(&Action::Kill(Target::Member(absent.0)))?;
        scene.pass(500, 8_000)?;
        if !scene.random.one_in(4) {
            aimed = tear_apart(scene, &ranges, others)?;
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

/// A store with a frozen replica that can be torn apart, and without the range that absorbs it. After a disaster, that range may be
/// a new one with a high version, which must not absorb the outdated replica.
fn store_with_half_of_a_merge(scene: &mut Scene<'_, '_>) -> Option<StoreId> {
    for (store, replicas) in scene.driver.site.stores.replicas() {
        let ranges = || replicas.iter().map(|replica| &replica.descriptor);
        let has_previous = |range: &Descriptor| ranges().any(|previous| previous.span.end == range.span.start);
        if ranges().any(|range| range.frozen && !has_previous(range) && !inner_bounds(range).is_empty()) {
            return Some(store);
        }
    }
    None
}

/// Merges a range that can be torn apart into one that lacks one of its stores.
async fn merge_across_stores(worker: Worker) {
    let until = worker.site.spawner.now() + AMBUSH;
    while worker.site.spawner.now() < until {
        worker.site.spawner.sleep(LOOK_AGAIN).await;
        let Ok(ranges) = worker.client.ranges(Span::default()).await else { continue };
        for pair in ranges.windows(2) {
            let previous = &pair[0].descriptor;
            let range = &pair[1].descriptor;
            let is_suitable = range.voters.iter().any(|store| !previous.has(*store)) && !inner_bounds(range).is_empty();
            if is_suitable && worker.client.at_key(&range.span.start, |_| Operation::Merge).await.is_ok() {
                return;
            }
        }
    }
}

/// The keys of the ledger at which a range can be split, in the form of bounds.
fn inner_bounds(range: &Descriptor) -> Vec<Bytes> {
    let bounds = ledger_keys().into_iter().map(|key| Bytes::from(key::encode(&key)));
    bounds.filter(|bound| range.span.contains(bound) && range.span.start != *bound).collect()
}

/// Splits a range of the absent store, and moves one part to a candidate that lacks the other. Returns the candidates that have the
/// other part. If they are lost, the absent store has the only copy of that part, and a survivor has a newer one of its neighbour.
fn tear_apart(
    scene: &mut Scene<'_, '_>,
    ranges: &[Descriptor],
    candidates: &[StoreId],
) -> Result<Option<BTreeSet<StoreId>>, Violation> {
    let has_frozen = ranges.iter().any(|range| range.frozen);
    let eligible = ranges.iter().filter(|range| range.frozen || !has_frozen);
    let bounds: Vec<Bytes> = eligible.flat_map(inner_bounds).collect();
    let Some(bound) = Dice(&mut scene.random).pick(&Vec::from_iter(&bounds)).cloned() else { return Ok(None) };
    let moves_upper = has_frozen != scene.random.one_in(5);
    let worker = scene.terminal.worker();
    let task = scene.driver.spawn(separate(worker, bound, moves_upper, candidates.to_vec()));
    let until = scene.driver.cluster.now() + 2 * AMBUSH;
    Ok(scene.driver.wait(task, until)?.flatten())
}

async fn separate(
    worker: Worker,
    bound: Bytes,
    moves_upper: bool,
    candidates: Vec<StoreId>,
) -> Option<BTreeSet<StoreId>> {
    let until = worker.site.spawner.now() + AMBUSH;
    while worker.site.spawner.now() < until {
        worker.site.spawner.sleep(LOOK_AGAIN).await;
        let Ok(ranges) = worker.client.ranges(Span::default()).await else { continue };
        let Some([lower, upper]) = ranges.windows(2).find(|pair| pair[1].descriptor.span.start == bound) else {
            let _ = worker.client.at_key(&bound, |_| Operation::Split(vec![bound.clone()])).await; // the next look shows the result
            continue;
        };
        let (moved, doomed) = if moves_upper { (upper, lower) } else { (lower, upper) };
        let (moved, doomed) = (&moved.descriptor, &doomed.descriptor);
        let (victims, refuges): (BTreeSet<StoreId>, BTreeSet<StoreId>) =
            candidates.iter().partition(|store| doomed.has(**store));
        if moved.voters.iter().any(|store| refuges.contains(store)) {
            return Some(victims).filter(|victims| !victims.is_empty());
        }
        let order = Steer::Move { range: moved.id, from: *moved.voters.first()?, to: *refuges.first()? };
        let _ = steer(&worker, order).await; // the result is in the trace
    }
    None
}
