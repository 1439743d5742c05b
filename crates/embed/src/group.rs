//! The byte-level handle of a group.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::{GroupId, Index, NodeId};

use crate::batch::BatchMachine;
use crate::calls::Caller;
use crate::calls::report::Report;
use crate::conflict::Conflict;
use crate::context::NodeContext;
use crate::error::Error;
use crate::replica::{Members, Status};
use crate::session::Session;
use crate::sessions::SessionId;

/// Byte-level API; new code uses [`typed::Group`](crate::typed::Group).
///
/// A handle to one replicated state machine. It is cheap to clone, and can be used by any number of tasks.
///
/// # Timeouts and cancellation
///
/// Every call returns within [`Settings::request_timeout`](crate::Settings::request_timeout), unless documented
/// otherwise. You can cancel a call by dropping its future, which leaks no memory, but a command that is already in
/// flight may still take effect. If this node is still creating the group, a call first waits for that to finish, for
/// up to the same timeout.
pub struct Group<M: BatchMachine> {
    pub(crate) caller: Caller<M>,
}

impl<M: BatchMachine> Clone for Group<M> {
    fn clone(&self) -> Group<M> {
        Group { caller: self.caller.clone() }
    }
}

impl<M: BatchMachine> fmt::Debug for Group<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.caller.fmt(f)
    }
}

impl<M: BatchMachine> Group<M> {
    pub(crate) fn new(context: Arc<NodeContext<M>>, id: GroupId) -> Group<M> {
        Group { caller: Caller::new(context, id) }
    }

    /// The group's ID.
    #[must_use]
    pub fn id(&self) -> GroupId {
        self.caller.id()
    }

    /// Returns a handle whose calls use this timeout instead of
    /// [`Settings::request_timeout`](crate::Settings::request_timeout).
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Group<M> {
        Group { caller: self.caller.with_timeout(timeout) }
    }

    /// Executes a command on all members, and returns the result of [`StateMachine::apply`](crate::StateMachine::apply) on this one.
    ///
    /// You can call this on any member. A follower forwards the command to the leader. If there is no leader, the
    /// command waits until one is elected.
    ///
    /// # Errors
    /// After [`Error::Unknown`], the command may still take effect. After any other error, it has no effect. A
    /// [`Session`](crate::Session) resolves unknown outcomes automatically.
    pub async fn propose(&self, command: impl AsRef<[u8]>) -> Result<Bytes, Error> {
        Ok(self.caller.propose(command).await?)
    }

    /// Moves part of the state into a new group with the same members, and returns the new group.
    ///
    /// Every member calls [`StateMachine::split`](crate::StateMachine::split) with this argument, at the same position
    /// in the log. No data is sent over the network, and this group keeps serving requests. The new group gets a random
    /// ID of at least 2^63, so members do not need to coordinate IDs.
    ///
    /// # Errors
    /// [`Error::Rejected`] if the state machine rejects the split. After [`Error::Unknown`], the split may still take
    /// effect; read the state to find out whether it did.
    pub async fn split(&self, argument: impl AsRef<[u8]>) -> Result<Group<M>, Error> {
        Ok(Group { caller: self.caller.split(argument).await? })
    }

    /// Returns a handle to another group on the same node, like [`Node::group`](crate::Node::group).
    #[must_use]
    pub fn sibling(&self, id: GroupId) -> Group<M> {
        Group { caller: self.caller.sibling(id) }
    }

