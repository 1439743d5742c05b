//! Connects a [`StateMachine`] with the engine, whose own trait has some thirty methods.
//!
//! There is an adapter for each group, and there can be very many. So it has no thread, task, timer or channel, and
//! allocates only while something happens in its group.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kontiki_engine::{
    ChangeOutcome, CheckpointJob, Committed, EngineError, HistoryConflict, HistoryGuard, InLog, MachineError, Mend,
    NewGroup, NotCreated, NotTaken, Progress, ReceiveJob, ScrubStateJob, ScrubbedState, SnapshotSource,
    StateMachine as EngineMachine,
};
use kontiki_raft::{Configuration, Exclusion, GroupId, Leadership, LogPosition, ReadId, SnapshotMeta};
use kontiki_world::data_dir::give_name;

use crate::adapter::common::Common;
use crate::adapter::family::Family;
use crate::adapter::reading::{LoadError, Loaded, Parts, Saved, check_part, load};
use crate::adapter::receiving::Receiving;
use crate::conflict::Conflict;
use crate::entry::{self, Command};
use crate::error::{Error, StartError};
use crate::machine::StateMachine;
use crate::reads::Reads;
use crate::replica::Replica;
use crate::states::head::Head;
use crate::states::save::{Request, SMALL_BYTES};
use crate::states::{Checkpoint, Stored, Unusable, disk_failure};
use crate::waiting::lock;

pub mod common;
mod family;
mod reading;
mod receiving;
#[cfg(test)]
mod tests;

/// A checkpoint never begins before this many bytes of commands, so that small states are not saved all the time.
const CHECKPOINT_BYTES_MIN: u64 = 4 << 20;
/// After more bytes of commands, a state may be too large to keep copies of thousands in memory.
const SHARED_UNSAVED_MAX: u64 = 256 << 10;
/// Time between two attempts at a checkpoint while the disk is full.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// What an applied command counts in addition to its length.
const COMMAND_OVERHEAD: u64 = 32;

/// A state machine, as the engine sees it.
pub struct Adapter<M> {
    common: Arc<Common<M>>,
    replica: Arc<Replica<M>>,
    machine: M,
    /// The last durable checkpoint.
    saved: Saved,
    /// Bytes of the commands since the last checkpoint began.
    unsaved: u64,
    /// `None` in an idle group.
    work: Option<Box<Work<M>>>,
    /// Set if groups were split off from this one.
    family: Option<Box<Family<M>>>,
}

/// What is under way in a group.
struct Work<M> {
    /// The state was damaged, and there is no checkpoint of a new one yet.
    lost: bool,
    /// Set if the last checkpoint has found no space.
    full: Option<Retry>,
    /// Set while a checkpoint is being written.
    writing: Option<Arc<Request>>,
    receiving: Option<Arc<Receiving<M>>>,
    /// Batches of reads that are being confirmed. There are seldom more than two.
    batches: Vec<(ReadId, Reads<M>)>,
    /// Where the search for damage continues. The adapter drops it when there is another file.
    scrub: Option<Arc<Mutex<Option<Checkpoint>>>>,
}

/// When the next checkpoint may begin on a full disk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Retry {
    /// The next tick brings the time.
    Later,
    At(Duration),
    Now,
}

impl<M> Default for Work<M> {
    fn default() -> Work<M> {
        Work { lost: false, full: None, writing: None, receiving: None, batches: Vec::new(), scrub: None }
    }
}

impl<M> Work<M> {
    fn is_done(&self) -> bool {
        !self.lost
            && self.full.is_none()
            && self.writing.is_none()
            && self.receiving.is_none()
            && self.batches.is_empty()
            && self.scrub.is_none()
    }
}

impl<M: StateMachine> Adapter<M> {
    /// Opens the last checkpoint of a group.
    ///
    /// # Errors
    /// If there is one that cannot be used. A damaged one is no error: the engine replaces it.
    pub fn open(common: Arc<Common<M>>, replica: Arc<Replica<M>>, stored: Stored) -> Result<Adapter<M>, StartError> {
        let opened = common.states.open_stored(replica.id, stored).transpose();
        let lost = match opened.map(|opened| load(&common, replica.id, opened)) {
            None => false,
            Some(Ok(Loaded { machine, saved, children })) => {
                let mut adapter = Adapter::new(common, replica, machine);
                adapter.continue_from(saved, children);
                return Ok(adapter);
            }
            Some(Err(LoadError::Refused(path, source))) => return Err(StartError::Unreadable { path, source }),
            Some(Err(LoadError::File(Unusable { path, problem }))) if problem.is_damage() => {
                tracing::warn!(
                    path = %path.display(),
                    %problem,
                    "a checkpoint is damaged; its state will be restored from the log or another member"
                );
                true
            }
            Some(Err(LoadError::File(Unusable { path, problem }))) => {
                return Err(StartError::Storage(format!("{} {problem}; check its permissions", path.display())));
            }
        };
        let machine = (common.make)(replica.id);
        let work = lost.then(|| Box::new(Work { lost, ..Work::default() }));
        Ok(Adapter { work, ..Adapter::new(common, replica, machine) })
    }

