//! Marks an etcd as a standby, so that its own former standbys do not take over from it.
//!
//! The marker is a role without permissions. Adding a role creates no revision, and works while the etcd is fenced.

use kontiki_kv::standby::{Phase, Refusal};
use kontiki_kv::{Accounts, AuthCommand};

use super::accounts::change_accounts;
use crate::standby::error::StandbyError;
use crate::standby::pair::Pair;
use crate::standby::remote::Remote;

const NAME_PREFIX: &str = "kontiki-standby-of-";

/// True if this role only marks an etcd as a standby. Such a role is not replicated.
#[must_use]
pub fn is_marker(role: &str) -> bool {
    role.strip_prefix(NAME_PREFIX).is_some_and(|id| id.len() == 16 && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

pub(in crate::standby) fn without_markers(mut accounts: Accounts) -> Accounts {
    accounts.roles.retain(|(name, _)| !is_marker(name));
    accounts
}

/// The marker that names the Kontiki store with the record.
async fn own_marker<R: Remote>(pair: &Pair<R>) -> Result<String, StandbyError> {
    Ok(format!("{NAME_PREFIX}{:016x}", pair.status().await?.cluster_id))
}

fn markers_in(accounts: Accounts) -> Vec<String> {
    accounts.roles.into_iter().map(|(name, _)| name).filter(|name| is_marker(name)).collect()
}

/// Marks the standby, and removes the markers of its earlier sources.
pub(super) async fn mark<R: Remote>(pair: &Pair<R>, epoch: u64) -> Result<(), StandbyError> {
    let own = own_marker(pair).await?;
    let present = markers_in(pair.standby.listed_accounts().await.map_err(StandbyError::at_standby)?);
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
    let present = markers_in(pair.standby.listed_accounts().await.map_err(StandbyError::at_standby)?);
    Ok(present.contains(&own_marker(pair).await?))
}

/// Removes the marker from a standby that has been promoted.
pub(in crate::standby) async fn unmark<R: Remote>(pair: &Pair<R>) -> Result<(), StandbyError> {
    change_accounts(&pair.standby, AuthCommand::RoleDelete { name: own_marker(pair).await? }).await
}

/// Fails if the source is the standby of another store. A marker that names this pair's standby is left over from a
/// return to the etcd.
pub(in crate::standby) async fn check_source_is_unmarked<R: Remote>(pair: &Pair<R>) -> Result<(), StandbyError> {
    let present = markers_in(pair.source.listed_accounts().await.map_err(StandbyError::at_source)?);
    if present.is_empty() {
        return Ok(());
    }
    let own = own_marker(pair).await?;
    match present.into_iter().find(|name| *name != own) {
        Some(name) => Err(StandbyError::EtcdIsStandby(name.escape_debug().to_string())),
        None => Ok(()),
    }
}
