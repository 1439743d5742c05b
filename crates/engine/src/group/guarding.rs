//! What a leader does so that others can tell its lineage from another one ([`crate::split_brain`]).

use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::{Incarnation, Index, Input, LogPosition, NodeId, PaceKind};

use crate::entry::is_command;
use crate::error::EngineError;
use crate::group::Group;
use crate::group::entries::Payloads;
use crate::group::seals::Seals;
use crate::machine::StateMachine;
use crate::orders::FIRST_STATE;
use crate::shared::TurnContext;
use crate::split_brain::HistoryGuard;
use crate::split_brain::control_message::ControlMessage;
use crate::split_brain::fork::Sample;

/// A leader appends a seal when it has applied no command for this many heartbeats.
const SEAL_HEARTBEATS: u32 = 2;

impl<S: StateMachine> Group<S> {
    pub fn incarnation(&self) -> Option<Incarnation> {
        self.replica.origin.incarnation
    }

    /// The log has a seal at this index.
    pub fn with_seal(self, found: Index) -> Group<S> {
        Group { seals: Seals { found, recovered: self.node.last_index(), ..self.seals }, ..self }
    }

    /// The last entry that is known to be committed, by the core, by a seal or by the position in the commits file.
    pub fn known_committed(&self, noted: Option<LogPosition>) -> Index {
        let known = self.node.commit_index().max(self.seals.found.previous());
        let Some(noted) = noted else { return known };
        // The crash may have truncated the log. The remaining entries of the same term came from the same leader (Log
        // Matching).
        let index = noted.index.min(self.node.last_index());
        if self.node.term_at(index) == Some(noted.term) { known.max(index) } else { known }
    }

    /// Tells the state machine which commands a snapshot up to `last` must contain. After a restart, the state can be far behind
    /// what is known to be committed, and the snapshot would also replace the log that has the rest.
    pub fn expect_in_snapshot(
        &mut self,
        shared: &TurnContext,
        last: Index,
        noted: Option<LogPosition>,
    ) -> Result<(), EngineError> {
        if self.replica.machine.history_guard() == HistoryGuard::Off || last <= self.node.commit_index() {
            return Ok(());
        }
        let (group, last) = (self.replica.id, last.min(self.known_committed(noted)));
        let mut next = self.replica.applied.index.next();
        let mut outcome = Ok(());
        let read_more = || {
            let read =
                (next <= last).then(|| shared.log.entries(group, next, last, shared.settings.apply_bytes_max))?;
            let entries = read.map_err(|error| outcome = Err(error)).ok()?;
            next = entries.last()?.index.next();
            Some(entries)
        };
        let commands = std::iter::from_fn(read_more).flatten().filter(|entry| is_command(&entry.payload));
        self.replica.machine.expect_in_snapshot(&mut commands.map(|entry| (entry.index, entry.payload.slice(1..))));
        Ok(outcome?)
    }

    pub fn has_forked_snapshot(&self) -> bool {
        self.forked_snapshot.is_some()
    }

    /// The index at which the last snapshot from this member has contradicted this replica, once.
    pub fn take_forked_snapshot(&mut self, from: NodeId) -> Option<Index> {
        self.forked_snapshot.take_if(|(sender, _)| *sender == from).map(|(_, at)| at)
    }

    /// The last applied entry, if the commits file should record it.
    pub fn guarded_position(&self) -> Option<LogPosition> {
        let applied = self.replica.applied;
        (applied.index > FIRST_STATE.index && self.replica.machine.history_guard() != HistoryGuard::Off)
            .then_some(applied)
    }

    /// A leader replaces the entries from `first` on. If they are from before a crash, nothing shows whether it may.
    pub(super) fn note_append(&mut self, first: Index) {
        if first <= self.seals.recovered && self.replica.machine.history_guard() != HistoryGuard::Off {
            tracing::warn!(
                group = self.replica.id.0,
                first = first.0,
                last = self.seals.recovered.0,
                "the leader is overwriting log entries that this node stored before it restarted. This is normal \
                 after a crash, because those entries were never acknowledged to a client. However, if a peer's data \
                 directory was restored from an older copy, acknowledged writes may be lost"
            );
            self.seals.recovered = first.previous();
        }
    }

    /// Appends a seal if that is due. Called with each tick of a leader that can write.
    pub(super) fn seal(&mut self, shared: &mut TurnContext) -> Result<(), EngineError> {
        let Some(since) = self.seals.wanted_since else { return Ok(()) };
        let pause = shared.settings.tick * shared.raft.heartbeat_interval_ticks * SEAL_HEARTBEATS;
        let is_wanted = shared.settings.checkpoint_quiet == Duration::MAX
            && self.replica.machine.history_guard() != HistoryGuard::Off
            && !self.may_sleep(shared);
        if !is_wanted || shared.now < since + pause || self.node.commit_index() < self.node.last_index() {
            return Ok(());
        }
        self.seals.wanted_since = None;
        self.step(shared, Input::Propose { count: 1, bytes: 0 }, Payloads::proposed(&[Bytes::new()]))?;
        self.refusal = None; // then the next command brings one
        Ok(())
    }

    /// True until the configuration records the first disks, which identify the lineage. Commands wait for that, so
    /// that a replica that has one can always tell which lineage it belongs to.
    pub(super) fn is_bootstrapping(&self) -> bool {
        self.incarnation().is_some()
            && matches!(self.replica.machine.history_guard(), HistoryGuard::Full { .. })
            && self.members().attributes.iter().all(|(_, attributes)| attributes.incarnation.is_none())
    }

    /// While this leader looks for the last entry that it has in common with a member, it sends a sample ahead. The member
    /// then notices if the entries up to `prev` only seem to be the same as its own.
    pub(super) fn send_sample(&self, shared: &mut TurnContext, to: NodeId, prev: Index) {
        let is_guarded = self.replica.machine.history_guard() != HistoryGuard::Off && prev > FIRST_STATE.index;
        let Some(disk) = self.incarnation().filter(|_| is_guarded) else { return };
        if self.node.peers().any(|peer| peer.id == to && peer.pace == PaceKind::Probe) {
            let sample = Sample::of(&shared.log, self.replica.id, &self.node, disk, prev);
            // Thousands of idle groups that start together have better things to send.
            if sample.command.is_some() || !shared.crowded {
                shared.send(to, ControlMessage::Sample(sample).frame(self.replica.id));
            }
        }
    }
}
