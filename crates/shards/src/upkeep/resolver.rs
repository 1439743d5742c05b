//! Raises the resolved timestamps of the ranges that this store leads, without waking those that sleep (decision 49).
//!
//! A round takes a timestamp `now`, and then looks at each range. No further change can commit at or before `now`, but for those
//! whose locks or latches are there:
//!
//! - A commit in two phases gets its timestamp after its locks are written, so after `now`.
//! - A commit that this leader chooses is after the newest read, which the round raises to `now`.
//! - Another leader asks for a timestamp before it chooses a commit. That is after `now` if a majority shows that there was no
//!   such leader yet. A range that has entries under way is awake, and asks as for a read. For all others, one call to each store
//!   asks whether its replicas are still in the same term.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use kontiki_txn::Timestamp;
use kontiki_world::before;

use crate::api::{Claim, ExtendedRequest, ExtendedResponse, RangeId, Resolved, Span, StoreId};
use crate::bug::{self, planted};
use crate::client::Client;
use crate::jobs::Job;
use crate::replica::Replica;
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;
use crate::shared::PendingRanges;
use crate::upkeep::blockers::STUCK_MS;
use crate::upkeep::lags::Lags;

/// Ranges that somebody follows get so many rounds in the time between two reports. All others get one,
const ROUNDS_FOR_FEEDS: u32 = 5;
/// and wait for one more report with every so many replicas.
const RANGES_PER_REPORT: usize = 5_000;
/// Limit for the ranges that ask their followers at the same time.
const BARRIERS_MAX: usize = 1_024;

/// A timestamp that is resolved if the leader was still current.
struct Candidate {
    context: RequestContext,
    resolved: Resolved,
    claim: Claim,
    followers: Vec<StoreId>,
    /// True if no entry is under way. Then the replicas cannot have other members or bounds than the leader has applied.
    is_settled: bool,
    confirmations: usize,
}

pub async fn run(core: &Core, client: &Client, stuck: &PendingRanges) {
    let (interval, mut next_for_all) = (core.settings.report_interval, core.now());
    let mut lags = Lags::default();
    loop {
        core.jobs.round_with(Job::Resolver, next_for_all.saturating_sub(core.now()));
        before(&*core.clock, next_for_all, core.followed.bell.notified()).await;
        let (began, followed) = (core.now(), core.followed.take());
        let mut replicas: Vec<Arc<Replica>> = followed.iter().filter_map(|id| core.replica(*id)).collect();
        let is_for_all = began >= next_for_all;
        if is_for_all {
            let (all, millis) = (core.ranges(), core.time().map_or(0, |time| time.earliest_ms));
            next_for_all = began + interval * (1 + all.len() / RANGES_PER_REPORT) as u32;
            all.iter().for_each(|replica| replica.state().commits.tidy(began, millis));
            if core.has_encoded_keys() {
                replicas = all;
            }
        }
        replicas.retain(|replica| replica.state().led_by(core.id()).is_some());
        if replicas.is_empty() || core.closure().is_some() {
            if is_for_all {
                lags = Lags::default();
                core.jobs.set_obstacle(Job::Resolver, None);
            }
            continue;
        }
        lags.begin_round(core, &replicas, &followed);
        let timestamp = core.timestamps(1, core.deadline()).await;
        lags.timestamp_error = timestamp.as_ref().err().cloned();
        if let Ok(now) = timestamp {
            let mut candidates: Vec<Candidate> =
                replicas.iter().filter_map(|replica| look(core, replica, now)).collect();
            ask_stores(core, client, &mut candidates).await;
            let is_followed = |candidate: &Candidate| followed.contains(&candidate.claim.range);
            let is_stuck = |it: &&Candidate| is_followed(it) && it.resolved.at.physical() + STUCK_MS < now.physical();
            stuck.add(candidates.iter().filter(is_stuck).map(|candidate| candidate.claim.range));
            // If the other stores cannot confirm, a range is woken only for a reader, or before it falls far behind.
            let may_wake = |it: &Candidate| is_followed(it) || lags.is_lagging(core, it.claim.range, began);
            let steps: Vec<_> =
                candidates.iter().map(|candidate| conclude(core, candidate, may_wake(candidate))).collect();
            let outcomes: Vec<_> = stream::iter(steps).buffer_unordered(BARRIERS_MAX).collect().await;
            let ended = core.now();
            for (range, resolved) in outcomes.into_iter().flatten() {
                lags.confirmed(core, range, resolved, ended);
            }
            core.resolved.notify_waiters();
        }
        if is_for_all {
            lags.keep_only(&replicas);
            core.jobs.set_obstacle(Job::Resolver, lags.obstacle(core));
        }
        core.clock.sleep_until(began + interval / ROUNDS_FOR_FEEDS).await;
    }
}

