//! Clients that read and write raw keys.

use bytes::Bytes;
use kontiki_lincheck::{RegisterCall, RegisterOutput};
use kontiki_shards::{Descriptor, Error, Operation, Raw, RawClient, RawPut, Request, Response, Space, Span, Target};

use super::worker::{Worker, number_in, value_of};
use crate::shards::checks::keys::{ABSENT, KEYS};

/// A client remembers this many descriptors, however old they are.
const MEMORY: usize = 16;
/// Number of tasks in a crowd, and how often each of them writes.
const CROWD: u32 = 4;
const CROWD_ROUNDS: u32 = 3;

/// The name of a raw key.
pub fn key(number: u64) -> Bytes {
    format!("r{number:02}").into()
}

/// A raw key in the form of the bounds of ranges.
pub fn bound(space: Space, number: u64) -> Bytes {
    match space {
        Space::Plain => key(number),
        Space::Encoded => kontiki_txn::key::encode(&key(number)).into(),
    }
}

/// Works until clients must rest.
pub async fn work(mut worker: Worker) {
    let mut known: Vec<Descriptor> = Vec::new();
    let mut seen = [ABSENT; KEYS as usize];
    while worker.goes_on().await {
        let number = worker.random.below(KEYS);
        let raw = worker.client.raw(worker.site.habits.space).with_any_replica(worker.random.one_in(3));
        let last = &mut seen[number as usize];
        match worker.random.below(40) {
            0..8 => *last = get(&worker, &raw, number).await.unwrap_or(*last),
            8..16 => *last = put(&worker, &raw, number).await,
            16..18 => {
                let invoke = now(&worker);
                wrote(&worker, invoke, number, ABSENT, &raw.delete(key(number)).await);
            }
            18..23 => *last = swap(&worker, &raw, number, *last).await,
            23..26 => {
                let (end, limit) = (number + 1 + worker.random.below(KEYS - number), 1 + worker.random.below(KEYS));
                scan(&worker, &raw, number, end, limit as u32).await;
            }
            26 => {
                let end = KEYS.min(number + 1 + worker.random.below(6));
                delete_span(&worker, &raw, number, end).await;
            }
            27..34 => write_and_ask_everybody(&mut worker, number, &mut known).await,
            _ => use_old_descriptor(&mut worker, &known).await,
        }
    }
}

fn now(worker: &Worker) -> u64 {
    worker.site.state().keys.now()
}

/// Records a read, and returns the number that it has found.
fn read(worker: &Worker, invoke: u64, number: u64, value: Option<&Bytes>) -> u64 {
    let Some(found) = value.map_or(Some(ABSENT), |value| number_in(value).map(i64::cast_unsigned)) else {
        worker.site.fail("linearizability", format!("nobody has written the value {value:?} of {:?}", key(number)));
        return ABSENT;
    };
    worker.say(format_args!("reads {found} in r{number:02}"));
    worker.site.state().keys.read(invoke, number, found);
    found
}

/// Records a write, unless it has certainly had no effect.
fn wrote<T>(worker: &Worker, invoke: u64, number: u64, value: u64, result: &Result<T, Error>) {
    worker.say(format_args!("writes {value} to r{number:02}: {:?}", result.as_ref().map(|_| ())));
    let output = match result {
        Ok(_) => Some(RegisterOutput::Written),
        Err(Error::Unknown(_)) => None,
        Err(_) => return,
    };
    worker.site.state().keys.add(invoke, number, RegisterCall::Write(value), output);
}

async fn get(worker: &Worker, raw: &RawClient, number: u64) -> Option<u64> {
    let invoke = now(worker);
    let value = raw.get(key(number)).await.ok()?;
    Some(read(worker, invoke, number, value.as_ref()))
}

pub(super) async fn put(worker: &Worker, raw: &RawClient, number: u64) -> u64 {
    let (invoke, new) = (now(worker), worker.site.serial());
    wrote(worker, invoke, number, new, &raw.put(key(number), value_of(new.cast_signed())).await);
    new
}

/// Returns what the key probably has afterwards.
async fn swap(worker: &Worker, raw: &RawClient, number: u64, expected: u64) -> u64 {
    let (invoke, new) = (now(worker), worker.site.serial());
    let old = (expected != ABSENT).then(|| Bytes::from(value_of(expected.cast_signed())));
    let output = match raw.swap(key(number), old.clone(), value_of(new.cast_signed())).await {
        Ok((done, previous)) if done != (previous == old) => {
            worker.site.fail("linearizability", format!("a swap that expects {old:?} returns {done} and {previous:?}"));
            return expected;
        }
        Ok((false, previous)) => return read(worker, invoke, number, previous.as_ref()),
        Ok((true, _)) => Some(RegisterOutput::CompareAndSet(true)),
        Err(Error::Unknown(_)) => None,
        Err(_) => return expected,
    };
    worker.say(format_args!("swaps {expected} for {new} in r{number:02}: {output:?}"));
    worker.site.state().keys.add(invoke, number, RegisterCall::CompareAndSet { expected: Some(expected), new }, output);
    new
}

