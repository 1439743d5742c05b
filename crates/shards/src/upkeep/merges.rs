//! Finishes merges: a store that has both ranges gives the rows of the frozen one to the one before it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use kontiki_code_size::{ColdSort, CollectTree};
use kontiki_world::before;

use crate::api::{Error, Plan, RangeId, StoreId};
use crate::command::{Command, Update};
use crate::jobs::Job;
use crate::placement::spread::Locations;
use crate::record::Record;
use crate::replica::Replica;
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;

/// Limit for the merges that a store works on at the same time.
const MERGES_MAX: usize = 8;

pub async fn run(core: Arc<Core>) {
    let mut frozen = BTreeSet::new();
    loop {
        core.jobs.round(Job::Merges);
        if frozen.is_empty() {
            core.jobs.idle_until(Job::Merges, core.frozen.bell.notified()).await;
        } else {
            before(&*core.clock, core.now() + core.settings.report_interval / 10, core.frozen.bell.notified()).await;
        }
        frozen.append(&mut core.frozen.take());
        let mut previous: BTreeMap<RangeId, (u64, Arc<Replica>)> = BTreeMap::new();
        for replica in core.ranges() {
            let bounds =
                replica.state().record.as_ref().map(|record| (record.bounds.next, record.bounds.epoch.version));
            // Replicas that are behind may name the same range as their next one.
            if let Some((Some(next), version)) =
                bounds.filter(|(next, _)| next.is_some_and(|next| frozen.contains(&next)))
                && previous.get(&next).is_none_or(|(other, _)| *other < version)
            {
                previous.insert(next, (version, replica));
            }
        }
        let sources: Vec<Arc<Replica>> = frozen.iter().filter_map(|id| core.replica(*id)).collect();
        frozen = sources.iter().map(|source| source.id).collect_set();
        let steps = sources.into_iter().map(|source| {
            let target = previous.remove(&source.id).map(|(_, target)| target);
            step(&core, source, target)
        });
        let steps: Vec<_> = steps.collect();
        stream::iter(steps).buffer_unordered(MERGES_MAX).count().await;
    }
}

async fn step(core: &Core, source: Arc<Replica>, target: Option<Arc<Replica>>) {
    let done = match target {
        Some(target) => absorb(core, &source, &target).await,
        None => bring_together(core, &source).await,
    };
    if let Err(error) = done {
        tracing::debug!(range = source.id.0, %error, "a range merge step failed");
    }
}

async fn absorb(core: &Core, source: &Replica, target: &Arc<Replica>) -> Result<(), Error> {
    let until = core.now() + 2 * core.settings.election_timeout();
    let (context, leader) = {
        let state = target.state();
        (
            RequestContext::of(target, &state, core.id(), until).filter(|context| context.check(&state).is_ok()),
            state.leader,
        )
    };
    let (Some(context), Some(leader)) = (context, leader) else { return Ok(()) };
    let (rows, bounds, usage) = {
        let state = source.state();
        let Some(record) = state.record.as_ref().filter(|record| record.bounds.frozen) else { return Ok(()) };
        // One store is enough, as long as it succeeds.
        let is_first = context.leads || state.leader == Some(core.id()) && !record.descriptor(source.id).has(leader);
        if !is_first && core.now() < state.reshaped + core.settings.report_interval / 10 {
            return Ok(());
        }
        (record.rows(core.storage.view()), record.bounds.clone(), record.usage)
    };
    let rows = rows.page(None, usize::MAX).map_err(|fault| core.fail(fault))?;
    core.propose(&context, &Command::Absorb { range: source.id, bounds, usage, rows }, None).await.map(drop)
}

/// Lets a range move to the stores of the one before it, if no working store has both.
pub async fn bring_together(core: &Core, replica: &Replica) -> Result<(), Error> {
    let own = replica.state().led_by(core.id()).map(|record: &Record| record.descriptor(replica.id));
    let Some(own) = own else { return Ok(()) };
    let (is_moving, previous) = {
        let table = core.table();
        let is_moving = table.ranges.get(own.id).is_none_or(|known| known.plan.voters.is_some());
        (is_moving, table.ranges.before(&own.span.start).map(|previous| previous.descriptor.voters.clone()))
    };
    let Some(mut theirs) = previous.filter(|_| !is_moving) else { return Ok(()) };
    theirs.retain(|store| core.is_up(*store));
    if theirs.iter().any(|store| own.voters.contains(store)) {
        return Ok(());
    }
    let locations = Locations::of(&core.policy());
    let moves = own.voters.iter().flat_map(|from| theirs.iter().map(move |to| (*from, *to)));
    let best = moves
        .min_by_key(|(from, to)| (core.is_up(*from), locations.change(&own.voters, *from, *to), *from == core.id()));
    let Some((from, to)) = best else { return Ok(()) };
    let mut voters: Vec<StoreId> = own.voters.iter().map(|store| if *store == from { to } else { *store }).collect();
    voters.cold_sort();
    let plans = vec![(own.id, own.epoch.members, Plan { voters: Some(voters), leader: None })];
    core.update(Update::Plans(plans), core.now() + core.settings.election_timeout()).await.map(drop)
}
