//! Tells placement that this store is alive and hears the same of the others.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::api::{Profile, Span, StoreLoad};
use crate::command::Update;
use crate::jobs::Job;
use crate::question::{Answer, Question};
use crate::serve::core::Core;

pub async fn run(core: Arc<Core>) {
    let interval = core.settings.report_interval;
    let mut counted = (core.now(), 0);
    let (mut recorded, mut saved) = (core.stores.subscribe(), core.policy());
    loop {
        core.jobs.round(Job::Heartbeat);
        let (now, requests) = (core.now(), core.counts.requests.load(Relaxed));
        let rate = (requests - counted.1) * 1_000 / ((now - counted.0).as_millis() as u64).max(1);
        counted = (now, requests);
        publish_profile(&core).await;
        let is_heard = report(&core, StoreLoad { requests: rate, ..core.load() }).await;
        if is_heard {
            core.exchange_health().await;
            core.renew_permissions().await;
        }
        core.review_backups();
        core.review_quotas();
        // After a restart without a majority, the last checkpoint is all that a store knows of its cluster.
        let policy = core.policy();
        if recorded.has_changed().unwrap_or(false) || (&policy.rights, &policy.stores) != (&saved.rights, &saved.stores)
        {
            saved = policy;
            recorded.mark_unchanged();
            core.save_then(|| ());
        }
        // While stores join, each wants to know soon that the others are up.
        let stores = core.stores.borrow().len();
        let pause = if is_heard && core.heard.lock().1.len() == stores { interval } else { interval / 10 };
        core.clock.sleep_until(now + pause).await;
    }
}

/// Lets placement record this store's flags. It does so before its first report, from which on it gets replicas.
async fn publish_profile(core: &Core) {
    let (profile, key) = (core.profile.lock().clone(), Profile::key(core.id()));
    let Some(policy) = core.known_policy() else { return };
    let update = match policy.stores.get(&core.id()) {
        Some(recorded) if *recorded == profile => return,
        None if profile == Profile::default() => return,
        Some(_) if profile == Profile::default() => Update::DeleteSettings(Span::only(&key)),
        Some(_) | None => Update::PutSetting(key, profile.value()),
    };
    if let Err(error) = core.update(update, core.now() + core.settings.election_timeout()).await {
        tracing::debug!(%error, "cannot record this store's labels in the placement service");
    }
}

/// False if placement has not answered.
async fn report(core: &Core, load: StoreLoad) -> bool {
    let (own, deadline) = (&core.own, core.now() + core.settings.election_timeout());
    let Some(Answer::Heard(heard)) = core.ask(&core.placement, &Question::Heartbeat(own.id, load), deadline).await
    else {
        return false;
    };
    *core.heard.lock() = (core.now(), heard);
    let has_moved = core.table().store(own.id).is_ok_and(|known| !known.has_addresses_of(own));
    !has_moved || core.update(Update::Addresses(own.clone()), deadline).await.is_ok()
}