/// Reads the keys from `start` up to `end`. False if that has failed.
pub async fn scan(worker: &Worker, raw: &RawClient, start: u64, end: u64, limit: u32) -> bool {
    let invoke = now(worker);
    let Ok(pairs) = raw.scan(Span::new(key(start), key(end)), limit).await else { return false };
    let (mut left, is_full) = (pairs.iter().peekable(), pairs.len() >= limit as usize);
    for number in start..end {
        if is_full && left.peek().is_none() {
            break;
        }
        read(worker, invoke, number, left.next_if(|(found, _)| *found == key(number)).map(|(_, value)| value));
    }
    if left.peek().is_some() || pairs.len() > limit as usize {
        let keys: Vec<_> = pairs.iter().map(|(key, _)| key).collect();
        worker.site.fail("linearizability", format!("a scan for {limit} keys from {start} to {end} returns {keys:?}"));
    }
    true
}

async fn delete_span(worker: &Worker, raw: &RawClient, start: u64, end: u64) {
    let invoke = now(worker);
    // After any error, some ranges may have done their part.
    let result = raw.delete_span(Span::new(key(start), key(end))).await;
    let result = result.map_err(|error| Error::Unknown(error.to_string()));
    (start..end).for_each(|number| wrote(worker, invoke, number, ABSENT, &result));
}

fn put_operation(space: Space, number: u64, value: u64) -> Operation {
    let put = RawPut { key: key(number), value: value_of(value.cast_signed()).into(), ttl: None };
    Operation::Raw(space, Raw::Put(vec![put]))
}

/// Writes a key, and at once reads it at each replica. Followers and former leaders must not return the old value.
async fn write_and_ask_everybody(worker: &mut Worker, number: u64, known: &mut Vec<Descriptor>) {
    let (invoke, new, space) = (now(worker), worker.site.serial(), worker.site.habits.space);
    let result = worker.client.at_key(&bound(space, number), |_| put_operation(space, number, new)).await;
    wrote(worker, invoke, number, new, &result);
    let Ok((range, _)) = result else { return };
    for store in &range.voters {
        // Each is a task of its own, because a store that is paused would hold up the others.
        let (other, any_replica) = (worker.fork(), worker.random.one_in(2));
        let target = Target { range: range.id, version: range.epoch.version, store: Some(*store), any_replica };
        worker.site.spawner.spawn(async move { get_at(&other, target, number).await });
    }
    if !known.contains(&range) {
        if known.len() == MEMORY {
            known.swap_remove(worker.random.below(MEMORY as u64) as usize);
        }
        known.push(range);
    }
}

/// Starts some tasks that use the keys of a range without a pause, so that their writes meet a split or a merge.
pub fn crowd(worker: &mut Worker, range: &Descriptor) {
    let keys = keys_of(worker.site.habits.space, &range.span);
    for _ in 0..CROWD {
        let Some(&number) = worker.pick(&keys) else { return };
        let other = worker.fork();
        worker.site.spawner.spawn(async move {
            let raw = other.client.raw(other.site.habits.space);
            for _ in 0..CROWD_ROUNDS {
                if other.site.state().rests {
                    return;
                }
                put(&other, &raw, number).await;
                get(&other, &raw, number).await;
            }
        });
    }
}

/// The raw keys in a span of bounds.
pub fn keys_of(space: Space, span: &Span) -> Vec<u64> {
    (0..KEYS).filter(|number| span.contains(&bound(space, *number))).collect()
}

/// Behaves like a client that has slept while ranges were split, merged and moved.
async fn use_old_descriptor(worker: &mut Worker, known: &[Descriptor]) {
    let Some(range) = worker.pick(known) else { return };
    let space = worker.site.habits.space;
    let keys = keys_of(space, &range.span);
    let (Some(&number), Some(&store)) = (worker.pick(&keys), worker.pick(&range.voters)) else { return };
    let any_replica = worker.random.one_in(2);
    let target = Target { range: range.id, version: range.epoch.version, store: Some(store), any_replica };
    if any_replica {
        return get_at(worker, target, number).await;
    }
    let (invoke, new) = (now(worker), worker.site.serial());
    let result = worker.client.call_store(store, Request::Range(target, put_operation(space, number, new))).await;
    if matches!(result, Err(Error::EpochNotMatch { .. })) {
        worker.site.reach("shards: old bounds refused");
    }
    wrote(worker, invoke, number, new, &result);
}

pub(super) async fn get_at(worker: &Worker, target: Target, number: u64) {
    let Some(store) = target.store else { return };
    let (invoke, get) = (now(worker), Operation::Raw(worker.site.habits.space, Raw::Get(vec![key(number)])));
    if let Ok(Response::Pairs(pairs)) = worker.client.call_store(store, Request::Range(target, get)).await {
        read(worker, invoke, number, pairs.first().map(|(_, value)| value));
    }
}
