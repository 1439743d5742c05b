//! Connects a [`BatchMachine`] with the engine, whose own trait has some thirty methods.
//!
//! The engine's turn never runs the program's code: the adapter only adds tasks to the group's [task
//! queue](crate::task_queue). So "applied" means "handed out" to the engine, and whatever depends on the state, such as
//! a read, is a task behind these entries.
//!
//! There is an adapter for each group, and there can be very many. So it has no thread, task, timer or channel, and
//! allocates only while something happens in its group.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use kontiki_engine::{
    ChangeOutcome, CheckpointJob, Committed, EngineError, HistoryConflict, HistoryGuard, InLog, MachineError, Mend,
    NewGroup, NotCreated, NotTaken, Progress, ReceiveJob, ScrubStateJob, ScrubbedState, SnapshotSource,
    StateMachine as EngineMachine,
};
use kontiki_history::Place;
use kontiki_raft::{Configuration, Exclusion, GroupId, Index, Leadership, LogPosition, NodeId, ReadId, SnapshotMeta};
use kontiki_sync::Mutex;

use crate::adapter::checkpoints::{Capture, Retry};
use crate::adapter::common::{Common, Signal};
use crate::adapter::family::{Born, Reservation};
use crate::adapter::opening::{Found, Origin};
use crate::adapter::reading::{Parts, Saved, check_part};
use crate::adapter::receiving::Receiving;
use crate::adapter::running::{observe_time, submit};
use crate::ancestry;
use crate::batch::{BatchMachine, Failure};
use crate::call_error::{CallError, Cause};
use crate::conflict::Conflict;
use crate::digests::{Comparison, Divergence};
use crate::entry::{self, Proposer, Request};
use crate::error::StartError;
use crate::reads::Reads;
use crate::remote::{Answer, Question};
use crate::replica::Replica;
use crate::state::State;
use crate::states::Checkpoint;
use crate::states::save::{self, SMALL_BYTES};
use crate::task_queue::{Task, TaskQueue};

mod checkpoints;
pub mod common;
pub mod family;
pub mod opening;
mod reading;
mod receiving;
pub mod running;
mod stream;
#[cfg(test)]
mod tests;

/// After more bytes of commands, a state may be too large to keep copies of thousands in memory.
const SHARED_UNSAVED_MAX: u64 = 256 << 10;
/// What an applied command counts in addition to its length.
const COMMAND_OVERHEAD: u64 = 32;

/// A state machine, as the engine sees it.
pub struct Adapter<M> {
    common: Arc<Common<M>>,
    replica: Arc<Replica<M>>,
    /// The last durable checkpoint.
    saved: Saved,
    /// Bytes of the commands since the last checkpoint began.
    unsaved: u64,
    /// The last command that was handed out.
    place: Option<Place>,
    /// `None` in an idle group.
    work: Option<Box<Work<M>>>,
}

/// What is under way in a group.
struct Work<M> {
    /// The state was damaged, and there is no checkpoint of a new one yet.
    lost: bool,
    /// Set if the last checkpoint has found no space.
    full: Option<Retry>,
    capture: Option<Capture>,
    /// Set while a checkpoint is being written.
    writing: Option<Arc<save::Request>>,
    /// Tokens of the callers that wait for it.
    checkpoint_callers: Vec<u64>,
    /// The last command that is known to be committed, when a leader's snapshot is about to arrive.
    expected: Option<Place>,
    receiving: Option<Arc<Receiving<M>>>,
    /// The checkpoint of a durable state machine has a whole state, which the next one should free.
    has_imported: bool,
    /// The last entry that a durable state machine was given since its state was opened or replaced.
    handed: Option<LogPosition>,
    /// Batches of reads that are being confirmed. There are seldom more than two.
    batches: Vec<(ReadId, Reads<State<M>>)>,
    /// Where the search for damage continues. The adapter drops it when there is another file.
    scrub: Option<Arc<Mutex<Option<Checkpoint>>>>,
    born: Option<Born<M>>,
    /// Set until this group is created; and the token of the caller that waits for that.
    reservation: Option<Reservation<M>>,
    creator: Option<u64>,
}