    /// Performs a linearizable read of the state machine, and returns the result of `read`. The state contains
    /// everything that any member acknowledged before this call.
    ///
    /// You can call this on any member. `read` runs against the local replica, on one of the node's threads. It blocks
    /// the group's commands and other reads, so use [`Group::read_apart`] for long-running reads.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if no quorum confirms in time that the state is current, or if this member is too far
    /// behind to apply the confirmed commands in time. [`Error::Rejected`] if `read` panics.
    pub async fn read<T: Send + 'static>(&self, read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, Error> {
        Ok(self.caller.read_state(self.caller.deadline(), |state| read(&state.machine)).await?)
    }

    /// Performs a long-running read that blocks neither commands nor other reads. `view` runs like the function passed
    /// to [`Group::read`], and returns a view that later commands do not change: an `Arc`, a persistent collection, or
    /// a database read transaction. `read` then receives that view on a separate thread, without a timeout.
    ///
    /// # Errors
    /// Same as [`Group::read`].
    pub async fn read_apart<V: Send + 'static, T: Send + 'static>(
        &self,
        view: impl FnOnce(&M) -> V + Send + 'static,
        read: impl FnOnce(V) -> T + Send + 'static,
    ) -> Result<T, Error> {
        Ok(self.caller.read_state_apart(|state| view(&state.machine), read).await?)
    }

    /// Reads the local replica without contacting other members. This works without a quorum, but the data **may be
    /// stale**: arbitrarily so if this member is partitioned. After a restart or a repair, the data may even be older
    /// than what an earlier read returned.
    ///
    /// # Errors
    /// [`Error::Unavailable`] while the replica is being repaired.
    pub async fn read_local<T: Send + 'static>(&self, read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, Error> {
        Ok(self.caller.read_local_state(self.caller.deadline(), |state| read(&state.machine)).await?)
    }

    /// Returns this member's view of the group. No other member is contacted, so the result may be stale.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn status(&self) -> Result<Status, Error> {
        Ok(self.caller.status()?)
    }

    /// Returns the members that have diverged from this member (split brain), if there are any.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn conflict(&self) -> Result<Option<Conflict>, Error> {
        Ok(self.caller.conflict()?)
    }

    /// Returns the group's membership as known to this member. No other member is contacted, so the result may be
    /// stale.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn members(&self) -> Result<Members, Error> {
        Ok(self.caller.members()?)
    }

    /// Writes a checkpoint on this member now, so that its next startup is faster. Returns the index of the last entry
    /// in the checkpoint. A durable state machine only makes its own state durable.
    ///
    /// # Errors
    /// [`Error::Rejected`] if the disk is full. After [`Error::Unknown`] the checkpoint is still being written.
    pub async fn checkpoint(&self) -> Result<Index, Error> {
        Ok(self.caller.checkpoint().await?)
    }

    /// Opens a session, whose commands are executed exactly once (Raft dissertation §6.3). All members must run a
    /// version of this crate that supports sessions; an older version stops when it encounters a session entry.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if there is no result in time. It is safe to retry.
    pub async fn open_session(&self) -> Result<Session<M>, Error> {
        Ok(Session::new(self.caller.clone(), self.caller.open_session().await?))
    }

    /// Executes a command unless the session has already used this serial number, and returns the result of the first
    /// execution. Number a session's commands in increasing order from 1, and send each command only when you are done
    /// with the previous one.
    ///
    /// This method is for clients that must survive a member failure: after an error or a timeout, they resend the same
    /// request to any member.
    ///
    /// # Errors
    /// After [`Error::Unknown`], call this again with the same arguments. [`Error::SessionExpired`] and
    /// [`Error::ResultLost`] are final. Any other error means that this call had no effect, but says nothing about
    /// earlier attempts.
    pub async fn propose_once(
        &self,
        session: SessionId,
        serial: u64,
        command: impl AsRef<[u8]>,
    ) -> Result<Bytes, Error> {
        Ok(self.caller.propose_once(session, serial, command).await?)
    }

    /// Closes a session, if it exists.
    ///
    /// # Errors
    /// Same as [`Group::propose`].
    pub async fn close_session(&self, session: SessionId) -> Result<(), Error> {
        Ok(self.caller.close_session(session).await?)
    }

    /// Returns a handle that forwards membership changes and leadership transfers to the leader, so that they work on
    /// any member: `group.via_leader().replace(old, new)`. These calls never return [`Error::NotLeader`]; they return
    /// [`Error::Unavailable`] if no leader is found in time.
    #[must_use]
    pub fn via_leader(&self) -> Group<M> {
        Group { caller: self.caller.via_leader() }
    }

    /// Adds a learner: a member that receives all commands but does not vote. The learner's node must be started with
    /// [`Builder::join`](crate::Builder::join), or must call [`Node::join_group`](crate::Node::join_group).
    ///
    /// # Errors
    /// [`Error::NotLeader`] if this member is not the leader; see [`Group::via_leader`].
    pub async fn add_learner(&self, member: NodeId) -> Result<(), Error> {
        Ok(self.caller.add_learner(member).await?)
    }

    /// Promotes a learner to a voter as soon as it has caught up.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if this member is not the leader; see [`Group::via_leader`]. [`Error::Rejected`] if the
    /// learner does not catch up in time.
    pub async fn promote(&self, learner: NodeId) -> Result<(), Error> {
        Ok(self.caller.promote(learner).await?)
    }

    /// Removes a member, which can be added again later. The removal is rejected if the remaining voters would have no
    /// reachable quorum.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if this member is not the leader; see [`Group::via_leader`].
    pub async fn remove(&self, member: NodeId) -> Result<(), Error> {
        Ok(self.caller.remove(member).await?)
    }

    /// Replaces a lost member: adds the new member, promotes it once it has caught up, and removes the old member. The
    /// new member's node must be started as described for [`Group::add_learner`]. After an error, call this again:
    /// completed steps are skipped.
    ///
    /// # Errors
    /// The errors of those three steps.
    pub async fn replace(&self, old: NodeId, new: NodeId) -> Result<(), Error> {
        Ok(self.caller.replace(old, new).await?)
    }

    /// Transfers leadership to another member, for example before shutting down this node.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if this member is not the leader; see [`Group::via_leader`]. [`Error::Rejected`] if the
    /// other member does not take over.
    pub async fn transfer(&self, to: NodeId) -> Result<(), Error> {
        Ok(self.caller.transfer(to).await?)
    }

    /// Sets a member's leadership priority. An up-to-date voter with the highest priority becomes the leader a few
    /// election timeouts after it becomes available. The default is 100. A member with priority 0 becomes the leader
    /// only through a [transfer](Group::transfer), so a group whose followers all have priority 0 cannot survive a
    /// leader failure.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if this member is not the leader; see [`Group::via_leader`].
    pub async fn set_priority(&self, member: NodeId, priority: u8) -> Result<(), Error> {
        Ok(self.caller.set_priority(member, priority).await?)
    }

    /// Returns everything that this member knows about the group. No other member is contacted, so the result may be
    /// stale.
    ///
    /// # Errors
    /// If the node has stopped for a reason other than a failure of this replica, or does not have the group.
    /// [`Error::Unavailable`] if this member leads, and is too busy to report on its followers before the timeout.
    pub async fn report(&self) -> Result<Report, Error> {
        Ok(self.caller.report().await?)
    }

    /// Waits, without a timeout, until a report satisfies a condition, and returns that report:
    /// `wait_until(|it| it.status.leads)`.
    ///
    /// # Errors
    /// If the node stops, or no longer has the group.
    pub async fn wait_until(&self, is_wanted: impl FnMut(&Report) -> bool) -> Result<Report, Error> {
        Ok(self.caller.wait_until(is_wanted).await?)
    }

    /// Writes the state to a local file, as a backup or for [`Builder::import`](crate::Builder::import), and returns
    /// the index of the last entry that it includes. The file contains everything that was acknowledged before the
    /// call. The group keeps executing commands in the meantime, and writing has no timeout. The file appears at `path`
    /// only once it is complete and durable. It replaces an existing export with the same name, but never any other
    /// file.
    ///
    /// # Errors
    /// Same as [`Group::read`], plus [`Error::Rejected`] if the file cannot be written.
    pub async fn export(&self, path: impl AsRef<Path>) -> Result<Index, Error> {
        Ok(self.caller.export(path).await?)
    }

    /// Stops reporting a [`Divergence`](crate::Divergence) on this node, once you have repaired the replicas.
    ///
    /// # Errors
    /// If the node has stopped, or does not have the group.
    pub async fn dismiss_divergence(&self) -> Result<(), Error> {
        Ok(self.caller.dismiss_divergence().await?)
    }

    /// Watches for changes to the leader, the membership, the followers and the replication progress.
    #[must_use]
    pub fn watch(&self) -> Watch<M> {
        Watch { group: self.clone(), last: None }
    }
}

/// Byte-level API; new code uses [`typed::Watch`](crate::typed::Watch).
///
/// A stream of changes to a group. Created by [`Group::watch`].
pub struct Watch<M: BatchMachine> {
    group: Group<M>,
    last: Option<Report>,
}

impl<M: BatchMachine> fmt::Debug for Watch<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("group", &self.group).finish_non_exhaustive()
    }
}

impl<M: BatchMachine> Watch<M> {
    /// The first call returns the current report. Later calls wait, without a timeout, until the report changes.
    /// Changes between two calls are coalesced, so a slow reader adds no overhead. A new term indicates that a leader
    /// change may have been missed.
    ///
    /// # Errors
    /// If the node has stopped, or no longer has the group.
    pub async fn next(&mut self) -> Result<Report, Error> {
        let report = self.group.wait_until(|report| Some(report) != self.last.as_ref()).await?;
        Ok(self.last.insert(report).clone())
    }
}
