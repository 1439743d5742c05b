//! The clients that only this profile has.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_shards::{
    Client, Decision, Descriptor, Error, Feed, Keyspace, Operation, Response, Scope, Space, Span, Steer, TxnError,
    TxnOptions,
};
use kontiki_txn::{Acquire, Mutation, MutationKind, Prewrite, Timestamp, Write, key};

use super::scene::Scene;
use super::truth::{ABANDONED, Setback, SharedTruth, State, difference};
use crate::executor::Task;
use crate::observation::Violation;
use crate::shards::RECOVERY;
use crate::shards::checks::isolation::Fate;
use crate::shards::clients::worker::{Worker, number_in, value_of};
use crate::shards::clients::{bank, lists, operator};

pub const ONLY_ANNOUNCED: &str = "a recovery loses only what it announces";
const FEED: &str = "the feed has every change";
const KEYSPACE: &str = "a new keyspace is empty";

const SCRATCH: &str = "scratch/";
const RAW_KEYS: u64 = 12;
/// More than the stores look at in one step.
const PESSIMISTIC_LOCKS: u64 = 20;
const HOUR_MS: u64 = 3_600_000;

pub fn all(truth: &SharedTruth, worker: &mut impl FnMut() -> Worker) -> Vec<Task> {
    vec![
        Box::pin(keep_ledger(worker(), truth.clone())),
        Box::pin(keep_ledger(worker(), truth.clone())),
        Box::pin(audit(worker(), truth.clone())),
        Box::pin(use_keyspaces(worker(), truth.clone())),
        Box::pin(delete_ranges(worker())),
        Box::pin(write_raw(worker())),
        Box::pin(abandon_locks(worker())),
    ]
}

/// The keys of the ledger lie just after the bounds at which the operator splits, so every range has some.
pub fn ledger_keys() -> Vec<Bytes> {
    let bounds = (0..bank::ACCOUNTS).map(bank::key).chain((0..lists::IN_USE).map(lists::key));
    bounds.chain(["a", "m", "y"].map(Bytes::from)).map(|bound| [&bound[..], b"/ledger"].concat().into()).collect()
}

/// The keys of the ledger at which a range can be split, in the form of bounds.
pub fn inner_bounds(range: &Descriptor) -> Vec<Bytes> {
    let bounds = ledger_keys().into_iter().map(|key| Bytes::from(key::encode(&key)));
    bounds.filter(|bound| range.span.contains(bound) && range.span.start != *bound).collect()
}

/// Compares a value of the ledger with the one that was acknowledged before it was read.
fn compare(worker: &Worker, truth: &SharedTruth, key: &Bytes, acknowledged: i64, found: Option<Bytes>) {
    let found = found.and_then(|value| number_in(&value)).unwrap_or(0);
    let mut truth = truth.lock();
    // The setback may have been counted while this was being read.
    let latest = truth.acknowledged.get(key).copied().unwrap_or(0);
    if found >= acknowledged.min(latest) {
        return;
    }
    let setback = Setback { key: key.clone(), acknowledged, found };
    if truth.upheavals.is_multiple_of(2) {
        worker.site.fail(ONLY_ANNOUNCED, setback.to_string());
        return;
    }
    if latest == acknowledged {
        truth.acknowledged.insert(key.clone(), found);
    }
    truth.setbacks.push(setback);
}

async fn keep_ledger(mut worker: Worker, truth: SharedTruth) {
    let keys = ledger_keys();
    while worker.goes_on().await {
        let Some(key) = worker.pick(&keys) else { return };
        let acknowledged = truth.lock().acknowledged.get(key).copied().unwrap_or(0);
        let disasters_ended = truth.lock().upheavals / 2;
        let options = TxnOptions { pessimistic: false, ..worker.draw_options() };
        let Some(mut transaction) = worker.begin(options).await else { continue };
        if let Ok(found) = transaction.get(key).await {
            // The losses of a disaster that has ended meanwhile were checked at its end.
            if truth.lock().upheavals / 2 == disasters_ended {
                compare(&worker, &truth, key, acknowledged, found);
            }
            let upheavals = truth.lock().upheavals;
            let value = worker.site.serial().cast_signed();
            let work = transaction.put(key, value_of(value)).await;
            if let Fate::Committed(_) = worker.end(transaction, work).await {
                let mut truth = truth.lock();
                // A response from before a disaster can arrive after its losses were counted.
                if truth.upheavals == upheavals {
                    let known = truth.acknowledged.entry(key.clone()).or_default();
                    *known = value.max(*known);
                }
            }
        }
        worker.unpin();
    }
}

