//! Tells placement that this store is alive and hears the same of the others. Also makes checkpoints while little happens.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use crate::api::StoreLoad;
use crate::command::Update;
use crate::lock::lock;
use crate::question::{Answer, Question};
use crate::serve::core::Core;

/// Changes are saved after so many reports at the latest, so that a restart has little to apply again.
const REPORTS_PER_CHECKPOINT: u32 = 30;

pub async fn run(core: Arc<Core>) {
    let interval = core.settings.report_interval;
    let (mut counted, mut saved, is_saving) = ((core.now(), 0), (core.now(), 0), Arc::new(AtomicBool::new(false)));
    loop {
        let (now, requests) = (core.now(), core.counts.requests.load(Relaxed));
        let rate = (requests - counted.1) * 1_000 / ((now - counted.0).as_millis() as u64).max(1);
        counted = (now, requests);
        let is_heard = report(&core, StoreLoad { requests: rate, ..core.load() }).await;
        if saved.1 != core.storage.checkpoints() {
            saved = (now, core.storage.checkpoints());
        }
        if is_checkpoint_due(&core, now - saved.0) && !is_saving.swap(true, Relaxed) {
            let is_saving = Arc::clone(&is_saving);
            core.save_then(move || is_saving.store(false, Relaxed));
        }
        core.review_backups();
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

fn is_checkpoint_due(core: &Core, age: Duration) -> bool {
    let (load, is_changed) = (core.load(), core.storage.unsaved_bytes() > 0);
    // Only a checkpoint shows how much was deleted.
    let is_full = load.quota.is_some_and(|quota| load.bytes > quota);
    let is_old = age >= core.settings.report_interval * REPORTS_PER_CHECKPOINT;
    is_changed && (is_old || is_full) || core.storage.has_garbage()
}
