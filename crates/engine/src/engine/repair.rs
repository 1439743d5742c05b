//! The engine's side of replica repair: tracks corrupt replicas, routes their messages, and scrubs for corruption.

use std::time::Duration;

use bytes::Bytes;
use kontiki_log::Gap;
use kontiki_raft::{ChangeRefusal, GroupId, NodeId, Ticket};
use kontiki_transport::Frame;

use crate::disk::scrub_progress::{ScrubMonitor, ScrubProgress};
use crate::engine::Engine;
use crate::engine::start::Started;
use crate::error::{Corruption, EngineError, MachineError};
use crate::group::{Group, Retired};
use crate::machine::{ChangeOutcome, StateMachine};
use crate::not_taken::NotTaken;
use crate::outbox::{Outbox, Scrubbed};
use crate::repair::respond::RepairRequest;
use crate::repair::{Next, Repair};
use crate::replica::Replica;
use crate::transfer::{PartAck, PartDone, ReceivedPart};

/// Limit for the groups without a checkpoint that the scrub passes over at a time.
const SCRUB_SEARCH_MAX: usize = 100;

impl<S: StateMachine> Engine<S> {
    /// Starts repairing a corrupt replica, which steps down and gives up its core.
    pub(super) fn begin_repair(&mut self, id: GroupId, corruption: Corruption) -> Result<(), EngineError> {
        if self.groups.place(id).is_some() {
            tracing::warn!(
                group = id.0,
                damage = ?corruption,
                "a replica is corrupt and will not participate in its group until it is repaired"
            );
        }
        self.take_core(id, Some(corruption))
    }

    /// A replica steps down, and takes no part in its group until the process starts again.
    pub(super) fn halt(&mut self, id: GroupId) -> Result<(), EngineError> {
        self.take_core(id, None)?;
        self.repairs.get_mut(&id).into_iter().for_each(Repair::halt);
        Ok(())
    }

    pub(super) fn take_core(&mut self, id: GroupId, corruption: Option<Corruption>) -> Result<(), EngineError> {
        let Some(mut group) = self.groups.remove(&mut self.shared, id) else { return Ok(()) };
        self.forget_reliance(&mut group);
        let children = group.machine_mut().split_off();
        let first_members = group.first_members().clone();
        let Retired { mut replica, members, mut applied_members } = group.retire(&mut self.shared)?;
        match corruption {
            None => {}
            Some(Corruption::Entries(first, last)) => self.shared.log.lose(id, first, last),
            Some(Corruption::State) => {
                replica.lose_state()?;
                applied_members = first_members;
            }
        }
        self.repairs.insert(id, Repair::new(replica, members, applied_members, false, &self.shared));
        children.into_iter().try_for_each(|child| self.create(child, Some(id)))
    }

    /// Advances the repair of every corrupt replica. A replica whose repair is complete gets a new core.
    pub(super) fn continue_repairs(&mut self, outbox: &mut dyn Outbox<S>) -> Result<(), EngineError> {
        let ids: Vec<GroupId> = self.repairs.keys().copied().collect();
        for id in ids {
            // A state machine that executes entries on another thread may come to a split only now.
            for child in self.machine_mut(id).map(StateMachine::split_off).unwrap_or_default() {
                self.create(child, Some(id))?;
            }
            if self.saves_skipped_state(id) {
                continue;
            }
            let Some(repair) = self.repairs.get_mut(&id) else { continue };
            match repair.proceed(&mut self.shared)? {
                Next::Wait => {}
                Next::Checkpoint(job) => outbox.checkpoint(id, job),
                Next::Whole => self.end_repair(id)?,
            }
        }
        Ok(())
    }

    /// A write for a corrupt replica is durable.
    pub(super) fn persisted(&mut self, id: GroupId, ticket: Ticket) -> Result<(), EngineError> {
        let whole = self
            .repairs
            .get_mut(&id)
            .is_some_and(|repair| matches!(repair.persisted(&self.shared.log, ticket), Next::Whole));
        if whole { self.end_repair(id) } else { Ok(()) }
    }

    /// Completes a repair: the replica gets a new core and rejoins its group.
    fn end_repair(&mut self, id: GroupId) -> Result<(), EngineError> {
        let was_skipping = self.end_skip(id);
        let Some(repair) = self.repairs.remove(&id) else { return Ok(()) };
        let (members, applied_members) = repair.memberships();
        let (replica, mend) = repair.end(self.shared.now);
        if let Started::Corrupt(mut replica, corruption) = self.start_core(replica)? {
            tracing::warn!(group = id.0, damage = ?corruption, "a repaired replica is corrupt again");
            if corruption == Corruption::State {
                replica.lose_state()?;
            }
            self.repairs.insert(id, Repair::new(*replica, members, applied_members, false, &self.shared));
            return Ok(());
        }
        self.with(id, |group, _| {
            if !was_skipping {
                tracing::info!(group = id.0, %mend, "repaired a corrupt replica");
                group.machine_mut().mended(mend);
            }
            group.want_read();
            Ok(())
        })
    }