impl<M> Default for Work<M> {
    fn default() -> Work<M> {
        Work {
            lost: false,
            full: None,
            capture: None,
            writing: None,
            checkpoint_callers: Vec::new(),
            expected: None,
            receiving: None,
            has_imported: false,
            handed: None,
            batches: Vec::new(),
            scrub: None,
            born: None,
            reservation: None,
            creator: None,
        }
    }
}

impl<M> Work<M> {
    fn wants_checkpoint(&self) -> bool {
        self.full.is_some() || self.capture.is_some() || self.has_imported || !self.checkpoint_callers.is_empty()
    }

    fn is_done(&self) -> bool {
        !self.lost
            && !self.wants_checkpoint()
            && self.writing.is_none()
            && self.expected.is_none()
            && self.receiving.is_none()
            && self.handed.is_none()
            && self.batches.is_empty()
            && self.scrub.is_none()
            && self.born.is_none()
            && self.reservation.is_none()
    }
}

impl<M: BatchMachine> Adapter<M> {
    /// The adapter of a group that a start has found. It is added to the node's groups.
    pub fn open(common: &Arc<Common<M>>, group: GroupId, founders: Arc<Configuration>, found: Found<M>) -> Adapter<M> {
        let Found { state, saved, origin } = found;
        let SnapshotMeta { position, configuration } = &saved.meta;
        let members = if configuration.voters.is_empty() { founders } else { Arc::clone(configuration) };
        let place = state.place();
        let replica = Arc::new(Replica::new(group, members, TaskQueue::Idle(state), position.index));
        common.replicas.insert(Arc::clone(&replica));
        if let Some(divergence) = common.divergences.of(group) {
            replica.show_divergence(|| Some(divergence));
        }
        let (lost, has_imported) = (origin == Origin::Lost, common.is_durable() && origin == Origin::Checkpoint);
        let work = (lost || has_imported).then(|| Box::new(Work { lost, has_imported, ..Work::default() }));
        Adapter { saved, place, work, ..Adapter::new(Arc::clone(common), replica) }
    }

    /// The adapter of a group whose state could not be opened. It is added to the node's groups as a failed replica.
    pub fn failed(
        common: &Arc<Common<M>>,
        group: GroupId,
        founders: Arc<Configuration>,
        error: StartError,
    ) -> Adapter<M> {
        let reason = format!("{error}. The other groups keep running; fix the cause and restart this node");
        tracing::error!(group = group.0, "{reason}");
        let replica = Arc::new(Replica::new(group, founders, TaskQueue::Closed, Index(0)));
        replica.fail(reason, Cause::new(error));
        common.replicas.insert(Arc::clone(&replica));
        common.replicas.fail(group);
        Adapter::new(Arc::clone(common), replica)
    }

    /// An adapter without a checkpoint.
    fn new(common: Arc<Common<M>>, replica: Arc<Replica<M>>) -> Adapter<M> {
        Adapter { common, replica, saved: Saved::default(), unsaved: 0, place: None, work: None }
    }

    pub fn replica(&self) -> &Arc<Replica<M>> {
        &self.replica
    }

    /// These are the members at `index`.
    fn set_configuration(&self, index: Index, configuration: Arc<Configuration>) {
        if self.replica.status().excluded && self.common.is_member(self.group(), &configuration) {
            self.replica.include(index);
        }
        if self.common.divergences.resolve(self.group(), index, &configuration) {
            self.publish_divergence();
        }
        self.replica.set_configuration(configuration);
        self.common.has_other_members.store(true, Relaxed);
    }

    /// This replica's digests have been compared with those of another member.
    fn note_comparison(&self, member: NodeId, comparison: Comparison, resolvable_after: Index) {
        let Some(index) = comparison.difference else { return };
        if self.common.divergences.add(self.group(), Divergence { index, member }, resolvable_after) {
            self.publish_divergence();
        }
    }

    fn publish_divergence(&self) {
        let common = Arc::clone(&self.common);
        let replica = Arc::clone(&self.replica);
        self.common.machines.workers.run(Box::new(move || common.publish_divergence(&replica)));
    }

    fn work(&mut self) -> &mut Work<M> {
        self.work.get_or_insert_default()
    }

    fn group(&self) -> GroupId {
        self.replica.id
    }

