//! Copies what has no revisions, and so appears in no watch: leases, users and roles, and compactions.

use std::collections::BTreeMap;

use kontiki_code_size::CollectTree;
use kontiki_kv::standby::{Action, Record, Role, UNKNOWN_TTL};
use kontiki_kv::{Accounts, Command, KeyRange, RangeRequest};
use sha2::{Digest, Sha256};

use super::error::StandbyError;
use super::pair::{Pair, leases_of};
use super::reads::{Ask, accounts_of, granted_ttls};
use super::remote::{CallError, Remote};
use super::{etcd, scope};

/// The number of leases in one command.
const LEASES_PER_COMMAND: usize = 8_192;

/// Gives the standby the source's leases.
pub(super) async fn leases<R: Remote>(pair: &Pair<R>, record: &Record, ask: Ask) -> Result<(), StandbyError> {
    if pair.role == Role::SourceOfEtcd {
        return etcd::mirror_leases(pair, ask).await;
    }
    // The standby is read first, so the source's list has every lease of it that has not ended.
    let own = leases_of(&pair.standby).await.map_err(StandbyError::at_standby)?;
    let wanted = match leases_of(&pair.source).await {
        Err(CallError::Unsupported) => leases_of_etcd(&pair.source, &record.prefix, &own, ask).await,
        leases => leases,
    };
    change_leases(pair, record.epoch, &record.prefix, &own, &wanted.map_err(StandbyError::at_source)?).await
}

async fn leases_of_etcd(
    etcd: &impl Remote,
    prefix: &[u8],
    own: &BTreeMap<i64, i64>,
    ask: Ask,
) -> Result<BTreeMap<i64, i64>, CallError> {
    let mut ids = etcd.lease_ids().await?;
    ids.retain(|id| prefix.is_empty() || own.contains_key(id));
    let asks_all = ask.includes_known(ids.len());
    let mut leases: BTreeMap<i64, i64> = ids.iter().map(|id| (*id, *own.get(id).unwrap_or(&UNKNOWN_TTL))).collect_map();
    ids.retain(|id| asks_all || leases[id] == UNKNOWN_TTL);
    for (id, ttl) in granted_ttls(etcd, &ids).await? {
        if ttl > 0 {
            leases.insert(id, ttl);
        } else if !own.contains_key(&id) {
            leases.remove(&id); // it has ended since it was listed
        }
    }
    Ok(leases)
}

/// Gives a Kontiki standby the leases of a snapshot.
pub(super) async fn set_leases<R: Remote>(
    pair: &Pair<R>,
    epoch: u64,
    prefix: &[u8],
    wanted: &BTreeMap<i64, i64>,
) -> Result<(), StandbyError> {
    let own = leases_of(&pair.standby).await.map_err(StandbyError::at_standby)?;
    change_leases(pair, epoch, prefix, &own, wanted).await
}

async fn change_leases<R: Remote>(
    pair: &Pair<R>,
    epoch: u64,
    prefix: &[u8],
    own: &BTreeMap<i64, i64>,
    wanted: &BTreeMap<i64, i64>,
) -> Result<(), StandbyError> {
    // A lease belongs to a prefix only once a key has been attached to it, and that key has created it at the standby.
    let is_due = |(id, ttl): &(i64, i64)| own.get(id).map_or(prefix.is_empty(), |known| known != ttl);
    let granted: Vec<(i64, i64)> = wanted.iter().map(|(id, ttl)| (*id, *ttl)).filter(is_due).collect();
    let ended: Vec<i64> = own.keys().copied().filter(|id| !wanted.contains_key(id)).collect();
    for granted in granted.chunks(LEASES_PER_COMMAND) {
        pair.apply(epoch, Action::Leases { granted: granted.to_vec(), ended: Vec::new() }).await?;
    }
    for ended in ended.chunks(LEASES_PER_COMMAND) {
        pair.apply(epoch, Action::Leases { granted: Vec::new(), ended: ended.to_vec() }).await?;
    }
    Ok(())
}

/// A number that changes with the source's users and roles. With etcd 3.4, it misses changes of passwords.
pub(super) async fn accounts_mark<R: Remote>(pair: &Pair<R>) -> Result<u64, StandbyError> {
    if let Some((enabled, revision)) = pair.source.auth_status().await.map_err(StandbyError::at_source)? {
        return Ok(revision << 1 | u64::from(enabled));
    }
    let mut hash = Sha256::new();
    for command in pair.source.listed_accounts().await.map_err(StandbyError::at_source)?.commands() {
        hash.update(Command::Auth(command).encode());
    }
    Ok(u64::from_be_bytes(*hash.finalize().first_chunk().expect("a digest has 32 bytes")))
}

