//! The last steps of a run, when the faults have ended and the clients rest. Each is repeated until it succeeds, and returns
//! what is still missing otherwise.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_shards::{Level, Placement, RangeInfo, Request, Response, Span, Steer, StoreId, TxnOptions, Warning};

use super::checks::isolation::Lists;
use super::checks::keys::KEYS;
use super::checks::layout;
use super::clients::operator::steer;
use super::clients::worker::Worker;
use super::clients::{bank, lists, raw};
use super::watch::compare_rows;

/// Placement and all ranges have their number of voters on running stores.
pub async fn replicate(worker: Arc<Worker>) -> Result<(), String> {
    let ranges = worker.client.ranges(Span::default()).await.map_err(|error| error.to_string())?;
    let status = worker.client.call(Request::Placement(Placement::Cluster)).await;
    let Ok(Response::Cluster(status)) = status else { return Err(format!("the status is {status:?}")) };
    let stores = worker.site.stores.replicas();
    ranges.iter().chain([&status.placement]).try_for_each(|range| layout::is_complete(range, &stores))
}

/// Takes back what the operator has ordered, so that there are enough stores for all replicas.
pub async fn let_all_serve(worker: Arc<Worker>) -> Result<(), String> {
    let stores = (1..=worker.site.habits.stores).map(StoreId);
    for order in stores.map(Steer::Undrain).chain([Steer::Balance(true)]) {
        steer(&worker, order.clone()).await.map_err(|error| format!("{order:?} fails: {error}"))?;
    }
    Ok(())
}

/// Reads everything that clients have written, and returns the lists.
pub async fn read_everything(worker: Arc<Worker>) -> Result<Lists, String> {
    let keys = worker.client.raw(worker.site.habits.space);
    if !raw::scan(&worker, &keys, 0, KEYS, u32::MAX).await {
        return Err("the raw keys cannot be read".to_owned());
    }
    if !bank::audit(&worker, TxnOptions::default(), true).await {
        return Err("the accounts cannot be read".to_owned());
    }
    lists::read_all(&worker).await.ok_or_else(|| "the lists cannot be read".to_owned())
}

/// No lock is left, if those that have expired are resolved as any client would do it.
pub async fn resolve_locks(worker: Arc<Worker>) -> Result<(), String> {
    let locks = worker.client.locks(Span::default(), u32::MAX).await.map_err(|error| error.to_string())?;
    if locks.is_empty() {
        return Ok(());
    }
    worker.site.reach("shards: lock left over");
    let result = worker.client.resolve(&locks, false).await;
    Err(format!("resolving {locks:?} gives {result:?} at {:?}", worker.client.timestamp().await))
}

/// Placement and the stores agree about everything, all replicas of a range have the same rows, and no disk is full or
/// has damage that is not repaired.
pub async fn settle(worker: Arc<Worker>) -> Result<(), String> {
    replicate(worker.clone()).await?;
    let ranges = worker.client.ranges(Span::default()).await.map_err(|error| error.to_string())?;
    let stores = worker.site.stores.replicas();
    layout::is_settled(&ranges, &stores)?;
    ranges.iter().try_for_each(|range| is_spread(&worker, range))?;
    compare_rows(&worker.site, &stores)?;
    let warnings = stores.keys().filter_map(|id| worker.site.stores.get(*id)).flat_map(|store| store.warnings());
    let mut about_disks = warnings.filter(|it| matches!(it, Warning::DiskFull { .. } | Warning::RowsDamaged { .. }));
    about_disks.next().map_or(Ok(()), |warning| Err(warning.what()))
}

/// The voters of a range are in as many zones as have a running store.
pub fn is_spread(worker: &Worker, range: &RangeInfo) -> Result<(), String> {
    let zone = |store: &StoreId| worker.site.habits.labels(*store).get(Level::Zone).map(str::to_owned);
    let all: BTreeSet<_> = worker.site.stores.lock().running.keys().map(zone).collect();
    let used: BTreeSet<_> = range.descriptor.voters.iter().map(zone).collect();
    if used == all { Ok(()) } else { Err(format!("{range:?} is only in the zones {used:?}")) }
}

/// The dead store can be removed from the cluster, if there is one.
pub async fn remove_dead_store(worker: Arc<Worker>) -> Result<(), String> {
    let Some(dead) = worker.site.stores.lock().dead else { return Ok(()) };
    let drained = steer(&worker, Steer::Drain(dead)).await;
    let removed = steer(&worker, Steer::Remove(dead)).await;
    removed.map_err(|error| format!("draining store {dead} gives {drained:?}, and removing it fails: {error}"))?;
    worker.site.reach("shards: dead store removed");
    Ok(())
}

/// Counts the marks that only the stores know.
pub async fn count(worker: Arc<Worker>) -> Result<(), String> {
    for store in (1..=worker.site.habits.stores).map(StoreId) {
        let Ok(Response::Counters(counters)) = worker.client.call_store(store, Request::Counters).await else {
            continue;
        };
        let marks = [
            (counters.snapshots, "shards: snapshot installed"),
            (counters.removals, "shards: replica removed"),
            (counters.lock_waits, "shards: lock waited for"),
            (counters.collected, "shards: garbage collected"),
            (
                worker.site.stores.get(store).map_or(0, |store| store.resolved_reads()),
                "shards: past read without the leader",
            ),
        ];
        marks.into_iter().filter(|(count, _)| *count > 0).for_each(|(_, mark)| worker.site.reach(mark));
    }
    Ok(())
}
