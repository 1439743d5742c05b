//! Keeps locks from holding back resolved timestamps, and with them all feeds and backups.
//!
//! Otherwise only a reader of the locked keys would end a transaction whose client has died, and a transaction that lives for an
//! hour would stop the feeds for an hour. So the leader of a range asks the primary key of each old lock:
//!
//! - A transaction that is decided or has expired is finished.
//! - A living transaction is made to commit later, and the range can then be resolved up to that bound.
//! - A transaction that can be neither is given some time. That is an asynchronous commit, or one whose primary key has no lock
//!   yet. Both take a living client milliseconds, so they are then finished whatever their time to live.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kontiki_txn::{Kind, LockInfo, Read, Reply, Timestamp};

use crate::api::Span;
use crate::bug::{self, planted};
use crate::client::{Client, Progress, TxnError};
use crate::jobs::Job;
use crate::serve::blockers::Blocker;
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;
use crate::shared::PendingRanges;

/// A lock that holds a feed back by this many milliseconds may belong to a client that has died.
pub const STUCK_MS: u64 = 1_000;
/// How long a transaction that cannot be made to commit later may hold a feed back.
const GRACE: Duration = Duration::from_secs(30);
/// What is known about a transaction is forgotten when none of its locks has been in the way for this long.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

pub async fn run(core: &Core, client: &Client, stuck: &PendingRanges) {
    loop {
        core.jobs.round(Job::Blockers);
        core.pause(core.settings.report_interval).await;
        let now = core.now();
        core.blockers.lock().retain(|_, blocker| now < blocker.last_seen + FORGOTTEN_AFTER);
        for context in stuck.take().into_iter().filter_map(|id| core.own_context(&core.replica(id)?)) {
            if let Err(error) = unblock(core, client, &context).await {
                tracing::debug!(
                    range = context.replica.id.0,
                    %error,
                    "cannot resolve the locks that are blocking a change feed"
                );
            }
            // The locks may be the same, but more is known about them.
            context.replica.state().resolved_by_locks = None;
        }
    }
}

/// Visits all old locks of a range. Any number of harmless ones can come before the one that matters.
async fn unblock(core: &Core, client: &Client, context: &RequestContext) -> Result<(), TxnError> {
    let now = client.timestamp().await?;
    let until = Timestamp::of_millis(now.physical().saturating_sub(STUCK_MS));
    let mut asked: BTreeMap<Timestamp, Progress> = BTreeMap::new();
    let mut start = Bytes::new();
    loop {
        let read = Read::Locks { start, end: Bytes::new(), until, limit: core.thresholds.scanned_locks };
        let page = kontiki_txn::read(&core.rows(context, |_| ())?.0, &read, Timestamp::ZERO);
        let Reply::Locks(locks) = page.map_err(|fault| core.fail(fault))? else { return Ok(()) };
        let Some(last) = locks.last() else { return Ok(()) };
        start = Span::only(&last.key).end;

        let mut by_transaction: BTreeMap<Timestamp, Vec<LockInfo>> = BTreeMap::new();
        for lock in locks.into_iter().filter(|lock| matches!(lock.kind, Kind::Put | Kind::Delete)) {
            by_transaction.entry(lock.start).or_default().push(lock);
        }
        for (transaction, locks) in by_transaction {
            let progress = match asked.get(&transaction) {
                Some(progress) => *progress,
                None => ask(core, client, &locks[0], now).await,
            };
            asked.insert(transaction, progress);
            if let Progress::Ended(commit) = progress {
                let keys: Vec<Bytes> = locks.into_iter().map(|lock| lock.key).collect();
                client.apply_fate(&keys, transaction, commit).await?;
            }
        }
        if planted(bug::ONLY_FIRST_LOCKS_CLEARED) {
            return Ok(());
        }
    }
}

/// Asks the primary key about a transaction, and remembers the answer.
async fn ask(core: &Core, client: &Client, blocking: &LockInfo, now: Timestamp) -> Progress {
    let first = Blocker { first_seen: core.now(), last_seen: core.now(), min_commit: Timestamp::ZERO };
    let known = *core.blockers.lock().entry(blocking.start).or_insert(first);
    let is_overdue = core.now() >= known.first_seen + GRACE;
    // A primary key that cannot be reached must not keep the other transactions from being asked.
    let progress = client.hasten(blocking, now, is_overdue).await.unwrap_or(Progress::CommitsFrom(Timestamp::ZERO));
    let mut blockers = core.blockers.lock();
    match progress {
        Progress::Ended(_) => drop(blockers.remove(&blocking.start)),
        Progress::CommitsFrom(bound) => {
            let min_commit = known.min_commit.max(bound);
            blockers.insert(blocking.start, Blocker { last_seen: core.now(), min_commit, ..known });
        }
    }
    progress
}
