//! Hands over the groups that this store leads while it is unfit for that: its clock is wrong, it refuses clients, or it does not
//! reach placement, without which it cannot report, split, or choose the timestamp of a commit.

use std::sync::Arc;

use kontiki_raft::{GroupId, NodeId};

use crate::api::StoreId;
use crate::bug::{self, planted};
use crate::jobs::Job;
use crate::serve::core::Core;

/// A sleeping group first has to find out which followers keep up, so each round asks so many times.
const TRIES: u32 = 4;
/// The pause between two rounds grows up to so many times the first one.
const BACKOFF_MAX: u32 = 64;

pub async fn run(core: Arc<Core>) {
    let (interval, election) = (core.settings.report_interval, core.settings.election_timeout());
    // An election of placement is no reason.
    let silence_max = core.silence_max() + 2 * election;
    let (mut next_round, mut backoff) = (core.now(), 1);
    loop {
        core.jobs.round(Job::Leadership);
        core.pause(interval.min(election) / 2).await;
        let is_cut_off = core.now() >= core.heard.lock().0.max(core.started) + silence_max;
        let is_unfit = core.has_wrong_clock(core.id()) || core.foreign_stores.refusal(|| core.now()).is_some();
        if !is_cut_off && !is_unfit || planted(bug::UNFIT_LEADER_STAYS) {
            (next_round, backoff) = (core.now(), 1);
        } else if core.now() >= next_round && hand_over(&core, is_cut_off, backoff).await {
            // If placement is down, the others are no better off, and hand the ranges back.
            next_round = core.now() + election * backoff;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }
}

/// False if there was nothing to hand over.
async fn hand_over(core: &Core, is_cut_off: bool, turn: u32) -> bool {
    let (own, mut groups) = (core.id(), core.ranges());
    groups.push(Arc::clone(&core.placement));
    for tries in 0..TRIES {
        let mut any = false;
        for replica in &groups {
            let voters = replica.state().led_by(own).map(|record| record.descriptor(replica.id).voters);
            let mut others: Vec<StoreId> = voters.unwrap_or_default();
            // Without placement it is not known who is up. The engine takes the first one that keeps up.
            others.retain(|store| *store != own && !core.has_wrong_clock(*store) && (is_cut_off || core.is_up(*store)));
            let first = (replica.id.0 as usize + turn.ilog2() as usize) % others.len().max(1);
            others.rotate_left(first);
            others.iter().for_each(|to| core.orders.hand_over(GroupId(replica.id.0), NodeId(to.0)));
            any |= !others.is_empty();
        }
        if !any {
            return tries > 0;
        }
        core.wake_engine();
        core.pause(core.settings.election_timeout() / TRIES).await;
    }
    true
}
