//! A running node with typed groups.

use std::fmt;
use std::marker::PhantomData;
use std::net::SocketAddr;

use kontiki_raft::{GroupId, NodeId};

use crate::call_error::{CallError, Cause};
use crate::error::ShutdownTimeout;
use crate::metrics::Metrics;
use crate::node::Traffic;
use crate::node::lifecycle::Operation;
use crate::typed::erased::Erased;
use crate::typed::group::Group;
use crate::typed::machine::StateMachine;
use crate::upgrade_status::UpgradeStatus;

/// One member of a cluster, with its replica of each group. A process usually runs one node.
///
/// Clones refer to the same node, which runs until [`Node::shutdown`] or until its last clone is dropped. A [`Group`]
/// does not keep it running. Prefer `shutdown`: dropping blocks the thread briefly, and forces an election.
#[must_use = "the node stops when it is dropped"]
pub struct Node<M> {
    pub(super) inner: crate::node::Node<Erased>,
    pub(super) machine: PhantomData<fn() -> M>,
}

impl<M> Clone for Node<M> {
    fn clone(&self) -> Node<M> {
        Node { inner: self.inner.clone(), machine: PhantomData }
    }
}

impl<M> fmt::Debug for Node<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl<M: StateMachine> Node<M> {
    /// The ID of this member.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.inner.id()
    }

    /// The address on which this node accepts connections from other members, if any.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.inner.address()
    }

    /// Returns a handle to a group. If the node does not have the group, its calls fail with
    /// [`CallError::UnknownGroup`].
    #[must_use]
    pub fn group(&self, id: GroupId) -> Group<M> {
        Group::new(self.inner.group(id).caller)
    }

    /// The groups that this node has, in ascending order.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        self.inner.groups()
    }

    /// Creates an empty group, which the node reopens after a restart. Call this on every node in `members`, with the
    /// same list. The group is available once a majority has created it.
    ///
    /// Opening the state machine has no timeout. If you cancel the call, the group is still created, and a retry
    /// succeeds.
    ///
    /// # Errors
    /// [`CallError::GroupExists`] or [`CallError::GroupRemoved`] if the ID has been used on this node.
    pub async fn create_group(
        &self,
        id: GroupId,
        members: impl IntoIterator<Item = NodeId>,
    ) -> Result<Group<M>, CallError> {
        self.inner.run(id, Operation::Create(members.into_iter().collect())).await?;
        Ok(self.group(id))
    }

    /// Prepares this node to join an existing group. It receives the state after [`Group::add_learner`].
    ///
    /// # Errors
    /// Same as [`Node::create_group`].
    pub async fn join_group(&self, id: GroupId) -> Result<Group<M>, CallError> {
        self.inner.run(id, Operation::Join).await?;
        Ok(self.group(id))
    }

    /// Like [`Node::join_group`], for a group that was removed from this node. The group must [remove](Group::remove)
    /// the old member before it adds this one. Earlier handles remain closed.
    ///
    /// # Errors
    /// [`CallError::GroupExists`] if the node has the group.
    pub async fn rejoin_group(&self, id: GroupId) -> Result<Group<M>, CallError> {
        self.inner.run(id, Operation::Rejoin).await?;
        Ok(self.group(id))
    }

    /// Deletes this node's replica of a group. If the group keeps running elsewhere, call [`Group::remove`] first.
    ///
    /// # Errors
    /// [`CallError::UnknownGroup`] if the node does not have the group.
    pub async fn remove_group(&self, id: GroupId) -> Result<(), CallError> {
        self.inner.run(id, Operation::Remove).await
    }

    /// Returns the cluster's feature level, the release of each member, and whether a rollback is possible.
    #[must_use]
    pub fn upgrade_status(&self) -> UpgradeStatus {
        self.inner.upgrade_status()
    }

    /// Returns totals across all groups, and the busiest groups since the last call. This visits every group, so call
    /// it at most every few seconds.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        self.inner.metrics()
    }

    /// Returns the network traffic since the node started.
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        self.inner.traffic()
    }

    /// Waits until the node stops. Returns `Ok` after a shutdown.
    ///
    /// # Errors
    /// The reason, if the disk has failed, a state machine has panicked, or all groups have failed. The process should
    /// then exit and be restarted.
    pub async fn stopped(&self) -> Result<(), Cause> {
        let context = &self.inner.process.context;
        _ = context.failure.subscribe().wait_for(|_| context.has_stopped()).await;
        let failure = context.failure.borrow().clone();
        failure.map_or(Ok(()), |reason| Err(Cause::new(reason)))
    }

    /// Transfers this member's leaderships, waits for in-flight commands, and stops the node. After `Ok`, the data
    /// directory is unlocked.
    ///
    /// This takes at most three election timeouts plus [`Limits::shutdown_timeout`](crate::Limits::shutdown_timeout).
    /// It interrupts snapshots that are being loaded or written. You can call it again, or from several tasks.
    ///
    /// # Errors
    /// If a state machine does not return in time.
    pub async fn shutdown(&self) -> Result<(), ShutdownTimeout> {
        self.inner.process.shutdown().await
    }
}
