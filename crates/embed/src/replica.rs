//! The part of a group that its handles and the engine share: what is known about it, its state, and what waits for that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use kontiki_code_size::CollectTree;
use kontiki_engine::Progress;
use kontiki_raft::{Attributes, Configuration, Exclusion, GroupId, Index, NodeId, Term};
use kontiki_sync::Mutex;
use tokio::sync::Notify;

use crate::call_error::Cause;
use crate::conflict::Conflict;
use crate::digests::{Comparison, Digests, Divergence};
use crate::reads::Gathering;
use crate::state::State;
use crate::task_queue::TaskQueue;

/// A member's view of a group. It may be stale if the member is partitioned from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Status {
    /// The leader, if it is known.
    pub leader: Option<NodeId>,
    /// True if this member is the leader.
    pub leads: bool,
    /// The current term. Each election starts a new term.
    pub term: Term,
    /// The index of the last log entry known to be committed.
    pub committed: Index,
    /// The index of the last entry that the local state machine has applied.
    pub applied: Index,
    /// True if the local replica is corrupt and is being repaired. This member does not participate in the group until
    /// the repair is complete.
    pub repairing: bool,
    /// True if this member was removed from the group, or has lost its data.
    pub excluded: bool,
    /// True if the group has a split brain. See [`Group::conflict`](crate::typed::Group::conflict) for details.
    pub in_conflict: bool,
    /// True if this replica has stopped because its state machine failed. [`Report::failure`](crate::Report) gives the
    /// reason.
    pub failed: bool,
    /// True if the local state differs from another member's. See [`Report::divergence`](crate::Report) for details.
    pub diverged: bool,
}

/// The members of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Members {
    /// Voting members. A command is committed once a majority of them has stored it.
    pub voters: Vec<NodeId>,
    /// Non-voting members, which only receive the commands.
    pub learners: Vec<NodeId>,
    /// The [priorities](crate::typed::Group::set_priority) that differ from the default.
    pub priorities: BTreeMap<NodeId, u8>,
}

/// The shared part of a group. There are as many as groups, so it is small and has no channel.
pub struct Replica<M> {
    pub id: GroupId,
    pub reads: Gathering<State<M>>,
    pub task_queue: Mutex<TaskQueue<M>>,
    view: Mutex<View>,
    /// Commands that were applied since [`Replica::take_count`].
    commands: AtomicU32,
    /// The group was removed from this node.
    closed: AtomicBool,
    /// These two follow from the view. The engine asks often, and needs no lock for them.
    has_digests_to_compare: AtomicBool,
    wants_checkpoint: AtomicBool,
}

struct View {
    status: Status,
    configuration: Arc<Configuration>,
    rare: Option<Box<Rare>>,
}

/// What few of many groups have.
#[derive(Default)]
struct Rare {
    conflict: Option<Conflict>,
    exclusion: Option<Exclusion>,
    failure: Option<String>,
    /// The error of a state machine that has failed.
    cause: Option<Cause>,
    digests: Digests,
    divergence: Option<Divergence>,
    /// Wakes those who watch the group.
    changed: Arc<Notify>,
    /// Tokens of the callers that wait for a checkpoint.
    checkpoint_callers: Vec<u64>,
}

impl View {
    fn rare(&mut self) -> &mut Rare {
        self.rare.get_or_insert_default()
    }

    fn notify(&self) {
        self.rare.iter().for_each(|rare| rare.changed.notify_waiters());
    }
}

impl<M> Replica<M> {
    /// A replica whose state has the entries up to `applied`.
    pub fn new(id: GroupId, configuration: Arc<Configuration>, tasks: TaskQueue<M>, applied: Index) -> Replica<M> {
        let status = Status {
            leader: None,
            leads: false,
            term: Term(0),
            committed: applied,
            applied,
            repairing: false,
            excluded: false,
            in_conflict: false,
            failed: false,
            diverged: false,
        };
        Replica {
            id,
            reads: Gathering::default(),
            task_queue: Mutex::new(tasks),
            view: Mutex::new(View { status, configuration, rare: None }),
            commands: AtomicU32::new(0),
            closed: AtomicBool::new(false),
            has_digests_to_compare: AtomicBool::new(false),
            wants_checkpoint: AtomicBool::new(false),
        }
    }

    pub fn status(&self) -> Status {
        self.view.lock().status
    }

    /// The membership at the last entry that the engine has handed out.
    pub fn configuration(&self) -> Arc<Configuration> {
        Arc::clone(&self.view.lock().configuration)
    }

    pub fn take_count(&self) -> u64 {
        self.commands.swap(0, Relaxed).into()
    }

    pub fn close(&self) {
        self.closed.store(true, Relaxed);
        self.end_waiting();
    }

    pub fn is_closed(&self) -> bool {
        self.closed.load(Relaxed)
    }

    /// Ends the reads that are in no batch, and lets watchers look again.
    pub fn end_waiting(&self) {
        drop(self.reads.take());
        self.view.lock().notify();
    }

    /// Drops the state and the tasks. A task that is running drops the state when it ends.
    pub fn close_task_queue(&self) {
        let task_queue = std::mem::replace(&mut *self.task_queue.lock(), TaskQueue::Closed);
        drop(task_queue); // after the lock, because it runs code of the program
    }

    pub fn members(&self) -> Members {
        let configuration = self.configuration();
        let learners = configuration.learners.iter().copied().filter(|id| configuration.is_learner(*id)).collect();
        let priorities = configuration.members().into_iter().map(|id| (id, configuration.attributes(id).priority));
        let priorities = priorities.filter(|(_, priority)| *priority != Attributes::PRIORITY).collect_map();
        Members { voters: configuration.voters.clone(), learners, priorities }
    }

