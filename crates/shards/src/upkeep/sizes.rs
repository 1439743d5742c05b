//! Keeps the ranges that this store leads at a good size: splits those with many bytes or requests, merges small and idle
//! ones, and deletes raw values that have expired.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kontiki_code_size::ColdSort;

use crate::api::{Error, RangeId};
use crate::jobs::Job;
use crate::record::Usage;
use crate::replica::Replica;
use crate::serve::bounds::encoded_bound;
use crate::serve::core::Core;
use crate::serve::reshape::MERGE_BYTES_MAX;
use crate::upkeep::merges::bring_together;

/// Limit for the ranges that a store works on at the same time.
const RANGES_MAX: usize = 4;
/// Limit for the bounds of keyspaces in one split.
const BOUNDS_MAX: usize = 256;
/// A range counts as idle after so many rounds without a request.
const IDLE_ROUNDS: u32 = 3;
/// A range is searched for expired values, a bound or freed space at most once in so many rounds.
const EXPIRY_ROUNDS: u32 = 30;

/// What a range needs, the most urgent first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// The bounds of keyspaces that need ranges of their own.
    Bounds(Vec<Bytes>),
    SplitAt(Bytes),
    /// A measurement, and a split if it is too large.
    Measurement,
    Merge,
    /// A store in common with the range before it, so that it can be merged.
    Neighbour,
}

pub async fn run(core: Arc<Core>) {
    let interval = core.settings.report_interval;
    let (mut last_round, mut searched) = (core.now(), BTreeMap::new());
    loop {
        core.jobs.round(Job::Sizes);
        core.clock.sleep_until(last_round + interval).await;
        core.publish_encoded_keys().await;
        let period = core.now() - last_round;
        last_round += period;
        searched.retain(|_, at| last_round < *at + interval * EXPIRY_ROUNDS);
        let needy = |replica: Arc<Replica>| Some((need(&core, &replica, period, &mut searched)?, replica));
        let mut needs: Vec<_> = core.ranges().into_iter().filter_map(needy).collect();
        needs.cold_sort_by(|a, b| a.0.cmp(&b.0));
        // What is not begun in this round is found again in the next one, after whatever is more urgent by then.
        let steps: Vec<_> =
            needs.into_iter().map(|(need, replica)| meet(&core, replica, need, last_round + interval)).collect();
        stream::iter(steps).buffer_unordered(RANGES_MAX).count().await;
    }
}

fn merge_bytes_max(core: &Core) -> u64 {
    (core.settings.range_bytes / 8).min(MERGE_BYTES_MAX / 4)
}

