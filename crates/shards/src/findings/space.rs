//! What needs attention in the use of space: old versions, and the quotas of keyspaces.

use kontiki_health::runbooks::sharded;

use crate::api::{ClusterStatus, Keyspace, Policy, RangeInfo, StoreId, StoreState};
use crate::findings::{Finding, duration, list};

/// Fewer bytes of old versions are not worth a word.
const OLD_BYTES_MIN: u64 = 16 << 20;

pub(super) fn of(cluster: &ClusterStatus, ranges: &[RangeInfo], policy: &Policy) -> Vec<Finding> {
    let quota = |keyspace: &Keyspace| {
        let (quota, name) = (policy.keyspaces.get(&keyspace.id)?.quota_bytes?, &keyspace.name);
        let (bytes, advice) = (
            Keyspace::bytes(keyspace.id, ranges),
            "Raise the quota with `kontiki ranges keyspace set NAME --quota`, or delete data. Data deleted by \
             transactions remains as old versions; to remove them sooner, shorten the retention period with `kontiki \
             ranges keyspace set NAME --keep`.",
        );
        // This is what a quota is for, so the cluster is healthy.
        let what = if bytes > quota {
            "is over its quota and rejects new data"
        } else {
            "has used more than 90% of its quota"
        };
        (bytes > quota / 10 * 9)
            .then(|| Finding::note(format!("Keyspace {name:?} {what}."), advice).see(sharded::STORE_FULL))
    };
    cluster.keyspaces.iter().filter_map(quota).chain(disagreement(cluster, policy)).collect()
}

fn disagreement(cluster: &ClusterStatus, policy: &Policy) -> Option<Finding> {
    let stores = cluster.stores.iter().map(|store| &store.info).filter(|store| store.state != StoreState::Removed);
    let keep = |store: &StoreId| policy.stores.get(store).and_then(|profile| profile.keep);
    let (counts, ids) = (policy.keep(stores.clone()), stores.map(|store| store.id));
    let (deciding, others): (Vec<StoreId>, Vec<StoreId>) = ids.partition(|store| keep(store) == counts);
    others.first()?;
    let what = match counts {
        Some(keep) => {
            format!(
                "old versions are kept for {}, which is the value on the following stores",
                duration(keep.as_millis() as u64)
            )
        }
        None => "old versions are not garbage-collected. The flag is not set on the following stores".to_owned(),
    };
    Some(
        Finding::note(
            format!("The stores have different values for --gc-keep, so {what}: {}.", list(&deciding)),
            "Set the same --gc-keep on all stores.",
        )
        .see(sharded::GARBAGE_COLLECTION),
    )
}

/// The finding for a cluster with so many bytes in all, and so many of old versions.
pub(crate) fn old_versions(cluster: &ClusterStatus, policy: &Policy, (all, old): (u64, u64)) -> Option<Finding> {
    let advice = match policy.keep(cluster.stores.iter().map(|store| &store.info)) {
        None => "Restart all stores with --gc-keep 24h, or run garbage collection once with `kontiki ranges gc --keep \
            24h`."
            .to_owned(),
        Some(keep) => format!(
            "Old versions are kept for {}, or longer if a keyspace or a service safe point requires it: see `kontiki \
             ranges keyspace list`. If disk space is low, reduce --gc-keep.",
            duration(keep.as_millis() as u64)
        ),
    };
    let what = || {
        format!(
            "Old versions of transactional keys make up about {}% of the data.",
            old.saturating_mul(100) / all.max(1)
        )
    };
    (old > OLD_BYTES_MIN && old > all / 2).then(|| Finding::note(what(), advice).see(sharded::GARBAGE_COLLECTION))
}
