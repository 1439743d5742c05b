//! Keeps the tables in shape, with several compactions at a time, and makes checkpoints while little happens.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use kontiki_lsm::Compaction;
use kontiki_world::before;

use crate::jobs::Job;
use crate::serve::core::Core;
use crate::shared::StoreContext;
use crate::storage::Conditions;

/// Changes are saved after so many reports at the latest, so that a restart has little to apply again.
const REPORTS_PER_CHECKPOINT: u32 = 30;
/// The same after deletions, so that their space comes back soon.
const REPORTS_AFTER_DELETION: u32 = 10;
/// A store is idle if it has taken so many reports to change this part of a checkpoint.
const IDLE_REPORTS: u32 = 10;
const IDLE_DIVISOR: u64 = 64;
/// A store without threads, such as a simulated one, interleaves the phases of this many compactions.
const INTERLEAVED_MAX: usize = 3;

/// The compactions that have begun and not ended.
#[derive(Default)]
struct Running<'c> {
    /// Each returns its number, and `None` if it could not be written.
    steps: FuturesUnordered<BoxFuture<'c, (u64, Option<()>)>>,
    numbers: BTreeSet<u64>,
    begun: u64,
    /// Whether any has ended, and whether any has failed, since the last planning began.
    has_ended: bool,
    has_failed: bool,
}

impl<'c> Running<'c> {
    fn add(&mut self, core: &'c Core, compaction: Compaction) {
        self.begun += 1;
        let number = self.begun;
        self.numbers.insert(number);
        self.steps.push(Box::pin(async move { (number, carry_out(core, compaction).await) }));
    }

    fn advance(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(Some((number, outcome))) = self.steps.poll_next_unpin(context) {
            self.numbers.remove(&number);
            self.has_ended = true;
            self.has_failed |= outcome.is_none();
        }
    }

    /// Waits for a future while the compactions continue.
    async fn during<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        poll_fn(|context| {
            self.advance(context);
            future.as_mut().poll(context)
        })
        .await
    }

    /// Waits until a compaction has ended or the future is ready.
    async fn until_end_or(&mut self, future: impl Future) {
        let mut future = pin!(future);
        poll_fn(|context| {
            self.advance(context);
            if self.has_ended { Poll::Ready(()) } else { future.as_mut().poll(context).map(drop) }
        })
        .await;
    }
}

/// `None` if the compaction could not be written.
async fn carry_out(core: &Core, compaction: Compaction) -> Option<()> {
    let Some(pools) = core.pools.get() else {
        // Separate jobs, so that a simulation puts checkpoints, other compactions and faults between the phases.
        let merged = core.in_background(|shared| shared.storage.merge(compaction)).await??;
        return core.in_background(|shared| shared.storage.install(merged)).await?.then_some(());
    };
    let shared = Arc::clone(&core.shared);
    let work = move || shared.storage.merge(compaction)?.map_or(Ok(false), |merged| shared.storage.install(merged));
    match pools.compaction.run(work).await? {
        Ok(is_done) => is_done.then_some(()),
        Err(fault) => core.in_background(|_| Err(fault)).await, // this stops the engine
    }
}

pub async fn run(core: Arc<Core>) {
    let (interval, storage) = (core.settings.report_interval, &core.storage);
    // When the last checkpoint was noticed or tried, and when the store was last busy; each with its counter.
    let (mut saved, mut busy) = ((core.now(), storage.checkpoints()), (core.now(), 0));
    let (mut was_full, mut listed) = (false, core.now());
    let running_max = core.pools.get().map_or(INTERLEAVED_MAX, |pools| pools.compaction.threads_max);
    let mut running = Running::default();
    let mut oldest = None;
    loop {
        // A compaction that hangs must make the duty overdue, even if others make progress.
        if oldest.is_none_or(|number| !running.numbers.contains(&number)) {
            core.jobs.round(Job::Compaction);
        }
        oldest = running.numbers.first().copied();
        let now = core.now();
        if saved.1 != storage.checkpoints() {
            saved = (now, storage.checkpoints());
        }
        if is_checkpoint_due(&core, now - saved.0) {
            core.has_deleted.store(false, Relaxed);
            running.during(core.in_background(StoreContext::save)).await;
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
        // After a failure, the next attempt waits for a round.
        let may_compact = !std::mem::take(&mut running.has_failed) && running.numbers.len() < running_max;
        running.has_ended = false;
        let step = core.in_background(move |shared| {
            if lists_files {
                shared.storage.rescue_deleted();
            }
            shared.storage.maintain(Conditions { is_idle, is_log_full: shared.is_log_full.load(Relaxed), may_compact })
        });
        let compaction = running.during(step).await.flatten();
        core.jobs.set_failure(Job::Compaction, storage.write_failure());
        log_change(&core, &mut was_full);
        if let Some(compaction) = compaction {
            running.add(&core, compaction);
            if running.numbers.len() < running_max {
                continue;
            }
        }
        running.until_end_or(before(&*core.clock, core.now() + interval, storage.has_work.notified())).await;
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
