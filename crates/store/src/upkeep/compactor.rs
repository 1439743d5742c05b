//! Automatic compaction, as in etcd (`--auto-compaction-mode`).
//!
//! Every member records what the rule needs, so that the next leader can continue. Only the leader compacts.

mod periodic;
mod revisions;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use kontiki_kv::OperationError;

use self::periodic::Periodic;
use self::revisions::Revisions;
use crate::error::StoreError;
use crate::options::AutoCompaction;
use crate::store::Store;

/// How long a compaction that is due may keep failing.
const GRACE: Duration = Duration::from_secs(60);

/// A rule with what it has recorded.
enum Rule {
    Periodic(Periodic),
    Revisions(Revisions),
}

impl Rule {
    fn of(auto: AutoCompaction, now: Duration) -> Rule {
        match auto {
            AutoCompaction::Periodic(period) => Rule::Periodic(Periodic::new(period, now)),
            AutoCompaction::Revisions(kept) => Rule::Revisions(Revisions::new(kept)),
        }
    }

    /// How long to wait before the next check.
    fn pause(&self) -> Duration {
        match self {
            Rule::Periodic(rule) => rule.pause(),
            Rule::Revisions(_) => revisions::PAUSE,
        }
    }

    /// Called before this pause, to record the current revision.
    fn sample(&mut self, revision: i64) {
        if let Rule::Periodic(rule) = self {
            rule.sample(revision);
        }
    }

    /// Called after the pause. Returns the revision to compact, if any.
    fn due(&self, now: Duration, revision: i64) -> Option<i64> {
        match self {
            Rule::Periodic(rule) => rule.due(now),
            Rule::Revisions(rule) => rule.due(revision),
        }
    }

    /// Called after a compaction, or if another client has already done it.
    fn done(&mut self, now: Duration, revision: i64) {
        match self {
            Rule::Periodic(rule) => rule.done(now, revision),
            Rule::Revisions(rule) => rule.done(revision),
        }
    }
}

/// Compacts by a rule for as long as the store exists.
pub(crate) fn run(store: &Store, auto: AutoCompaction) -> impl Future<Output = ()> + Send + 'static {
    let (clock, parts) = (store.0.environment.clock.clone(), Arc::downgrade(&store.0));
    let revision = store.reader().revision();
    let tracker = Arc::clone(store.0.link.duties.compaction.get_or_init(Arc::default));
    async move {
        let mut rule = Rule::of(auto, clock.now());
        rule.sample(revision);
        // Two pauses, so that a failed attempt gets a retry.
        let allowance = 2 * rule.pause() + GRACE;
        tracker.expect_by(clock.now() + allowance);
        loop {
            clock.sleep_until(clock.now() + rule.pause()).await;
            let Some(parts) = parts.upgrade() else { return };
            let store = Store::of(parts);
            let leads = store.0.link.leadership.borrow().is_leader;
            // A standby compacts when its source does, and a fenced source rejects compactions.
            let may_compact = leads && !store.is_standby() && store.reader().cutover_fences().is_empty();
            let due = rule.due(clock.now(), store.reader().revision()).filter(|_| may_compact);
            if let Some(revision) = due {
                match store.compact(revision, false).await {
                    Ok(_) => {
                        tracing::info!(revision, "compacted the history according to --auto-compaction-retention")
                    }
                    Err(StoreError::Operation(OperationError::Compacted)) => {}
                    Err(error) => {
                        tracing::warn!(revision, %error, "automatic compaction failed; will retry");
                        tracker.failed(format_args!("cannot compact to revision {revision}: {error}"));
                        rule.sample(store.reader().revision());
                        continue;
                    }
                }
                rule.done(clock.now(), revision);
            }
            tracker.progressed(clock.now(), Some(clock.now() + allowance));
            rule.sample(store.reader().revision());
        }
    }
}