    /// Adds a task that may do anything with the state.
    fn change(
        &self,
        change: impl FnOnce(&Arc<Common<M>>, &Replica<M>, State<M>) -> Result<State<M>, Failure> + Send + 'static,
    ) {
        let (common, replica) = (Arc::clone(&self.common), Arc::clone(&self.replica));
        submit(&self.common, &self.replica, Task::Change(Box::new(move |state| change(&common, &replica, state))));
    }

    /// Adds a task that drops the state, and makes a new one in its directory.
    fn replace(&self, make: impl FnOnce(&Arc<Common<M>>, &Replica<M>) -> Result<State<M>, Failure> + Send + 'static) {
        let common = Arc::clone(&self.common);
        let replica = Arc::clone(&self.replica);
        let replace = move |old| {
            drop(old);
            make(&common, &replica)
        };
        submit(&self.common, &self.replica, Task::Replace(Box::new(replace)));
    }

    /// Asks a typed state machine for its deadline. It has reported none if it was just opened or loaded.
    fn refresh_deadline(&self) {
        if self.common.machines.kind.is_typed {
            self.change(|common, replica, mut state| {
                state.apply_empty_batch()?;
                observe_time(common, replica, &state);
                Ok(state)
            });
        }
    }

    fn hand_out(&mut self, entries: Vec<Committed>) {
        let commands = entries.iter().filter_map(|entry| entry.command.as_ref());
        let bytes = commands.map(|command| command.len() as u64 + COMMAND_OVERHEAD).sum::<u64>();
        self.unsaved += bytes;
        let Some(last) = entries.last() else { return };
        // Raft's own entries are all that most of many groups ever get. An idle task queue stays idle, unless a local
        // read comes.
        if bytes == 0 && !self.common.is_durable() && self.replica.task_queue.lock().state().is_some() {
            self.replica.note_applied(last.index, 0, Vec::new());
        } else {
            submit(&self.common, &self.replica, Task::Apply(entries, bytes));
        }
    }
}

impl<M: BatchMachine> EngineMachine for Adapter<M> {
    /// `None` if the disk is full.
    type CheckpointDone = Option<Saved>;

    fn checkpointed(&self) -> SnapshotMeta {
        self.saved.meta.clone()
    }

    fn apply(&mut self, mut entries: Vec<Committed>) -> Result<(), MachineError> {
        if let Some(last) = entries.last().filter(|_| self.common.is_durable()) {
            self.work().handed = Some(LogPosition { term: last.term, index: last.index });
        }
        let mut next = 0;
        while let Some(Committed { index, command, configuration, .. }) = entries.get(next) {
            if let Some(members) = configuration {
                if !self.common.replicas.are_several() {
                    tracing::info!(voters = ?members.voters, learners = ?members.learners, "group membership");
                }
                self.set_configuration(*index, Arc::clone(members));
            }
            next += 1;
            let Some(command) = command else { continue };
            let decoded = entry::decode(command);
            self.place = ancestry::place_after(self.place, *index, decoded.map(|(_, request)| request));
            if let Some((proposer, Request::Split(child, argument))) = decoded {
                let (index, argument) = (*index, command.slice_ref(argument));
                self.unsaved += command.len() as u64 + COMMAND_OVERHEAD;
                self.hand_out(entries.drain(..std::mem::take(&mut next)).filter(|entry| entry.index < index).collect());
                self.split(index, proposer, child, argument);
            }
        }
        self.hand_out(entries);
        Ok(())
    }

    fn takes_entries(&self) -> bool {
        let has_room = |task_queue: &TaskQueue<M>| !task_queue.is_full() && !matches!(task_queue, TaskQueue::Closed);
        // The removal of a durable state machine waits until it is idle.
        let is_leaving = self.common.is_durable() && self.replica.is_closed();
        !is_leaving
            && self.work.as_ref().is_none_or(|work| work.capture.is_none())
            && has_room(&self.replica.task_queue.lock())
    }

    fn unsaved_bytes(&self) -> u64 {
        self.unsaved
    }

