//! Decides whether a store may become, or stay, the standby of a source, and creates the record.

use bytes::Bytes;
use kontiki_kv::standby::{Action, Peer, Phase, Record, Role, Status, TEXT_BYTES_MAX, Takeover};

use super::compare::{Pace, compare};
use super::error::{StandbyError, shown};
use super::etcd::{has_taken_over, has_taken_over_from, is_marked, remove_successor_markers, unmark_source};
use super::fence;
use super::follow::FollowOptions;
use super::pair::Pair;
use super::remote::{Head, Remote};

/// The result of attaching.
pub(super) enum Attached {
    /// The record is that of this replication. Its standby may have been promoted.
    Yes,
    /// The two stores have exchanged their roles since the follower was set up.
    Reversed,
}

pub(super) async fn attach<R: Remote>(pair: &Pair<R>, options: &FollowOptions) -> Result<Attached, StandbyError> {
    if pair.role == Role::SourceOfEtcd {
        let source = pair.status().await?;
        if source.is_empty && source.record.is_none() {
            return Err(StandbyError::Swapped);
        }
    }
    match pair.role {
        Role::Standby => attach_kontiki(pair, options).await,
        Role::SourceOfEtcd if !options.prefix.is_empty() => Err(StandbyError::PrefixForEtcd),
        Role::SourceOfEtcd if !options.etcd_is_isolated => Err(StandbyError::EtcdNotIsolated),
        Role::SourceOfEtcd => attach_etcd(pair).await,
    }
}

async fn attach_kontiki<R: Remote>(pair: &Pair<R>, options: &FollowOptions) -> Result<Attached, StandbyError> {
    let prefix = &options.prefix;
    let target = pair.status().await?;
    let own_fences = fence::raised(&pair.standby).await.map_err(StandbyError::at_standby)?;
    let record = target.record.as_ref();
    let is_promoted = record.is_some_and(|record| record.role == Role::Standby && record.is_promoted());
    if is_promoted && own_fences.is_empty() {
        return Ok(Attached::Yes); // without asking the source, which may be gone
    }
    let head = pair.source_head().await?;
    let source = pair.source_status().await?;
    if source.is_some() && head.cluster_id == target.cluster_id {
        return Err(StandbyError::SameCluster(head.cluster_id));
    }
    let source_record = source.as_ref().and_then(|source| source.record.as_ref());
    if source_record.is_some_and(Record::is_standby) {
        return Err(StandbyError::SourceIsStandby);
    }
    let is_same_peer = record.is_some_and(|record| record.peer.cluster_id == head.cluster_id);
    match record {
        Some(record) if record.is_standby() => {
            if record.prefix != prefix {
                let follows = if record.prefix.is_empty() { "all keys".to_owned() } else { shown(&record.prefix) };
                return Err(StandbyError::OtherPrefix(follows));
            }
            match is_same_peer {
                true if record.difference().is_none() => return Ok(Attached::Yes),
                true => check_again(pair, record, target.revision).await?,
                false => check_new_source(pair, record, &target).await?,
            }
        }
        Some(record) if is_same_peer && record.role == Role::SourceOfEtcd && !record.is_promoted() => {
            return Ok(Attached::Reversed);
        }
        _ if target.is_empty => {}
        _ if own_fences.is_empty() || !prefix.is_empty() => return Err(StandbyError::NotEmpty),
        _ => {
            // A cutover that has drained this store proves that the source continues its history.
            let has_returned_to_etcd = is_same_peer && record.is_some_and(|record| record.role == Role::SourceOfEtcd);
            let has_replaced_it = |record: &Record| {
                matches!(record.phase, Phase::Promoted { takeover: Takeover::Drained, .. })
                    && own_fences.iter().any(|fence| fence.is_of(record.epoch))
            };
            if has_returned_to_etcd {
                unmark_source(pair).await?;
            } else if !source_record.is_some_and(has_replaced_it) {
                check_equal(pair, prefix, target.revision).await?;
            }
        }
    }
    // After the cutover, that marker would look like a forced promotion over this standby.
    let is_over_own_id = !pair.is_import && has_taken_over_from(&pair.source, target.cluster_id).await?;
    if is_over_own_id || options.reverses && has_taken_over(&pair.source).await? {
        return Err(StandbyError::Contested);
    }
    begin(pair, &target, head, prefix).await
}

/// A recorded difference stands until both sides are found equal, for example because an etcd has been seeded again.
async fn check_again<R: Remote>(pair: &Pair<R>, record: &Record, revision: i64) -> Result<(), StandbyError> {
    if record.phase != Phase::Following {
        return StandbyError::check_record(record);
    }
    match check_equal(pair, &record.prefix, revision).await {
        Err(StandbyError::HistoryGone(_) | StandbyError::SourceBehind { .. }) => StandbyError::check_record(record),
        result => result,
    }
}

