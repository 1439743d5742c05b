//! Whether the stores have room for a keyspace restore. A store that it fills refuses the writes of all keyspaces.

use kontiki_shards::{ClusterStatus, RangeInfo, Scope, StoreId, StoreLoad, StoreState, StoreStatus};

use super::error::RestoreError;

/// The sizes are estimates, so a tenth of the quota stays free.
pub(super) fn fits(bytes: u64, quota: u64) -> bool {
    bytes <= quota / 10 * 9
}

/// The stores with ranges of a keyspace whose size and quota are unknown. A new leader of placement has no earlier reports.
/// A store that is down takes no part in the restore, so it cannot stop it halfway.
pub(super) fn unreported<'s>(status: &'s ClusterStatus, ranges: &[RangeInfo], keyspace: u32) -> Vec<&'s StoreStatus> {
    let own = ranges_of(keyspace, ranges);
    // A store that has just started has heard of no other one, and takes them all for down.
    let knows_others = status.stores.iter().filter(|store| store.is_up).count() > 1;
    holders(status, &own).filter(|store| (store.is_up || !knows_others) && store.load == StoreLoad::default()).collect()
}

fn ranges_of(keyspace: u32, ranges: &[RangeInfo]) -> Vec<&RangeInfo> {
    let spans = Scope::spans(keyspace);
    ranges.iter().filter(|range| spans.iter().any(|span| span.intersect(&range.descriptor.span).is_some())).collect()
}

/// The balancer moves nothing to a store that is nearly full, so only the present holders count.
fn holders<'s>(status: &'s ClusterStatus, ranges: &[&RangeInfo]) -> impl Iterator<Item = &'s StoreStatus> {
    let serving = status.stores.iter().filter(|store| store.info.state == StoreState::Serving);
    serving.filter(move |store| ranges.iter().any(|range| range.descriptor.has(store.info.id)))
}

/// Refuses to add so many bytes to a keyspace, if a store would then be over its quota.
pub(super) fn check_stores(
    status: &ClusterStatus,
    ranges: &[RangeInfo],
    keyspace: u32,
    added: u64,
) -> Result<(), RestoreError> {
    let own = ranges_of(keyspace, ranges);
    let bytes_on = |store: Option<StoreId>| -> u64 {
        let there = own.iter().filter(|range| store.is_none_or(|store| range.descriptor.has(store)));
        there.map(|range| range.bytes).sum()
    };
    let stores = status.stores.iter().filter(|store| store.info.state == StoreState::Serving).count() as u64;
    for store in holders(status, &own) {
        let Some(quota) = store.load.quota else { continue };
        // New keys land where the keyspace is now, and the balancer then spreads them over all stores.
        let at_first = part(added, bytes_on(Some(store.info.id)), bytes_on(None));
        let when_balanced = part(added, status.replicas.min(stores), stores);
        let needed = store.load.bytes.saturating_add(at_first.max(when_balanced));
        if !fits(needed, quota) {
            return Err(RestoreError::OverStoreQuota { store: store.info.id, needed, quota });
        }
    }
    Ok(())
}

/// `share / whole` of `bytes`, or zero if there is no whole.
fn part(bytes: u64, share: u64, whole: u64) -> u64 {
    assert!(share <= whole, "a share is counted from the same list as its whole");
    (u128::from(bytes) * u128::from(share)).checked_div(whole.into()).unwrap_or(0) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_that_is_up_must_have_reported_its_size() {
        let mut range = RangeInfo::default();
        range.descriptor.voters = vec![StoreId(1), StoreId(2), StoreId(3)];
        let store = |id: u64, is_up: bool, bytes: u64| {
            let mut store = StoreStatus { is_up, ..StoreStatus::default() };
            store.info.id = StoreId(id);
            store.load.bytes = bytes;
            store
        };
        let found = |is_second_up| -> Vec<u64> {
            let stores = vec![store(1, true, 7), store(2, is_second_up, 0), store(3, false, 0)];
            let status = ClusterStatus { stores, ..ClusterStatus::default() };
            unreported(&status, std::slice::from_ref(&range), 1).iter().map(|store| store.info.id.0).collect()
        };
        assert_eq!(found(true), [2]);
        assert_eq!(found(false), [2, 3]);
    }
}
