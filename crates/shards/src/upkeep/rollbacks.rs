//! Closes the record of a store that was started on an older copy of its data.
//!
//! Such a store has forgotten entries that it acknowledged. Any election in which it votes can therefore make a range forget writes
//! that feeds and backups already have. The invariant: **it casts such a vote only while placement has an unfinished discontinuity
//! for it.** It abstains until its [takeover](super::takeover) has recorded one. The record is closed when every replica has caught
//! up with a leader, or when the store has been removed.
//!
//! Other stores may still have the forgotten writes, and must not bring them back in place of later ones. Those that are down are
//! [kept out](super::absentees). For the others, the rolled-back store **votes only in terms that are later than any that it can have
//! forgotten**, until it has caught up. The log of a leader that it has elected then counts as newer than any with the forgotten writes.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::join_all;

use crate::api::{DiscontinuityCause, Error, Policy, RangeId, Span, StoreId, StoreState};
use crate::command::Update;
use crate::jobs::Job;
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;
use crate::storage::meta;

/// The number of replicas that are checked at the same time.
const CONCURRENCY: usize = 64;

#[derive(Default)]
pub struct Rollbacks {
    /// The ranges whose replicas here have caught up since this process started.
    caught_up: BTreeSet<RangeId>,
}

impl Rollbacks {
    /// Closes the record of this store, and on the leader of placement also those of removed stores.
    pub async fn close_all(&mut self, core: &Core) -> Result<(), Error> {
        let leads = core.placement.state().led_by(core.id()).is_some();
        let policy = core.policy();
        for store in policy.rolled_back.iter().filter(|store| leads && is_removed(core, **store)) {
            close(core, *store).await?;
        }
        if policy.rolled_back.contains(&core.id()) {
            self.catch_up(core).await?;
            close(core, core.id()).await?;
        }
        Ok(())
    }

    async fn catch_up(&mut self, core: &Core) -> Result<(), Error> {
        core.refresh_table_after_takeover(core.deadline()).await?;
        // A replica that catches up can apply a split, and the new range is then behind in its turn.
        loop {
            let behind: Vec<RangeId> = own_ranges(core).difference(&self.caught_up).copied().collect();
            if behind.is_empty() {
                core.storage.writer().set(meta::term_floor(), None);
                core.term_floor.store(0, Relaxed);
                // After a crash, the store must not be without these entries again.
                return core.save_now().await;
            }
            let mut result = Ok(());
            for ranges in behind.chunks(CONCURRENCY) {
                core.jobs.round(Job::Discontinuities);
                let outcomes = join_all(ranges.iter().map(|range| await_leader_state(core, *range))).await;
                for (range, outcome) in ranges.iter().zip(outcomes) {
                    self.caught_up.extend(outcome.is_ok().then_some(*range));
                    result = result.and(outcome);
                }
            }
            result?;
        }
    }
}

/// The ranges of which this store has a replica, or had one in the time that it has forgotten.
fn own_ranges(core: &Core) -> BTreeSet<RangeId> {
    let mut ranges: BTreeSet<RangeId> = core.ranges().iter().map(|replica| replica.id).collect();
    let table = core.table();
    let descriptors = table.ranges.all().map(|range| &range.descriptor);
    ranges.extend(descriptors.filter(|range| range.voters.contains(&core.id())).map(|range| range.id));
    ranges
}

/// Waits until the replica here has applied everything that its range has committed.
async fn await_leader_state(core: &Core, range: RangeId) -> Result<(), Error> {
    let replica = core.replica(range).ok_or(Error::RangeNotFound { range })?;
    let context = RequestContext::of(&replica, &replica.state(), core.id(), core.deadline());
    core.barrier(&context.ok_or(Error::NotLeader { range, leader: None })?).await
}

fn is_removed(core: &Core, store: StoreId) -> bool {
    core.table().stores.get(&store).is_none_or(|info| info.state == StoreState::Removed)
}

/// The final record comes first, so that no feed is let through in between.
async fn close(core: &Core, store: StoreId) -> Result<(), Error> {
    core.record_discontinuity(Span::default(), DiscontinuityCause::ForcedRecovery, core.deadline()).await?;
    core.update(Update::DeleteSettings(Span::only(&Policy::rollback_key(store))), core.deadline()).await?;
    tracing::info!(%store, "a store that was started with --accept-older-data has caught up or was removed; \
        change feeds and backups can resume");
    Ok(())
}