/// A standby may change to a source with the same history, such as another standby that has been promoted.
async fn check_new_source<R: Remote>(pair: &Pair<R>, record: &Record, target: &Status) -> Result<(), StandbyError> {
    let other = |why| StandbyError::OtherSource(record.peer.endpoints.escape_debug().to_string(), why);
    if record.phase != Phase::Following {
        return Err(other("cannot change its source during a copy or a cutover"));
    }
    match check_equal(pair, &record.prefix, target.revision).await {
        Err(StandbyError::HistoryGone(_)) => Err(other("this source has compacted the standby's revision")),
        Err(StandbyError::Diverged { .. } | StandbyError::SourceBehind { .. }) => {
            Err(other("this source has different data"))
        }
        result => result,
    }
}

async fn attach_etcd<R: Remote>(pair: &Pair<R>) -> Result<Attached, StandbyError> {
    let etcd = pair.standby.head().await.map_err(StandbyError::at_standby)?;
    let source = pair.status().await?;
    if let Some(record) = &source.record {
        if record.role == Role::SourceOfEtcd && record.peer.cluster_id == etcd.cluster_id {
            if !record.is_promoted() {
                if has_taken_over(&pair.standby).await? {
                    return Ok(Attached::Yes); // to seal the source
                }
                match fence::check_no_other(pair, record).await {
                    // The other cutover may still be aborted, so the etcd's leases must be renewed meanwhile.
                    Err(StandbyError::ForeignFence) if is_marked(pair).await? => {}
                    result => result?,
                }
            }
            let is_fenced = !fence::raised(&pair.source).await.map_err(StandbyError::at_source)?.is_empty();
            if record.phase == Phase::Following && record.difference().is_some() {
                check_no_clients(pair).await?;
                check_again(pair, record, etcd.revision).await?;
                return begin(pair, &source, etcd, &Bytes::new()).await;
            }
            if !record.is_promoted() || is_fenced {
                return Ok(Attached::Yes);
            }
        }
        if record.is_standby() {
            return Err(StandbyError::SourceIsStandby);
        }
    }
    check_no_clients(pair).await?;
    check_equal(pair, &Bytes::new(), etcd.revision).await?;
    begin(pair, &source, etcd, &Bytes::new()).await
}

async fn check_no_clients<R: Remote>(pair: &Pair<R>) -> Result<(), StandbyError> {
    fence::clients(pair, &pair.standby).await.map_or(Ok(()), |clients| Err(StandbyError::EtcdHasClients(clients)))
}

/// Checks that the source had the target's keys at the target's revision.
async fn check_equal<R: Remote>(pair: &Pair<R>, prefix: &Bytes, revision: i64) -> Result<(), StandbyError> {
    pair.source_revision_from(revision).await?;
    match compare(pair, prefix, revision, Pace::Full).await {
        Err(error) if error.is_compacted() => Err(StandbyError::HistoryGone(revision)),
        result => result.map(drop),
    }
}

/// `keeper` is the status of the store that gets the record, and `peer` is the other store.
async fn begin<R: Remote>(
    pair: &Pair<R>,
    keeper: &Status,
    peer: Head,
    prefix: &Bytes,
) -> Result<Attached, StandbyError> {
    if !fence::raised(&pair.source).await.map_err(StandbyError::at_source)?.is_empty() {
        return Err(StandbyError::ForeignFence);
    }
    // An import only reads its source once, whatever that is.
    if pair.role == Role::Standby && !pair.is_import {
        fence::check_source_is_primary(pair).await?;
    }
    if keeper.record.as_ref().is_some_and(Record::is_contested) {
        return Err(StandbyError::Contested);
    }
    // Otherwise the marker of an earlier forced promotion would count against this source.
    if pair.role == Role::SourceOfEtcd && has_taken_over(&pair.standby).await? {
        remove_successor_markers(&pair.standby).await?;
    }
    let remote = if pair.role == Role::Standby { &pair.source } else { &pair.standby };
    let endpoints = remote.endpoints().chars().take(TEXT_BYTES_MAX / 4).collect();
    let action = Action::Begin {
        role: pair.role,
        peer: Peer { cluster_id: peer.cluster_id, endpoints, is_import: pair.is_import },
        prefix: prefix.clone(),
        revision: keeper.revision,
        next_epoch: pair.new_epoch(),
    };
    pair.apply(keeper.record.as_ref().map_or(0, |record| record.epoch), action).await?;
    Ok(Attached::Yes)
}
