//! The part of a group that its handles and the engine share: what is known about it, and the reads that wait.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use kontiki_engine::Progress;
use kontiki_raft::{Configuration, GroupId, Index, NodeId, Term};

use crate::conflict::Conflict;
use crate::reads::Gathering;
use crate::waiting::lock;

/// What a member knows about a group. On a member that was cut off from the others, this may be old.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The leader, if it is known.
    pub leader: Option<NodeId>,
    /// True if this member is the leader.
    pub leads: bool,
    /// Number of the present term. Each election begins a new one.
    pub term: Term,
    /// Last entry of the log that is known to be committed.
    pub committed: Index,
    /// Last entry that the state machine here has applied.
    pub applied: Index,
    /// True if the data here was damaged and is being repaired. Until then this member does not take part in the group.
    pub repairing: bool,
    /// True if this member was removed from the group, or has lost its data.
    pub excluded: bool,
    /// True if members belong to another history. [`Group::conflict`](crate::Group::conflict) says more.
    pub in_conflict: bool,
}

/// The members of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Members {
    /// Members that vote. A majority of them must have a command before it is committed.
    pub voters: Vec<NodeId>,
    /// Members that only receive the commands.
    pub learners: Vec<NodeId>,
}

/// The shared part of a group. There are as many as groups, so it is small and has no channel.
pub struct Replica<M> {
    pub id: GroupId,
    pub reads: Gathering<M>,
    view: Mutex<View>,
    /// Commands that were applied since [`Replica::take_count`].
    commands: AtomicU32,
    /// The group was removed from this node.
    closed: AtomicBool,
}

struct View {
    status: Status,
    configuration: Arc<Configuration>,
    conflict: Option<Box<Conflict>>,
}

impl<M> Replica<M> {
    pub fn new(id: GroupId, configuration: Arc<Configuration>) -> Replica<M> {
        let status = Status {
            leader: None,
            leads: false,
            term: Term(0),
            committed: Index(0),
            applied: Index(0),
            repairing: false,
            excluded: false,
            in_conflict: false,
        };
        Replica {
            id,
            reads: Gathering::default(),
            view: Mutex::new(View { status, configuration, conflict: None }),
            commands: AtomicU32::new(0),
            closed: AtomicBool::new(false),
        }
    }

    pub fn status(&self) -> Status {
        lock(&self.view).status
    }

    /// The membership at the last applied entry.
    pub fn configuration(&self) -> Arc<Configuration> {
        Arc::clone(&lock(&self.view).configuration)
    }

    pub fn count(&self, commands: usize) {
        self.commands.fetch_add(commands as u32, Relaxed);
    }

    pub fn take_count(&self) -> u64 {
        self.commands.swap(0, Relaxed).into()
    }

    pub fn close(&self) {
        self.closed.store(true, Relaxed);
        drop(self.reads.take());
    }

    pub fn is_closed(&self) -> bool {
        self.closed.load(Relaxed)
    }

    pub fn members(&self) -> Members {
        let configuration = self.configuration();
        let learners = configuration.learners.iter().copied().filter(|id| configuration.is_learner(*id)).collect();
        Members { voters: configuration.voters.clone(), learners }
    }

    /// Takes note of the state of the replica after a turn.
    pub fn observe(&self, own: NodeId, progress: &Progress) {
        let status = &mut lock(&self.view).status;
        *status = Status {
            leader: progress.leader,
            leads: progress.leader == Some(own),
            term: progress.term,
            committed: progress.commit,
            applied: progress.applied,
            repairing: progress.mending,
            excluded: status.excluded,
            in_conflict: status.in_conflict,
        };
    }

    /// Takes note of a membership that is applied.
    pub fn set_configuration(&self, configuration: Arc<Configuration>) {
        lock(&self.view).configuration = configuration;
    }

    pub fn conflict(&self) -> Option<Box<Conflict>> {
        lock(&self.view).conflict.clone()
    }

    pub fn set_conflict(&self, conflict: Option<Conflict>) {
        let mut view = lock(&self.view);
        view.status.in_conflict = conflict.is_some();
        view.conflict = conflict.map(Box::new);
    }

    /// Takes note that this replica is not a member.
    pub fn exclude(&self) {
        lock(&self.view).status.excluded = true;
    }
}
