//! Stops the writes to a source, and finds out whether it still has clients.
//!
//! A whole store is fenced with a CORRUPT alarm, which also stops deletions, compactions and the expiry of leases. That
//! would stop the other customers of a shared etcd, so a prefix has its own kind of fence, in `prefix_fence`.

use std::time::Duration;

use kontiki_kv::standby::{Fence, Record, Request};
use kontiki_kv::{Alarm, Command};

use super::error::StandbyError;
use super::etcd;
use super::pair::Pair;
use super::remote::{Activity, CallError, Remote};
use crate::bug::{self, planted};

/// An etcd without streams has no clients if it receives no request for this long.
const QUIET: Duration = Duration::from_millis(50);

/// The fences on a store.
pub(super) async fn raised(store: &impl Remote) -> Result<Vec<Fence>, CallError> {
    let corrupt = store.alarms().await?.into_iter().filter(|(_, alarm)| *alarm == Alarm::Corrupt);
    Ok(corrupt.filter_map(|(member, _)| Fence::read(member)).collect())
}

pub(super) async fn set(store: &impl Remote, fence: Fence, raise: bool) -> Result<(), CallError> {
    if !raise && store.is_kontiki() {
        match store.standby(&Request::Unseal { member: fence.member() }).await {
            Err(CallError::TooOld(_)) => {} // release 0.1.3 has no seals, and clears the alarm
            lifted => return lifted.map(drop),
        }
    }
    store.write(&Command::Alarm { raise, member: fence.member(), alarm: Alarm::Corrupt }).await.map(drop)
}

/// Fails if the source has become a standby, because fencing it would not stop the writes to the real primary.
pub(super) async fn check_source_is_primary<R: Remote>(pair: &Pair<R>) -> Result<(), StandbyError> {
    match pair.source_status().await? {
        None => etcd::check_source_is_unmarked(pair).await,
        Some(status) if status.record.as_ref().is_some_and(Record::is_standby) => Err(StandbyError::SourceIsStandby),
        Some(_) => Ok(()),
    }
}

/// Fails if the source of a forced promotion responds. `cluster` is its ID, if that is known.
pub(super) async fn check_source_is_gone(source: &impl Remote, cluster: Option<u64>) -> Result<(), StandbyError> {
    match source.sign_of_life(cluster).await {
        Some(sign) if !planted(bug::FORCED_BESIDE_LIVE_SOURCE) => Err(StandbyError::SourceIsAlive(sign)),
        _ => Ok(()),
    }
}

/// Fails if another standby is cutting over, or has done so.
pub(super) async fn check_no_other<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(), StandbyError> {
    let fences = raised(&pair.source).await.map_err(StandbyError::at_source)?;
    if fences.into_iter().all(|fence| record.has_cutover_of(fence)) { Ok(()) } else { Err(StandbyError::ForeignFence) }
}

/// Stops the writes to the source. Can be repeated.
pub(super) async fn raise<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(), StandbyError> {
    assert!(record.prefix.is_empty(), "an alarm would stop the other customers");
    set(&pair.source, Fence::of(record.epoch), true).await.map_err(StandbyError::at_source)?;
    // Of two standbys that raise their fences at the same time, at least one sees the other's.
    check_no_other(pair, record).await
}

/// Lifts the fences of all cutovers in the record. None of them may still be able to lead to a promotion.
///
/// Each cutover has its own fence, so a request of this call that arrives late cannot lift that of a later one.
pub(super) async fn lift<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(), StandbyError> {
    for fence in raised(&pair.source).await.map_err(StandbyError::at_source)? {
        if record.has_cutover_of(fence) {
            set(&pair.source, fence, false).await.map_err(StandbyError::at_source)?;
        }
    }
    Ok(())
}

/// Describes the clients of an etcd, if it has any. The caller must make no other request to it meanwhile.
pub(super) async fn clients<R: Remote>(pair: &Pair<R>, etcd: &R) -> Option<String> {
    let earlier = etcd.activity().await;
    let mut later = earlier.clone();
    if earlier.members > 0 && earlier.streams == 0 && earlier.stalled.is_empty() {
        pair.sleep(QUIET).await;
        later = etcd.activity().await;
    }
    let unknown = (!later.stalled.is_empty()).then(|| format!("{} does not respond", later.stalled.join(", ")));
    clients_between(&earlier, &later).or(unknown)
}

pub(super) fn clients_between(earlier: &Activity, later: &Activity) -> Option<String> {
    // Sums over different members cannot be compared.
    let requests = if earlier.unseen == later.unseen { later.requests.saturating_sub(earlier.requests) } else { 0 };
    let streams = later.streams;
    (streams > 0 || requests > 0)
        .then(|| format!("open watch or keep-alive streams: {streams}, new requests: {requests}"))
}
