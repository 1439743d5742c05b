//! Checkpoints and snapshots of a state that is on another thread.
//!
//! The engine asks for a checkpoint at the last entry that it has handed out, where the state may not be yet. So the adapter adds a
//! task that *captures* the state, takes no entries until that has run, and has the checkpoint ready when the engine asks again. The
//! thread that writes checkpoints for all groups never waits for the commands of one.

use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::{CheckpointJob, FIRST_STATE, MachineError, SnapshotSource};
use kontiki_raft::{Index, LogPosition, SnapshotMeta};
use kontiki_sync::Mutex;
use kontiki_world::data_dir::give_name;

use crate::adapter::common::Signal;
use crate::adapter::family::missing_children;
use crate::adapter::opening::LoadError;
use crate::adapter::reading::Saved;
use crate::adapter::receiving::Received;
use crate::adapter::running::fail;
use crate::adapter::{Adapter, stream};
use crate::ancestry::TIMELINES_OF_SEVERAL_GROUPS;
use crate::batch::{BatchMachine, Failure};
use crate::call_error::CallError;
use crate::checked::Writer;
use crate::machine::Snapshot;
use crate::states::disk_failure;
use crate::states::head::Head;
use crate::states::save::write_whole;

/// Time between two attempts at a checkpoint while the disk is full.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// When the next checkpoint may begin on a full disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Retry {
    /// The next tick brings the time.
    Later,
    At(Duration),
    Now,
}

impl Retry {
    pub fn tick(self, now: Duration) -> Retry {
        match self {
            Retry::Later => Retry::At(now + RETRY_AFTER),
            Retry::At(time) if now < time => Retry::At(time),
            Retry::At(_) | Retry::Now => Retry::Now,
        }
    }
}

/// The content of the next checkpoint, once its task has run.
pub struct Capture {
    at: LogPosition,
    content: Arc<Mutex<Option<(Head, Snapshot)>>>,
}

impl Capture {
    pub fn finished(at: LogPosition, content: (Head, Snapshot)) -> Capture {
        Capture { at, content: Arc::new(Mutex::new(Some(content))) }
    }
}

impl<M: BatchMachine> Adapter<M> {
    pub(super) fn checkpoint(&mut self, meta: SnapshotMeta) -> Option<CheckpointJob<Option<Saved>>> {
        if self.replica.wants_checkpoint() {
            let callers = self.replica.take_checkpoint_callers();
            self.work().checkpoint_callers.extend(callers);
        }
        if self.work.as_ref().and_then(|work| work.full).is_some_and(|retry| retry != Retry::Now) {
            return None;
        }
        if meta.position == self.saved.meta.position && !self.work.as_ref().is_some_and(|work| work.has_imported) {
            self.answer_checkpoint_callers();
            return None;
        }
        debug_assert!(meta.position.index >= self.saved.meta.position.index, "a checkpoint never replaces a later one");
        let (head, snapshot) = self.capture(&meta)?;
        // Only the engine knows the members after a state was lost, and a snapshot of a durable state machine needs them.
        self.set_configuration(meta.position.index, Arc::clone(&meta.configuration));
        let (common, group) = (Arc::clone(&self.common), self.group());
        let request = common.states.request(group, Some((head, common.machines.stopping.snapshot(snapshot))));
        self.unsaved = 0;
        self.work().writing = Some(Arc::clone(&request));
        let replica = Arc::clone(&self.replica);
        Some(Box::new(move || {
            common.divergences.save();
            let written = common.states.complete(group, &request)?;
            if let Some(failure) = request.take_failure().filter(|_| !common.machines.stopping.is_raised()) {
                if meta.position == FIRST_STATE {
                    // The engine cannot halt a replica that it is still creating.
                    let reason = format!("the state machine cannot write its snapshot: {failure}");
                    return Err(MachineError { group: group.0, reason, damaged: false });
                }
                fail(&common, &replica, failure);
            }
            Ok(written.map(|bytes| Saved { meta, bytes }))
        }))
    }

    /// The state at `meta`. If that is not ready, the engine gets a turn when it is.
    fn capture(&mut self, meta: &SnapshotMeta) -> Option<(Head, Snapshot)> {
        let is_new = self.work().capture.as_ref().is_none_or(|capture| capture.at != meta.position);
        if is_new {
            let (meta, content) = (meta.clone(), Arc::default());
            self.work().capture = Some(Capture { at: meta.position, content: Arc::clone(&content) });
            self.change(move |common, replica, mut state| {
                let unretained = Index(meta.position.index.0.saturating_sub(common.machines.limits.retained_entries));
                if common.replicas.are_several() {
                    state.prune_history(TIMELINES_OF_SEVERAL_GROUPS);
                }
                let captured = state.checkpoint(meta)?;
                state.prune_timeline(unretained);
                *content.lock() = Some(captured);
                common.signal(replica.id, Signal::Wake);
                Ok(state)
            });
        }
        let work = self.work();
        let mut content = work.capture.as_ref()?.content.lock();
        // A checkpoint must not pass a split of which the engine does not know. Under the lock, none can come between.
        let has_children = work.born.as_ref().is_some_and(|born| !born.lock().is_empty());
        let ready = content.take_if(|_| !has_children)?;
        drop(content);
        work.capture = None;
        self.common.signal(self.group(), Signal::Wake); // entries may have waited
        Some(ready)
    }

