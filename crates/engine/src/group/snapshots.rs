//! A group's snapshots: those that it receives, those that it sends, and the one that replaces its state.

use kontiki_raft::planted::planted;
use kontiki_raft::{Input, LogPosition, NodeId, SnapshotMeta};

use crate::bug;
use crate::error::EngineError;
use crate::group::Group;
use crate::group::entries::NO_PAYLOADS;
use crate::machine::StateMachine;
use crate::shared::TurnContext;
use crate::transfer::{HOLDS_ALL, Incoming, Outcome, Part, PartAck, PartDone, ReceivedPart};

/// Limit for the snapshots that a process sends at the same time.
const TRANSFERS_MAX: usize = 16;

impl<S: StateMachine> Group<S> {
    /// A part of a snapshot has arrived.
    pub fn snapshot_part(&mut self, shared: &mut TurnContext, part: &ReceivedPart<'_>) -> Result<(), EngineError> {
        let ReceivedPart { from, meta, sequence, .. } = *part;
        if meta.position.index <= self.node.commit_index() && !planted(bug::OLD_SNAPSHOT_INSTALLED) {
            // The snapshot is not needed, or it is installed and the acknowledgement was lost. It must count as
            // arrived: the sender's core then continues after it, and would otherwise send it again.
            self.receiving = None;
            self.replica.acknowledge_part(shared, from, meta, (HOLDS_ALL, true));
            return Ok(());
        }
        // Only a leader's snapshot replaces one that is still arriving, because a former leader may continue to send.
        let kept_out = self.receiving.as_ref().is_some_and(|incoming| incoming.excludes(from, shared.now));
        if kept_out && self.node.leader() != Some(from) || self.decides_alone() {
            self.replica.acknowledge_part(shared, from, meta, (sequence, false));
            return Ok(());
        }
        let (group, now) = (self.replica.id, shared.now);
        let begin = |job| shared.parts.push((group, job));
        let taken = Incoming::take(&mut self.receiving, &mut self.replica.machine, now, part, begin)?;
        self.part_taken(shared, from, meta, sequence, taken)
    }

    /// True if no other member can have committed anything that this one lacks. A snapshot with later entries is then from before
    /// a forced recovery. It must not even be written, because a restart would install it.
    fn decides_alone(&self) -> bool {
        let own = self.node.id();
        let members = self.node.configuration();
        members.voters == [own] && !members.is_joint() && self.node.leader().is_none_or(|leader| leader == own)
    }

    /// Gives up the snapshot that is arriving. False if it is too late for that.
    pub fn abandon_snapshot(&mut self) -> bool {
        self.receiving.take_if(|incoming| !incoming.is_complete());
        self.receiving.is_none()
    }

    /// A part was written on another thread, or some were read.
    pub fn part_done(&mut self, shared: &mut TurnContext, done: PartDone) -> Result<(), EngineError> {
        match Incoming::finish(&mut self.receiving, done)? {
            Some((from, meta, sequence, part)) => self.part_taken(shared, from, &meta, sequence, part),
            None => {
                let mut receivers = self.sending.receivers().into_iter();
                receivers.try_for_each(|to| self.sending.send_parts(shared, self.replica.id, to))
            }
        }
    }

    fn part_taken(
        &mut self,
        shared: &mut TurnContext,
        from: NodeId,
        meta: &SnapshotMeta,
        sequence: u64,
        part: Part,
    ) -> Result<(), EngineError> {
        if part == Part::Refused {
            self.forked_snapshot = self.replica.machine.snapshot_fork().map(|at| (from, at)).or(self.forked_snapshot);
        }
        if part == Part::Whole {
            self.step(shared, Input::SnapshotReceived(meta.clone()), NO_PAYLOADS)?;
            if planted(bug::OLD_SNAPSHOT_INSTALLED) && meta.position < self.replica.applied {
                self.replica.machine.install(meta)?;
            }
        }
        if let Some(acknowledgement) = part.acknowledgement(sequence) {
            self.replica.acknowledge_part(shared, from, meta, acknowledgement);
        }
        Ok(())
    }

    /// The receiver of a snapshot has accepted or refused a part.
    pub fn snapshot_answer(&mut self, shared: &mut TurnContext, from: NodeId, ack: PartAck) -> Result<(), EngineError> {
        match self.sending.acknowledge(from, ack, shared.now) {
            None => Ok(()),
            Some(Outcome::Continues) => self.sending.send_parts(shared, self.replica.id, from),
            Some(Outcome::Arrived) => self.end_sending(shared, from, Some(ack.position)),
            Some(Outcome::Failed) => self.end_sending(shared, from, None),
        }
    }

    /// Continues all transfers as time passes, and gives up those without progress.
    pub(super) fn continue_sending(&mut self, shared: &mut TurnContext) -> Result<(), EngineError> {
        if shared.is_worker() {
            return Ok(()); // a group with transfers also gets ticks outside the workers
        }
        for to in self.sending.receivers() {
            if !self.sending.pass_time(shared, self.replica.id, to)? {
                tracing::warn!(
                    group = self.replica.id.0,
                    %to,
                    "aborted a snapshot transfer that was making no progress"
                );
                self.end_sending(shared, to, None)?;
            }
        }
        self.send_wanted(shared)
    }

    /// A member can be reached (again). A transfer to it continues where it was interrupted.
    pub fn connected(&mut self, shared: &mut TurnContext, peer: NodeId) -> Result<(), EngineError> {
        self.sending.connected(shared.now, peer);
        self.sending.send_parts(shared, self.replica.id, peer)
    }

    fn end_sending(
        &mut self,
        shared: &mut TurnContext,
        to: NodeId,
        installed: Option<LogPosition>,
    ) -> Result<(), EngineError> {
        match installed {
            Some(_) => self.sending.arrived(to),
            None => self.sending.end(to),
        }
        self.step(shared, Input::SnapshotSent { to, installed }, NO_PAYLOADS)
    }

    /// Sends the snapshots that members need. If the last checkpoint is too old for one, it waits for the next
    /// checkpoint. It also waits while this process sends many others: a member that has lost its disk needs one of each
    /// group, and together they would fill the memory.
    pub(super) fn send_wanted(&mut self, shared: &mut TurnContext) -> Result<(), EngineError> {
        if shared.is_worker() {
            return Ok(()); // the limit is for the whole process, so the next tick begins the transfer
        }
        for wanted in std::mem::take(&mut self.wanted) {
            if self.replica.machine.checkpointed().position.index < wanted.at_least {
                self.checkpoint_now = true;
                self.wanted.push(wanted);
                continue;
            }
            if shared.transfers() >= TRANSFERS_MAX || self.sending.pauses(wanted.to, shared.now) {
                self.wanted.push(wanted);
                continue;
            }
            let machine = (self.replica.id, &mut self.replica.machine);
            self.sending.begin(shared, machine, wanted.to)?;
        }
        Ok(())
    }

    pub(super) fn install(&mut self, shared: &mut TurnContext, meta: &SnapshotMeta) -> Result<(), EngineError> {
        self.forwarded = None; // the snapshot may contain them
        // The state comes first. A crash before the log is reset leaves a state that is newer than the log, which the
        // next start handles.
        self.replica.install(meta)?;
        shared.log.reset(self.replica.id, meta.position);
        self.committed = self.committed.max(meta.position.index);
        self.unsaved = None;
        self.configuration_applied(meta.position.index, &meta.configuration);
        Ok(())
    }
}
