//! Marks an etcd as a standby, so that its own former standbys do not take over from it, or as the successor of its source.
//!
//! A marker is a role without permissions. Adding a role creates no revision, and works while the etcd is fenced.

use std::time::Duration;

use kontiki_kv::standby::{Phase, Record, Refusal, Role, Takeover};
use kontiki_kv::{Accounts, AuthCommand, Command};

use super::accounts::change_accounts;
use crate::bug::{self, planted};
use crate::standby::error::StandbyError;
use crate::standby::pair::{Pair, SUCCESSOR_PREFIX};
use crate::standby::remote::{CallError, Remote};

const NAME_PREFIX: &str = "kontiki-standby-of-";
/// How often a follower looks for that marker.
pub(super) const POLL: Duration = Duration::from_millis(500);

/// The cluster ID in a marker with this prefix.
fn cluster_in<'r>(role: &'r str, prefix: &str) -> Option<&'r str> {
    role.strip_prefix(prefix).filter(|id| id.len() == 16 && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// True if this role only marks an etcd. Such a role is not replicated.
#[must_use]
pub fn is_marker(role: &str) -> bool {
    [NAME_PREFIX, SUCCESSOR_PREFIX].iter().any(|prefix| cluster_in(role, prefix).is_some())
}

async fn markers(etcd: &impl Remote, prefix: &str) -> Result<Vec<String>, CallError> {
    let mut names = etcd.role_names().await?;
    names.retain(|name| cluster_in(name, prefix).is_some());
    Ok(names)
}

/// The ID of the etcd's source, and whether the etcd has taken over from it by force.
pub(super) async fn source_of(etcd: &impl Remote) -> Result<Option<(String, bool)>, StandbyError> {
    let names = etcd.role_names().await.map_err(StandbyError::at_standby)?;
    let find = |prefix| names.iter().find_map(|name| cluster_in(name, prefix)).map(str::to_owned);
    Ok(find(SUCCESSOR_PREFIX).map(|id| (id, true)).or_else(|| Some((find(NAME_PREFIX)?, false))))
}

pub(in crate::standby) async fn has_taken_over(etcd: &impl Remote) -> Result<bool, StandbyError> {
    Ok(source_of(etcd).await?.is_some_and(|(_, has_taken_over)| has_taken_over))
}

/// The same, if the etcd's source had this cluster ID.
pub(in crate::standby) async fn has_taken_over_from(etcd: &impl Remote, source: u64) -> Result<bool, StandbyError> {
    Ok(source_of(etcd).await? == Some((format!("{source:016x}"), true)))
}

/// Returns when the etcd has been promoted by force. Never does for a Kontiki standby.
pub(in crate::standby) async fn until_taken_over<R: Remote>(pair: &Pair<R>) {
    if pair.role == Role::Standby {
        return std::future::pending().await;
    }
    while has_taken_over(&pair.standby).await != Ok(true) {
        pair.sleep(POLL).await;
    }
}

pub(super) async fn is_standby(etcd: &impl Remote) -> Result<bool, StandbyError> {
    Ok(!markers(etcd, NAME_PREFIX).await.map_err(StandbyError::at_standby)?.is_empty())
}

pub(super) async fn mark_successor(etcd: &impl Remote, source: &str) -> Result<(), StandbyError> {
    change_accounts(etcd, AuthCommand::RoleAdd { name: format!("{SUCCESSOR_PREFIX}{source}") }).await
}

async fn remove(etcd: &impl Remote, prefix: &str) -> Result<(), StandbyError> {
    for name in markers(etcd, prefix).await.map_err(StandbyError::at_standby)? {
        change_accounts(etcd, AuthCommand::RoleDelete { name }).await?;
    }
    Ok(())
}

pub(super) async fn remove_standby_markers(etcd: &impl Remote) -> Result<(), StandbyError> {
    remove(etcd, NAME_PREFIX).await
}

pub(in crate::standby) async fn remove_successor_markers(etcd: &impl Remote) -> Result<(), StandbyError> {
    remove(etcd, SUCCESSOR_PREFIX).await
}

pub(in crate::standby) fn without_markers(mut accounts: Accounts) -> Accounts {
    accounts.roles.retain(|(name, _)| !is_marker(name));
    accounts
}

/// The marker that names the Kontiki store with the record.
async fn own_marker<R: Remote>(pair: &Pair<R>) -> Result<String, StandbyError> {
    Ok(marker_of(pair.status().await?.cluster_id))
}

fn marker_of(source: u64) -> String {
    format!("{NAME_PREFIX}{source:016x}")
}

pub(in crate::standby) fn marks_in(roles: &[String]) -> Marks {
    let has = |prefix| roles.iter().any(|role| cluster_in(role, prefix).is_some());
    Marks { is_standby: has(NAME_PREFIX), is_successor: has(SUCCESSOR_PREFIX) }
}

/// An etcd has both marks while it is being promoted by force.
pub(in crate::standby) struct Marks {
    pub is_standby: bool,
    pub is_successor: bool,
}

/// Marks the standby, and removes the markers of its earlier sources.
pub(super) async fn mark<R: Remote>(pair: &Pair<R>, epoch: u64) -> Result<(), StandbyError> {
    let own = own_marker(pair).await?;
    let present = markers(&pair.standby, NAME_PREFIX).await.map_err(StandbyError::at_standby)?;
    // In this order, because a forced promotion adds its marker before it removes this one.
    if has_taken_over(&pair.standby).await? {
        return Err(StandbyError::EtcdHasTakenOver);
    }
    if present == [own.as_str()] {
        return Ok(());
    }
    // The marker may be missing because the etcd has just been promoted.
    let record = pair.record().await?;
    if record.epoch != epoch || !matches!(record.phase, Phase::Following | Phase::Fencing) {
        return Err(Refusal::Superseded.into());
    }
    change_accounts(&pair.standby, AuthCommand::RoleAdd { name: own.clone() }).await?;
    for name in present.into_iter().filter(|name| *name != own) {
        change_accounts(&pair.standby, AuthCommand::RoleDelete { name }).await?;
    }
    Ok(())
}

/// False if the etcd has been promoted, or has got another source.
pub(in crate::standby) async fn is_marked<R: Remote>(pair: &Pair<R>) -> Result<bool, StandbyError> {
    let present = markers(&pair.standby, NAME_PREFIX).await.map_err(StandbyError::at_standby)?;
    Ok(present.contains(&own_marker(pair).await?))
}

/// Removes the marker from a standby that has been promoted.
pub(in crate::standby) async fn unmark<R: Remote>(pair: &Pair<R>) -> Result<(), StandbyError> {
    change_accounts(&pair.standby, AuthCommand::RoleDelete { name: own_marker(pair).await? }).await
}

/// Removes the marker that an interrupted return to this etcd has left. The record must show that return.
pub(in crate::standby) async fn unmark_source<R: Remote>(pair: &Pair<R>) -> Result<(), StandbyError> {
    let own = own_marker(pair).await?;
    if !markers(&pair.source, NAME_PREFIX).await.map_err(StandbyError::at_source)?.contains(&own) {
        return Ok(());
    }
    match pair.source.write(&Command::Auth(AuthCommand::RoleDelete { name: own })).await {
        Ok(_) | Err(CallError::AlreadyDone) => Ok(()),
        Err(error) => Err(StandbyError::at_source(error)),
    }
}

/// Fails if the source is a standby, or was one when it was detached.
pub(in crate::standby) async fn check_source_is_unmarked<R: Remote>(pair: &Pair<R>) -> Result<(), StandbyError> {
    let mut present = markers(&pair.source, NAME_PREFIX).await.map_err(StandbyError::at_source)?;
    if planted(bug::OWN_MARKER_IGNORED) {
        let own = own_marker(pair).await?;
        present.retain(|name| *name != own);
    }
    present.first().map_or(Ok(()), |name| Err(StandbyError::EtcdIsStandby(name.escape_debug().to_string())))
}

/// The marker that an export of a store with this record gets. An etcd that is seeded from it can have the ID of the etcd that the
/// store has replaced, whose other standbys must not take over before a follower has marked it.
///
/// A store forgets an etcd that is detached, so the operator can also state that the export `seeds_standby`.
#[must_use]
pub fn marker_for_export(cluster_id: u64, record: Option<&Record>, seeds_standby: bool) -> Option<String> {
    let is_marked = seeds_standby || record.is_some_and(may_have_seeded_etcd);
    (is_marked && !planted(bug::EXPORT_NOT_MARKED)).then(|| marker_of(cluster_id))
}

/// True if the exports of a store with this record are marked.
pub(in crate::standby) fn may_have_seeded_etcd(record: &Record) -> bool {
    match (record.role, record.phase) {
        (Role::SourceOfEtcd, _) => !record.is_promoted(),
        (Role::Standby, Phase::Promoted { takeover, .. }) => {
            takeover != Takeover::Independent && !record.peer.is_import && record.prefix.is_empty()
        }
        (Role::Standby, _) => false,
    }
}