/// Reads the whole ledger.
pub fn check_ledger(scene: &mut Scene<'_, '_>) -> Result<(), Violation> {
    let truth = scene.truth.clone();
    scene.driver.until("liveness", RECOVERY, move |worker: Arc<Worker>| {
        let truth = truth.clone();
        async move {
            let acknowledged = truth.lock().acknowledged.clone();
            let mut reader = worker.client.begin(TxnOptions::default()).await.map_err(|error| error.to_string())?;
            for (key, value) in acknowledged {
                let found = reader.get(&key).await.map_err(|error| format!("{key:?} cannot be read: {error}"))?;
                compare(&worker, &truth, &key, value, found);
            }
            Ok(())
        }
    })
}

/// Records the state again and again. It also keeps a copy up to date with a feed, which must be right or fail.
async fn audit(mut worker: Worker, truth: SharedTruth) {
    let mut follower: Option<(Feed, State)> = None;
    while worker.pause(Duration::from_secs(2)).await {
        let Ok(at) = worker.client.timestamp().await else { continue };
        let Ok(Some(state)) = truth.record(&worker.client, at).await else { continue };
        if let Some((feed, copy)) = &mut follower {
            feed.stop_at(at);
            match worker.site.spawner.timeout(Duration::from_secs(15), follow(feed, copy, at)).await {
                Some(Ok(())) => match difference(copy, &state) {
                    Some(difference) => worker.site.fail(FEED, format!("in the copy at {at}, {difference}")),
                    None => continue,
                },
                Some(Err(TxnError::Store(Error::Invalid(_)))) => worker.site.reach("recovery: feed ended"),
                Some(Err(_)) | None => {}
            }
        }
        follower = Some((worker.client.feed(&Span::new("", ABANDONED), at), state));
    }
}

async fn follow(feed: &mut Feed, copy: &mut State, until: Timestamp) -> Result<(), TxnError> {
    while feed.resolved() < until {
        for change in feed.next().await?.changes {
            match change.value {
                Some(value) => copy.insert(change.key, value),
                None => copy.remove(&change.key),
            };
        }
    }
    Ok(())
}

async fn put_all(client: &Client, pairs: &[(Bytes, i64)]) -> Result<Timestamp, TxnError> {
    let mut transaction = client.begin(TxnOptions::default()).await?;
    for (key, value) in pairs {
        transaction.put(key, value_of(*value)).await?;
    }
    transaction.commit().await
}

/// Creates keyspaces and writes to them. Some have a quota that is soon exceeded, and then `DeleteRange` drops their rows.
async fn use_keyspaces(mut worker: Worker, truth: SharedTruth) {
    let mut current: Option<(u32, Client)> = None;
    while worker.pause(Duration::from_secs(1)).await {
        if worker.random.one_in(8) || current.is_none() {
            current = create_keyspace(&mut worker, &truth).await;
        }
        let Some((id, client)) = &current else { continue };
        let key = format!("{SCRATCH}{}", worker.random.below(6));
        let serial = worker.site.serial().cast_signed();
        let written = put_all(client, &[(key.into(), serial), ("last".into(), serial)]).await;
        if written.is_err() && worker.random.one_in(2) {
            let prefix = Scope::span(Scope::TRANSACTIONAL, *id).start;
            destroy(&worker, Span::with_prefix(&[&prefix[..], SCRATCH.as_bytes()].concat())).await;
        }
    }
}