    /// An adapter without a checkpoint.
    fn new(common: Arc<Common<M>>, replica: Arc<Replica<M>>, machine: M) -> Adapter<M> {
        Adapter { common, replica, machine, saved: Saved::default(), unsaved: 0, work: None, family: None }
    }

    /// The state machine has the state of this checkpoint.
    fn continue_from(&mut self, saved: Saved, children: Vec<GroupId>) {
        self.set_configuration(Arc::clone(&saved.meta.configuration));
        self.use_checkpoint(saved);
        self.unsaved = 0;
        self.set_children(children);
    }

    /// The state machine.
    #[cfg(feature = "simulator")]
    pub fn machine(&self) -> &M {
        &self.machine
    }

    fn set_configuration(&self, configuration: Arc<Configuration>) {
        self.replica.set_configuration(configuration);
        self.common.has_other_members.store(true, Relaxed);
    }

    fn use_checkpoint(&mut self, saved: Saved) {
        self.saved = saved;
        if let Some(work) = &mut self.work {
            (work.lost, work.scrub) = (false, None);
            if work.full.take().is_some() {
                tracing::info!(group = self.replica.id.0, "the disk has space for checkpoints again");
            }
        }
    }

    fn work(&mut self) -> &mut Work<M> {
        self.work.get_or_insert_default()
    }

    fn group(&self) -> GroupId {
        self.replica.id
    }

    /// The state was replaced, so a checkpoint of the old one must not become the present one.
    fn abandon_checkpoint(&mut self) {
        if let Some(request) = self.work().writing.take() {
            request.abandon();
        }
    }
}

impl<M: StateMachine> EngineMachine for Adapter<M> {
    /// `None` if the disk is full.
    type CheckpointDone = Option<Saved>;

    fn checkpointed(&self) -> SnapshotMeta {
        self.saved.meta.clone()
    }

    fn apply(&mut self, entries: Vec<Committed>) -> Result<(), MachineError> {
        let mut results = Vec::new();
        self.replica.count(entries.iter().filter(|entry| entry.command.is_some()).count());
        for entry in entries {
            if let Some(configuration) = entry.configuration {
                self.set_configuration(configuration);
            }
            let Some((proposer, command)) = entry.command.as_deref().and_then(entry::decode) else { continue };
            let result = match command {
                Command::Apply(command) => Some(Ok(self.machine.apply(command))),
                Command::Split(child, argument) => self.split(proposer, child, argument).err().map(Err),
            };
            self.unsaved += command.bytes().len() as u64 + COMMAND_OVERHEAD;
            if proposer.member == self.common.member {
                results.extend(result.map(|result| (proposer.token, result)));
            }
        }
        if !results.is_empty() {
            self.common.proposals.answer(results);
        }
        Ok(())
    }

    fn unsaved_bytes(&self) -> u64 {
        self.unsaved
    }

    /// A checkpoint writes the whole state. If the log may grow as large as the state, the disk writes at most twice as
    /// much as the commands need.
    fn wants_checkpoint(&self) -> bool {
        self.is_low_on_space() || self.unsaved >= self.saved.bytes.max(CHECKPOINT_BYTES_MIN)
    }

    /// The size of the state is not known, but it seldom grows by more than its commands.
    fn shares_checkpoints(&self) -> bool {
        self.saved.bytes <= SMALL_BYTES as u64 && self.unsaved <= SHARED_UNSAVED_MAX
    }

    fn begin_checkpoint(
        &mut self,
        at: LogPosition,
        configuration: &Arc<Configuration>,
        _log: InLog<'_>,
    ) -> Option<CheckpointJob<Option<Saved>>> {
        let must_wait = self.work.as_ref().and_then(|work| work.full).is_some_and(|retry| retry != Retry::Now);
        if at == self.saved.meta.position || must_wait {
            return None;
        }
        debug_assert!(at.index >= self.saved.meta.position.index, "a checkpoint never replaces a later one");
        let meta = SnapshotMeta { position: at, configuration: Arc::clone(configuration) };
        let (common, group) = (Arc::clone(&self.common), self.group());
        // The state and the children are taken here and not in the job, because more entries are applied while that runs.
        let head = Head { meta: meta.clone(), children: self.children().to_vec() };
        let request = common.states.request(group, Some((head, self.machine.snapshot())));
        (self.unsaved, self.work().writing) = (0, Some(Arc::clone(&request)));
        Some(Box::new(move || Ok(common.states.complete(group, &request)?.map(|bytes| Saved { meta, bytes }))))
    }

    fn finish_checkpoint(&mut self, done: Option<Saved>) -> Result<(), MachineError> {
        self.work().writing = None;
        match done {
            Some(saved) => self.use_checkpoint(saved),
            None if self.work().full.replace(Retry::Later).is_some() => {}
            None => tracing::error!(
                group = self.group().0,
                "the disk is full: the log keeps its entries, and as a leader this member refuses commands. Free some space"
            ),
        }
        Ok(())
    }