fn need(core: &Core, replica: &Replica, period: Duration, searched: &mut BTreeMap<RangeId, Duration>) -> Option<Need> {
    let expiry = core.second_of_expiry();
    let (settings, now, mut state) = (&core.settings, core.now(), replica.state());
    let middle = state.load.end_period(period, now);
    state.lock_waits.tidy();
    let record = state.led_by(core.id()).filter(|record| !record.bounds.frozen)?;
    let (usage, span, used) = (record.usage, &record.bounds.span, state.load.used);
    let policy = core.policy();
    let bounds: Vec<Bytes> = policy.bounds_inside(span).take(BOUNDS_MAX).cloned().collect();
    if !bounds.is_empty() {
        return Some(Need::Bounds(bounds));
    }
    let table = core.table();
    let is_hot = table.globals.balancing && settings.range_load > 0 && state.load.rate > settings.range_load;
    if let Some(key) = middle.filter(|key| is_hot && span.contains(key)) {
        return Some(Need::SplitAt(key));
    }
    let has_expired = usage.expires.is_some_and(|second| Some(second) <= expiry) && !searched.contains_key(&replica.id);
    let is_idle = now >= used + settings.report_interval * IDLE_ROUNDS;
    if has_expired {
        searched.insert(replica.id, now);
    }
    // One key may have more bytes than a range should, so a range that cannot be split is not read again and again.
    let is_large =
        table.globals.balancing && usage.measured > settings.range_bytes && !searched.contains_key(&replica.id);
    if is_large {
        searched.insert(replica.id, now);
    }
    // Until it is measured, a value that replaces another one counts in addition. That must not fill a keyspace.
    let quota = core.quota_of(span);
    let is_tight = quota.is_some_and(|(bytes, quota)| {
        bytes > quota / 4 * 3 && usage.changed() > usage.measured / if bytes > quota { 1_024 } else { 16 }
    });
    if has_expired || is_large || is_tight || is_uncertain(usage, settings.range_bytes, is_idle) {
        return Some(Need::Measurement);
    }
    // A deletion counts only with its key. So the least change may be the one that ends the refusals.
    let is_full = quota.is_some_and(|(bytes, quota)| bytes > quota);
    if is_full && usage.changed() > 0 && !searched.contains_key(&replica.id) {
        searched.insert(replica.id, now);
        return Some(Need::Measurement);
    }
    let is_settled = table.globals.balancing && now >= used.max(state.reshaped) + settings.merge_after;
    if !is_settled || usage.bytes_max() > merge_bytes_max(core) || span.start.is_empty() {
        return None;
    }
    if policy.is_bound(&span.start) || table.keyspaces().iter().any(|keyspace| keyspace.raw_end() == span.start) {
        return None;
    }
    let previous = table.ranges.before(&span.start).filter(|previous| !previous.descriptor.frozen)?;
    let is_light = settings.range_load == 0 || previous.load < settings.range_load / 4;
    let shares_store = previous
        .descriptor
        .voters
        .iter()
        .any(|store| record.configuration.is_voter(kontiki_raft::NodeId(store.0)) && core.is_up(*store));
    let fits = previous.bytes + usage.bytes_max() <= settings.range_bytes / 4 * 3 || usage.bytes_max() == 0;
    (is_light && fits).then_some(if shares_store { Need::Merge } else { Need::Neighbour })
}

/// True if the size of a range may be quite different from its last measurement, in a way that matters.
fn is_uncertain(usage: Usage, range_bytes: u64, is_idle: bool) -> bool {
    let changed = usage.changed();
    // A deletion counts only with its key, so a small change can hide a large one.
    let least = if is_idle {
        usage.measured / 1_024
    } else if usage.bytes_max() > range_bytes {
        // A range that cannot be split keeps growing, and each measurement reads all of it.
        range_bytes.max(usage.measured) / 16
    } else {
        (usage.measured / 2).max(range_bytes / 16)
    };
    usage.is_guess || changed > least
}

async fn meet(core: &Core, replica: Arc<Replica>, need: Need, until: Duration) {
    let Some(context) = core.own_context(&replica).filter(|_| core.now() < until) else { return };
    let met: Result<(), Error> = async {
        match need {
            Need::Bounds(bounds) => drop(core.split(&context, bounds).await?),
            Need::SplitAt(key) => {
                let bound = if core.needs_encoded_bounds(&context)? { encoded_bound(key) } else { key };
                core.split(&context, [bound].into_iter().filter(|key| context.span.contains(key)).collect()).await?;
            }
            Need::Measurement => {
                let (found, limit) = (core.measure(&context).await?, core.settings.range_bytes);
                let balancing = core.table().globals.balancing;
                if found.bytes > limit && balancing {
                    let bounds = found.bounds(limit / 2).into_iter().filter(|key| context.span.contains(key)).collect();
                    let parts = core.split(&core.renewed(&context), bounds).await?;
                    if parts.len() == 1 && core.needs_encoded_bounds(&context)? && found.plain_bytes > limit {
                        tracing::warn!(
                            range = replica.id.0,
                            bytes = found.bytes,
                            "cannot split the range: its API version 1 raw keys all have the same eight-byte prefix, \
                             and clients that use transactions or keyspaces could not decode a range boundary between \
                             these keys. Move these keys to a keyspace or to a separate cluster"
                        );
                    }
                }
            }
            Need::Merge => drop(core.merge(&context, merge_bytes_max(core)).await?),
            Need::Neighbour => bring_together(core, &replica).await?,
        }
        Ok(())
    }
    .await;
    if let Err(error) = met {
        tracing::debug!(range = replica.id.0, %error, "cannot check the size of the range, or split or merge it");
    }
}
