//! A store's part in a [rescue](crate::rescue). None of it needs placement, but for its own step.

use std::sync::Arc;

use kontiki_engine::{FIRST_STATE, Holding};
use kontiki_raft::{GroupId, NodeId};
use kontiki_world::before;
use tokio::sync::oneshot;

use crate::api::{Epoch, Error, RangeId, StoreId};
use crate::command::{Command, Update};
use crate::machine::Machine;
use crate::record::{Bounds, FIRST_INCARNATION, Record, Usage, first_members};
use crate::replica::Replica;
use crate::rescue::{IDS_SKIPPED, Step, Survey, Survivor};
use crate::storage::Layout;
use crate::store::Store;

impl Store {
    /// What this store has, for [`rescue::plan`](crate::rescue::plan).
    ///
    /// # Errors
    /// If the store is stopping.
    pub async fn survey(&self) -> Result<Survey, Error> {
        let (core, (sender, holdings)) = (&*self.0, oneshot::channel());
        core.orders.holdings(|holdings| drop(sender.send(holdings)));
        core.wake_engine();
        let holdings = before(&*core.clock, core.deadline(), holdings).await.and_then(Result::ok);
        let survivor = |holding: Holding| {
            let replica = core.replica(RangeId(holding.group.0)).filter(|_| !holding.is_damaged)?;
            let record = replica.state().record.clone()?;
            let stores = |ids: &Vec<NodeId>| ids.iter().map(|id| StoreId(id.0)).collect();
            Some(Survivor {
                descriptor: record.descriptor(replica.id),
                next: record.bounds.next,
                last: (holding.last.term.0, holding.last.index.0),
                voters: [&holding.members.voters, &holding.members.outgoing].map(stores),
            })
        };
        let holdings = holdings.ok_or_else(|| Error::Unavailable(format!("store {} is stopping", self.id())))?;
        let (replicas, next_id) = (holdings.into_iter().filter_map(survivor).collect(), core.table().globals.next_id);
        Ok(Survey { store: self.id(), replicas, table: core.all_ranges(), next_id })
    }

    /// Carries out a step of a rescue. **This can lose acknowledged writes.**
    ///
    /// # Errors
    /// If the store cannot do it now. Make a new plan then.
    pub async fn rescue(&self, step: Step) -> Result<(), Error> {
        let core = &*self.0;
        tracing::warn!(?step, "an operator recovers from a lost majority");
        match step {
            Step::GoOnAlone { range, .. } => {
                core.orders.go_on_alone(GroupId(range.0));
                core.wake_engine();
                if range == RangeId::PLACEMENT {
                    core.update(Update::Allocate(IDS_SKIPPED), core.deadline()).await?;
                }
            }
            Step::Fit { range, end, next, version } => {
                let replica = core.replica(range).ok_or(Error::RangeNotFound { range })?;
                let leader = replica.state().leader;
                let context = core.own_context(&replica).ok_or(Error::NotLeader { range, leader })?;
                core.propose(&context, &Command::Fit { end, next, version }, None).await?;
            }
            Step::Create { range, span, next, version } => {
                let epoch = Epoch { version, members: FIRST_STATE.index.0 };
                self.create_empty(range, Bounds { span, epoch, next, frozen: false }).await?;
            }
            Step::SkipIds(first) => {
                let missing = first.saturating_sub(core.table().globals.next_id);
                core.update(Update::Allocate(missing), core.deadline()).await?;
            }
        }
        Ok(())
    }

    async fn create_empty(&self, id: RangeId, bounds: Bounds) -> Result<(), Error> {
        let core = &*self.0;
        let record = Record {
            bounds,
            usage: Usage::default(),
            applied: FIRST_STATE,
            configuration: Arc::new(first_members([NodeId(self.id().0)])),
            layout: Arc::new(Layout::new(core.storage.new_area().map_err(|fault| core.fail(fault))?)),
        };
        let replica = Arc::new(Replica::new(id, FIRST_INCARNATION, Some(record.clone()), core.now()));
        if !Arc::ptr_eq(core.registry().replicas.entry(id).or_insert_with(|| Arc::clone(&replica)), &replica) {
            return Err(Error::Invalid(format!("store {} has range {id} already", self.id())));
        }
        record.save(id, &mut core.storage.writer());
        // No log of another range has this first state, so it must be durable before the group exists.
        let (group, orders, (sender, saved)) =
            (Machine::new_group(&core.shared, replica), core.orders.clone(), oneshot::channel());
        core.save_then(move || {
            orders.create(group);
            let _ = sender.send(());
        });
        let late = || Error::Unknown(format!("store {} has not saved the new range in time", self.id()));
        before(&*core.clock, core.deadline(), saved).await.and_then(Result::ok).ok_or_else(late)
    }
}