    fn snapshot(&mut self) -> Result<(SnapshotMeta, Box<dyn SnapshotSource>), MachineError> {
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
        self.set_children(Vec::new());
        self.machine = (self.common.make)(self.group());
        (self.saved, self.unsaved, self.work().lost) = (Saved::default(), 0, true);
        (self.work().receiving, self.work().scrub) = (None, None);
        Ok(())
    }

    fn scrub_job(&mut self) -> Option<ScrubStateJob> {
        if self.saved.meta.position == LogPosition::START {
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
            check_part(&common.states, group, saved, &mut lock(&scrub)).or_else(|file| {
                // If the adapter has dropped the scrub, there is another file, and the damage was in the old one.
                let is_current = Arc::strong_count(&scrub) > 1;
                if is_current { Err(file.of(group)) } else { Ok(ScrubbedState::default()) }
            })
        }))
    }

    fn mended(&mut self, mend: Mend) {
        tracing::info!(group = self.group().0, %mend, "a damaged group is repaired");
    }

    fn stopped(&mut self, reason: &EngineError) {
        tracing::error!(group = self.group().0, %reason, "a group has stopped");
    }

    fn receive_begin(&mut self, meta: &SnapshotMeta) -> Result<bool, MachineError> {
        self.work().receiving = Some(Arc::new(Receiving::new(meta.clone())));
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
        let group = self.group();
        let ready = self.work().receiving.take().and_then(|receiving| receiving.take_ready());
        let loaded = ready.filter(|loaded| loaded.saved.meta == *meta).ok_or_else(|| MachineError {
            group: group.0,
            reason: format!("the snapshot at {} was not received completely", meta.position),
            damaged: false,
        })?;
        // This comes before the new file gets its name. Otherwise a checkpoint that is being written could replace it.
        self.abandon_checkpoint();
        let (states, path) = (&self.common.states, self.common.states.path(group));
        give_name(&*states.disk, &states.received_path(group), &path)
            .map_err(|error| disk_failure(group, &path, &error))?;
        self.machine = loaded.machine;
        self.continue_from(loaded.saved, loaded.children);
        self.join_children();
        Ok(())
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
            reads.into_values().for_each(|read| read.run(&self.machine));
        }
    }

    fn reads_again(&mut self, id: ReadId) {
        for (_, reads) in self.work.get_or_insert_default().batches.extract_if(.., |(batch, _)| *batch == id) {
            self.replica.reads.put_back(reads);
        }
    }

    fn refused(&mut self, payload: Bytes, why: NotTaken) {
        let error = match why {
            NotTaken::TooMuch => Error::Overloaded,
            NotTaken::NoSpace => Error::Rejected { reason: "the leader's disk is full".to_owned() },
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

    fn takes_space(&self, _command: &Bytes) -> bool {
        true // nobody else knows what a command does
    }

    fn is_low_on_space(&self) -> bool {
        self.work.as_ref().is_some_and(|work| work.full.is_some())
    }

    fn call(&mut self, _now: Duration, _body: &Bytes) -> Bytes {
        Bytes::new() // this interface sends no requests to the leader's state machine
    }

    fn answered(&mut self, _id: u64, _body: Option<Bytes>) {}

    fn membership_answered(&mut self, id: u64, outcome: ChangeOutcome) {
        self.common.changes.answer([(id, outcome)]);
    }

    fn excluded(&mut self, exclusion: Exclusion) {
        tracing::warn!(group = self.group().0, %exclusion, "this member does not belong to the group");
        self.replica.exclude();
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
            None => tracing::info!(group = self.group().0, "no member of another history is left"),
        }
        self.replica.set_conflict(conflict);
    }

    fn tick(&mut self, now: Duration, _leading: bool) -> Vec<Bytes> {
        if let Some(retry) = self.work.as_mut().and_then(|work| work.full.as_mut()) {
            *retry = match *retry {
                Retry::Later => Retry::At(now + RETRY_AFTER),
                Retry::At(time) if now < time => Retry::At(time),
                Retry::At(_) | Retry::Now => Retry::Now,
            };
        }
        Vec::new()
    }

    /// A single group keeps its own timers.
    fn may_sleep(&self) -> bool {
        self.common.replicas.are_several() && !self.is_low_on_space()
    }

    fn split_off(&mut self) -> Vec<NewGroup<Adapter<M>>> {
        self.take_new_groups()
    }

    fn created(&mut self, result: Result<(), NotCreated>) {
        self.common.has_other_members.store(true, Relaxed);
        self.announce(result);
    }

    fn removed(&mut self) -> Option<CheckpointJob<Option<Saved>>> {
        let (common, replica) = (Arc::clone(&self.common), Arc::clone(&self.replica));
        let request = common.states.request(replica.id, None);
        Some(Box::new(move || {
            common.states.complete_removal(replica.id, &request)?;
            let caller = common.replicas.remove(replica.id);
            common.proposals.answer(caller.map(|token| (token, Ok(Bytes::new()))));
            Ok(None)
        }))
    }

    fn observe(&mut self, progress: Progress) {
        self.work.take_if(|work| work.is_done());
        self.replica.observe(self.common.member, &progress);
    }
}
