//! Fences a prefix by revoking the permissions within it. An alarm would stop the other customers of a shared etcd too.
//!
//! A missing permission does not say who has revoked it. So each cutover first adds a *claim*: a role without permissions whose
//! name has the fence and the prefix. Of two standbys that claim overlapping prefixes, at least one sees the other's claim.

use std::time::Duration;

use kontiki_kv::standby::{Fence, Record};
use kontiki_kv::{Accounts, AuthCommand, Command, Permission, ROOT};

use super::error::StandbyError;
use super::pair::Pair;
use super::reads::accounts_of;
use super::remote::{CallError, Remote};
use super::{fence, mirror, scope};

const CLAIM_PREFIX: &str = "kontiki-fence-";
/// The time for a standby that has seen our claim to withdraw its own.
const RIVAL_GIVES_UP: Duration = Duration::from_secs(2);
/// Two standbys that give up claim the prefix again after a random part of this time, so that one of them is first.
const STAGGER_MS_MAX: u64 = 1_000;

fn hexadecimal(prefix: &[u8]) -> String {
    prefix.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn claim_of(record: &Record) -> String {
    format!("{CLAIM_PREFIX}{:016x}-{}", Fence::of(record.epoch).member(), hexadecimal(&record.prefix))
}

/// The fence in a role's name, if the role claims any key with this prefix.
fn fence_in(role: &str, prefix: &[u8]) -> Option<Fence> {
    let (member, claimed) = role.strip_prefix(CLAIM_PREFIX)?.split_once('-')?;
    let own = hexadecimal(prefix);
    let fence = Fence::read(u64::from_str_radix(member, 16).ok()?)?;
    (claimed.starts_with(&own) || own.starts_with(claimed)).then_some(fence)
}

/// The names of the roles that claim keys with a record's prefix.
#[derive(Default)]
struct Claims {
    own: Vec<String>,
    foreign: Vec<String>,
}

async fn claims<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<Claims, StandbyError> {
    let mut claims = Claims::default();
    for role in pair.source.role_names().await.map_err(StandbyError::at_source)? {
        match fence_in(&role, &record.prefix) {
            Some(fence) if record.has_cutover_of(fence) => claims.own.push(role),
            Some(_) => claims.foreign.push(role),
            None => {}
        }
    }
    Ok(claims)
}

async fn change<R: Remote>(pair: &Pair<R>, command: AuthCommand) -> Result<(), StandbyError> {
    match pair.source.write(&Command::Auth(command)).await {
        Ok(_) | Err(CallError::AlreadyDone) => Ok(()),
        Err(error) => Err(StandbyError::at_source(error)),
    }
}

/// What a fence revokes, according to the standby's copy of the roles. That does not change during a cutover.
fn permissions(prefix: &[u8], own: Accounts) -> Vec<(String, Permission)> {
    let mut found = Vec::new();
    // After a promotion, the customer may have added permissions that belong to somebody else in the source.
    for (role, granted) in scope::accounts_of(prefix, own).roles.into_iter().filter(|(role, _)| role != ROOT) {
        found.extend(granted.into_iter().map(|permission| (role.clone(), permission)));
    }
    found
}

async fn own_accounts<R: Remote>(pair: &Pair<R>) -> Result<Accounts, StandbyError> {
    accounts_of(&pair.standby).await.map_err(StandbyError::at_standby)
}

/// Fails if another standby is taking over some of these keys, or has done so.
pub(super) async fn check_no_other<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(), StandbyError> {
    match claims(pair, record).await?.foreign.first() {
        Some(role) => Err(StandbyError::PrefixClaimed(role.escape_debug().to_string())),
        None => Ok(()),
    }
}

/// A claim does not show whether its cutover has finished, so the cutover of a whole store can only warn.
pub(super) async fn warn_of_claims<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(), StandbyError> {
    let roles = claims(pair, record).await?.foreign;
    if !roles.is_empty() {
        pair.warn(format!(
            "the roles {roles:?} show that prefixes have been fenced, and the users of those prefixes will remain \
             locked out on this standby. Finish or abort the cutovers of those prefixes first"
        ));
    }
    Ok(())
}

/// Claims the prefix, and revokes its permissions. Can be repeated.
pub(super) async fn raise<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(), StandbyError> {
    change(pair, AuthCommand::RoleAdd { name: claim_of(record) }).await?;
    check_no_other(pair, record).await?;
    // A cutover of the whole store raises its fence before it checks the roles, so one of the two sees the other.
    fence::check_no_other(pair, record).await?;
    revoke(pair, record).await
}

/// The same after a forced promotion, which no other claim can undo. Fails unless that stops the customer.
pub(super) async fn seal<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(), StandbyError> {
    change(pair, AuthCommand::RoleAdd { name: claim_of(record) }).await?;
    revoke(pair, record).await?;
    let is_fenced = !permissions(&record.prefix, own_accounts(pair).await?).is_empty()
        && pair.source.listed_accounts().await.map_err(StandbyError::at_source)?.enabled
        && !is_open(pair, &record.prefix).await?;
    if is_fenced { Ok(()) } else { Err(StandbyError::PrefixStaysOpen) }
}

async fn revoke<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(), StandbyError> {
    for (role, permission) in permissions(&record.prefix, own_accounts(pair).await?) {
        change(pair, AuthCommand::RoleRevokePermission { role, range: permission.range }).await?;
    }
    Ok(())
}

/// Removes the claims of the record's cutovers. None of them may still be able to lead to a promotion.
pub(super) async fn withdraw<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(), StandbyError> {
    for name in claims(pair, record).await?.own {
        change(pair, AuthCommand::RoleDelete { name }).await?;
    }
    Ok(())
}

/// True if this standby holds the only claim afterwards. An earlier attempt may have withdrawn its own.
async fn claim_alone<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<bool, StandbyError> {
    // A new claim would make a cutover give up that has nothing to fear from this abort.
    if !claims(pair, record).await?.foreign.is_empty() {
        return Ok(false);
    }
    change(pair, AuthCommand::RoleAdd { name: claim_of(record) }).await?;
    Ok(claims(pair, record).await?.foreign.is_empty())
}

/// Grants the permissions again unless another standby claims them, and withdraws the claims.
pub(super) async fn lift<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(), StandbyError> {
    // An import revokes nothing. A permission that its source lacks has been revoked by an operator.
    if record.peer.is_import && claims(pair, record).await?.own.is_empty() {
        return Ok(());
    }
    let revoked = permissions(&record.prefix, own_accounts(pair).await?);
    while !revoked.is_empty() && !claim_alone(pair, record).await? {
        // First, so that two standbys that give up do not wait for each other.
        withdraw(pair, record).await?;
        pair.sleep(RIVAL_GIVES_UP + Duration::from_millis(pair.new_epoch() % STAGGER_MS_MAX)).await;
        // Only a standby without a claim leaves the prefix to another one. So they cannot both do that.
        if let Some(role) = claims(pair, record).await?.foreign.first() {
            pair.warn(format!("the prefix stays fenced, because another standby claims it with the role {role:?}"));
            return Ok(());
        }
    }
    // Until the claim is gone, no other standby revokes what this grants.
    for (role, permission) in revoked {
        change(pair, AuthCommand::RoleGrantPermission { role, permission }).await?;
    }
    withdraw(pair, record).await
}

/// True if the source grants a permission within the prefix.
async fn is_open<R: Remote>(pair: &Pair<R>, prefix: &[u8]) -> Result<bool, StandbyError> {
    let accounts = pair.source.listed_accounts().await.map_err(StandbyError::at_source)?;
    Ok(scope::has_permissions(&scope::accounts_of(prefix, accounts)))
}

/// Whether the source's accounts would give the standby its `own` ones, were it not for the fence.
fn are_same(prefix: &[u8], own: &Accounts, all: Accounts) -> bool {
    let present = scope::accounts_of(prefix, scope::with_permissions_of(own, all));
    present.enabled == own.enabled && present.users == own.users && present.roles == own.roles
}

fn without_passwords(mut accounts: Accounts) -> Accounts {
    accounts.users.iter_mut().for_each(|(_, password, _)| *password = None);
    accounts
}

/// Fails if anything but the fence has changed the users and roles of the prefix since the standby has copied them.
pub(super) async fn check_accounts<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(), StandbyError> {
    let prefix = &record.prefix;
    let own = own_accounts(pair).await?;
    let listed = without_passwords(pair.source.listed_accounts().await.map_err(StandbyError::at_source)?);
    let is_open = scope::has_permissions(&scope::accounts_of(prefix, listed.clone()));
    if is_open || !are_same(prefix, &without_passwords(own.clone()), listed) {
        return Err(StandbyError::AccountsChanged);
    }
    // This saves a snapshot, which is the only way to read the password hashes of an etcd.
    let changes = 1 + permissions(prefix, own.clone()).len() as u64;
    let mark = mirror::accounts_mark(pair).await?;
    if record.accounts_mark.is_some_and(|copied| mirror::mark_after(copied, changes) == mark) {
        return Ok(());
    }
    let all = accounts_of(&pair.source).await.map_err(StandbyError::at_source)?;
    if are_same(prefix, &own, all) { Ok(()) } else { Err(StandbyError::AccountsChanged) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_concerns_the_prefixes_that_share_a_key_with_its_own() {
        let fence = Fence::of(7 << 32);
        let role = format!("{CLAIM_PREFIX}{:016x}-{}", fence.member(), hexadecimal(b"/a/"));
        let concerns = |prefix: &str| fence_in(&role, prefix.as_bytes()) == Some(fence);
        assert_eq!(["/a/", "/a", "/a/b", "/b/", "/ab"].map(concerns), [true, true, true, false, false]);
        assert_eq!(fence_in("kontiki-fence-keeper", b"/a/"), None);
    }
}