    /// A checkpoint has ended. `None` if the disk is full.
    pub(super) fn checkpoint_ended(&mut self, done: Option<Saved>) {
        self.work().writing = None;
        match done {
            Some(saved) => self.use_checkpoint(saved),
            None if self.replica.status().failed => {}
            None if self.work().full.replace(Retry::Later).is_some() => {}
            None => tracing::error!(
                group = self.group().0,
                "cannot write a checkpoint because the disk is full: the Raft log cannot be compacted, and this \
                 member will reject commands whenever it is the leader. Free up disk space"
            ),
        }
        self.answer_checkpoint_callers();
    }

    fn answer_checkpoint_callers(&mut self) {
        let Some(work) = &mut self.work else { return };
        let result = match self.replica.failure().zip(self.replica.cause()) {
            Some((reason, source)) => Err(CallError::Failed { reason, source }),
            None if work.full.is_some() => Err(CallError::DiskFull),
            None => Ok(self.saved.meta.position.index.0.to_le_bytes().to_vec().into()),
        };
        self.common.proposals.answer(work.checkpoint_callers.drain(..).map(|token| (token, result.clone())));
    }

    fn use_checkpoint(&mut self, saved: Saved) {
        self.saved = saved;
        if let Some(work) = &mut self.work {
            (work.lost, work.has_imported, work.scrub) = (false, false, None);
            if work.full.take().is_some() {
                tracing::info!(group = self.replica.id.0, "there is enough disk space for checkpoints again");
            }
        }
    }

    /// The state is replaced, so a checkpoint of the old one must not become the present one.
    pub(super) fn abandon_checkpoint(&mut self) {
        let work = self.work();
        work.writing.take().iter().for_each(|request| request.abandon());
        (work.capture, work.handed) = (None, None);
    }

    /// A snapshot of a durable state machine, after the entries that it has been given so far.
    pub(super) fn stream(&mut self) -> (SnapshotMeta, Box<dyn SnapshotSource>) {
        let position = self.work().handed.unwrap_or(self.saved.meta.position);
        let meta = SnapshotMeta { position, configuration: self.replica.configuration() };
        let ((sink, source), at) = (stream::pipe(self.common.machines.workers.may_block()), meta.clone());
        self.change(move |common, replica, state| {
            let (group, snapshot) = (replica.id, state.snapshot(at));
            common.run_with_view(group, move || {
                let write = |(head, snapshot)| write_whole(Writer::begin(Box::new(sink))?, group, &head, snapshot);
                if let Err(error) = snapshot.and_then(write) {
                    tracing::warn!(group = group.0, %error, "failed to write a snapshot for another member");
                }
            });
            Ok(state)
        });
        (meta, Box::new(source))
    }

    /// Makes the received snapshot the checkpoint, and lets it replace the state.
    pub(super) fn install_received(&mut self, meta: &SnapshotMeta) -> Result<(), MachineError> {
        let group = self.group();
        let ready = self.work().receiving.take().and_then(|receiving| receiving.take_ready());
        let (received, saved) = ready.filter(|(_, saved)| saved.meta == *meta).ok_or_else(|| MachineError {
            group: group.0,
            reason: format!("the received snapshot (log position {}) is incomplete", meta.position),
            damaged: false,
        })?;
        // This comes before the new file gets its name. Otherwise a checkpoint that is being written could replace it.
        self.abandon_checkpoint();
        let (states, path) = (&self.common.states, self.common.states.path(group));
        let _held = states.disk.hold_large(&path);
        give_name(&*states.disk, &states.received_path(group), &path)
            .map_err(|error| disk_failure(group, &path, &error))?;
        self.set_configuration(meta.position.index, Arc::clone(&saved.meta.configuration));
        self.use_checkpoint(saved);
        self.unsaved = 0;
        self.place = received.place();
        self.work().has_imported = self.common.is_durable();
        let (born, index) = (self.born(), meta.position.index);
        self.replace(move |common, replica| {
            let state = match received {
                Received::State(state) => state,
                // The file stays the checkpoint until the next one, so a crash only makes this begin again.
                Received::File(file) => common.load(group, *file).map_err(unloadable)?.0,
            };
            replica.note_applied(index, 0, Vec::new());
            let children = missing_children(common, group, state.children())?;
            born.lock().extend(children);
            drop(born);
            common.signal(group, Signal::Wake);
            Ok(state)
        });
        self.refresh_deadline();
        Ok(())
    }
}

fn unloadable(error: LoadError) -> Failure {
    match error {
        LoadError::File(file) => format!("the snapshot received from another member {}", file.problem).into(),
        LoadError::Refused(_, error) | LoadError::Machine(error) => {
            format!("cannot load the snapshot received from another member: {error}").into()
        }
    }
}
