//! Receives a snapshot for a corrupt replica. Any member may send it, not only the leader.

use std::sync::Arc;
use std::time::Duration;

use kontiki_log::Log;
use kontiki_raft::{GroupId, LogPosition, NodeId, SnapshotMeta};

use crate::error::EngineError;
use crate::machine::StateMachine;
use crate::repair::Repair;
use crate::shared::TurnContext;
use crate::split_brain::HistoryGuard;
use crate::transfer::{Incoming, Part, PartDone, ReceivedPart};

impl<S: StateMachine> Repair<S> {
    /// True while a state is being received.
    pub(super) fn is_receiving(&self, now: Duration) -> bool {
        self.receiving.as_ref().is_some_and(|incoming| incoming.is_active(now))
    }

    /// A part of a snapshot has arrived.
    pub fn snapshot_part(&mut self, shared: &mut TurnContext, part: &ReceivedPart<'_>) -> Result<(), EngineError> {
        let ReceivedPart { from, meta, sequence, .. } = *part;
        let now = shared.now;
        let kept_out = self.receiving.as_ref().is_some_and(|incoming| incoming.excludes(from, now));
        if !self.helps(&shared.log, meta) || kept_out || self.halted {
            self.replica.acknowledge_part(shared, from, meta, (sequence, false));
            return Ok(());
        }
        self.asking.state_arrives(from);
        // The state may be intact, and the only one with its commands. What the damaged log adds to it is not known.
        if sequence == 0 && self.replica.machine.history_guard() != HistoryGuard::Off {
            self.replica.machine.expect_in_snapshot(&mut std::iter::empty());
        }
        let group = self.replica.id;
        let begin = |job| shared.parts.push((group, job));
        let taken = Incoming::take(&mut self.receiving, &mut self.replica.machine, now, part, begin)?;
        self.part_taken(shared, from, meta, sequence, taken)
    }

    /// A part was written on another thread.
    pub fn part_done(&mut self, shared: &mut TurnContext, done: PartDone) -> Result<(), EngineError> {
        match Incoming::finish(&mut self.receiving, done)? {
            Some((from, meta, sequence, part)) => self.part_taken(shared, from, &meta, sequence, part),
            None => Ok(()),
        }
    }

    fn part_taken(
        &mut self,
        shared: &mut TurnContext,
        from: NodeId,
        meta: &SnapshotMeta,
        sequence: u64,
        mut part: Part,
    ) -> Result<(), EngineError> {
        if part == Part::Whole {
            if self.helps(&shared.log, meta) {
                self.install(shared, meta)?;
            } else {
                part = Part::Refused;
            }
        }
        if let Some(acknowledgement) = part.acknowledgement(sequence) {
            self.replica.acknowledge_part(shared, from, meta, acknowledgement);
        }
        Ok(())
    }

    /// True if a snapshot is useful: it contains the missing data and is newer than the current state.
    fn helps(&self, log: &Log, meta: &SnapshotMeta) -> bool {
        let index = meta.position.index;
        let Some(missing) = self.missing(log).filter(|_| !self.fenced) else { return false };
        index >= missing.first() && index > self.replica.applied.index && !meta.configuration.voters.is_empty()
    }

    /// Replaces the state with a snapshot. The log keeps the entries after it if it contains the snapshot's last entry,
    /// because this replica may have acknowledged them.
    fn install(&mut self, shared: &mut TurnContext, meta: &SnapshotMeta) -> Result<(), EngineError> {
        self.replica.install(meta)?;
        self.applied_members = Arc::clone(&meta.configuration);
        fit_behind(&mut shared.log, self.replica.id, meta.position);
        // The log may contain a newer membership after the snapshot. A known membership can remain: it is either after
        // the snapshot too, or older and harmless.
        if shared.log.last(self.replica.id) == meta.position.index || self.members.voters.is_empty() {
            self.members = Arc::clone(&meta.configuration);
            self.ask_members(shared.id);
        }
        self.mend.snapshot = Some(meta.position);
        Ok(())
    }
}

/// Makes the log begin after a state. Keeps later entries if the log contains the state's last entry.
fn fit_behind(log: &mut Log, group: GroupId, state: LogPosition) {
    if log.term_at(group, state.index) == Some(state.term) {
        log.compact(group, state);
    } else {
        log.reset(group, state);
    }
}
