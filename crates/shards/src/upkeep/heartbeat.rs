//! Tells placement that this store is alive and hears the same of the others.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::api::StoreLoad;
use crate::command::Update;
use crate::lock::lock;
use crate::question::{Answer, Question};
use crate::serve::core::Core;

pub async fn run(core: Arc<Core>) {
    let interval = core.settings.report_interval;
    let mut counted = (core.now(), 0);
    let mut recorded = core.stores.subscribe();
    loop {
        let (now, requests) = (core.now(), core.counts.requests.load(Relaxed));
        let rate = (requests - counted.1) * 1_000 / ((now - counted.0).as_millis() as u64).max(1);
        counted = (now, requests);
        let is_heard = report(&core, StoreLoad { requests: rate, ..core.load() }).await;
        if is_heard {
            core.exchange_health().await;
        }
        core.review_backups();
        // After a restart without a majority, the last checkpoint is all that a store knows of its cluster.
        if recorded.has_changed().unwrap_or(false) {
            recorded.mark_unchanged();
            core.save_then(|| ());
        }
        // While stores join, each wants to know soon that the others are up.
        let stores = core.stores.borrow().len();
        let pause = if is_heard && lock(&core.heard).1.len() == stores { interval } else { interval / 10 };
        core.clock.sleep_until(now + pause).await;
    }
}

/// False if placement has not answered.
async fn report(core: &Core, load: StoreLoad) -> bool {
    let (own, deadline) = (&core.own, core.now() + core.settings.election_timeout());
    let Some(Answer::Heard(heard)) = core.ask(&core.placement, &Question::Heartbeat(own.id, load), deadline).await
    else {
        return false;
    };
    *lock(&core.heard) = (core.now(), heard);
    let has_moved = core.table().store(own.id).is_ok_and(|known| !known.has_addresses_of(own));
    !has_moved || core.update(Update::Addresses(own.clone()), deadline).await.is_ok()
}
