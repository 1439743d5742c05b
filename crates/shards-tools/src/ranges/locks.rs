//! The commands about transactions: `locks`, `unlock` and `gc`.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use kontiki_cli::Failure;
use kontiki_cli::output::table::Table;
use kontiki_cli::progress::Progress;
use kontiki_shards::{Hold, Keyspace, Operation, Response, Scope, Span};
use kontiki_tikv::operator::findings::{count, duration, list as store_list};
use kontiki_tikv::operator::keys::{self, Form};
use kontiki_tikv::operator::locks::{self, Lock};
use kontiki_tikv::operator::{holds, json};
use kontiki_txn::{CheckStatus, LockInfo, Reply, Status, Timestamp, Write, key};
use serde_json::json;

use super::answer::{Answer, cell, time};
use super::args::{KeyFlags, SpanArgs};
use super::cluster::{Cluster, failed, txn_failed};

/// Locks that `unlock` reads at a time.
const PAGE: u32 = 1024;
/// Timestamps may be so many milliseconds ahead of the clocks in a sound cluster: each new leader of placement skips a second.
const AHEAD_MS_MAX: u64 = 30_000;
/// How long `gc` waits for a store that knows the time.
const CLOCK_TIMEOUT: Duration = Duration::from_secs(5);

pub async fn list(cluster: &Cluster, args: &SpanArgs, flags: &KeyFlags) -> Result<Answer, Failure> {
    let keyspaces = &cluster.status.keyspaces;
    let form = flags.keyspace.as_ref().map_or(Ok(Form::encoded()), |name| Form::of_keyspace(keyspaces, name, true));
    let span = flags.span(&form.map_err(Failure::arguments)?, args)?;
    let report = locks::report(&cluster.client, &cluster.status, span, args.limit).await.map_err(failed)?;
    let mut text = if report.locks.is_empty() {
        "Nothing is locked.\n".to_owned()
    } else {
        let titles = ["key", "kind", "transaction", "primary key", "age", "state", "waiting"];
        Table::new(&titles, report.locks.iter().map(|lock| row(lock, keyspaces)).collect()).draw()
    };
    if report.more {
        let _ = writeln!(text, "There are more locks: raise --limit, or start from a later key.");
    }
    if !report.silent.is_empty() {
        let _ = writeln!(
            text,
            "The list of waiting transactions may be incomplete, because these stores did not report theirs: {}.",
            store_list(&report.silent)
        );
    }
    if report.locks.iter().any(|lock| lock.left_ms.is_none()) {
        let _ = writeln!(
            text,
            "An expired lock is resolved by the next client that encounters it, or by `kontiki ranges unlock \
             --expired`."
        );
    }
    Ok(Answer::new(text, json::locks(&report, keyspaces)))
}

fn row(lock: &Lock, keyspaces: &[Keyspace]) -> Vec<String> {
    let left = lock.left_ms.map(|left| format!(", {} left", duration(left))).unwrap_or_default();
    let waiting = match lock.waiters.iter().max_by_key(|(_, millis)| *millis) {
        None => "-".to_owned(),
        Some((start, millis)) if lock.waiters.len() == 1 => format!("{start} for {}", duration(*millis)),
        Some((start, millis)) => format!("{start} for {}, and {} more", duration(*millis), lock.waiters.len() - 1),
    };
    vec![
        cell(keys::name(&lock.info.key, keyspaces)),
        lock.kind().to_owned(),
        lock.info.start.to_string(),
        cell(keys::name(&lock.info.primary, keyspaces)),
        duration(lock.age_ms),
        format!("{}{left}", lock.state()),
        waiting,
    ]
}

/// What [`resolve`] has done for one transaction.
struct Resolved {
    lock: LockInfo,
    removed: u64,
    is_alive: bool,
}

