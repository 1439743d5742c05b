//! Lets a group continue at a higher index after a forced recovery, so that the indexes of lost entries are never used again.
//!
//! A log cannot have a gap. So the replica takes no requests until it has applied its whole log, gives up its core, and saves its
//! state as a checkpoint at the higher index. Its next core starts from there, as after a received snapshot. A crash before the
//! checkpoint leaves the old log, and after it the start resets the log.

use kontiki_raft::{GroupId, Index, LogPosition, RoleKind};

use crate::engine::Engine;
use crate::error::EngineError;
use crate::machine::StateMachine;
use crate::outbox::Outbox;
use crate::skip::{Skip, Stage};

/// So many replicas save their states at the same time.
const SAVING_MAX: usize = 1_000;

impl<S: StateMachine> Engine<S> {
    /// Makes the next request to a group get an index above `to`. Its earlier entries are compacted.
    ///
    /// Call this before the first turn, and again at later starts. It returns false, and has no effect, if this replica is not
    /// the only member or its log already reaches that far. The state machine must implement [`StateMachine::skip`].
    pub fn skip_indexes(&mut self, group: GroupId, to: Index) -> bool {
        let is_alone = self.membership(group).is_some_and(|members| members.members() == [self.shared.id]);
        if !is_alone || self.shared.log.last(group) >= to {
            return false;
        }
        let Some(replica) = self.replica_mut(group) else { return false };
        replica.is_skipping = true;
        self.skips.insert(group, Skip { to, stage: Stage::Applying });
        if let Some(place) = self.groups.place(group) {
            self.touch(place);
        }
        true
    }

    /// True if a replica has no core because it saves its state at the higher index. Its repair must wait meanwhile.
    pub(super) fn saves_skipped_state(&self, id: GroupId) -> bool {
        self.skips.get(&id).is_some_and(|skip| matches!(skip.stage, Stage::Saving(_)))
    }

    /// A replica is about to get a new core. True if that ends a skip.
    pub(super) fn end_skip(&mut self, id: GroupId) -> bool {
        let has_ended = self.skips.get(&id).is_some_and(|skip| skip.stage == Stage::Restarting);
        if has_ended {
            self.forget_skip(id);
        }
        has_ended
    }

    fn forget_skip(&mut self, id: GroupId) {
        self.skips.remove(&id);
        if let Some(replica) = self.replica_mut(id) {
            replica.is_skipping = false;
        }
    }

    pub(super) fn continue_skips(&mut self, outbox: &mut dyn Outbox<S>) -> Result<(), EngineError> {
        if self.skips.is_empty() {
            return Ok(());
        }
        self.force_children()?;
        // A parent waits for its children, so they must not wait for room.
        let children = self.unsaved_children();
        let mut saving = self.skips.values().filter(|skip| skip.stage != Stage::Applying).count();
        for (id, Skip { to, stage }) in self.skips.clone() {
            let is_gone = self.machine(id).is_none() || self.repairs.get(&id).is_some_and(|repair| repair.is_halted());
            let stage = match stage {
                _ if is_gone => {
                    self.skips.remove(&id);
                    continue;
                }
                Stage::Applying if saving >= SAVING_MAX && !children.contains_key(&id) => continue,
                Stage::Applying => {
                    let next = self.retire_if_applied(id, to)?;
                    saving += usize::from(matches!(next, Some(Stage::Saving(_))));
                    next
                }
                Stage::Saving(from) => Some(self.save_skipped_state(id, from, to, outbox)),
                Stage::Restarting => continue,
            };
            match stage {
                Some(stage) => _ = self.skips.insert(id, Skip { to, stage }),
                None => self.forget_skip(id),
            }
        }
        Ok(())
    }

    /// A split in the surviving log creates its group with the lost members, and the parent can write no checkpoint until that
    /// group has a quorum. So the new group is recovered with its parent.
    fn force_children(&mut self) -> Result<(), EngineError> {
        for (child, parent) in self.unsaved_children() {
            let Some(&Skip { to, .. }) = self.skips.get(&parent) else { continue };
            let stage = self.skips.get(&child).map(|skip| skip.stage);
            if self.repairs.contains_key(&child) && stage.is_none_or(|stage| stage == Stage::Applying) {
                self.release_parent(child); // it is corrupt or halted, and no other member can repair it
                continue;
            }
            // A child that has skipped before a restart may have new members by now.
            if stage.is_some() || self.groups.place(child).is_none() || self.shared.log.last(child) >= to {
                continue;
            }
            if self.membership(child).is_some_and(|members| members.members() != [self.shared.id]) {
                self.go_on_alone(child)?;
            }
            self.skip_indexes(child, to);
        }
        Ok(())
    }

    /// Returns the next stage. `None` if the log has reached the index by itself.
    fn retire_if_applied(&mut self, id: GroupId, to: Index) -> Result<Option<Stage>, EngineError> {
        let Some(group) = self.groups.get_mut(id) else { return Ok(Some(Stage::Applying)) };
        let (applied, node) = (group.replica_mut().applied, group.node());
        if node.last_index() >= to {
            group.want_read();
            return Ok(None);
        }
        if node.role() != RoleKind::Leader || applied.index < node.last_index() {
            return Ok(Some(Stage::Applying));
        }
        self.take_core(id, None)?;
        if let Some(machine) = self.machine_mut(id) {
            machine.skip(LogPosition { index: to, ..applied });
        }
        Ok(Some(Stage::Saving(applied)))
    }

    fn save_skipped_state(&mut self, id: GroupId, from: LogPosition, to: Index, outbox: &mut dyn Outbox<S>) -> Stage {
        let repair = self.repairs.get_mut(&id).expect("only a replica without a core saves a skipped state");
        let (members, _) = repair.memberships();
        let (replica, at) = (&mut repair.replica, LogPosition { index: to, ..from });
        if replica.applied != from {
            return Stage::Applying; // the state was corrupt, and has to be repaired first
        }
        if replica.machine.checkpointed().position == at {
            replica.applied = at;
            self.shared.log.reset(id, at);
            return Stage::Restarting;
        }
        if replica.can_checkpoint()
            && let Some(job) = replica.machine.begin_checkpoint(at, &members, &|_| None)
        {
            replica.checkpointing = Some(at);
            replica.replay_bytes = 0;
            outbox.checkpoint(id, job);
        }
        Stage::Saving(from)
    }
}
