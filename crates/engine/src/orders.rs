//! Orders to create and remove groups, which any thread can give while the engine runs.

use std::sync::Arc;

use kontiki_log::Log;
use kontiki_raft::{Configuration, GroupId, Incarnation, Index, LogPosition, NodeId, PeerStatus, Term};
use kontiki_sync::{Mutex, MutexGuard};

use crate::error::MachineError;
use crate::holding::Holding;

/// Position of the first checkpoint of a group that was created while its engine ran. No log has this entry, so a member
/// that lacks the first state receives it as a snapshot.
pub const FIRST_STATE: LogPosition = LogPosition { term: Term(1), index: Index(1) };

/// A replica that is to be created while the engine runs.
#[derive(Debug)]
pub struct NewGroup<S> {
    /// The group.
    pub group: GroupId,
    /// The first members. All of them must create the group with the same members and the same state. Empty if the group
    /// exists elsewhere, and this replica waits for a snapshot.
    pub configuration: Arc<Configuration>,
    /// As in [`GroupStart`](crate::GroupStart).
    pub incarnation: Option<Incarnation>,
    /// Seed for random numbers.
    pub seed: u64,
    /// The first state. It must have no checkpoint, and must not touch the disk before the engine asks for one.
    pub machine: S,
}

/// Why a replica was not created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotCreated {
    /// The engine has this group already.
    #[error("the group already exists on this node")]
    Exists,
    /// The replica has forgotten its votes and entries, so it must not take part again.
    #[error("the group was removed from this node and cannot be created on it again: choose a different group ID")]
    Removed,
    /// The number is 2^64 − 1.
    #[error("the highest group ID is reserved: choose a different group ID")]
    Reserved,
}

type Answer<T> = Box<dyn FnOnce(T) + Send>;

pub(crate) enum Order<S> {
    Create(NewGroup<S>),
    CreateAgain(NewGroup<S>),
    /// The replica stays if its log has a configuration after this index.
    Remove(GroupId, Index),
    HandOver(GroupId, NodeId),
    Campaign(GroupId),
    GoOnAlone(GroupId),
    Halt(GroupId),
    EraseCompacted,
    Followers(GroupId, Answer<Vec<PeerStatus>>),
    /// One step of an orderly stop. The answer is the number of groups that are not ready for it.
    Leave(Answer<usize>),
    Holdings(Answer<Vec<Holding>>),
    ReadLog(Box<dyn FnOnce(&Log) + Send>),
    Run(Box<dyn FnOnce() -> Result<(), MachineError> + Send>),
}

/// Creates and removes replicas of a running engine. Made by [`Engine::orders`](crate::Engine::orders).
///
/// The next turn carries out the orders. To have one at once, post an event, such as an empty
/// [`Event::Received`](crate::Event::Received). Other groups do not wait for any of this.
pub struct Orders<S>(Arc<Mutex<Vec<Order<S>>>>);

impl<S> Orders<S> {
    pub(crate) fn new() -> Orders<S> {
        Orders(Arc::default())
    }

    /// Creates a replica. [`StateMachine::created`](crate::StateMachine::created) receives the result. After a restart,
    /// the group is among those that the log has recovered, and must be added like any other.
    pub fn create(&self, new: NewGroup<S>) {
        self.lock().push(Order::Create(new));
    }

    /// Like [`Orders::create`], but also for a group that was removed from this member. The replica has forgotten its votes
    /// and entries, so it must be a new member to the others: it must be empty, and have an incarnation that this member
    /// has never had in this group. The caller must use the same one after every restart.
    ///
    /// # Panics
    /// If the replica has members, or no incarnation.
    pub fn create_again(&self, new: NewGroup<S>) {
        assert!(new.configuration.voters.is_empty() && new.incarnation.is_some(), "it must return as a new member");
        self.lock().push(Order::CreateAgain(new));
    }