/// Goes through all locks of the cluster, and tries to end the transactions of those that are wanted.
async fn resolve(
    cluster: &Cluster,
    force: bool,
    is_wanted: impl Fn(&LockInfo) -> bool,
) -> Result<Vec<Resolved>, Failure> {
    let progress = Progress::of_steps("Locks scanned:");
    let (mut span, mut all) = (Span::default(), BTreeMap::new());
    loop {
        let page = locks::find(&cluster.client, span.clone(), PAGE).await.map_err(failed)?;
        progress.advance(page.len() as u64);
        let mut transactions: BTreeMap<Timestamp, Vec<LockInfo>> = BTreeMap::new();
        for lock in page.iter().filter(|lock| is_wanted(lock)) {
            transactions.entry(lock.start).or_default().push(lock.clone());
        }
        for (start, locks) in transactions {
            let resolved = all.entry(start).or_insert(Resolved { lock: locks[0].clone(), removed: 0, is_alive: false });
            if !resolved.is_alive && cluster.client.resolve(&locks, force).await.map_err(txn_failed)? {
                resolved.removed += locks.len() as u64;
            } else {
                resolved.is_alive = true;
            }
        }
        match page.last() {
            Some(last) if page.len() == PAGE as usize => span.start = [&last.key[..], &[0]].concat().into(),
            _ => return Ok(all.into_values().collect()),
        }
    }
}

pub async fn unlock(cluster: &Cluster, start: u64, force: bool) -> Result<Answer, Failure> {
    let Some(resolved) = resolve(cluster, force, |lock| lock.start.0 == start).await?.pop() else {
        return Err(Failure::error(format!("transaction {start} has no locks: see `kontiki ranges locks`")));
    };
    if resolved.is_alive {
        let advice =
            if force { "Try again." } else { "Wait until it finishes or expires, or roll it back with --force." };
        return Err(Failure::error(format!("transaction {start} is still alive")).advising(Some(advice.to_owned())));
    }
    let commit = commit_of(cluster, &resolved.lock).await?;
    let outcome = commit.map_or("The transaction did not commit.".to_owned(), |at| {
        format!("The transaction committed at timestamp {at}.")
    });
    let text = format!("Removed {} held by transaction {start}. {outcome}", count(resolved.removed, "lock"));
    let commit = commit.map(|at| at.to_string());
    Ok(Answer::new(text, json!({ "transaction": start.to_string(), "locks": resolved.removed, "commit": commit })))
}

/// The commit of a transaction, as its primary key has it.
async fn commit_of(cluster: &Cluster, lock: &LockInfo) -> Result<Option<Timestamp>, Failure> {
    // The whole history of the key could be too large for a response.
    let check = CheckStatus { primary: lock.primary.clone(), start: lock.start, ..CheckStatus::default() };
    let status = |_: &_| Operation::Write(Write::CheckStatus(check.clone()));
    match cluster.client.at_key(&key::encode(&lock.primary), status).await.map_err(failed)?.1 {
        Response::Txn(Reply::Status(Status::Committed(commit))) => Ok(Some(commit)),
        Response::Txn(_) => Ok(None),
        _ => Err(super::cluster::unexpected()),
    }
}

pub async fn unlock_expired(cluster: &Cluster) -> Result<Answer, Failure> {
    let now = cluster.client.timestamp().await.map_err(failed)?.physical();
    // A lock that looks expired stays if heartbeats have extended the primary lock.
    let mut ended = resolve(cluster, false, |lock| lock.start.physical().saturating_add(lock.ttl) < now).await?;
    ended.retain(|resolved| !resolved.is_alive);
    let locks: u64 = ended.iter().map(|resolved| resolved.removed).sum();
    let text = format!("Removed {} held by {}.", count(locks, "lock"), count(ended.len() as u64, "transaction"));
    Ok(Answer::new(text, json!({ "transactions": ended.len(), "locks": locks })))
}

/// The earliest time of day that a store reports. Stores that have just started need a moment to compare their clocks.
async fn earliest_clock(cluster: &Cluster) -> Option<u64> {
    let began = Instant::now();
    loop {
        let answers = cluster.introductions().await;
        let earliest = answers.into_iter().filter_map(|(_, introduction)| introduction?.time_ms).min();
        if earliest.is_some() || began.elapsed() > CLOCK_TIMEOUT {
            return earliest;
        }
        tokio::time::sleep(CLOCK_TIMEOUT / 50).await;
    }
}