    /// Handles a message for a replica without a core. Messages that contribute to the repair are processed, requests
    /// for the leader get the response of a member that knows no leader, and all other messages are dropped.
    pub(super) fn receive_during_repair(&mut self, from: NodeId, frame: Frame) -> Result<(), EngineError> {
        let id = frame.group();
        let Some(repair) = self.repairs.get_mut(&id) else { return Ok(()) };
        let shared = &mut self.shared;
        let done = match frame {
            Frame::Repair { first, last, bytes_max, state, .. } => {
                repair.repair_requested(shared, from, &RepairRequest { first, last, bytes_max, state })
            }
            Frame::Repaired { held, payloads, .. } => {
                repair.answered(shared, from, held, payloads);
                Ok(())
            }
            Frame::SnapshotChunk { meta, sequence, last, rows, .. } => {
                repair.snapshot_part(shared, &ReceivedPart { from, meta: &meta, sequence, last, rows: &rows })
            }
            Frame::Call { id: call, .. } => {
                shared.send(from, Frame::Answer { group: id, id: call, body: Bytes::new() });
                Ok(())
            }
            Frame::Answer { id: call, body, .. } => {
                repair.replica.machine.answered(call, (!body.is_empty()).then_some(body));
                Ok(())
            }
            Frame::Raft { .. } | Frame::Forward { .. } => {
                repair.heard(from);
                Ok(())
            }
            Frame::Refused { reason, payloads, .. } => {
                let machine = &mut repair.replica.machine;
                payloads.into_iter().for_each(|head| machine.refused(head, NotTaken::of_code(reason)));
                Ok(())
            }
            Frame::SnapshotAck { position, sequence, accepted, .. } => {
                repair.snapshot_answer(shared, from, PartAck { position, sequence, accepted })
            }
        };
        self.or_record_corruption(id, done)
    }

    /// Gives a tick to every replica that is being repaired.
    pub(super) fn tick_repairs(&mut self) -> Result<(), EngineError> {
        let ids: Vec<GroupId> = self.repairs.keys().copied().collect();
        for id in ids {
            let Some(repair) = self.repairs.get_mut(&id) else { continue };
            let done = repair.tick(&mut self.shared);
            self.or_record_corruption(id, done)?;
        }
        Ok(())
    }

    /// A part of a snapshot was written.
    pub(super) fn part_written(&mut self, id: GroupId, done: PartDone) -> Result<(), EngineError> {
        let Some(repair) = self.repairs.get_mut(&id) else {
            return self.with(id, |group, shared| group.part_done(shared, done));
        };
        let done = repair.part_done(&mut self.shared, done);
        self.or_record_corruption(id, done)
    }

    /// Records any further corruption that an operation on a corrupt replica has found.
    fn or_record_corruption(&mut self, id: GroupId, done: Result<(), EngineError>) -> Result<(), EngineError> {
        match done {
            Err(error) => {
                let corruption = error.corruption().ok_or(error)?;
                self.record_corruption(id, corruption)
            }
            Ok(()) => Ok(()),
        }
    }

    /// Records further corruption in a replica that is already being repaired.
    fn record_corruption(&mut self, id: GroupId, corruption: Corruption) -> Result<(), EngineError> {
        let Some(repair) = self.repairs.get_mut(&id) else { return Ok(()) };
        match corruption {
            Corruption::Entries(first, last) => self.shared.log.lose(id, first, last),
            Corruption::State => repair.lose_state()?,
        }
        Ok(())
    }

    /// Handles corruption that was found outside of the replica's own operations.
    fn handle_corruption(&mut self, id: GroupId, corruption: Corruption) -> Result<(), EngineError> {
        if self.repairs.contains_key(&id) {
            self.record_corruption(id, corruption)
        } else {
            self.begin_repair(id, corruption)
        }
    }

    /// A reader found corruption in the state. Several readers may report it, some of them after the state was
    /// replaced.
    pub(super) fn state_is_corrupt(&mut self, id: GroupId) -> Result<(), EngineError> {
        if self.machine(id).is_none_or(StateMachine::awaits_state) {
            return Ok(());
        }
        self.handle_corruption(id, Corruption::State)
    }

