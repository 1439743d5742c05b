//! Checks that every key has exactly one range, and that the stores have exactly the replicas that they should have.

use std::collections::BTreeMap;

use kontiki_shards::{RangeInfo, ReplicaStatus, StoreId};

/// Number of replicas of each range.
pub const REPLICAS: usize = 3;

/// The replicas of each store that is running.
pub type Replicas = BTreeMap<StoreId, Vec<ReplicaStatus>>;

/// These ranges have every key exactly once.
pub fn covers_all_keys(ranges: &[RangeInfo]) -> Result<(), String> {
    let mut next = Some(&[][..]);
    for range in ranges.iter().map(|range| &range.descriptor) {
        if next != Some(&range.span.start[..]) || range.span.is_empty() {
            return Err(format!("{range:?} does not begin where the range before it ends"));
        }
        next = Some(&range.span.end[..]).filter(|end| !end.is_empty());
    }
    next.map_or(Ok(()), |key| Err(format!("no range has the keys from \"{}\" on", key.escape_ascii())))
}

/// A group has all its voters on running stores.
pub fn is_complete(range: &RangeInfo, stores: &Replicas) -> Result<(), String> {
    let voters = &range.descriptor.voters;
    if voters.len() == REPLICAS && voters.iter().all(|store| stores.contains_key(store)) {
        return Ok(());
    }
    Err(format!("{range:?} does not have {REPLICAS} voters among the stores {:?}", stores.keys()))
}

/// Nothing is under way or left over: placement and all replicas agree, and each range has one leader.
pub fn is_settled(ranges: &[RangeInfo], stores: &Replicas) -> Result<(), String> {
    covers_all_keys(ranges)?;
    let all = || stores.iter().flat_map(|(store, replicas)| replicas.iter().map(move |replica| (*store, replica)));
    for range in ranges {
        let descriptor = &range.descriptor;
        let replicas: Vec<_> = all().filter(|(_, replica)| replica.descriptor.id == descriptor.id).collect();
        let wrong = |what: &str| Err(format!("{what}: placement has {range:?}, and the stores have {replicas:?}"));
        is_complete(range, stores)
            .or_else(|_| wrong("a range does not have its number of voters on running stores"))?;
        if descriptor.frozen || !descriptor.learners.is_empty() {
            return wrong("a range is still being merged or moved");
        }
        if !replicas.iter().map(|(store, _)| store).eq(&descriptor.voters) {
            return wrong("a replica is missing or left over");
        }
        let first = replicas[0].1;
        if replicas.iter().any(|(_, replica)| replica.descriptor != *descriptor || replica.applied != first.applied) {
            return wrong("the replicas do not agree");
        }
        let leaders: Vec<_> = replicas.iter().filter(|(_, replica)| replica.leads).map(|(store, _)| *store).collect();
        if leaders.len() != 1 || range.leader != Some(leaders[0]) {
            return wrong("a range does not have one leader that placement knows");
        }
    }
    match all().find(|(_, replica)| ranges.iter().all(|range| range.descriptor.id != replica.descriptor.id)) {
        Some((store, replica)) => {
            Err(format!("store {store} keeps {replica:?}, but the range does not exist any more"))
        }
        None => Ok(()),
    }
}
