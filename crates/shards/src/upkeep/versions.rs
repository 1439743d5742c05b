//! Garbage collection: after the safe point has moved, removes the versions that no transaction can read any more.
//!
//! The safe point moves again and again, so a range is searched only if its last census has seen versions that are garbage
//! by now, or if it has changed since.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use kontiki_txn::{Census, Timestamp, Write, key};

use crate::api::{Error, RESTORE_MARK, RangeId};
use crate::jobs::{Job, Obstacle};
use crate::record::Usage;
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;
use crate::upkeep::deleted_keyspaces;

/// How long the collection waits before it checks again whether the checkpoint has caught up.
const CHECKPOINT_POLL: Duration = Duration::from_millis(20);

/// A round takes no more censuses that only the status needs when it has read ranges with so many bytes.
const CENSUS_BYTES_MAX: u64 = 64 << 20;

/// What is known of a range with some bounds.
struct Known {
    version: u64,
    /// It is done for this safe point.
    collected: Timestamp,
    census: Census,
    /// The usage of the range before that census.
    usage: Usage,
}

pub async fn run(core: Arc<Core>) {
    let mut known: BTreeMap<RangeId, Known> = BTreeMap::new();
    // Since when each range has failed in every round. A single failure is normal during a split or a leader change.
    let mut failing: BTreeMap<RangeId, Duration> = BTreeMap::new();
    loop {
        core.jobs.round(Job::Versions);
        core.pause(core.settings.report_interval).await;
        if core.table().settings.contains_key(RESTORE_MARK) {
            continue;
        }
        let (mut before, mut budget) = (std::mem::take(&mut known), CENSUS_BYTES_MAX);
        let failed_before = std::mem::take(&mut failing);
        let mut oldest: Option<Obstacle> = None;
        for context in core.ranges().iter().filter_map(|replica| core.own_context(replica)) {
            let id = context.replica.id;
            let mut last = before.remove(&id).filter(|last| last.version == context.version);
            if let Err(error) = look(&core, &context, &mut last, &mut budget).await {
                tracing::debug!(range = id.0, %error, "garbage collection failed for the range; will retry");
                let since = failed_before.get(&id).copied().unwrap_or_else(|| core.now());
                failing.insert(id, since);
                let age = core.now() - since;
                if oldest.as_ref().is_none_or(|oldest| oldest.age < age) {
                    let cause = format!("cannot remove the old versions of range {id}: {error}");
                    oldest = Some(Obstacle { cause, age, tolerated: core.settings.duty_grace() });
                }
            }
            known.extend(last.map(|last| (id, last)));
        }
        core.jobs.set_obstacle(Job::Versions, oldest);
    }
}

async fn look(core: &Core, context: &RequestContext, last: &mut Option<Known>, budget: &mut u64) -> Result<(), Error> {
    deleted_keyspaces::drop_rows(core, context).await?;
    let usage = || Ok::<_, Error>(context.check(&context.replica.state())?.usage);
    let (now, safe_point) = (usage()?, core.safe_point_in(&context.span));
    let has_moved = safe_point > last.as_ref().map_or(Timestamp::ZERO, |last| last.collected);
    let may_have_garbage = |last: &Known| last.usage.written != now.written || last.census.has_garbage(safe_point);
    // A new measurement also shows how large the long values are.
    let is_outdated = |last: &Known| {
        let changed = now.written.saturating_sub(last.usage.written).max(now.measured.abs_diff(last.usage.measured));
        changed > last.usage.measured / 4
            && (now.measured_at, now.measured) != (last.usage.measured_at, last.usage.measured)
    };
    if has_moved && last.as_ref().is_none_or(may_have_garbage) {
        collect(core, context, safe_point).await?;
    } else if *budget > 0 && last.as_ref().is_none_or(is_outdated) {
        *budget = budget.saturating_sub(now.measured);
    } else {
        last.iter_mut().for_each(|last| last.collected = safe_point);
        return Ok(());
    }
    core.jobs.round(Job::Versions);
    let (version, usage) = (context.version, usage()?);
    *last = Some(Known { version, collected: safe_point, census: core.census(context).await?, usage });
    Ok(())
}

async fn collect(core: &Core, context: &RequestContext, safe_point: Timestamp) -> Result<(), Error> {
    let mut from = Bytes::new();
    loop {
        core.jobs.round(Job::Versions);
        // Deletions are not throttled, and a full memtable would stop the clients' writes too.
        while core.storage.is_checkpoint_behind() {
            core.pause(CHECKPOINT_POLL).await;
        }
        let (keys, next) = core.find_garbage(context, from.clone(), safe_point).await?;
        if let Some(first) = keys.first() {
            // A search from any earlier key would step over all rows that have been deleted since that key.
            from = key::encode(first).into();
            let before = core.counts.collected.load(Relaxed);
            core.write(&core.renewed(context), &Write::CollectGarbage { keys }).await?;
            if core.counts.collected.load(Relaxed) > before {
                continue; // a key with many versions needs several writes
            }
        }
        let Some(next) = next else { return Ok(()) };
        from = next;
        core.pause(Duration::from_micros(100)).await;
    }
}
