//! Searches the tables for damage, and has the replicas in which it lies fetched from other stores.
//!
//! A replica is repaired by giving up its state, so this must never happen to the last copy. A store first announces it to
//! placement, and goes on only if the answer shows that enough others keep theirs. Placement's leader answers one store after
//! the other, so of two that ask together, at least the second learns of the first. Until it may go on, a damaged replica
//! serves its other rows and votes, but leaves the leadership to a whole one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use kontiki_code_size::CollectTree;
use kontiki_engine::Event;
use kontiki_lsm::Damage;
use kontiki_raft::{GroupId, NodeId};
use kontiki_txn::Fault;
use kontiki_world::before;

use crate::api::StoreId;
use crate::jobs::Job;
use crate::question::Health;
use crate::record::Record;
use crate::replica::{Mismatch, Replica};
use crate::serve::core::Core;
use crate::storage::meta::{self, Kind};
use crate::storage::{Area, REPLACE, View};

/// Longest pause of the search in reports, so that a small store is read more often than it has to be.
const SCRUB_PAUSE_REPORTS: u32 = 60;

/// Reads all tables once in the time that the engine takes for the log.
pub async fn scrub(core: Arc<Core>) {
    let (engine, interval) = (core.settings.engine, core.settings.report_interval);
    if engine.scrub_cpu_permille == 0 {
        return std::future::pending().await;
    }
    loop {
        let total = core.storage.saved().totals().disk_bytes.max(1) as f64;
        let pause = engine
            .scrub_round
            .mul_f64((engine.scrub_bytes as f64 / total).min(1.0))
            .clamp(interval, interval * SCRUB_PAUSE_REPORTS);
        core.jobs.round_with(Job::Scrub, pause);
        core.pause(pause).await;
        let bytes = engine.scrub_bytes.max((total * pause.div_duration_f64(engine.scrub_round)) as u64);
        let work = core.in_background(move |shared| {
            shared.storage.scrub(bytes);
            Ok(())
        });
        work.await;
    }
}

pub async fn run(core: Arc<Core>) {
    let mut logged = BTreeSet::new();
    loop {
        core.jobs.round(Job::Repairs);
        let damage = core.storage.damage();
        for block in damage.iter().filter(|block| logged.insert((block.path.clone(), block.offset))) {
            tracing::error!(
                file = %block.path.display(),
                offset = block.offset,
                what = block.what,
                "found a corrupt data block"
            );
        }
        if let Some(block) = damage.iter().find(|block| block.span.overlaps(&meta::all())) {
            core.end(format!("both copies of the store's metadata in {} are corrupt: {REPLACE}", block.path.display()));
        }
        repair(&core, &damage).await;
        match unused(&core.storage.view(), damage) {
            Ok(unused) if !unused.is_empty() => {
                core.in_background(move |shared| shared.storage.abandon(&unused)).await;
            }
            Ok(_) => {}
            Err(fault) => tracing::debug!(%fault, "cannot list the replicas"),
        }
        // Readers can ring as fast as they fail.
        core.pause(core.settings.engine.tick).await;
        before(&*core.clock, core.now() + core.settings.report_interval, core.found_corruption.notified()).await;
    }
}

async fn repair(core: &Core, damage: &[Damage]) {
    let is_all_well = damage.is_empty() && core.counts.mismatches.load(Relaxed) == 0;
    let replicas = if is_all_well { Vec::new() } else { [core.ranges(), vec![Arc::clone(&core.placement)]].concat() };
    let damaged_record = |replica: &Replica| {
        let state = replica.state();
        state.record.clone().filter(|record| record.is_damaged(damage) || state.mismatch == Some(Mismatch::Outvoted))
    };
    let may_give_up = |healths: &BTreeMap<StoreId, Health>, replica: &Replica, record: &Record| {
        core.copies_by(healths, replica.id, record).allow_discarding(record.configuration.voters.len())
    };
    let earlier = core.healths.lock().clone();
    let is_fit = |replica: &Replica| Some((replica.id, may_give_up(&earlier, replica, &damaged_record(replica)?)));
    let found: Vec<_> = replicas.iter().filter_map(|replica| is_fit(replica)).collect();
    *core.damaged.lock() = found.iter().copied().collect_map();
    if found.is_empty() {
        return;
    }
    // Only the answer to this announcement counts. The heartbeat may store an older one meanwhile.
    let answer = core.exchange_health().await;
    for (range, is_announced) in found {
        let Some((record, replica)) = core.replica(range).and_then(|it| Some((damaged_record(&it)?, it))) else {
            continue;
        };
        if is_announced && may_give_up(&answer, &replica, &record) {
            core.post(Event::Damaged(GroupId(range.0)));
            continue;
        }
        core.damaged.lock().insert(range, false);
        if replica.state().led_by(core.id()).is_some() {
            core.copies(range, &record)
                .promising()
                .into_iter()
                .for_each(|to| core.orders.hand_over(GroupId(range.0), NodeId(to.0)));
            core.wake_engine();
        }
    }
}

/// The damaged blocks in which no replica and no arriving snapshot has rows. One view shows them all at the same moment.
fn unused(view: &View, mut damage: Vec<Damage>) -> Result<Vec<Damage>, Fault> {
    damage.retain(|block| !block.is_abandoned && !block.span.overlaps(&meta::all()));
    if damage.is_empty() {
        return Ok(damage);
    }
    for row in view.scan(Kind::Staged.all(), false) {
        let area = Area(meta::number(&row?.0) as u32).all();
        damage.retain(|block| !block.span.overlaps(&area));
    }
    for row in view.scan(Kind::Shape.all(), false) {
        for piece in Record::pieces(&row?.1)? {
            damage.retain(|block| !block.span.overlaps(&piece));
        }
    }
    Ok(damage)
}
