//! A running node: its groups, and how it stops.

pub(crate) mod lifecycle;
mod process;
mod start;
mod transition;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use kontiki_raft::{GroupId, NodeId};

use crate::batch::BatchMachine;
use crate::builder::Builder;
use crate::call_error::CallError;
use crate::error::Error;
use crate::group::Group;
use crate::metrics::Metrics;
use crate::node::lifecycle::Operation;
use crate::node::process::Process;
use crate::upgrade_status::UpgradeStatus;

/// Byte-level API; new code uses [`typed::Node`](crate::typed::Node).
///
/// One member of a cluster, with its replica of each group. A process usually runs one node.
///
/// Clones refer to the same node. Stop it with [`Node::shutdown`]. Dropping the last clone also stops the node, but
/// blocks the thread for up to [`Limits::shutdown_timeout`](crate::Limits::shutdown_timeout), and forces the other
/// members to elect new leaders. No acknowledged command is lost in either case.
pub struct Node<M: BatchMachine> {
    pub(crate) process: Arc<Process<M>>,
}

impl<M: BatchMachine> Clone for Node<M> {
    fn clone(&self) -> Node<M> {
        Node { process: Arc::clone(&self.process) }
    }
}

/// Total network traffic between a node and its peers. Traffic over an in-memory [`Network`](crate::Network) or a
/// [custom transport](crate::Transport) is not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Traffic {
    /// Messages sent to other nodes.
    pub messages_sent: u64,
    /// Messages received from other nodes.
    pub messages_received: u64,
    /// Bytes sent to other nodes.
    pub bytes_sent: u64,
    /// Bytes received from other nodes.
    pub bytes_received: u64,
}

impl<M: BatchMachine> fmt::Debug for Node<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("id", &self.id()).field("address", &self.process.address).finish_non_exhaustive()
    }
}

impl<M: BatchMachine> Node<M> {
    /// Returns a builder for a node. The ID must be unique, and must not be reused even after the node has been
    /// removed.
    pub fn builder(id: NodeId) -> Builder<M> {
        Builder::new(id)
    }

    /// The ID of this member.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.process.context.common.member
    }

    /// The address on which this node accepts connections, if any.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.process.address
    }

    /// Returns a handle to a group. If the node does not have the group, all calls on the handle return
    /// [`Error::UnknownGroup`].
    #[must_use]
    pub fn group(&self, id: GroupId) -> Group<M> {
        Group::new(Arc::clone(&self.process.context), id)
    }

    /// The groups that this node has, in ascending order.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        let mut groups: Vec<GroupId> =
            self.process.context.common.replicas.all().iter().map(|replica| replica.id).collect();
        groups.sort_unstable();
        groups
    }

    /// Creates a group with an empty state machine. Call this on every node in `members`, with the same list; the group
    /// is available as soon as a majority has created it. Once this returns, the group survives restarts of the node.
    ///
    /// # Errors
    /// [`Error::GroupExists`] if the node already has the group. [`Error::Rejected`] if the node is not among the
    /// members, or the group was removed from this node.
    pub async fn create_group(
        &self,
        id: GroupId,
        members: impl IntoIterator<Item = NodeId>,
    ) -> Result<Group<M>, Error> {
        self.run(id, Operation::Create(members.into_iter().collect())).await?;
        Ok(self.group(id))
    }

    /// Prepares this node to join an existing group. The node receives the state after the leader calls
    /// [`Group::add_learner`].
    ///
    /// # Errors
    /// Same as [`Node::create_group`].
    pub async fn join_group(&self, id: GroupId) -> Result<Group<M>, Error> {
        self.run(id, Operation::Join).await?;
        Ok(self.group(id))
    }

    /// Like [`Node::join_group`], but also works for a group that was removed from this node. The replica is then a new
    /// member with the old ID, so the group must [remove](Group::remove) the old member before adding this one.
    /// Existing handles remain closed.
    ///
    /// # Errors
    /// [`Error::GroupExists`] if the node already has the group.
    pub async fn rejoin_group(&self, id: GroupId) -> Result<Group<M>, Error> {
        self.run(id, Operation::Rejoin).await?;
        Ok(self.group(id))
    }

    pub(crate) async fn run(&self, group: GroupId, operation: Operation) -> Result<(), CallError> {
        lifecycle::run(&self.process.context, &self.process.unanswered, group, operation).await
    }

    /// Removes a group and its data from this node. The group can be added back only with [`Node::rejoin_group`].
    ///
    /// To delete a group entirely, call this on all of its members. To leave a group that keeps running, first call
    /// [`Group::remove`] on its leader; otherwise the other members treat this node as a member that is down. If the
    /// group is being split, this waits up to five election timeouts for a majority to create the new group.
    ///
    /// # Errors
    /// [`Error::UnknownGroup`] if the node does not have the group.
    pub async fn remove_group(&self, id: GroupId) -> Result<(), Error> {
        Ok(self.run(id, Operation::Remove).await?)
    }

    /// Returns totals across all groups, and the busiest groups since the last call. This visits every group, so call
    /// it at most every few seconds, and from only one place.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        let files_gone = self.process.running.lock().as_ref().is_some_and(|running| running.files.is_gone());
        let certificate_expiry = self.process.with_sockets(|sockets| sockets.tls.as_ref()?.expiry()).flatten();
        let scrub_stalled = self
            .process
            .context
            .inbox
            .scrub_progress()
            .is_some_and(|scrub| scrub.deadline < self.process.context.clock.now());
        Metrics {
            files_gone,
            certificate_expiry,
            scrub_stalled,
            ..Metrics::collect(&self.process.context.common, &self.process.timings)
        }
    }

    /// Returns the cluster's feature level, the release of each member, and whether a rollback is possible.
    #[must_use]
    pub fn upgrade_status(&self) -> UpgradeStatus {
        UpgradeStatus::of(&self.process.context.common.versions)
    }

    /// Returns the traffic between this node and its peers since the node started.
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        let peers = self.process.with_sockets(|sockets| sockets.transport.statistics()).unwrap_or_default();
        peers.values().fold(Traffic::default(), |sum, peer| Traffic {
            messages_sent: sum.messages_sent + peer.frames_sent,
            messages_received: sum.messages_received + peer.frames_received,
            bytes_sent: sum.bytes_sent + peer.bytes_sent,
            bytes_received: sum.bytes_received + peer.bytes_received,
        })
    }

    /// Waits until the node stops because of a failure, and returns the reason. This happens if the disk fails, if a
    /// state machine panics, or if the state machines of all groups have [failed](BatchMachine::apply_batch). The
    /// process should then exit and be restarted.
    pub async fn stopped(&self) -> String {
        let mut failure = self.process.context.failure.subscribe();
        let reason = failure.wait_for(Option::is_some).await;
        reason.ok().and_then(|reason| reason.clone()).unwrap_or_default()
    }

    /// Transfers leadership of the groups that this member leads, waits for in-flight commands, and stops the node.
    /// Once this returns, the data directory can be reused, unless a state machine has not returned within
    /// [`Limits::shutdown_timeout`](crate::Limits::shutdown_timeout). The next start in this process waits for it.
    pub async fn shutdown(self) {
        if let Err(timeout) = self.process.shutdown().await {
            tracing::warn!("{timeout}");
        }
    }
}

// Earlier releases implement `Drop` here, and programs may rely on that. `Process` stops the node with the last clone.
impl<M: BatchMachine> Drop for Node<M> {
    fn drop(&mut self) {}
}
