//! What is locked, by whom and for how long, and who waits for it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kontiki_code_size::CollectTree;
use kontiki_shards::{Client, ClusterStatus, Error, Request, Response, Span, StoreId, StoreState};
use kontiki_txn::{Kind, LockInfo, Timestamp, Wait};

use crate::operator::keys;

/// Ranges that are asked at the same time.
const LOOKUPS: usize = 32;
/// How long a store may take to report its waiting requests.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The locks of a span.
#[derive(Clone, Debug)]
pub struct Report {
    /// The locks, in the order of their keys.
    pub locks: Vec<Lock>,
    /// True if there are more locks than these.
    pub more: bool,
    /// Stores that have not reported their waiting requests.
    pub silent: Vec<StoreId>,
}

/// A lock with what is known about its transaction.
#[derive(Clone, Debug)]
pub struct Lock {
    /// The lock as it is stored.
    pub info: LockInfo,
    /// Milliseconds since its transaction began.
    pub age_ms: u64,
    /// Milliseconds until it expires, unless its client extends it. `None` if it has expired.
    pub left_ms: Option<u64>,
    /// False if the primary key has no lock of this transaction: it is decided, or has not locked that key yet.
    pub primary_locked: bool,
    /// The transactions that wait for it, each with the milliseconds that it has waited.
    pub waiters: Vec<(Timestamp, u64)>,
}

impl Lock {
    /// What the transaction does with the key, in a word.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self.info.kind {
            Kind::Put => "put",
            Kind::Delete => "delete",
            Kind::Lock => "lock",
            Kind::Pessimistic => "pessimistic",
            Kind::Rollback => "rollback",
        }
    }

    /// The state of the transaction, in a few words.
    #[must_use]
    pub fn state(&self) -> &'static str {
        match (self.left_ms, self.primary_locked) {
            (None, _) => "expired",
            (Some(_), true) => "alive",
            (Some(_), false) => "no primary lock",
        }
    }
}

/// Up to `limit` locks in a span of clients' keys. This changes nothing.
///
/// # Errors
/// If placement or a range does not answer.
pub async fn report(client: &Client, cluster: &ClusterStatus, span: Span, limit: u32) -> Result<Report, Error> {
    let mut found = find(client, span, limit.saturating_add(1)).await?;
    let more = found.len() > limit as usize;
    found.truncate(limit as usize);
    let now = client.timestamp().await?.physical();
    let (ttls, (waits, silent)) = tokio::join!(primary_ttls(client, &found), waits(client, cluster));
    let ttls = ttls?;
    let lock = |info: LockInfo| {
        let primary = ttls.get(&(info.start, info.primary.clone())).copied().flatten();
        let age_ms = now.saturating_sub(info.start.physical());
        let waiters = waits.iter().filter(|(wait, _)| wait.key == info.key);
        Lock {
            age_ms,
            left_ms: primary.unwrap_or(info.ttl).checked_sub(age_ms),
            primary_locked: primary.is_some(),
            waiters: waiters.map(|(wait, millis)| (wait.waiter, *millis)).collect(),
            info,
        }
    };
    Ok(Report { locks: found.into_iter().map(lock).collect(), more, silent })
}

/// Like [`Client::locks`], but asks several ranges at the same time, because most have no locks.
///
/// # Errors
/// If placement or a range does not answer.
pub async fn find(client: &Client, span: Span, limit: u32) -> Result<Vec<LockInfo>, Error> {
    let ranges = client.ranges(span.encoded()).await?;
    let cuts = ranges.iter().filter_map(|range| keys::decoded(&range.descriptor.span.start)).map(Bytes::from);
    let inside = cuts.filter(|cut| span.contains(cut) && *cut != span.start);
    let bounds: Vec<Bytes> = [span.start.clone()].into_iter().chain(inside).chain([span.end.clone()]).collect();
    let parts: Vec<Span> = bounds.windows(2).map(|pair| Span::new(pair[0].clone(), pair[1].clone())).collect();
    let (mut pages, mut found) =
        (stream::iter(parts).map(|part| client.locks(part, limit)).buffered(LOOKUPS), Vec::new());
    while found.len() < limit as usize
        && let Some(page) = pages.try_next().await?
    {
        found.extend(page);
    }
    found.truncate(limit as usize);
    Ok(found)
}

/// Heartbeats extend only the primary lock, so that one shows how long a transaction lives.
async fn primary_ttls(client: &Client, locks: &[LockInfo]) -> Result<BTreeMap<(Timestamp, Bytes), Option<u64>>, Error> {
    let transactions: BTreeSet<_> = locks.iter().map(|lock| (lock.start, lock.primary.clone())).collect_set();
    let lookups = stream::iter(transactions).map(|(start, primary)| async move {
        let found = client.locks(Span::only(&primary), 1).await?;
        Ok(((start, primary), found.iter().find(|lock| lock.start == start).map(|lock| lock.ttl)))
    });
    lookups.buffer_unordered(LOOKUPS).try_collect().await
}

/// The waiting requests of all stores that are up, and the stores that did not answer.
async fn waits(client: &Client, cluster: &ClusterStatus) -> (Vec<(Wait, u64)>, Vec<StoreId>) {
    let stores = cluster.stores.iter().filter(|store| store.is_up && store.info.state != StoreState::Removed);
    let stores: Vec<StoreId> = stores.map(|store| store.info.id).collect();
    let ask = |store| tokio::time::timeout(REPORT_TIMEOUT, client.call_store(store, Request::Waits));
    let responses = join_all(stores.iter().copied().map(ask)).await;
    let (mut waits, mut silent) = (Vec::new(), Vec::new());
    for (store, response) in stores.into_iter().zip(responses) {
        match response {
            Ok(Ok(Response::Waits(some))) => waits.extend(some),
            _ => silent.push(store),
        }
    }
    (waits, silent)
}
