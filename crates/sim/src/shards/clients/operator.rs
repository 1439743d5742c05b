//! The operator: lets stores join, gives orders at random, and collects garbage.

use std::time::Duration;

use bytes::Bytes;
use kontiki_shards::{
    Descriptor, Error, Hold, Operation, Placement, RangeInfo, Request, Response, Span, Steer, StoreId,
};
use kontiki_txn::key::encode;

use super::worker::Worker;
use super::{bank, lists, raw};
use crate::shards::checks::keys::KEYS;
use crate::shards::checks::layout;
use crate::shards::subject::info;

/// The longest pause before a store asks again to join.
const JOIN_PAUSE: Duration = Duration::from_millis(200);
/// The longest pause between two collections of garbage.
const COLLECT_PAUSE: Duration = Duration::from_secs(6);

/// Lets all stores join that have not founded the cluster.
pub async fn admit(mut worker: Worker) {
    let habits = worker.site.habits;
    for id in (2..=habits.stores).map(StoreId) {
        if id.0 == habits.stores {
            worker.site.spawner.sleep_until(habits.last_joins_at).await;
        }
        let store = info(id);
        let join =
            Steer::Join { token: store.token, id: Some(id), client_url: store.client_url, peer_url: store.peer_url };
        while steer(&worker, join.clone()).await != Ok(Response::Number(id.0)) {
            worker.pause(JOIN_PAUSE).await;
        }
        worker.site.state().joined.insert(id);
    }
}

/// Gives one order.
pub async fn steer(worker: &Worker, order: Steer) -> Result<Response, Error> {
    let result = worker.client.call(Request::Steer(order.clone())).await;
    worker.say(format_args!("orders {order:?}: {result:?}"));
    result
}

/// Gives orders until clients must rest. Many of them make no sense, and are refused.
pub async fn work(mut worker: Worker) {
    let mut drained = None;
    while worker.pause(worker.site.habits.operator_pause).await {
        let Ok(ranges) = worker.client.ranges(Span::default()).await else { continue };
        layout::covers_all_keys(&ranges).unwrap_or_else(|what| worker.site.fail("each key has one range", what));
        let Some(range) = worker.pick(&ranges).map(|range| &range.descriptor) else { continue };
        let Some(&voter) = worker.pick(&range.voters) else { continue };
        let store = StoreId(1 + worker.random.below(worker.site.habits.stores));
        let order = match worker.random.below(20) {
            0..5 => {
                split(&mut worker, &ranges).await;
                continue;
            }
            5..10 => {
                raw::crowd(&mut worker, range);
                change(&worker, &range.span.start, |_| Operation::Merge).await;
                continue;
            }
            10..14 => Steer::Move { range: range.id, from: voter, to: store },
            14..17 => Steer::Lead(range.id, voter),
            17 => Steer::Balance(!worker.random.one_in(3)),
            _ => drained.take().map_or_else(|| Steer::Drain(*drained.insert(store)), Steer::Undrain),
        };
        let _ = steer(&worker, order).await; // the result is in the trace
    }
}

/// A key that clients use, in the form of a bound.
fn draw_bound(worker: &mut Worker) -> Bytes {
    match worker.random.below(3) {
        0 if worker.site.habits.plain_bounds => raw::bound(worker.site.habits.space, worker.random.below(KEYS)),
        0 => encode(&raw::key(worker.random.below(KEYS))).into(),
        1 => encode(&bank::key(worker.random.below(bank::ACCOUNTS))).into(),
        _ => encode(&lists::key(worker.site.state().first_list + worker.random.below(lists::IN_USE))).into(),
    }
}

async fn split(worker: &mut Worker, ranges: &[RangeInfo]) {
    let mut bounds: Vec<Bytes> = (0..=worker.random.below(3)).map(|_| draw_bound(worker)).collect();
    let first = bounds[0].clone();
    bounds.sort();
    bounds.dedup();
    let inside = |range: &Descriptor| bounds.iter().filter(|key| range.span.contains(key)).cloned().collect();
    if let Some(range) = ranges.iter().find(|range| range.descriptor.span.contains(&first)) {
        raw::crowd(worker, &range.descriptor);
    }
    change(worker, &first, |range| Operation::Split(inside(range))).await;
}

async fn change(worker: &Worker, key: &[u8], operation: impl Fn(&Descriptor) -> Operation + Send + Sync) {
    match worker.client.at_key(key, &operation).await {
        Ok((range, _)) => worker.say(format_args!("orders {:?} of range {}", operation(&range), range.id)),
        Err(error) => worker.say(format_args!("cannot change the range of \"{}\": {error}", key.escape_ascii())),
    }
}

/// Collects garbage until clients must rest, as close behind the oldest living transaction as is allowed.
pub async fn collect_garbage(mut worker: Worker) {
    while worker.pause(COLLECT_PAUSE).await {
        let safe_point = {
            let mut state = worker.site.state();
            let wanted = state.past.iter().rev().nth(worker.random.below(40) as usize).copied().unwrap_or_default();
            state.safe_point = state.pins.values().copied().fold(wanted, Ord::min).max(state.safe_point);
            state.safe_point
        };
        // Like every collector, it first looks at the services that have registered so far.
        let holds = worker.client.call(Request::Placement(Placement::Settings(Hold::span()))).await;
        let Ok(Response::Settings(_, holds)) = holds else { continue };
        let safe_point = holds.iter().filter_map(Hold::read).map(|hold| hold.safe_point).fold(safe_point, Ord::min);
        let result = worker.client.collect_garbage(safe_point).await;
        worker.say(format_args!("collects garbage before {safe_point}: {result:?}"));
    }
}

/// Asks all stores for timestamps until clients must rest. The wire checks them.
pub async fn ask_for_timestamps(mut worker: Worker) {
    while worker.goes_on().await {
        let store = StoreId(1 + worker.random.below(worker.site.habits.stores));
        let request = Request::Placement(Placement::Timestamps(1 << worker.random.below(18)));
        let result = worker.client.call_store(store, request).await;
        worker.say(format_args!("asks store {store} for timestamps: {result:?}"));
    }
}
