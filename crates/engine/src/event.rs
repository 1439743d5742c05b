//! The inputs of an engine.

use std::time::Duration;

use bytes::Bytes;
use kontiki_log::{LogError, ReserveDone, WriteDone};
use kontiki_raft::{GroupId, MemberChange, NodeId};
use kontiki_transport::Received;

use crate::error::MachineError;
use crate::machine::StateMachine;
use crate::outbox::Scrubbed;
use crate::transfer::PartDone;

/// An input of an engine.
pub enum Event<S: StateMachine> {
    /// The transport received frames, or a connection changed.
    Received(Vec<Received>),
    /// Replicate this payload, which must begin with [`crate::COMMAND`]. The state machine receives the command when it
    /// is committed.
    Propose {
        /// The group.
        group: GroupId,
        /// The entry.
        payload: Bytes,
    },
    /// There are new linearizable reads. The state machine knows which.
    Read(GroupId),
    /// Send a request to the leader's state machine.
    Call {
        /// The group.
        group: GroupId,
        /// Identifies the request in [`StateMachine::answered`].
        id: u64,
        /// The request.
        body: Bytes,
    },
    /// Hand over the leadership to this member, or to the most up-to-date one.
    Transfer(GroupId, Option<NodeId>),
    /// Change the membership in one step. The state machine receives the result.
    ChangeMembership {
        /// The group.
        group: GroupId,
        /// Identifies the change in [`StateMachine::membership_answered`].
        id: u64,
        /// The changes.
        changes: Vec<MemberChange>,
    },
    /// A write of the log has ended.
    LogWritten(Result<WriteDone, LogError>),
    /// A part of a snapshot was written.
    PartWritten(GroupId, PartDone),
    /// An attempt to reserve space for the log has ended.
    LogReserved(ReserveDone),
    /// A checkpoint has ended.
    CheckpointDone(GroupId, Result<S::CheckpointDone, MachineError>),
    /// A reader found corruption in the state of a group.
    #[doc(alias("corrupt", "corruption"))]
    Damaged(GroupId),
    /// A part of the scrub has ended, and took this much CPU time.
    Scrubbed(Scrubbed, Duration),
}

impl<S: StateMachine> Event<S> {
    /// How many messages of other members it holds.
    pub(crate) fn messages(&self) -> usize {
        match self {
            Event::Received(received) => received.len(),
            _ => 0,
        }
    }
}
