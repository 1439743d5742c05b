//! The calls with which an operator observes and changes a typed group.

use std::path::Path;

use kontiki_raft::{Index, NodeId};

use crate::call_error::CallError;
use crate::calls::Caller;
use crate::calls::report::Report;
use crate::conflict::Conflict;
use crate::replica::{Members, Status};
use crate::typed::erased::Erased;
use crate::typed::group::Group;
use crate::typed::machine::StateMachine;

/// A stream of changes to a group's leader, membership and progress. Created by [`Group::watch`].
#[derive(Debug)]
pub struct Watch {
    caller: Caller<Erased>,
    last: Option<Report>,
}

impl Watch {
    /// Returns the current report at first, and then waits for each change, without a timeout. Changes between two
    /// calls are coalesced.
    ///
    /// # Errors
    /// If the node has stopped, or no longer has the group.
    pub async fn next(&mut self) -> Result<Report, CallError> {
        let report = self.caller.wait_until(|report| Some(report) != self.last.as_ref()).await?;
        Ok(self.last.insert(report).clone())
    }
}

/// # Status
///
/// These calls contact no other member, so their results may be stale.
impl<M: StateMachine> Group<M> {
    /// Returns the leader, and this member's progress and health.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn status(&self) -> Result<Status, CallError> {
        self.caller.status()
    }

    /// Returns the voters and learners.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn members(&self) -> Result<Members, CallError> {
        self.caller.members()
    }

    /// Returns the details of a split brain, if there is one.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn conflict(&self) -> Result<Option<Conflict>, CallError> {
        self.caller.conflict()
    }

    /// Returns everything that this member knows about the group.
    ///
    /// # Errors
    /// If the node has stopped, or does not have the group. [`CallError::Unavailable`] if this member leads, and is too
    /// busy to report on its followers before the timeout.
    pub async fn report(&self) -> Result<Report, CallError> {
        self.caller.report().await
    }

    /// Waits, without a timeout, for a report that satisfies a condition.
    ///
    /// # Errors
    /// If the node has stopped, or does not have the group.
    pub async fn wait_until(&self, is_wanted: impl FnMut(&Report) -> bool) -> Result<Report, CallError> {
        self.caller.wait_until(is_wanted).await
    }

    /// Watches the group's reports.
    #[must_use]
    pub fn watch(&self) -> Watch {
        Watch { caller: self.caller.clone(), last: None }
    }
}

/// # Membership
///
/// These calls are forwarded to the leader.
impl<M: StateMachine> Group<M> {
    /// Adds a member that receives all commands but does not vote. Its node must be started with
    /// [`Builder::join`](super::Builder::join), or must call [`Node::join_group`](super::Node::join_group).
    ///
    /// # Errors
    /// [`CallError::InvalidChange`] if the node is already a member.
    pub async fn add_learner(&self, member: NodeId) -> Result<(), CallError> {
        self.caller.add_learner(member).await
    }

    /// Makes a learner a voter as soon as it has caught up.
    ///
    /// # Errors
    /// [`CallError::NotReady`] if the learner does not catch up in time.
    pub async fn promote(&self, learner: NodeId) -> Result<(), CallError> {
        self.caller.promote(learner).await
    }

    /// Removes a member.
    ///
    /// # Errors
    /// [`CallError::NotReady`] if the remaining voters would have no reachable quorum.
    pub async fn remove(&self, member: NodeId) -> Result<(), CallError> {
        self.caller.remove(member).await
    }

    /// Replaces a lost member: adds the new member as a learner, promotes it, and removes the old one. Each step has
    /// its own timeout, and a retry skips the completed steps.
    ///
    /// # Errors
    /// The errors of those three steps.
    pub async fn replace(&self, old: NodeId, new: NodeId) -> Result<(), CallError> {
        self.caller.replace(old, new).await.map_err(CallError::idempotent)
    }

    /// Transfers leadership to a voter.
    ///
    /// # Errors
    /// [`CallError::NotReady`] if the voter does not take over in time.
    pub async fn transfer(&self, to: NodeId) -> Result<(), CallError> {
        self.caller.transfer(to).await.map_err(CallError::idempotent)
    }

    /// Sets a member's leadership priority, which is 100 by default. An up-to-date voter with the highest priority
    /// becomes the leader after a few election timeouts. A member with priority 0 leads only after a
    /// [transfer](Group::transfer).
    ///
    /// # Errors
    /// [`CallError::InvalidChange`] if the node is not a member.
    pub async fn set_priority(&self, member: NodeId, priority: u8) -> Result<(), CallError> {
        self.caller.set_priority(member, priority).await.map_err(CallError::idempotent)
    }
}

/// # Maintenance
impl<M: StateMachine> Group<M> {
    /// Writes a backup for [`Builder::import`](super::Builder::import), and returns the index of its last entry. It
    /// contains every command that was acknowledged before the call. Writing has no timeout, and does not block the
    /// group.
    ///
    /// The file appears only once it is complete and durable. It replaces an earlier export, but no other file.
    ///
    /// # Errors
    /// Same as [`Group::read`], plus [`CallError::Export`].
    pub async fn export(&self, path: impl AsRef<Path>) -> Result<Index, CallError> {
        self.caller.export(path).await
    }

    /// Writes a checkpoint on this member now, and returns the index of its last entry.
    ///
    /// # Errors
    /// [`CallError::DiskFull`] if there is no space for it.
    pub async fn checkpoint(&self) -> Result<Index, CallError> {
        self.caller.checkpoint().await
    }

    /// Moves part of the state into a new group with the same members, and returns that group. Every member calls
    /// [`StateMachine::split`] with `argument`. The new group gets a random ID of at least 2^63.
    ///
    /// # Errors
    /// [`CallError::SplitRefused`] with the reason that the state machine gives. After [`CallError::Unknown`], read the
    /// state to find out whether the group was split.
    pub async fn split(&self, argument: impl AsRef<[u8]>) -> Result<Group<M>, CallError> {
        self.caller.split(argument).await.map(Group::new)
    }

    /// Stops reporting a [`Divergence`](crate::Divergence) on this node, once you have repaired the replicas.
    ///
    /// # Errors
    /// Same as [`Group::report`].
    pub async fn dismiss_divergence(&self) -> Result<(), CallError> {
        self.caller.dismiss_divergence().await
    }
}
