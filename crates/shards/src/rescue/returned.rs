//! Lets a recovery finish although stores that it has given up are running again.
//!
//! Such a store knows nothing of the recovery. Its replica of a forced range could elect a second leader, so it is removed, once
//! the operator has accepted the loss of its writes. With all its other replicas, the store is a survivor.

use std::collections::BTreeSet;

use kontiki_code_size::CollectTree;

use super::{Survey, Survivor, VERSIONS_SKIPPED};
use crate::api::{Descriptor, RangeId, StoreId};

/// Removes from the surveys of the `returned` stores their replicas of forced ranges, and returns those.
///
/// # Errors
/// The ID of a returned store that has any other replica which the recovery has replaced. That replica may have the only copy of
/// some keys, so the operator must decide about the store.
pub fn take_rivals(surveys: &mut [Survey], returned: &BTreeSet<StoreId>) -> Result<Vec<(StoreId, RangeId)>, StoreId> {
    let survivors: BTreeSet<StoreId> =
        surveys.iter().map(|survey| survey.store).filter(|store| !returned.contains(store)).collect_set();
    let mut rivals = Vec::new();
    for survey in surveys.iter().filter(|survey| returned.contains(&survey.store)) {
        for replica in &survey.replicas {
            let mut others = surveys.iter().filter(|other| !returned.contains(&other.store));
            if others.clone().any(|other| is_forced_over(other, &replica.descriptor)) {
                rivals.push((survey.store, replica.descriptor.id));
            } else if others.any(|other| contradicts(other, survey.store, replica, &survivors)) {
                return Err(survey.store);
            }
        }
    }
    for survey in surveys {
        survey.replicas.retain(|replica| !rivals.contains(&(survey.store, replica.descriptor.id)));
    }
    Ok(rivals)
}

/// The replicas of a survivor that continue without the former voters of their ranges. `old` is not one of those voters if it has
/// joined since.
fn forced_replicas<'s>(survey: &'s Survey, old: &Descriptor) -> impl Iterator<Item = &'s Survivor> {
    survey.forced.iter().filter(|(_, forced)| !forced.is_fitted_at(old.epoch.version)).filter_map(|(range, forced)| {
        let replica = survey.replicas.iter().find(|replica| replica.descriptor.id == *range)?;
        // Otherwise the order was never carried out, and the range regains its quorum with the returned stores.
        let is_carried_out =
            replica.voters[0] == [survey.store] || forced.is_fitted_at(replica.descriptor.epoch.version);
        is_carried_out.then_some(replica)
    })
}

/// Whether a survivor has forced the range of a replica, and has all of its keys.
fn is_forced_over(survivor: &Survey, old: &Descriptor) -> bool {
    forced_replicas(survivor, old).any(|new| new.descriptor.id == old.id && new.descriptor.span.covers(&old.span))
}

/// Whether the recovery has given a replica's keys, or its part in placement, to a replica of a survivor.
fn contradicts(survivor: &Survey, store: StoreId, replica: &Survivor, survivors: &BTreeSet<StoreId>) -> bool {
    let old = &replica.descriptor;
    if old.id == RangeId::PLACEMENT {
        let is_without = |new: &Survivor| new.descriptor.id == old.id && !new.voters[0].contains(&store);
        // Placement is forced only if it has lost its majority, of which any part may be the first to return.
        let kept = replica.voters[0].iter().filter(|voter| survivors.contains(voter)).count();
        return 2 * kept <= replica.voters[0].len() && survivor.replicas.iter().any(is_without);
    }
    let overlaps =
        |new: &&Survivor| new.descriptor.id != RangeId::PLACEMENT && new.descriptor.span.intersect(&old.span).is_some();
    // Only a recovery raises a version by that much. It counts from the versions that the survivors know, which may be older.
    let is_successor = |new: &Survivor| new.descriptor.epoch.version > old.epoch.version + VERSIONS_SKIPPED / 2;
    survivor.replicas.iter().filter(overlaps).any(is_successor)
        || forced_replicas(survivor, old).any(|new| overlaps(&new))
}
