//! Raises the safe points as time passes, if the stores or a keyspace have a time to keep. The leader of placement does it.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_code_size::CollectTree;
use kontiki_health::span;
use kontiki_txn::{KeyError, Timestamp};

use crate::api::{Hold, Policy, Scope, Span};
use crate::backup::HOLD_SERVICE;
use crate::client::{Client, TxnError};
use crate::jobs::{Job, Obstacle};
use crate::serve::core::Core;
use crate::serve::safe_points::before;
use crate::upkeep::deleted_keyspaces;

/// Each step lets the stores search the ranges that have changed. So a safe point moves in steps of this part of its time to keep,
const STEPS: u32 = 8;
/// but at least so often.
const STEP_MAX: Duration = Duration::from_secs(3_600);
/// Reports between a failure and the next attempt.
const REPORTS_AFTER_FAILURE: u32 = 10;
/// A step searches every range for locks, and may take this much longer for each.
const SEARCH_PER_RANGE: Duration = Duration::from_millis(50);
/// The hold of a healthy change log lags by up to this much beyond its interval: an idle log is written once a minute,
/// and the hold is renewed once a minute.
const CHANGE_LOG_LAG: Duration = Duration::from_secs(150);

pub async fn run(core: &Core, client: &Client) {
    let mut has_failed = false;
    loop {
        core.jobs.round(Job::Collector);
        core.pause(core.settings.report_interval * if has_failed { REPORTS_AFTER_FAILURE } else { 1 }).await;
        let removal = deleted_keyspaces::advance(core, client).await;
        let failure = match (step(core, client).await, removal) {
            (Err(error), _) => Some(explain(&error)),
            (Ok(()), Err(error)) => Some(format!("cannot remove the data of a deleted keyspace: {error}")),
            (Ok(()), Ok(())) => None,
        };
        if let Some(error) = failure.as_ref().filter(|_| !has_failed) {
            tracing::warn!(%error, "garbage collection of old versions failed; retrying");
        }
        has_failed = failure.is_some();
        if has_failed {
            core.jobs.set_failure(Job::Collector, failure);
        } else {
            core.jobs.set_obstacle(Job::Collector, oldest_hold(core));
        }
    }
}

/// Whoever may monitor the cluster reads this, so a lock is named by its transaction and not by its key.
fn explain(error: &TxnError) -> String {
    if let TxnError::Key(refusal) = error
        && let KeyError::Locked(blocking) = &**refusal
    {
        return format!("a lock held by transaction {} is holding back the safe point", blocking.start);
    }
    format!("cannot advance the safe point: {error}")
}

/// The service safe point that has held back a step for the longest time. Its age follows from its timestamp, so a restart or
/// a new leader does not begin the count again.
fn oldest_hold(core: &Core) -> Option<Obstacle> {
    let millis = time_if_in_charge(core)?;
    let now = Timestamp::of_millis(millis);
    let change_log_lag = CHANGE_LOG_LAG + Duration::from_millis(core.backup_status.lock().changes_interval_ms);
    let policy = core.policy();
    let table = core.table();
    let usual = policy.keep(table.stores.values());
    let obstacle = |(held, hold): (Scope, Hold)| {
        let scopes = table.scopes_in(&Span::default()).into_iter().filter(|scope| table.overlap(*scope, held));
        let keep = scopes.filter_map(|scope| retention(&policy, usual, scope)).min()?;
        let wanted = before(millis, if hold.service == HOLD_SERVICE { keep.max(change_log_lag) } else { keep });
        hold.blocks(wanted, now).then(|| Obstacle {
            cause: format!(
                "the service safe point of \"{}\" is {} old, but old versions should be kept for only {}",
                hold.service.escape_ascii(),
                span((millis - hold.safe_point.physical()) as f64 / 1e3),
                span(keep.as_secs_f64())
            ),
            age: Duration::from_millis(wanted.physical() - hold.safe_point.physical()),
            tolerated: (keep / STEPS).min(STEP_MAX) + core.settings.duty_grace(),
        })
    };
    let obstacles = table.settings.values().filter_map(Hold::read_scoped).filter_map(obstacle);
    obstacles.max_by_key(|obstacle| (obstacle.age > obstacle.tolerated, obstacle.age))
}

/// The time of day in milliseconds, if this store has to raise the safe points.
fn time_if_in_charge(core: &Core) -> Option<u64> {
    let leads = core.placement.state().led_by(core.id()).is_some();
    core.time_for_retention().filter(|_| leads && core.closure().is_none() && core.has_encoded_keys())
}

async fn step(core: &Core, client: &Client) -> Result<(), TxnError> {
    let Some(time_ms) = time_if_in_charge(core) else { return Ok(()) };
    if due(core, time_ms).is_empty() {
        return Ok(());
    }
    let ranges = core.table().ranges.all().len();
    core.jobs.round_with(Job::Collector, SEARCH_PER_RANGE * ranges as u32);
    // Either may be ahead, and then would make versions look older than they are.
    let millis = core.timestamps(1, core.deadline()).await?.physical().min(time_ms);
    core.collect_garbage(client, &due(core, millis)).await
}

/// How long a scope keeps old versions. `None` if the stores do not collect them automatically.
fn retention(policy: &Policy, usual: Option<Duration>, scope: Scope) -> Option<Duration> {
    policy.promised(scope).or(usual.filter(|_| !policy.has_keyspace_level_gc(scope)))
}

/// The safe points that should be raised now.
fn due(core: &Core, millis: u64) -> BTreeMap<Scope, Timestamp> {
    let (policy, table) = (core.policy(), core.table());
    let usual = policy.keep(table.stores.values());
    if usual.is_none() && policy.promised(Scope::All).is_none() {
        return BTreeMap::new();
    }
    let holds: Vec<(Scope, Hold)> = table.settings.values().filter_map(Hold::read_scoped).collect();
    // How far a scope may go, and whether that is worth a step.
    let judge = |scope: Scope| {
        let keep = retention(&policy, usual, scope)?;
        let wanted = before(millis, keep);
        let blocks = |(other, hold): &&(Scope, Hold)| {
            table.overlap(scope, *other) && hold.blocks(wanted, Timestamp::of_millis(millis))
        };
        let allowed = holds.iter().filter(blocks).map(|(_, hold)| hold.safe_point).fold(wanted, Timestamp::min);
        let present = policy.safe_point(scope, table.globals.safe_point);
        Some((allowed, present < before(allowed.physical(), (keep / STEPS).min(STEP_MAX))))
    };
    let judged: Vec<_> = table.scopes_in(&Span::default()).into_iter().map(|scope| (scope, judge(scope))).collect();
    // Usually all scopes agree, and the safe point of the cluster is the only one.
    let common = judged.iter().map(|(_, judged)| judged.map(|(allowed, _)| allowed)).min().flatten();
    let common = common.filter(|_| !policy.has_keyspace_level_gc(Scope::All));
    let steps = judged
        .into_iter()
        .filter_map(|(scope, judged)| judged.filter(|(_, is_due)| *is_due).map(|(to, _)| (scope, to)));
    steps.map(|(scope, to)| (if Some(to) == common { Scope::All } else { scope }, to)).collect_map()
}
