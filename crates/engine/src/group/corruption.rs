//! Handles corruption in a running group. A corrupt replica steps down and gives up its Raft core; an intact replica
//! serves repair requests from its log.

use std::sync::Arc;

use kontiki_raft::{Configuration, Input, LogPosition, NodeId, RoleKind};
use kontiki_transport::Frame;

use crate::error::EngineError;
use crate::group::Group;
use crate::group::entries::NO_PAYLOADS;
use crate::machine::StateMachine;
use crate::repair::respond::{RepairRequest, respond};
use crate::replica::Replica;
use crate::shared::TurnContext;
use crate::transfer::Wanted;

/// A replica that has given up its core.
pub(crate) struct Retired<S: StateMachine> {
    pub replica: Replica<S>,
    /// The newest membership that the core knew.
    pub members: Arc<Configuration>,
    /// The membership at the last applied entry.
    pub applied_members: Arc<Configuration>,
}

impl<S: StateMachine> Group<S> {
    /// Steps down and gives up the core. Everything that waits for the core receives a result, or waits for the next
    /// core.
    pub fn retire(mut self, shared: &mut TurnContext) -> Result<Retired<S>, EngineError> {
        if self.node.role() == RoleKind::Leader {
            // Stepping down lets the other members elect a leader immediately. Further corruption must not interrupt
            // this.
            match self.step(shared, Input::Paused, NO_PAYLOADS) {
                Err(error) if error.corruption().is_none() => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        self.end_change_on_corruption();
        let (batches, next_read) = self.reads.end_all();
        batches.into_iter().for_each(|id| self.replica.machine.reads_again(id));
        let mut replica = self.replica;
        replica.next_read = next_read;
        replica.show_no_leader(shared, self.node.term())?;
        let members = Arc::clone(self.node.configuration());
        let applied_members = Arc::clone(self.node.configuration_at(replica.applied.index));
        Ok(Retired { replica, members, applied_members })
    }

    /// The log has lost entries. If the last checkpoint contains all of them, removes them and everything before them,
    /// and returns true.
    pub fn drop_lost_entries(&mut self, shared: &mut TurnContext) -> Result<bool, EngineError> {
        let saved = self.replica.machine.checkpointed().position.index;
        let Some(cut) = shared.log.gaps(self.replica.id).last().map(|gap| gap.last) else { return Ok(true) };
        let Some(term) = self.node.term_at(cut).filter(|_| cut <= saved) else { return Ok(false) };
        shared.log.compact(self.replica.id, LogPosition { term, index: cut });
        self.step(shared, Input::Compacted(cut), NO_PAYLOADS)?;
        Ok(true)
    }

    /// A corrupt member requests entries or a snapshot.
    pub fn repair_requested(
        &mut self,
        shared: &mut TurnContext,
        from: NodeId,
        request: &RepairRequest,
    ) -> Result<(), EngineError> {
        let bytes_max = shared.settings.repair_bytes_max;
        let (held, payloads) =
            respond(&shared.log, self.replica.id, self.node.commit_index(), false, request, bytes_max)?;
        shared.send(from, Frame::Repaired { group: self.replica.id, held, payloads });
        if request.state && request.first <= self.node.commit_index() && !self.sending.contains(from) {
            self.wanted.retain(|wanted| wanted.to != from);
            self.wanted.push(Wanted { to: from, at_least: request.first });
            self.send_wanted(shared)?;
        }
        Ok(())
    }

    /// The replica without its core.
    pub fn replica_mut(&mut self) -> &mut Replica<S> {
        &mut self.replica
    }

    /// The current membership.
    pub fn members(&self) -> &Arc<Configuration> {
        self.node.configuration()
    }

    /// The initial members of the group.
    pub fn first_members(&self) -> &Arc<Configuration> {
        &self.replica.origin.configuration
    }
}
