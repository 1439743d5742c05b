//! Prepares a disaster around a store that has a frozen replica, but not the range that absorbs it.
//!
//! The store goes down, and the merge ends without it. If the merged range is then lost except for its upper keys, the frozen
//! replica has the only copy of the lower ones. A recovery must take these from it, and no others.

use kontiki_shards::{Descriptor, Operation, Span, Steer, StoreId};

use super::clients::inner_bounds;
use super::scene::{AMBUSH, LOOK_AGAIN, Scene};
use crate::observation::Violation;
use crate::shards::clients::operator::steer;
use crate::shards::clients::worker::Worker;

/// The absent store, one for the upper keys, and three that are lost.
pub const STORES_MIN: usize = 5;

pub struct HalfMerge {
    pub store: StoreId,
    pub frozen: Descriptor,
}

/// Begins a suitable merge, and waits until a store has frozen its replica.
pub fn find(scene: &mut Scene<'_, '_>) -> Result<Option<HalfMerge>, Violation> {
    let worker = scene.terminal.worker();
    drop(scene.driver.spawn(merge_across_stores(worker)));
    scene.wait_for(AMBUSH, look)
}

fn look(scene: &Scene<'_, '_>) -> Option<HalfMerge> {
    for (store, replicas) in scene.driver.site.stores.replicas() {
        let ranges = || replicas.iter().map(|replica| &replica.descriptor);
        // With such a replica, the store has the merge itself, or a newer state.
        let has_absorber = |frozen: &Descriptor| {
            let start = &frozen.span.start;
            ranges().any(|other| other.id != frozen.id && (other.span.end == *start || other.span.contains(start)))
        };
        let is_suitable = |range: &&Descriptor| range.frozen && !has_absorber(range) && !inner_bounds(range).is_empty();
        if let Some(frozen) = ranges().find(is_suitable) {
            return Some(HalfMerge { store, frozen: frozen.clone() });
        }
    }
    None
}

/// Merges a range that has a key of the ledger into one that lacks one of its stores.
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

/// Splits the former keys of a frozen range, and returns a candidate that has the upper part but not the lower one.
pub async fn shelter_upper_keys(worker: Worker, frozen: Descriptor, candidates: Vec<StoreId>) -> Option<StoreId> {
    let bound = inner_bounds(&frozen).into_iter().min()?;
    let until = worker.site.spawner.now() + AMBUSH;
    while worker.site.spawner.now() < until {
        worker.site.spawner.sleep(LOOK_AGAIN).await;
        let Ok(ranges) = worker.client.ranges(Span::default()).await else { continue };
        let with_key = |key: &[u8]| ranges.iter().map(|range| &range.descriptor).find(|range| range.span.contains(key));
        let lower = with_key(&frozen.span.start)?;
        let upper = with_key(&bound)?;
        if lower.id == frozen.id {
            continue; // the merge has not ended
        }
        if lower.id == upper.id {
            let _ = worker.client.at_key(&bound, |_| Operation::Split(vec![bound.clone()])).await; // the next look shows the result
            continue;
        }
        let Some(refuge) = candidates.iter().copied().find(|store| !lower.has(*store)) else { continue };
        if upper.voters.contains(&refuge) {
            return Some(refuge);
        }
        let order = Steer::Move { range: upper.id, from: *upper.voters.first()?, to: refuge };
        let _ = steer(&worker, order).await; // the result is in the trace
    }
    None
}