    /// A checkpoint writes the whole state. If the log may grow as large as the state, the disk writes at most twice as
    /// much as the commands need. That of a durable state machine is only a note.
    fn wants_checkpoint(&self) -> bool {
        self.unsaved >= self.saved.bytes.max(self.common.machines.limits.checkpoint_bytes)
            || self.work.as_ref().is_some_and(|work| work.wants_checkpoint())
            || self.replica.wants_checkpoint()
    }

    /// The size of the state is not known, but it seldom grows by more than its commands.
    fn shares_checkpoints(&self) -> bool {
        !self.common.is_durable() && self.saved.bytes <= SMALL_BYTES as u64 && self.unsaved <= SHARED_UNSAVED_MAX
    }

    fn begin_checkpoint(
        &mut self,
        at: LogPosition,
        configuration: &Arc<Configuration>,
        _log: InLog<'_>,
    ) -> Option<CheckpointJob<Option<Saved>>> {
        self.checkpoint(SnapshotMeta { position: at, configuration: Arc::clone(configuration) })
    }

    fn finish_checkpoint(&mut self, done: Option<Saved>) -> Result<(), MachineError> {
        self.checkpoint_ended(done);
        Ok(())
    }

    fn snapshot(&mut self) -> Result<(SnapshotMeta, Box<dyn SnapshotSource>), MachineError> {
        if self.common.is_durable() {
            return Ok(self.stream());
        }
        let opened = Parts::open(&self.common.states, self.group(), self.saved.meta.position.index);
        let (meta, parts) = opened.map_err(|file| file.of(self.group()))?;
        Ok((meta, Box::new(parts)))
    }

    fn state_lost(&self) -> bool {
        self.work.as_ref().is_some_and(|work| work.lost)
    }

    fn lose_state(&mut self) -> Result<(), MachineError> {
        self.abandon_checkpoint();
        // What is damaged in a bundle is ignored, until the next checkpoint replaces it.
        self.common.states.remove_file(self.group(), &self.common.states.path(self.group()))?;
        self.replace(|common, replica| {
            replica.note_applied(Index(0), 0, Vec::new());
            common.new_state(replica.id)
        });
        (self.saved, self.unsaved, self.work().lost) = (Saved::default(), 0, true);
        self.place = None;
        (self.work().receiving, self.work().scrub, self.work().has_imported) = (None, None, false);
        Ok(())
    }

    fn scrub_job(&mut self) -> Option<ScrubStateJob> {
        if self.common.is_durable() || self.saved.meta.position == LogPosition::START {
            return None;
        }
        let (common, group, saved) = (Arc::clone(&self.common), self.group(), self.saved.meta.position.index);
        if self.saved.bytes <= SMALL_BYTES as u64 {
            // One job reads all of it, so the group keeps no memory for this.
            return Some(Box::new(move || {
                check_part(&common.states, group, saved, &mut None).map_err(|file| file.of(group))
            }));
        }
        let scrub = Arc::clone(self.work().scrub.get_or_insert_default());
        Some(Box::new(move || {
            check_part(&common.states, group, saved, &mut scrub.lock()).or_else(|file| {
                // If the adapter has dropped the scrub, there is another file, and the damage was in the old one.
                let is_current = Arc::strong_count(&scrub) > 1;
                if is_current { Err(file.of(group)) } else { Ok(ScrubbedState::default()) }
            })
        }))
    }

    fn mended(&mut self, mend: Mend) {
        tracing::info!(group = self.group().0, %mend, "repaired a corrupt replica");
        self.replica.set_loss(None);
    }

    fn stopped(&mut self, reason: &EngineError) {
        tracing::error!(group = self.group().0, %reason, "a Raft group has stopped on this node because of an error");
        self.replica.set_loss(Some(reason.to_string()));
    }

    fn begin_timeline(&mut self) -> Option<Bytes> {
        let is_understood = self.common.versions.levels.is_committed(ancestry::LEVEL);
        is_understood.then(|| entry::encode(Proposer::NOBODY, Request::BeginTimeline(self.common.entropy.draw())))
    }

    fn expect_in_snapshot(&mut self, unapplied: &mut dyn Iterator<Item = (Index, Bytes)>) {
        self.work().expected = unapplied.fold(self.place, |place, (index, command)| {
            ancestry::place_after(place, index, entry::decode(&command).map(|(_, request)| request))
        });
    }

