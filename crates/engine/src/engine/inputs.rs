//! The inputs that concern only one group. They are queued in its slot, so that any worker can handle them.

use bytes::Bytes;
use kontiki_raft::{NodeId, Ticket};
use kontiki_transport::Frame;

use crate::engine::groups::Slot;
use crate::error::EngineError;
use crate::machine::StateMachine;
use crate::repair::respond::RepairRequest;
use crate::requests::proposals::{Proposals, Sender};
use crate::shared::TurnContext;
use crate::transfer::{PartAck, ReceivedPart};

#[allow(clippy::large_enum_variant, reason = "most inputs are frames")]
pub(crate) enum GroupInput {
    Frame {
        from: NodeId,
        frame: Frame,
    },
    /// Forwarded proposals that are [bound](crate::forwarded) to a term.
    Bound {
        sender: Sender,
        payloads: Vec<Bytes>,
    },
    Persisted(Ticket),
    Read,
    Call {
        id: u64,
        body: Bytes,
    },
}

impl<S: StateMachine> Slot<S> {
    /// Handles an input. A frame must have been admitted.
    pub(super) fn handle(&mut self, shared: &mut TurnContext, input: GroupInput) -> Result<(), EngineError> {
        match input {
            GroupInput::Frame { from, frame } => self.handle_frame(shared, from, frame)?,
            GroupInput::Bound { sender, payloads } => self.handle_forwarded(shared, sender, payloads)?,
            GroupInput::Persisted(ticket) => self.group.persisted(shared, ticket)?,
            GroupInput::Read => self.group.want_read(),
            GroupInput::Call { id, body } => self.group.call(shared, id, body),
        }
        Ok(())
    }

    /// Passes the proposals of this turn to the core, in one step.
    pub(super) fn propose(&mut self, shared: &mut TurnContext) -> Result<(), EngineError> {
        if self.proposals.is_empty() {
            return Ok(());
        }
        self.group.propose(shared, std::mem::take(&mut self.proposals), None)
    }

    fn handle_frame(&mut self, shared: &mut TurnContext, from: NodeId, frame: Frame) -> Result<(), EngineError> {
        let group = &mut self.group;
        match frame {
            Frame::Raft { message, payloads, .. } => group.receive(shared, from, message, &payloads)?,
            Frame::Forward { payloads, .. } => {
                self.handle_forwarded(shared, Sender { member: from, term: None }, payloads)?;
            }
            Frame::Refused { reason, payloads, .. } => group.refused(reason, payloads),
            Frame::Call { id, body, .. } => group.called(shared, from, id, &body),
            Frame::Answer { id, body, .. } => group.answered(id, body),
            Frame::SnapshotChunk { meta, sequence, last, rows, .. } => {
                group.snapshot_part(shared, &ReceivedPart { from, meta: &meta, sequence, last, rows: &rows })?;
            }
            Frame::SnapshotAck { position, sequence, accepted, .. } => {
                group.snapshot_answer(shared, from, PartAck { position, sequence, accepted })?;
            }
            Frame::Repair { first, last, bytes_max, state, .. } => {
                group.repair_requested(shared, from, &RepairRequest { first, last, bytes_max, state })?;
            }
            Frame::Repaired { .. } => {} // a late response: another member has already helped
        }
        Ok(())
    }

    /// Handles proposals that another member forwards. A leader takes them together with its own proposals of this
    /// turn; any other member forwards them again.
    fn handle_forwarded(
        &mut self,
        shared: &mut TurnContext,
        sender: Sender,
        mut payloads: Vec<Bytes>,
    ) -> Result<(), EngineError> {
        let from = sender.member;
        let before = payloads.len();
        payloads.retain(|payload| self.group.accepts(payload));
        if payloads.len() < before {
            let dropped = before - payloads.len();
            tracing::warn!(%from, dropped, "dropped forwarded proposals that this version cannot read");
        }
        if self.group.node().leader() == Some(shared.id) {
            self.proposals.extend(sender, payloads);
            return Ok(());
        }
        let mut passed_on = Proposals::default();
        passed_on.extend(sender, payloads);
        self.group.propose(shared, passed_on, Some(from))
    }
}