    /// Removes a replica, if it exists. When that is durable, its state machine receives
    /// [`StateMachine::removed`](crate::StateMachine::removed). The other members see a member that is down, so remove it
    /// from the membership first, unless the whole group ends.
    ///
    /// A voter first applies what it has in its log, and waits until a quorum has the groups that were split off from it,
    /// but not longer than five election timeouts.
    pub fn remove(&self, group: GroupId) {
        self.remove_unless_changed(group, Index(u64::MAX));
    }

    /// Like [`Orders::remove`], for a caller that knows that the configuration at `since` does not contain this member. If the
    /// replica has a later one by which it may have been added again, it stays.
    pub fn remove_unless_changed(&self, group: GroupId, since: Index) {
        self.lock().push(Order::Remove(group, since));
    }

    /// Hands over the leadership of a group, but only if the other member keeps up with the log. So unlike
    /// [`Event::Transfer`](crate::Event::Transfer), this never makes proposals wait for a member that is far behind.
    pub fn hand_over(&self, group: GroupId, to: NodeId) {
        self.lock().push(Order::HandOver(group, to));
    }

    /// Starts an election without waiting for the election timeout. Has no effect on a leader or a learner.
    pub fn campaign(&self, group: GroupId) {
        self.lock().push(Order::Campaign(group));
    }

    /// Makes this replica the only member of its group, like [`GroupStart::force_new_cluster`](crate::GroupStart). Entries
    /// that only others have are lost, and a majority of the former members must never run again. A corrupt replica
    /// ignores it, and so does one that is writing the final part of a snapshot.
    pub fn go_on_alone(&self, group: GroupId) {
        self.lock().push(Order::GoOnAlone(group));
    }

    /// Takes a replica out of its group until the process starts again, because its state machine cannot go on. It steps down, and
    /// the others see a member that is down. Its log and its checkpoint stay as they are, and other groups continue.
    pub fn halt(&self, group: GroupId) {
        self.lock().push(Order::Halt(group));
    }

    /// Removes the bytes of compacted entries, and so of removed groups, from the files of the log. See
    /// [`Log::erase_compacted`](kontiki_log::Log::erase_compacted).
    pub fn erase_compacted(&self) {
        self.lock().push(Order::EraseCompacted);
    }

    /// Gives what the leader of a group knows about the other members to `answer`, within a turn; nothing if this replica does not
    /// lead. This does not wake the group, and [`PeerStatus::active`] is right even if it is quiesced.
    pub fn followers(&self, group: GroupId, answer: impl FnOnce(Vec<PeerStatus>) + Send + 'static) {
        self.lock().push(Order::Followers(group, Box::new(answer)));
    }

    /// Gives [`Engine::holdings`](crate::Engine::holdings) to `answer`, within a turn.
    pub fn holdings(&self, answer: impl FnOnce(Vec<Holding>) + Send + 'static) {
        self.lock().push(Order::Holdings(Box::new(answer)));
    }

    /// Gives the log to `read`, within a turn. All groups wait meanwhile, so this is only for rare work such as a recovery.
    pub fn read_log(&self, read: impl FnOnce(&Log) + Send + 'static) {
        self.lock().push(Order::ReadLog(Box::new(read)));
    }

    pub(crate) fn leave(&self, answer: impl FnOnce(usize) + Send + 'static) {
        self.lock().push(Order::Leave(Box::new(answer)));
    }

    /// Runs a job on the thread that writes checkpoints, in order with them. This is for work of state machines that share
    /// their storage. An error stops the engine.
    pub fn run(&self, job: impl FnOnce() -> Result<(), MachineError> + Send + 'static) {
        self.lock().push(Order::Run(Box::new(job)));
    }

    pub(crate) fn take(&self) -> Vec<Order<S>> {
        std::mem::take(&mut self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Order<S>>> {
        self.0.lock()
    }
}

impl<S> Clone for Orders<S> {
    fn clone(&self) -> Orders<S> {
        Orders(Arc::clone(&self.0))
    }
}

impl<S> std::fmt::Debug for Orders<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Orders").finish_non_exhaustive()
    }
}