async fn create_keyspace(worker: &mut Worker, truth: &SharedTruth) -> Option<(u32, Client)> {
    let name = format!("keyspace-{}", worker.site.serial());
    let Ok(Response::Number(id)) = operator::steer(worker, Steer::CreateKeyspace(name.clone())).await else {
        return None;
    };
    let id = u32::try_from(id).ok()?;
    let client = worker.client.clone().with_keyspace(id).ok()?;
    let found = client.begin(TxnOptions::default()).await.ok()?.scan(Span::default(), 1).await.ok()?;
    if let Some((key, _)) = found.first() {
        worker.site.fail(KEYSPACE, format!("{name} has the number {id}, and the key {key:?} of an earlier keyspace"));
    }
    if worker.random.one_in(3) {
        worker.client.decide(&Decision::Quota(id, Some(500))).await.ok()?;
    }
    truth.lock().keyspaces.push(Keyspace { id, name });
    Some((id, client))
}

/// Writes keys together with one outside their span, and deletes the span. A restore must never show only a part of that.
async fn delete_ranges(mut worker: Worker) {
    while worker.pause(Duration::from_secs(2)).await {
        if worker.random.one_in(3) {
            destroy(&worker, Span::with_prefix(SCRATCH.as_bytes())).await;
            continue;
        }
        let serial = worker.site.serial().cast_signed();
        let mut pairs = vec![(Bytes::from("latest-scratch"), serial)];
        pairs.extend((0..3).map(|_| (format!("{SCRATCH}{}", worker.random.below(12)).into(), serial)));
        let _ = put_all(&worker.client, &pairs).await; // the audits see whether it has committed
    }
}

async fn destroy(worker: &Worker, span: Span) {
    let result = worker.client.at_key(&key::encode(&span.start), |_| Operation::Destroy(span.clone())).await;
    worker.say(format_args!("deletes {span:?}: {:?}", result.as_ref().map(drop)));
    if result.is_ok() {
        worker.site.reach("recovery: range deleted");
    }
}

async fn write_raw(mut worker: Worker) {
    let keys = worker.client.raw(Space::Encoded);
    while worker.pause(Duration::from_secs(1)).await {
        let key = format!("raw-{}", worker.random.below(RAW_KEYS));
        let value = value_of(worker.site.serial().cast_signed());
        // The last restore is compared with whatever the cluster has then.
        let _ = if worker.random.one_in(3) { keys.delete(key).await } else { keys.put(key, value).await };
    }
}

/// Dies in the middle of commits, in the ways that are hardest for a feed to get past.
async fn abandon_locks(mut worker: Worker) {
    while worker.pause(Duration::from_secs(40)).await {
        let Ok(start) = worker.client.timestamp().await else { continue };
        let key = |number: u64| Bytes::from(format!("{ABANDONED}{start}/{number:02}"));
        let last = key(PESSIMISTIC_LOCKS);
        let mutations = vec![Mutation { kind: MutationKind::Delete, key: last.clone(), ..Mutation::default() }];
        let mut prewrite = Prewrite { mutations, primary: last.clone(), start, ttl: HOUR_MS, ..Prewrite::default() };
        let mut writes = Vec::new();
        match worker.random.below(4) {
            // Like the Java client, it has set no lower bound for its commit.
            0 => {}
            // It has not got as far as its primary key.
            1 => prewrite.primary = key(0),
            // An asynchronous commit lacks one of its keys.
            2 => prewrite.secondaries = Some(vec![key(0)]),
            // Harmless locks come before the one that matters.
            _ => {
                let keys = (0..PESSIMISTIC_LOCKS).map(|number| (key(number), false)).collect();
                let acquire =
                    Acquire { keys, primary: last.clone(), start, ttl: 500, for_update: start, ..Acquire::default() };
                writes.push(Write::Acquire(acquire));
                prewrite.ttl = 500;
            }
        }
        writes.push(Write::Prewrite(prewrite));
        for write in writes {
            let written = worker.client.at_key(&key::encode(&last), |_| Operation::Write(write.clone())).await;
            worker.say(format_args!("abandons locks of {start}: {:?}", written.map(|(_, response)| response)));
        }
        worker.site.reach("recovery: locks abandoned");
    }
}
