//! Chooses the stores that a disaster destroys.
//!
//! A recovery is hardest if a survivor was down for a while, so that its replicas are from before splits, merges and moves. Random
//! choices seldom leave such a replica as the only copy of some keys, so these are aimed.

use std::collections::BTreeSet;

use bytes::Bytes;
use kontiki_shards::{Descriptor, Operation, Span, Steer, StoreId};

use super::clients::inner_bounds;
use super::half_merge::{self, HalfMerge};
use super::scene::{AMBUSH, LOOK_AGAIN, Scene};
use crate::observation::Violation;
use crate::script::{Action, Target};
use crate::shards::clients::operator::steer;
use crate::shards::clients::worker::Worker;
use crate::swarm::Dice;

/// Returns the victims. They are removed from `others`, and so is one store that is certain to survive.
pub fn choose(scene: &mut Scene<'_, '_>, others: &mut Vec<StoreId>) -> Result<BTreeSet<StoreId>, Violation> {
    if others.len() >= half_merge::STORES_MIN
        && scene.random.one_in(2)
        && let Some(found) = half_merge::find(scene)?
    {
        return strand(scene, others, found);
    }
    let merging = if scene.random.one_in(3) { scene.wait_for(AMBUSH, store_with_frozen_replica)? } else { None };
    let place = others.iter().position(|store| Some(*store) == merging);
    let absent = others.swap_remove(place.unwrap_or_else(|| scene.random.below(others.len() as u64) as usize));
    let mut aimed = None;
    if merging.is_some() || !scene.random.one_in(4) {
        let replicas = scene.driver.site.stores.replicas().remove(&absent).unwrap_or_default();
        let ranges: Vec<Descriptor> = replicas.into_iter().map(|replica| replica.descriptor).collect();
        take_down(scene, absent)?;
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

/// Takes the store down with its half of a merge, and chooses all others but one.
fn strand(
    scene: &mut Scene<'_, '_>,
    others: &mut Vec<StoreId>,
    found: HalfMerge,
) -> Result<BTreeSet<StoreId>, Violation> {
    others.retain(|store| *store != found.store);
    take_down(scene, found.store)?;
    let worker = scene.terminal.worker();
    let task = scene.driver.spawn(half_merge::shelter_upper_keys(worker, found.frozen, others.clone()));
    let until = scene.driver.cluster.now() + 2 * AMBUSH;
    let refuge = scene.driver.wait(task, until)?.flatten().unwrap_or(others[0]);
    Ok(others.extract_if(.., |store| *store != refuge).collect())
}

fn take_down(scene: &mut Scene<'_, '_>, store: StoreId) -> Result<(), Violation> {
    scene.driver.site.stores.lock().absent = Some(store);
    scene.driver.cluster.act(&Action::Kill(Target::Member(store.0)))?;
    scene.pass(500, 8_000)
}

fn store_with_frozen_replica(scene: &Scene<'_, '_>) -> Option<StoreId> {
    let mut stores = scene.driver.site.stores.replicas().into_iter();
    stores.find(|(_, replicas)| replicas.iter().any(|replica| replica.descriptor.frozen)).map(|(store, _)| store)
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
        let moved = &moved.descriptor;
        let doomed = &doomed.descriptor;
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
