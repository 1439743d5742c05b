//! Raises the safe points as time passes, if the stores or a keyspace have a time to keep. The leader of placement does it.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_txn::Timestamp;

use crate::api::{Hold, Scope, Span};
use crate::client::{Client, TxnError};
use crate::serve::core::Core;
use crate::serve::safe_points::before;
use crate::upkeep::deleted_keyspaces;

/// Each step lets the stores search the ranges that have changed. So a safe point moves in steps of this part of its time to keep,
const STEPS: u32 = 8;
/// but at least so often.
const STEP_MAX: Duration = Duration::from_secs(3_600);
/// Reports between a failure and the next attempt.
const REPORTS_AFTER_FAILURE: u32 = 10;

pub async fn run(core: &Core, client: &Client) {
    let mut has_failed = false;
    loop {
        core.pause(core.settings.report_interval * if has_failed { REPORTS_AFTER_FAILURE } else { 1 }).await;
        let removal = deleted_keyspaces::advance(core, client).await;
        let result = step(core, client).await.and(removal);
        if let Some(error) = result.as_ref().err().filter(|_| !has_failed) {
            tracing::warn!(%error, "garbage collection of old versions failed; retrying");
        }
        has_failed = result.is_err();
    }
}

async fn step(core: &Core, client: &Client) -> Result<(), TxnError> {
    let leads = core.placement.state().led_by(core.id()).is_some();
    let Some(time) = core.time().filter(|_| leads && core.closure().is_none() && core.has_encoded_keys()) else {
        return Ok(());
    };
    if due(core, time.earliest_ms).is_empty() {
        return Ok(());
    }
    // Either may be ahead, and then would make versions look older than they are.
    let millis = core.timestamps(1, core.deadline()).await?.physical().min(time.earliest_ms);
    core.collect_garbage(client, &due(core, millis)).await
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
        let keep = policy.promised(scope).or(usual.filter(|_| !policy.has_keyspace_level_gc(scope)))?;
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
    steps.map(|(scope, to)| (if Some(to) == common { Scope::All } else { scope }, to)).collect()
}