/// The time of the clocks, if the timestamps are ahead of it. If these have jumped lately, versions are younger than they look.
fn clock_behind(clock_ms: Option<u64>, now: Timestamp) -> Result<Option<u64>, Failure> {
    let Some(clock_ms) = clock_ms else {
        let text = "cannot tell which versions are older than --keep, because no store has reported its time";
        let advice = "Make sure that this machine can reach the stores at their advertised addresses. If you know that \
            the cluster's timestamps are not ahead of the real time, pass --by-timestamps.";
        return Err(Failure::error(text).advising(Some(advice.to_owned())));
    };
    Ok((clock_ms.saturating_add(AHEAD_MS_MAX) < now.physical()).then_some(clock_ms))
}

pub async fn collect_garbage(cluster: &Cluster, keep: Duration, by_timestamps: bool) -> Result<Answer, Failure> {
    let now = cluster.client.timestamp().await.map_err(failed)?;
    let behind = if by_timestamps { None } else { clock_behind(earliest_clock(cluster).await, now)? };
    let millis = behind.unwrap_or(now.physical()).saturating_sub(u64::try_from(keep.as_millis()).unwrap_or(u64::MAX));
    let wanted = Timestamp::of_millis(millis);
    let entries = [cluster.settings(holds::span()).await?, cluster.settings(Hold::scoped_span()).await?].concat();
    let safe_point = cluster.client.collect_garbage(holds::allowed(&entries, wanted, now)).await.map_err(txn_failed)?;
    let at = format!("{} ({safe_point})", time(safe_point));
    let policy = cluster.client.policy().await.map_err(failed)?;
    let mut text = match safe_point.cmp(&wanted) {
        Ordering::Greater => format!("The safe point is already at {at} and cannot move backwards."),
        Ordering::Equal => {
            format!("The safe point is at {at}. The stores will remove older versions in the background.")
        }
        Ordering::Less if policy.promised(Scope::All).is_some() || policy.has_keyspace_level_gc(Scope::All) => format!(
            "The cluster-wide safe point advanced only to {at}, because a keyspace or a service keeps versions for \
             longer. `kontiki ranges keyspace list` shows the safe point of each keyspace. If a store cannot compare \
             its clock with another store's, it keeps the old versions of keyspaces with a retention period for the \
             first hour after startup."
        ),
        Ordering::Less => format!("The safe point advanced only to {at}, because a service is holding it back."),
    };
    for (scope, hold) in entries.iter().filter_map(Hold::read_scoped).filter(|(_, hold)| hold.blocks(wanted, now)) {
        let keyspace = cluster.status.keyspaces.iter().find(|keyspace| Scope::Keyspace(keyspace.id) == scope);
        let keys = match keyspace {
            Some(keyspace) => format!(" in keyspace {}", keys::quote(keyspace.name.as_bytes())),
            None if scope == Scope::All => String::new(),
            None => format!(" in keyspace {scope}"),
        };
        let (service, left) = (keys::quote(&hold.service), hold.seconds_left(now).unsigned_abs());
        let until = if hold.expires == i64::MAX {
            "until the hold is removed".to_owned()
        } else {
            format!("for another {}, unless it renews the hold", duration(left.saturating_mul(1_000)))
        };
        text += &format!("\nService {service} holds the safe point at {}{keys} {until}.", time(hold.safe_point));
    }
    if let Some(clocks) = behind {
        text += &format!(
            "\nThe cluster's timestamps are {} ahead of the stores' clocks, so --keep was counted back from wall-clock \
             time. If the timestamps have been ahead for longer than --keep, pass --by-timestamps to count back from \
             the latest timestamp instead.",
            duration(now.physical() - clocks)
        );
    }
    Ok(Answer::new(text, json!({ "safe_point": safe_point.to_string(), "time": time(safe_point) })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_not_trusted_without_a_clock() {
        let now = Timestamp::of_millis(100_000);
        assert!(clock_behind(None, now).is_err());
        assert_eq!(clock_behind(Some(99_000), now).ok(), Some(None));
        assert_eq!(clock_behind(Some(1_000), now).ok(), Some(Some(1_000)));
    }
}
