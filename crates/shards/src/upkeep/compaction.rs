//! Keeps the tables in shape, one step after the other, and makes checkpoints while little happens.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_world::before;

use crate::jobs::Job;
use crate::serve::core::Core;
use crate::shared::StoreContext;

/// Changes are saved after so many reports at the latest, so that a restart has little to apply again.
const REPORTS_PER_CHECKPOINT: u32 = 30;
/// The same after deletions, so that their space comes back soon.
const REPORTS_AFTER_DELETION: u32 = 10;
/// A store is idle if it has taken so many reports to change this part of a checkpoint.
const IDLE_REPORTS: u32 = 10;
const IDLE_DIVISOR: u64 = 64;

pub async fn run(core: Arc<Core>) {
    let (interval, storage) = (core.settings.report_interval, &core.storage);
    // When the last checkpoint was noticed or tried, and when the store was last busy; each with its counter.
    let (mut saved, mut busy) = ((core.now(), storage.checkpoints()), (core.now(), 0));
    let (mut was_full, mut listed) = (false, core.now());
    loop {
        core.jobs.round(Job::Compaction);
        let now = core.now();
        if saved.1 != storage.checkpoints() {
            saved = (now, storage.checkpoints());
        }
        if is_checkpoint_due(&core, now - saved.0) {
            core.has_deleted.store(false, Relaxed);
            core.in_background(StoreContext::save).await;
            saved = (core.now(), storage.checkpoints());
        }
        if storage.changed_bytes() - busy.1 > core.settings.memory_bytes / IDLE_DIVISOR {
            busy = (now, storage.changed_bytes());
        }
        let is_idle = now >= busy.0 + interval * IDLE_REPORTS;
        let lists_files = now >= listed + interval;
        if lists_files {
            listed = now;
        }
        let step = core.in_background(move |shared| {
            if lists_files {
                shared.storage.rescue_deleted();
            }
            shared.storage.maintain(is_idle, shared.is_log_full.load(Relaxed))
        });
        let has_more = step.await == Some(true);
        core.jobs.set_failure(Job::Compaction, storage.write_failure());
        log_change(&core, &mut was_full);
        if !has_more {
            before(&*core.clock, core.now() + interval, storage.has_work.notified()).await;
        }
    }
}

fn is_checkpoint_due(core: &Core, age: Duration) -> bool {
    let (load, storage) = (core.load(), &core.storage);
    let has_deleted = core.has_deleted.load(Relaxed);
    // Only a checkpoint shows how much was deleted or replaced.
    let is_full = load.quota.is_some_and(|quota| load.bytes > quota) || storage.is_full() && has_deleted;
    let is_changed = storage.unsaved_bytes() > 0;
    let is_urgent = is_changed && is_full || storage.is_stuck() || storage.has_garbage() || core.awaits_save();
    let reports = if has_deleted { REPORTS_AFTER_DELETION } else { REPORTS_PER_CHECKPOINT };
    let interval = core.settings.report_interval;
    is_urgent && age >= interval || is_changed && age >= interval * reports
}

fn log_change(core: &Core, was_full: &mut bool) {
    let warning = core.full_disk_warning();
    match (std::mem::replace(was_full, warning.is_some()), warning) {
        (false, Some(warning)) => tracing::error!(advice = warning.advice(), "{}", warning.what()),
        (true, None) if !core.storage.is_full() => {
            tracing::info!("the disk has free space again, and the store is accepting all writes");
        }
        (_, None) | (true, Some(_)) => {}
    }
}