    fn snapshot_fork(&mut self) -> Option<Index> {
        self.work.as_ref()?.receiving.as_ref()?.take_fork()
    }

    fn receive_begin(&mut self, meta: &SnapshotMeta) -> Result<bool, MachineError> {
        // A snapshot for the repair of a corrupt log is not announced.
        let expected = self.work().expected.take().or(self.place).filter(|place| place.index <= meta.position.index.0);
        self.work().receiving = Some(Arc::new(Receiving::new(meta.clone(), expected)));
        Ok(true)
    }

    fn receive_rows(&mut self, rows: &Bytes) -> Result<bool, MachineError> {
        self.receive_job(rows, false).map_or(Ok(false), |job| job())
    }

    fn receive_end(&mut self) -> Result<bool, MachineError> {
        self.receive_job(&Bytes::new(), true).map_or(Ok(false), |job| job())
    }

    fn receive_job(&mut self, rows: &Bytes, last: bool) -> Option<ReceiveJob> {
        let receiving = Arc::clone(self.work().receiving.as_ref()?);
        let (common, group, part) = (Arc::clone(&self.common), self.group(), rows.clone());
        Some(Box::new(move || receiving.take(&common, group, &part, last)))
    }

    fn install(&mut self, meta: &SnapshotMeta) -> Result<(), MachineError> {
        self.install_received(meta)
    }

    /// [`EngineMachine::observe`] has the same news.
    fn leadership(&mut self, _now: Duration, _leadership: Leadership) -> Result<(), MachineError> {
        Ok(())
    }

    fn reads_begin(&mut self, id: ReadId) -> bool {
        let reads = self.replica.reads.take();
        let any = !reads.is_empty();
        if any {
            self.work().batches.push((id, reads));
        }
        any
    }

    fn reads_ready(&mut self, id: ReadId) {
        for (_, reads) in self.work.get_or_insert_default().batches.extract_if(.., |(batch, _)| *batch == id) {
            submit(&self.common, &self.replica, Task::Read(reads));
        }
    }

    fn reads_again(&mut self, id: ReadId) {
        for (_, reads) in self.work.get_or_insert_default().batches.extract_if(.., |(batch, _)| *batch == id) {
            if !self.replica.status().failed {
                self.replica.reads.put_back(reads);
            }
        }
    }

    fn refused(&mut self, payload: Bytes, why: NotTaken) {
        let error = match why {
            NotTaken::TooMuch => CallError::Overloaded,
            NotTaken::NoSpace => CallError::LeaderDiskFull,
        };
        // The first byte is the engine's tag.
        let proposer = payload.get(1..).and_then(entry::proposer);
        if let Some(proposer) = proposer.filter(|proposer| proposer.member == self.common.member) {
            self.common.proposals.answer([(proposer.token, Err(error))]);
        }
    }

    fn accepts(&self, command: &Bytes) -> bool {
        entry::decode(command).is_some()
    }

    fn stamp(&mut self, payloads: &mut [Bytes]) {
        let mut now = None;
        for payload in payloads {
            entry::stamp(payload, || *now.get_or_insert_with(|| self.common.timers.stamp(self.group())));
        }
    }

    fn skip(&mut self, to: LogPosition) {
        if self.common.is_durable() {
            self.work().handed = Some(to);
        }
        self.change(move |_, _, mut state| {
            state.end_subscriptions(to.index);
            Ok(state)
        });
    }

    fn takes_space(&self, _command: &Bytes) -> bool {
        true // nobody else knows what a command does
    }

    fn is_low_on_space(&self) -> bool {
        self.work.as_ref().is_some_and(|work| work.full.is_some())
    }

    fn question(&mut self, now: Duration) -> Option<(u64, Bytes)> {
        let digests = self.replica.digests(now)?;
        Some((self.common.proposals.unused_token(), Question::Digests(self.common.member, &digests).encode()))
    }