    /// A checkpoint has ended, or has found corruption.
    pub(super) fn checkpoint_done(
        &mut self,
        id: GroupId,
        done: Result<S::CheckpointDone, MachineError>,
    ) -> Result<(), EngineError> {
        match done {
            Ok(done) => match self.repairs.get_mut(&id) {
                None => self.with(id, |group, shared| group.finish_checkpoint(shared, done)),
                Some(repair) => {
                    let finished = repair.replica.finish_checkpoint(done).map(|_| ());
                    self.or_record_corruption(id, finished)
                }
            },
            Err(error) if !error.damaged => Err(error.into()),
            Err(error) => {
                if self.replica_mut(id).is_some_and(Replica::forget_abandoned) {
                    return Ok(()); // the checkpoint of a state that was replaced
                }
                tracing::warn!(group = id.0, %error, "detected corruption while writing a checkpoint");
                self.handle_corruption(id, Corruption::State)
            }
        }
    }

    /// A replica, whether it is corrupt or not.
    pub(super) fn replica_mut(&mut self, id: GroupId) -> Option<&mut Replica<S>> {
        match self.repairs.get_mut(&id) {
            Some(repair) => Some(&mut repair.replica),
            None => self.groups.get_mut(id).map(Group::replica_mut),
        }
    }

    /// Answers a request to the leader, because there is none that can answer.
    pub(super) fn answer_none(&mut self, id: GroupId, call: u64) {
        if let Some(machine) = self.machine_mut(id) {
            machine.answered(call, None);
        }
    }

    /// Refuses a change of membership, because only a leader can make one.
    pub(super) fn refuse_change(&mut self, id: GroupId, change: u64) {
        if let Some(machine) = self.machine_mut(id) {
            machine.membership_answered(change, ChangeOutcome::Refused(ChangeRefusal::NotLeader(None)));
        }
    }

    /// The progress of the background scrub. `None` if scrubbing is turned off.
    #[must_use]
    pub fn scrub_progress(&self) -> Option<ScrubProgress> {
        self.scrub_monitor().map(ScrubMonitor::progress)
    }

    pub(crate) fn scrub_monitor(&self) -> Option<&ScrubMonitor> {
        (self.shared.settings.scrub_cpu_permille > 0).then_some(&self.scrubbing.monitor)
    }

    /// Hands out the next part of the scrub if it is time for it.
    pub(super) fn scrub(&mut self, outbox: &mut dyn Outbox<S>) {
        let (settings, now) = (self.shared.settings, self.shared.now);
        if !self.scrubbing.is_due(now, &settings) {
            return;
        }
        let groups = &mut self.groups;
        let state = |last: &mut Option<GroupId>| {
            let mut next = groups.machines(*last).take(SCRUB_SEARCH_MAX);
            next.find_map(|(id, machine)| Some((*last.insert(id), machine.scrub_job()?)))
        };
        if let Some(job) = self.scrubbing.next(now, &mut self.shared.log, settings.scrub_bytes, state) {
            outbox.scrub(job);
        }
    }

    /// Repairs the entries that the log could not move to a new segment. Nobody else may ever read them in an idle group.
    pub(super) fn repair_unmovable_entries(&mut self) -> Result<(), EngineError> {
        for (id, gap) in self.shared.log.take_losses() {
            tracing::warn!(
                group = id.0,
                first = %gap.first,
                last = %gap.last,
                "found corrupt log entries while moving them to a new segment"
            );
            self.entries_are_lost(id, gap)?;
        }
        Ok(())
    }

    /// Drops lost entries if a checkpoint covers them, and otherwise begins the repair of their replica.
    fn entries_are_lost(&mut self, id: GroupId, gap: Gap) -> Result<(), EngineError> {
        if self.call(id, Group::drop_lost_entries)? == Some(true) {
            return Ok(());
        }
        self.handle_corruption(id, Corruption::Entries(gap.first, gap.last))
    }

    /// A part of the scrub has ended.
    pub(super) fn scrubbed(&mut self, done: Scrubbed, took: Duration) -> Result<(), EngineError> {
        let total = self.shared.log.disk_bytes();
        self.scrubbing.ended(self.shared.now, &self.shared.settings, &done, took, total, self.groups.len());
        match done {
            Scrubbed::Log(done) => {
                for (id, gap) in self.shared.log.finish_scrub(done) {
                    tracing::warn!(
                        group = id.0,
                        first = %gap.first,
                        last = %gap.last,
                        "the background scrub found corrupt or missing log entries"
                    );
                    self.entries_are_lost(id, gap)?;
                }
                Ok(())
            }
            Scrubbed::State(_, Ok(_)) => Ok(()),
            Scrubbed::State(id, Err(error)) if error.damaged => {
                tracing::warn!(group = id.0, %error, "the background scrub found corruption in a replica's state");
                self.state_is_corrupt(id)
            }
            Scrubbed::State(_, Err(error)) => Err(error.into()),
        }
    }
}