    /// Takes note of the state of the replica after a turn. True if it has another leader now.
    pub fn observe(&self, own: NodeId, progress: &Progress) -> bool {
        let mut view = self.view.lock();
        let before = view.status;
        let leader = progress.leader.filter(|_| !before.failed); // the engine hears of a failure a moment later
        view.status = Status {
            leader,
            leads: leader == Some(own),
            term: progress.term,
            committed: progress.commit,
            repairing: progress.mending && !before.failed,
            ..before
        };
        if view.status != before {
            view.notify();
        }
        leader.is_some() && leader != before.leader
    }

    /// The state has everything up to `index`. True if the engine must be woken, to compare the digests.
    pub fn note_applied(&self, index: Index, commands: usize, digests: Vec<(Index, u64)>) -> bool {
        self.commands.fetch_add(commands as u32, Relaxed);
        let mut view = self.view.lock();
        // The engine reports its progress only after it has handed out the entries.
        (view.status.applied, view.status.committed) = (index, view.status.committed.max(index));
        view.notify();
        if digests.is_empty() {
            return false;
        }
        view.rare().digests.add(digests);
        !self.has_digests_to_compare.swap(true, Relaxed)
    }

    /// Takes note of a membership that is applied.
    pub fn set_configuration(&self, configuration: Arc<Configuration>) {
        let mut view = self.view.lock();
        view.configuration = configuration;
        view.notify();
    }

    pub fn conflict(&self) -> Option<Conflict> {
        self.view.lock().rare.as_ref()?.conflict.clone()
    }

    pub fn set_conflict(&self, conflict: Option<Conflict>) {
        let mut view = self.view.lock();
        view.status.in_conflict = conflict.is_some();
        view.rare().conflict = conflict;
        view.notify();
    }

    /// Takes note that this replica is not a member.
    pub fn exclude(&self, exclusion: Exclusion) {
        let mut view = self.view.lock();
        (view.status.excluded, view.rare().exclusion) = (true, Some(exclusion));
        view.notify();
    }

    pub fn exclusion(&self) -> Option<Exclusion> {
        self.view.lock().rare.as_ref()?.exclusion
    }

    /// The configuration at `index` counts this replica as a member. So an earlier one no longer keeps it out.
    pub fn include(&self, index: Index) {
        let mut view = self.view.lock();
        if view.rare.as_mut().and_then(|rare| rare.exclusion.take_if(|exclusion| exclusion.at() < index)).is_some() {
            view.status.excluded = false;
            view.notify();
        }
    }

    /// Says why a damaged replica cannot be repaired for now, or that it is repaired.
    pub fn set_loss(&self, reason: Option<String>) {
        let mut view = self.view.lock();
        if !view.status.failed {
            view.rare().failure = reason;
            view.notify();
        }
    }

    /// The state machine cannot go on.
    pub fn fail(&self, reason: String, cause: Cause) {
        let mut view = self.view.lock();
        view.rare().cause = Some(cause);
        (view.status.failed, view.rare().failure) = (true, Some(reason));
        (view.status.leader, view.status.leads) = (None, false);
        drop(view);
        self.close_task_queue();
        self.end_waiting();
    }

    pub fn failure(&self) -> Option<String> {
        self.view.lock().rare.as_ref()?.failure.clone()
    }

    pub fn cause(&self) -> Option<Cause> {
        self.view.lock().rare.as_ref()?.cause.clone()
    }

    pub fn divergence(&self) -> Option<Divergence> {
        self.view.lock().rare.as_ref()?.divergence
    }

    /// `current` is called under the lock, so the last caller shows the newest value.
    pub fn show_divergence(&self, current: impl FnOnce() -> Option<Divergence>) {
        let mut view = self.view.lock();
        let divergence = current();
        if let Some(divergence) = divergence {
            tracing::error!(group = self.id.0, index = divergence.index.0, "{divergence}");
        }
        view.rare().divergence = divergence;
        view.status.diverged = divergence.is_some();
        view.notify();
    }

    /// Is notified whenever the status or the members change.
    pub fn changes(&self) -> Arc<Notify> {
        Arc::clone(&self.view.lock().rare().changed)
    }

    pub fn has_digests_to_compare(&self) -> bool {
        self.has_digests_to_compare.load(Relaxed)
    }

    /// The digests for the leader, if it is time to send them.
    pub fn digests(&self, now: std::time::Duration) -> Option<Vec<u8>> {
        self.has_digests_to_compare().then(|| self.view.lock().rare().digests.question(now))?
    }

    /// As the leader, compares the digests of a member with its own.
    pub fn compare(&self, digests: &[u8]) -> Comparison {
        let mut view = self.view.lock();
        let applied = view.status.applied;
        view.rare().digests.compare(digests, applied)
    }

    /// The leader has compared digests of this member.
    pub fn compared(&self, comparison: Comparison) {
        let mut view = self.view.lock();
        view.rare().digests.answered(comparison);
        self.has_digests_to_compare.store(!view.rare().digests.are_compared(), Relaxed);
    }

    pub fn ask_for_checkpoint(&self, caller: u64) {
        let mut view = self.view.lock();
        view.rare().checkpoint_callers.push(caller);
        self.wants_checkpoint.store(true, Relaxed);
    }

    pub fn wants_checkpoint(&self) -> bool {
        self.wants_checkpoint.load(Relaxed)
    }

    /// The callers that have asked for a checkpoint since the last call.
    pub fn take_checkpoint_callers(&self) -> Vec<u64> {
        let mut view = self.view.lock();
        self.wants_checkpoint.store(false, Relaxed);
        view.rare.as_mut().map(|rare| std::mem::take(&mut rare.checkpoint_callers)).unwrap_or_default()
    }
}