    fn call(&mut self, _now: Duration, body: &Bytes) -> Bytes {
        let answer = match Question::decode(body) {
            None => return Bytes::new(),
            Some(Question::Digests(member, digests)) => {
                let comparison = self.replica.compare(digests);
                // Earlier configurations, which a restart replays, may predate that member.
                self.note_comparison(member, comparison, self.replica.status().committed);
                Answer::Compared(self.common.member, comparison)
            }
            Some(Question::Change(id, change)) => self.common.remote_changes.look_up_or_add(id).unwrap_or_else(|| {
                self.common.signal(self.group(), Signal::Change(id, change));
                Answer::UnderWay
            }),
        };
        answer.encode()
    }

    fn answered(&mut self, id: u64, body: Option<Bytes>) {
        match body.as_deref().and_then(Answer::decode) {
            Some(Answer::Compared(leader, comparison)) => {
                self.replica.compared(comparison);
                // A follower is compared only with its leader, so it may differ from all others too. Removing that
                // leader therefore resolves nothing.
                self.note_comparison(leader, comparison, Index(u64::MAX));
            }
            Some(_) | None => self.common.proposals.answer([(id, body.ok_or(CallError::Unavailable))]),
        }
    }

    fn membership_answered(&mut self, id: u64, outcome: ChangeOutcome) {
        self.common.changes.answer([(id, outcome)]);
        self.common.remote_changes.end(id, outcome);
    }

    fn excluded(&mut self, exclusion: Exclusion) {
        tracing::warn!(group = self.group().0, %exclusion, "this node is not a member of the group");
        self.replica.exclude(exclusion);
    }

    fn repeats_lost_commands(&self) -> bool {
        true
    }

    fn history_guard(&self) -> HistoryGuard {
        HistoryGuard::Full { origin: 0 }
    }

    fn history_conflict(&mut self, conflict: Option<&HistoryConflict>) {
        let conflict = conflict.map(Conflict::new);
        match &conflict {
            Some(conflict) => tracing::error!(group = self.group().0, "{conflict}"),
            None => {
                tracing::info!(group = self.group().0, "split brain resolved: no diverged members remain in the group")
            }
        }
        self.replica.set_conflict(conflict);
    }

    fn tick(&mut self, now: Duration, _leading: bool) -> Vec<Bytes> {
        if let Some(retry) = self.work.as_mut().and_then(|work| work.full.as_mut()) {
            *retry = retry.tick(now);
        }
        Vec::new()
    }

    /// A single group keeps its own timers.
    fn may_sleep(&self) -> bool {
        self.common.replicas.are_several() && !self.is_low_on_space() && !self.replica.has_digests_to_compare()
    }

    fn split_off(&mut self) -> Vec<NewGroup<Adapter<M>>> {
        self.take_new_groups()
    }

    /// A split that waits needs this replica's log, and files must not be deleted while they are in use.
    fn may_be_removed(&self) -> bool {
        let is_writing = self.common.is_durable() && self.replica.task_queue.lock().is_busy();
        !is_writing
            && !self.common.views.are_open(self.group())
            && self.work.as_ref().is_none_or(|work| work.born.is_none())
    }

    fn created(&mut self, result: Result<(), NotCreated>) {
        self.common.has_other_members.store(true, Relaxed);
        self.announce(result);
    }

    fn removed(&mut self) -> Option<CheckpointJob<Option<Saved>>> {
        let (common, replica) = (Arc::clone(&self.common), Arc::clone(&self.replica));
        let request = common.states.request(replica.id, None);
        Some(Box::new(move || {
            replica.close_task_queue();
            common.clear_removed_machine(replica.id);
            common.states.complete_removal(replica.id, &request)?;
            common.divergences.remove(replica.id);
            common.divergences.save();
            common.timers.remove(replica.id);
            common.replicas.remove(replica.id);
            Ok(None)
        }))
    }

    fn observe(&mut self, progress: Progress) {
        self.work.take_if(|work| work.is_done());
        if self.replica.observe(self.common.member, &progress) {
            self.common.leader_changes.fetch_add(1, Relaxed);
            self.refresh_deadline();
            let (group, leader, term) = (self.group().0, progress.leader.map(|id| id.0), progress.term.0);
            // The elections of thousands of groups would flood a log.
            match self.common.replicas.are_several() {
                true => tracing::debug!(group, leader, term, "the group has a new leader"),
                false => tracing::info!(group, leader, term, "the group has a new leader"),
            }
        }
    }
}
