//! Others who depend on a cluster: a service that needs old versions, and TiKV's clients, which decode the bounds of ranges.

use std::time::Duration;

use kontiki_shards::{ENCODED_KEYS_MARK, Placement, Request, Response, SafePoints, Span, StoreId};
use kontiki_txn::Timestamp;
use tokio::sync::oneshot;

use super::worker::Worker;

/// The service looks so often whether a collection has begun.
const POLL: Duration = Duration::from_millis(40);
/// The time to live of its entry, in seconds. It is longer than a run, also on a clock that jumps.
const FOR_EVER: i64 = i64::MAX;

/// Makes the call of the service at any store. `None` if that has failed.
async fn hold(worker: &mut Worker, service: u64, needed: Timestamp, ttl: i64) -> Option<SafePoints> {
    let id = StoreId(1 + worker.random.below(worker.site.habits.stores));
    let (store, scope) = worker.site.stores.lock().running.get(&id).cloned()?;
    let (respond, response) = oneshot::channel();
    let call = async move { drop(respond.send(store.hold_safe_point(service.to_string().into(), needed, ttl).await)) };
    worker.site.spawner.spawn_in(scope, Box::pin(call));
    let result = worker.site.spawner.timeout(2 * worker.site.habits.settings.request_timeout, response).await;
    worker.say(format_args!("asks store {id} to hold {needed} for {ttl} s: {result:?}"));
    result?.ok()?.ok()
}

/// Whenever a collection has begun, asks for a version that it is about to remove, and checks the answer.
pub async fn hold_safe_points(mut worker: Worker) {
    let mut seen = worker.site.state().safe_point;
    while worker.pause(POLL).await {
        let wanted = worker.site.state().safe_point;
        if wanted == seen || worker.random.one_in(2) {
            continue;
        }
        seen = wanted;
        // Each entry has its own name, because a removal that has had no response may still take effect.
        let (service, needed) = (worker.site.serial(), Timestamp(wanted.0 - 1));
        match hold(&mut worker, service, needed, FOR_EVER).await.map(|state| state.lowest().safe_point <= needed) {
            Some(true) => {
                worker.site.reach("shards: safe point held");
                worker.pause(Duration::from_secs(1)).await;
                let safe_point =
                    worker.client.call(Request::Placement(Placement::RaiseSafePoint(Timestamp::ZERO))).await;
                if let Ok(Response::Timestamp(safe_point)) = safe_point
                    && safe_point > needed
                {
                    let what = format!("a service was told that it holds {needed}, but the safe point is {safe_point}");
                    worker.site.fail("garbage collection", what);
                }
            }
            Some(false) => worker.site.reach("shards: service too late"),
            None => {}
        }
        while hold(&mut worker, service, needed, 0).await.is_none() && worker.pause(POLL).await {}
    }
}

/// Once the stores know of transactions, they make no bound that is not encoded, unless there is one already.
pub async fn watch_bounds(mut worker: Worker) {
    let mark =
        Request::Placement(Placement::Settings(Span::new(ENCODED_KEYS_MARK, [ENCODED_KEYS_MARK, &[0]].concat())));
    let mut were_encoded = false;
    while !worker.site.habits.plain_bounds && worker.pause(worker.site.habits.pause).await {
        let has_mark = async || matches!(worker.client.call(mark.clone()).await, Ok(Response::Settings(_, found)) if !found.is_empty());
        if !were_encoded && !has_mark().await {
            continue;
        }
        let Ok(ranges) = worker.client.ranges(Span::default()).await else { continue };
        match ranges.iter().find(|range| !range.descriptor.span.is_encoded()) {
            Some(range) if were_encoded => {
                let what = format!("clients of transactions cannot decode the bounds of {:?}", range.descriptor);
                return worker.site.fail("bounds are encoded", what);
            }
            Some(_) => return,
            None => were_encoded = true,
        }
    }
}
