//! The work of placement's leader: it plans where replicas and leaders go, and keeps placement's own members.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_code_size::CollectTree;
use kontiki_engine::Event;
use kontiki_raft::{Configuration, GroupId, Term};

use crate::api::{Policy, RangeId, StoreId, StoreInfo, StoreLoad, StoreState};
use crate::command::Update;
use crate::jobs::Job;
use crate::placement::balance::{self, Fitness};
use crate::placement::members::{self, Step, Wanted};
use crate::placement::spread::Locations;
use crate::serve::core::Core;
use crate::upkeep::redundancy::{self, Shortfall};

/// The pause between two rounds grows by its length for every so many ranges.
const RANGES_PER_PAUSE: usize = 1_000;
/// A disk is nearly full if less than a fifth of it is free, and less than this. Others may use most of a large one.
const TIGHT_BYTES_MAX: u64 = 2 << 30;

/// Everything on which the plans of a round depend.
#[derive(PartialEq)]
struct Inputs {
    term: Term,
    /// Stands for the ranges and the globals of the table.
    updates: u64,
    /// It is published a moment after its update is counted.
    policy: Arc<Policy>,
    fitness: BTreeMap<StoreId, Fitness>,
    wrong_clocks: Vec<StoreId>,
}

pub async fn run(core: Arc<Core>) {
    let interval = core.settings.report_interval;
    // What the last round saw, if it found nothing to do.
    let mut settled = None;
    let mut shortfall = Shortfall::default();
    loop {
        core.jobs.round(Job::Scheduler);
        let ranges = core.table().ranges.all().len();
        core.pause((interval / 10 * (1 + ranges / RANGES_PER_PAUSE) as u32).min(2 * interval)).await;
        // Other stores become members of a forced placement only when it has skipped what the lost ones gave out.
        if core.is_taking_over.load(Relaxed) {
            continue;
        }
        core.finish_bootstrap().await;
        let led =
            core.placement.state().led_by(core.id()).map(|record| (record.configuration.clone(), record.applied.term));
        if led.is_none() {
            settled = None;
            shortfall = Shortfall::default();
            core.jobs.set_obstacle(Job::Scheduler, None);
        }
        let heard = core.heard.lock().0;
        let Some((present, term)) = led.filter(|_| core.now() < heard + 2 * interval) else { continue };
        // The engine applies updates on another thread. If they were counted later, one that this round has missed would count
        // as seen, and an idle cluster would never plan for it.
        let updates = core.table().updates;
        let globals = core.table().globals;
        let stores = core.stores.borrow().clone();
        if stores.iter().any(|store| core.heard_of(store.id).is_none()) {
            continue; // it has just joined, and would count as silent
        }
        let fitness: BTreeMap<_, _> = stores.iter().map(|store| (store.id, fitness(&core, store))).collect_map();
        let policy = core.policy();
        let wanted = balance::placement_voters(&voters(&present), &fitness, globals.replicas, &Locations::of(&policy));
        // Clients get their timestamps from this leader, so it belongs into their zone, too.
        let rank = |store: &StoreId| policy.leader_rank(*store);
        let can_lead = |store: &StoreId| fitness.get(store) >= Some(&Fitness::Tight) && !core.has_wrong_clock(*store);
        let leader = wanted.iter().copied().filter(can_lead).min_by_key(rank);
        keep_members(
            &core,
            &present,
            &stores,
            &wanted,
            leader.filter(|to| globals.balancing && rank(to) < rank(&core.id())),
        );
        redundancy::remember_zones(&core, &stores, &policy).await;
        let wrong_clocks: Vec<StoreId> = core.clocks.lock().wrong.keys().copied().collect();
        let inputs = Inputs { term, updates, policy, fitness, wrong_clocks };
        if settled.as_ref() == Some(&inputs) {
            continue;
        }
        let Inputs { policy, fitness, wrong_clocks, .. } = &inputs;
        let ranges = core.all_ranges();
        core.jobs.set_obstacle(Job::Scheduler, shortfall.review(&core, &ranges, &stores, fitness));
        let plans = balance::plans(&ranges, (&globals, policy), fitness, wrong_clocks, core.settings.range_bytes);
        settled = plans.is_empty().then_some(inputs);
        if !plans.is_empty()
            && let Err(error) = core.update(Update::Plans(plans), core.now() + core.settings.election_timeout()).await
        {
            tracing::debug!(%error, "cannot record the scheduling decisions in the placement service");
        }
    }
}

fn voters(members: &Configuration) -> Vec<StoreId> {
    members.voters.iter().map(|id| StoreId(id.0)).collect()
}

fn fitness(core: &Core, store: &StoreInfo) -> Fitness {
    let heard = core.heard_of(store.id);
    let is_dead = heard.is_some_and(|heard| Duration::from_millis(heard.silent_ms) >= core.settings.dead_after);
    let StoreLoad { bytes, quota, .. } = heard.map(|heard| heard.load).unwrap_or_default();
    let quota = quota.unwrap_or(u64::MAX);
    let space = core.healths.lock().get(&store.id).and_then(|health| health.space);
    let is_tight = space.is_some_and(|(available, capacity)| available < (capacity / 5).min(TIGHT_BYTES_MAX));
    match store.state {
        StoreState::Removed => Fitness::Lost,
        StoreState::Draining if !core.is_up(store.id) => Fitness::Lost,
        StoreState::Draining => Fitness::Leaving,
        StoreState::Serving if !core.is_up(store.id) && is_dead => Fitness::Lost,
        StoreState::Serving if !core.is_up(store.id) => Fitness::Silent,
        StoreState::Serving if bytes > quota || core.has_full_disk(store.id) => Fitness::Leaving,
        StoreState::Serving if bytes > quota / 5 * 4 || is_tight => Fitness::Tight,
        StoreState::Serving => Fitness::Fit,
    }
}

/// Every store has a replica of placement, and some of them vote.
fn keep_members(
    core: &Core,
    present: &Configuration,
    stores: &[StoreInfo],
    voters: &[StoreId],
    leader: Option<StoreId>,
) {
    let learners: Vec<StoreId> =
        stores.iter().filter(|store| store.state != StoreState::Removed).map(|store| store.id).collect();
    let (wanted, group) = (Wanted { voters, learners: &learners, leader }, GroupId(RangeId::PLACEMENT.0));
    match members::step(present, &wanted, core.id(), |store| core.is_up(store)) {
        None => {}
        Some(Step::Change(changes)) => core.post(Event::ChangeMembership { group, id: 0, changes }),
        Some(Step::HandOver(to)) => core.orders.hand_over(group, to),
    }
}