fn look(core: &Core, replica: &Arc<Replica>, now: Timestamp) -> Option<Candidate> {
    let (context, mut state) = (core.own_context(replica)?, replica.state());
    // The newest read, the latches and the rows are all of one moment.
    state.newest_read = state.newest_read.max(now);
    let announced = state.latches.commits(&Span::default()).map(|(_, from)| Timestamp(from.0.saturating_sub(1))).min();
    let record = context.check(&state).ok()?;
    let (index, followers) = (record.applied.index.0, record.other_voters(core.id()));
    let claim = Claim { range: replica.id, term: context.term, epoch: record.bounds.epoch, resolved: state.resolved() };
    let is_settled = state.is_settled && !record.configuration.is_joint();
    let known = state.resolved_by_locks.filter(|(known, _)| *known == index);
    let rows = known.is_none().then(|| record.rows(core.storage.view_of_locked_range()));
    drop(state);
    let mut by_locks = known.map_or(Timestamp::ZERO, |(_, by_locks)| by_locks);
    if let Some(rows) = rows {
        let min_commit = |start| core.blockers.lock().get(&start).map_or(Timestamp::ZERO, |blocker| blocker.min_commit);
        by_locks = kontiki_txn::resolved_by_bounded_locks(&rows, &min_commit).map_err(|fault| core.fail(fault)).ok()?;
        replica.state().resolved_by_locks = Some((index, by_locks));
    }
    let at = now.min(announced.unwrap_or(now)).min(if planted(bug::RESOLVED_PAST_LOCK) { now } else { by_locks });
    let resolved = Resolved { version: context.version, index, at };
    Some(Candidate { context, resolved, claim, followers, is_settled, confirmations: 0 })
}

/// Lets the other stores confirm the candidates. That also tells them what the last round has resolved.
async fn ask_stores(core: &Core, client: &Client, candidates: &mut [Candidate]) {
    let mut asked: BTreeMap<StoreId, Vec<usize>> = BTreeMap::new();
    for (place, candidate) in candidates.iter().enumerate() {
        candidate.followers.iter().for_each(|store| asked.entry(*store).or_default().push(place));
    }
    asked.retain(|store, _| core.is_up(*store));
    let calls = asked.iter().map(|(store, places)| {
        let claims = places.iter().map(|place| candidates[*place].claim).collect();
        client.within(timeout(core), client.call_extended(*store, ExtendedRequest::Confirm(claims)))
    });
    let responses = join_all(calls).await;
    for (places, response) in asked.values().zip(responses) {
        if let Some(Ok(ExtendedResponse::Confirmed(confirmed))) = response {
            places
                .iter()
                .zip(confirmed)
                .for_each(|(place, is_so)| candidates[*place].confirmations += usize::from(is_so));
        }
    }
}

/// How long a store or a range may hold up a round.
fn timeout(core: &Core) -> Duration {
    core.settings.election_timeout() / 2
}

/// Returns the range and its resolved timestamp, if its leader is confirmed.
async fn conclude(core: &Core, candidate: &Candidate, may_wake: bool) -> Option<(RangeId, Timestamp)> {
    let context = RequestContext { deadline: core.now() + timeout(core), ..core.renewed(&candidate.context) };
    let is_confirmed = candidate.is_settled && 2 * (candidate.confirmations + 1) > candidate.followers.len() + 1;
    if is_confirmed || (may_wake || !candidate.is_settled) && core.barrier(&context).await.is_ok() {
        context.replica.state().resolve(candidate.resolved);
        return Some((candidate.claim.range, candidate.resolved.at));
    }
    None
}