/// The mark after this many changes of users and roles, if the source counts them.
pub(super) fn mark_after(mark: u64, changes: u64) -> u64 {
    mark.wrapping_add(changes << 1)
}

/// What the record has in place of a mark while the prefix is fenced. It tells later rounds about the fence, so that they
/// need not download the source's users again.
fn fenced_mark(mark: u64) -> u64 {
    !mark
}

/// The part of the source's users and roles that the standby gets, and the mark to store with them.
///
/// A source without any permission within the prefix may have been fenced by another standby, or by a late request of an
/// aborted cutover. That cannot be told from an operator's change. So the standby keeps its permissions, which may be
/// the last copy, and takes all other changes.
pub(super) async fn accounts_for_standby<R: Remote>(
    pair: &Pair<R>,
    prefix: &[u8],
    all: Accounts,
    mark: u64,
) -> Result<(Accounts, u64), StandbyError> {
    let all = etcd::without_markers(all);
    let wanted = scope::accounts_of(prefix, all.clone());
    if prefix.is_empty() || pair.is_import || scope::has_permissions(&wanted) {
        return Ok((wanted, mark));
    }
    let own = accounts_of(&pair.standby).await.map_err(StandbyError::at_standby)?;
    let kept = scope::accounts_of(prefix, scope::with_permissions_of(&own, all));
    // No fence deletes a role, so nothing is kept once the operator has deleted them.
    let mark = if scope::has_permissions(&kept) { fenced_mark(mark) } else { mark };
    Ok((kept, mark))
}

/// Gives the standby the source's users and roles, unless `known` is their mark.
pub(super) async fn accounts<R: Remote>(
    pair: &Pair<R>,
    record: &Record,
    known: Option<u64>,
) -> Result<(), StandbyError> {
    let mark = accounts_mark(pair).await?;
    if known == Some(mark) {
        return Ok(());
    }
    if known == Some(fenced_mark(mark)) {
        return Err(StandbyError::PrefixIsFenced);
    }
    let all = accounts_of(&pair.source).await.map_err(StandbyError::at_source)?;
    let (wanted, stored_mark) = accounts_for_standby(pair, &record.prefix, all, mark).await?;
    let accounts = match pair.role {
        Role::Standby => Some(wanted),
        Role::SourceOfEtcd => etcd::set_accounts(&pair.standby, &wanted).await.map(|()| None)?,
    };
    pair.apply(record.epoch, Action::Accounts { accounts, mark: stored_mark }).await?;
    if stored_mark == mark { Ok(()) } else { Err(StandbyError::PrefixIsFenced) }
}

/// True if the source has users, and its mark misses changes of their passwords.
pub(super) async fn hides_password_changes<R: Remote>(pair: &Pair<R>) -> Result<bool, StandbyError> {
    if pair.source.auth_status().await.map_err(StandbyError::at_source)?.is_some() {
        return Ok(false);
    }
    Ok(!pair.source.listed_accounts().await.map_err(StandbyError::at_source)?.users.is_empty())
}

/// Compacts the standby as far as the source has been compacted. `known` is the result of the last call, or 1.
pub(super) async fn compaction<R: Remote>(pair: &Pair<R>, epoch: u64, known: i64) -> Result<i64, StandbyError> {
    let compacted = match pair.source_status().await? {
        Some(status) => status.compacted,
        None => compacted_revision(&pair.source, known).await.map_err(StandbyError::at_source)?,
    };
    if compacted <= known || compacted > pair.state().await?.revision {
        return Ok(known);
    }
    match pair.role {
        Role::Standby => pair.apply(epoch, Action::Compact { revision: compacted }).await?,
        Role::SourceOfEtcd => match pair.standby.write(&Command::Compact { revision: compacted }).await {
            Ok(_) | Err(CallError::Compacted) => {}
            Err(error) => return Err(StandbyError::at_standby(error)),
        },
    }
    Ok(compacted)
}

/// etcd has no call that returns its compacted revision, so this searches for the first revision that can be read.
async fn compacted_revision(etcd: &impl Remote, known: i64) -> Result<i64, CallError> {
    let is_readable = async |revision: i64| {
        let range = KeyRange { key: "\0".into(), ..KeyRange::default() };
        match etcd.range(&RangeRequest { range, revision, count_only: true, ..RangeRequest::default() }).await {
            Ok(_) => Ok(true),
            Err(CallError::Compacted) => Ok(false),
            Err(error) => Err(error),
        }
    };
    if is_readable(known).await? {
        return Ok(known);
    }
    let mut gone = known;
    let mut readable = etcd.head().await?.revision;
    while readable - gone > 1 {
        let middle = gone + (readable - gone) / 2;
        if is_readable(middle).await? {
            readable = middle;
        } else {
            gone = middle;
        }
    }
    Ok(readable)
}
