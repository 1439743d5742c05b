//! Seals the former source of a standby that was promoted by force.
//!
//! Nothing can stop a store that cannot be reached. So the promotion records that the seal is owed, and the follower keeps
//! trying until it has succeeded, or the operator declares the source gone.

use std::time::Duration;

use kontiki_kv::standby::{Action, Fence, Phase, Record, Refusal, Request, Response, Role, StandbyCommand};

use super::error::StandbyError;
use super::pair::{Pair, check_peer, unexpected};
use super::remote::Remote;
use super::reports::{Progress, Task};
use super::{etcd, fence, prefix_fence};
use crate::bug::{self, planted};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Makes one attempt for a Kontiki standby with this record.
pub(super) async fn source_of_kontiki<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(), StandbyError> {
    check_peer(pair, record).await?;
    let needs_seal = !has_joined(pair).await?;
    if needs_seal {
        fence::check_source_is_primary(pair).await?;
        raise(pair, record).await?;
    }
    if record.is_contested() {
        pair.apply(record.epoch, Action::Settle).await?;
    }
    pair.say(if needs_seal { "the former source is fenced now" } else { "the former source has been replaced" });
    Ok(())
}

/// True if the source has been rebuilt as a standby of the promoted store, and may even have taken over from it again.
async fn has_joined<R: Remote>(pair: &Pair<R>) -> Result<bool, StandbyError> {
    let own_id = pair.status().await?.cluster_id;
    let record = pair.source_status().await?.and_then(|status| status.record);
    let record = record.filter(|record| record.role == Role::Standby && record.peer.cluster_id == own_id);
    // After the source's record, which shows a promotion only once this store has been fenced.
    let own_fences = fence::raised(&pair.standby).await.map_err(StandbyError::at_standby)?;
    match record {
        Some(record) if record.is_standby() || own_fences.iter().any(|fence| fence.is_of(record.epoch)) => Ok(true),
        _ if own_fences.is_empty() => Ok(false),
        // A store that is being replaced itself does not know who the primary is.
        _ => Err(StandbyError::NotStandby),
    }
}

async fn raise<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(), StandbyError> {
    if record.prefix.is_empty() {
        let seal = Fence::of(record.epoch).stopping_reads();
        return fence::set(&pair.source, seal, true).await.map_err(StandbyError::at_source);
    }
    prefix_fence::seal(pair, record).await
}

/// Makes one attempt for an etcd that has taken over.
pub(super) async fn source_of_etcd<R: Remote>(pair: &Pair<R>) -> Result<(), StandbyError> {
    // The forced promotion may have been interrupted.
    etcd::finish_forced_promotion(&pair.standby, &*pair.clock).await?;
    let etcd = pair.standby.head().await.map_err(StandbyError::at_standby)?;
    let is_of_etcd = |record: &Record| record.role == Role::SourceOfEtcd && record.peer.cluster_id == etcd.cluster_id;
    let status = pair.status().await?;
    // The record does not know an etcd that was seeded from an export, unless a follower has run since. The marker is read after
    // the record, because no standby is set up while its source has such a marker.
    let is_named =
        etcd::has_taken_over_from(&pair.standby, status.cluster_id).await? && !planted(bug::SEEDED_ETCD_IGNORED);
    let is_replaced =
        |record: &Record| is_of_etcd(record) && !record.is_promoted() || is_named && etcd::may_have_seeded_etcd(record);
    if let Some(record) = status.record.filter(is_replaced) {
        // An abort could lift the fences of the record's own cutovers.
        let fences = fence::raised(&pair.source).await.map_err(StandbyError::at_source)?;
        if !fences.into_iter().any(|fence| fence.stops_reads && !record.has_cutover_of(fence)) {
            let seal = match record.role {
                Role::SourceOfEtcd => Fence::of(pair.new_epoch()).stopping_reads(),
                Role::Standby => for_seeded_etcd(&record),
            };
            fence::set(&pair.source, seal, true).await.map_err(StandbyError::at_source)?;
        }
        if record.role == Role::SourceOfEtcd {
            forget_etcd(&pair.source, &record).await?;
        }
        pair.say("etcd has been promoted by force; its former source is fenced now");
    } else if fence::raised(&pair.source).await.map_err(StandbyError::at_source)?.is_empty() {
        // This may not be the source that the etcd is waiting for.
        return Err(StandbyError::NotStandby);
    }
    etcd::remove_successor_markers(&pair.standby).await
}

/// The record of a promoted store cannot be removed. So this seal, unlike that of a cutover, tells proxies that an etcd is the successor.
pub(super) fn for_seeded_etcd(record: &Record) -> Fence {
    Fence::of(!record.epoch).stopping_reads()
}

/// Whether the standby has been promoted by force, and its source has yet to be sealed.
pub(super) async fn is_owed<R: Remote>(pair: &Pair<R>) -> Result<bool, StandbyError> {
    match pair.role {
        Role::SourceOfEtcd => etcd::has_taken_over(&pair.standby).await,
        Role::Standby => Ok(pair.status().await?.record.is_some_and(|record| record.is_contested())),
    }
}

/// Returns when the seal is no longer owed.
pub(super) async fn keep_trying<R: Remote>(pair: &Pair<R>, progress: &Progress) {
    progress.forget_troubles();
    let attempt = async || match pair.role {
        Role::SourceOfEtcd if etcd::has_taken_over(&pair.standby).await? => source_of_etcd(pair).await,
        Role::SourceOfEtcd => Ok(()),
        Role::Standby => match pair.status().await?.record.filter(Record::is_contested) {
            Some(record) => source_of_kontiki(pair, &record).await,
            None => Ok(()),
        },
    };
    while let Err(error) = attempt().await {
        if error != StandbyError::Refused(Refusal::Superseded) {
            let trouble = format!("cannot fence the former source, which may accept writes: {error}; retrying");
            progress.note(pair, Task::Source, Some(trouble));
        }
        pair.sleep(RETRY_PAUSE).await;
    }
}

/// Removes the record of an etcd standby from its source, even during a cutover. The fences stay.
pub(super) async fn forget_etcd(source: &impl Remote, record: &Record) -> Result<(), StandbyError> {
    let abort = [Action::Abort, Action::Resume].into_iter().filter(|_| record.phase != Phase::Following);
    for action in abort.chain([Action::Forget]) {
        let request = Request::Apply(StandbyCommand { epoch: record.epoch, action });
        match source.standby(&request).await.map_err(StandbyError::at_source)? {
            Response::Apply(result) => result?,
            _ => return Err(StandbyError::at_source(unexpected())),
        }
    }
    Ok(())
}
