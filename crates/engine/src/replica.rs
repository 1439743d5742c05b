//! The part of a replica that remains when its core ends: the state machine, waiting proposals, and checkpoints that
//! are being written.
//!
//! A replica gets a new core after it was corrupt and repaired. This is like a start after a crash, except that the
//! state machine is still there.

pub(crate) mod sending;

use std::sync::Arc;

use kontiki_raft::{
    Configuration, GroupId, Incarnation, Leadership, LogPosition, NodeId, RoleKind, SnapshotMeta, Term,
};
use kontiki_transport::Frame;

use crate::error::EngineError;
use crate::machine::StateMachine;
use crate::not_taken::NotTaken;
use crate::requests::parked::Parked;
use crate::requests::proposals::{Proposals, refuse};
use crate::shared::TurnContext;

/// The values that every core of a replica starts with.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The first members. Used only if the state machine has no checkpoint.
    pub configuration: Arc<Configuration>,
    /// Identifies the present contents of this member's disk.
    pub incarnation: Option<Incarnation>,
    /// Seed for random numbers; different for each core.
    pub seed: u64,
}

impl Origin {
    /// Returns the seed for the next core.
    pub fn next_seed(&mut self) -> u64 {
        const MULTIPLIER: u64 = 6_364_136_223_846_793_005;
        let seed = self.seed;
        self.seed = seed.wrapping_mul(MULTIPLIER).wrapping_add(1);
        seed
    }
}

/// A replica without its core.
pub struct Replica<S: StateMachine> {
    pub id: GroupId,
    pub origin: Origin,
    pub machine: S,
    /// Last entry that the state machine contains.
    pub applied: LogPosition,
    pub parked: Parked,
    /// Id of the next batch of reads.
    pub next_read: u64,
    /// Last entry of the checkpoint that is being written.
    pub checkpointing: Option<LogPosition>,
    /// Number of checkpoints that are still being written, but whose state was replaced. They end in order, before any
    /// later checkpoint.
    pub abandoned: u32,
    /// Bytes of entries applied since the last checkpoint began.
    pub replay_bytes: u64,
    /// Number of groups that were split off from this one, and that no quorum is known to have saved.
    pub unsaved_children: u32,
    /// True until the replica has [skipped](crate::Engine::skip_indexes) the indexes of lost entries. Requests wait meanwhile.
    pub is_skipping: bool,
}

impl<S: StateMachine> Replica<S> {
    /// A replica with the state of its last checkpoint.
    pub fn new(id: GroupId, origin: Origin, machine: S) -> Replica<S> {
        Replica {
            id,
            applied: machine.checkpointed().position,
            next_read: origin.seed,
            origin,
            machine,
            parked: Parked::default(),
            checkpointing: None,
            abandoned: 0,
            replay_bytes: 0,
            unsaved_children: 0,
            is_skipping: false,
        }
    }

    /// True while another thread writes something for this replica.
    pub fn awaits_disk(&self) -> bool {
        !self.can_checkpoint() || self.abandoned > 0
    }

    /// True if a checkpoint may begin. After a split, the last checkpoint and the log are the only durable copy of what
    /// was split off, until a quorum has saved the new group. A later checkpoint would replace them here, and as a
    /// snapshot on other members.
    pub fn can_checkpoint(&self) -> bool {
        self.checkpointing.is_none() && self.unsaved_children == 0
    }

    /// Removes a corrupt state, and ignores a checkpoint of it that is being written.
    pub fn lose_state(&mut self) -> Result<(), EngineError> {
        self.machine.lose_state()?;
        self.abandon_checkpoint();
        self.replay_bytes = 0;
        self.applied = LogPosition::START;
        Ok(())
    }

    /// Hands a finished checkpoint to the state machine, and returns its last entry. `None` if the checkpoint was abandoned or not made.
    pub fn finish_checkpoint(&mut self, done: S::CheckpointDone) -> Result<Option<LogPosition>, EngineError> {
        if self.abandoned > 0 {
            self.abandoned -= 1;
            return Ok(None);
        }
        let Some(finished) = self.checkpointing.take() else { return Ok(None) };
        self.machine.finish_checkpoint(done)?;
        // A state machine whose disk is full may have saved nothing. The log must then keep its entries.
        Ok(Some(finished).filter(|finished| self.machine.checkpointed().position.index >= finished.index))
    }

    /// Replaces the state with the received snapshot.
    pub fn install(&mut self, meta: &SnapshotMeta) -> Result<(), EngineError> {
        tracing::info!(group = self.id.0, at = %meta.position, "installing a snapshot");
        self.machine.install(meta)?;
        self.abandon_checkpoint();
        self.replay_bytes = 0;
        self.applied = meta.position;
        Ok(())
    }

    /// Tells the sender of a snapshot whether a part, given by its number, was accepted.
    pub fn acknowledge_part(
        &self,
        shared: &mut TurnContext,
        to: NodeId,
        meta: &SnapshotMeta,
        (sequence, accepted): (u64, bool),
    ) {
        shared.send(to, Frame::SnapshotAck { group: self.id, position: meta.position, sequence, accepted });
    }

    /// Ignores the checkpoint that is being written, because the state was replaced.
    pub fn abandon_checkpoint(&mut self) {
        self.abandoned += u32::from(self.checkpointing.take().is_some());
    }

    /// Takes note of a checkpoint that ended because of corruption. True if it was an abandoned one.
    pub fn forget_abandoned(&mut self) -> bool {
        let abandoned = self.abandoned > 0;
        self.abandoned -= u32::from(abandoned);
        if !abandoned {
            self.checkpointing = None;
        }
        abandoned
    }

    /// Keeps proposals until there is a leader.
    pub fn park(&mut self, shared: &mut TurnContext, proposals: Proposals) {
        let left = self.parked.keep(shared, proposals);
        self.refuse(shared, left, NotTaken::TooMuch);
    }

    /// Tells the members that sent these proposals, or the state machine, that they are in no log.
    pub fn refuse(&mut self, shared: &mut TurnContext, proposals: Proposals, why: NotTaken) {
        refuse(&mut self.machine, self.id, shared, proposals, why);
    }

    /// Shows the state machine that this replica knows no leader.
    pub fn show_no_leader(&mut self, shared: &TurnContext, term: Term) -> Result<(), EngineError> {
        let shown = self.machine.leadership(shared.now, Leadership { term, leader: None, role: RoleKind::Follower });
        match shown.map_err(EngineError::from) {
            Err(error) if error.corruption().is_none() => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}
