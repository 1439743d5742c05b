//! A running node: its groups, and how it stops.

mod start;

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::{Event, NewGroup, NotCreated, Runtime, Timings};
use kontiki_raft::{Configuration, GroupId, Incarnation, NodeId};
use kontiki_transport::Transport;
use kontiki_world::{DirectoryLock, DirectoryWatch};
use tokio::task::JoinSet;

use crate::adapter::Adapter;
use crate::adapter::common::Common;
use crate::adapter::family::{Reservation, not_created};
use crate::batch::{BatchMachine, Failure};
use crate::builder::Builder;
use crate::call_error::CallError;
use crate::context::NodeContext;
use crate::error::{Error, StartError};
use crate::group::Group;
use crate::metrics::Metrics;
use crate::state::State;

/// How often to look whether the last calls have ended.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// One member of a cluster, with its replica of each group. A process usually runs one node.
///
/// Stop the node with [`Node::shutdown`]. Dropping the node also stops it, but blocks the thread until the state
/// machines have finished their work, and forces the other members to elect new leaders. No acknowledged command is
/// lost in either case.
pub struct Node<M: BatchMachine> {
    context: Arc<NodeContext<M>>,
    address: Option<SocketAddr>,
    timings: Arc<Timings>,
    /// `None` only after [`Node::shutdown`].
    running: Option<Running<M>>,
}

/// Total network traffic between a node and its peers. Traffic over an in-memory [`Network`](crate::Network) or a
/// [custom transport](crate::Transport) is not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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

/// What ends with a node, in this order.
struct Running<M: BatchMachine> {
    _threads: Runtime<Adapter<M>>,
    _machines: Machines<M>,
    sockets: Option<Sockets>,
    files: DirectoryWatch,
    _lock: DirectoryLock,
}

/// Ends the state machines when it is dropped. Handles may live longer, and must not keep their files open.
struct Machines<M>(Arc<Common<M>>);

impl<M> Drop for Machines<M> {
    fn drop(&mut self) {
        self.0.machines.workers.stop();
        self.0.replicas.close_task_queues();
    }
}

/// The node's own connections.
struct Sockets {
    tasks: JoinSet<()>,
    transport: Arc<Transport>,
    tls: Option<Arc<kontiki_tls::Acceptor>>,
}

impl Drop for Sockets {
    fn drop(&mut self) {
        self.transport.shutdown(); // an aborted task keeps it until the runtime gets to that task
    }
}

impl<M: BatchMachine> fmt::Debug for Node<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("id", &self.id()).field("address", &self.address).finish_non_exhaustive()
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
        self.context.common.member
    }

    /// The address on which this node accepts connections, if any.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Returns a handle to a group. If the node does not have the group, all calls on the handle return
    /// [`Error::UnknownGroup`].
    #[must_use]
    pub fn group(&self, id: GroupId) -> Group<M> {
        Group::new(Arc::clone(&self.context), id)
    }

    /// The groups that this node has, in ascending order.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        let mut groups: Vec<GroupId> = self.context.common.replicas.all().iter().map(|replica| replica.id).collect();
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
        let (common, members) = (&self.context.common, members.into_iter().collect::<BTreeSet<_>>());
        if !members.contains(&self.id()) || members.contains(&NodeId(0)) {
            let reason = format!("the members of a new group must include {}, and cannot include NodeId(0)", self.id());
            return Err(Error::Rejected { reason });
        }
        let (members, reservation) = (common.share(Configuration::of(members)), self.reserve_new(id)?);
        self.open_group(reservation, move |common| Ok(Some((members, common.new_state(id)?)))).await
    }

    /// Prepares this node to join an existing group. The node receives the state after the leader calls
    /// [`Group::add_learner`].
    ///
    /// # Errors
    /// Same as [`Node::create_group`].
    pub async fn join_group(&self, id: GroupId) -> Result<Group<M>, Error> {
        self.open_group(self.reserve_new(id)?, |_| Ok(None)).await
    }

    /// Like [`Node::join_group`], but also works for a group that was removed from this node. The replica is then a new
    /// member with the old ID, so the group must [remove](Group::remove) the old member before adding this one.
    /// Existing handles remain closed.
    ///
    /// # Errors
    /// [`Error::GroupExists`] if the node already has the group.
    pub async fn rejoin_group(&self, id: GroupId) -> Result<Group<M>, Error> {
        let reservation = Reservation::new(&self.context.common, id)?;
        let returns = reservation.was_removed;
        let prepare = move |common: &Common<M>| {
            if returns {
                common.incarnations.set(&*common.states.disk, id, Incarnation(common.entropy.draw().max(1)))?;
            }
            Ok(None)
        };
        self.open_group(reservation, prepare).await
    }

    fn reserve_new(&self, id: GroupId) -> Result<Reservation<M>, Error> {
        let reservation = Reservation::new(&self.context.common, id)?;
        if reservation.was_removed { Err(not_created(id, NotCreated::Removed).into()) } else { Ok(reservation) }
    }

    /// `first` returns the first members and the first state, if the group is new.
    async fn open_group(
        &self,
        reservation: Reservation<M>,
        first: impl FnOnce(&Common<M>) -> Result<Option<(Arc<Configuration>, State<M>)>, Failure> + Send + 'static,
    ) -> Result<Group<M>, Error> {
        let (common, group, returns) = (Arc::clone(&self.context.common), reservation.group, reservation.was_removed);
        let opened = self.context.on_worker(move || Adapter::new_group(reservation, first(&common)?)).await?;
        let new =
            opened.map_err(|source| Error::Rejected { reason: StartError::Machine { group, source }.to_string() })?;
        self.add_group(new, returns).await
    }

    async fn add_group(&self, mut new: NewGroup<Adapter<M>>, returns: bool) -> Result<Group<M>, Error> {
        let (id, orders) = (new.group, &self.context.orders);
        let order = |token| {
            new.machine.set_creator(Some(token));
            if returns {
                orders.create_again(new)
            } else {
                orders.create(new)
            }
            self.context.post(Event::Received(Vec::new()))
        };
        self.context.call(0, order).await.map(|_| self.group(id)).map_err(Error::from)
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
        let order = |token| {
            if !self.context.common.replicas.close(id, token) {
                return Err(CallError::UnknownGroup { group: id });
            }
            self.context.orders.remove(id);
            self.context.post(Event::Received(Vec::new()))
        };
        self.context.call(0, order).await.map(|_| ()).map_err(Error::from)
    }

    /// Returns totals across all groups, and the busiest groups since the last call. This visits every group, so call
    /// it at most every few seconds, and from only one place.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        let files_gone = self.running.as_ref().is_some_and(|running| running.files.is_gone());
        let certificate_expiry =
            self.running.as_ref().and_then(|running| running.sockets.as_ref()?.tls.as_ref()?.expiry());
        let scrub_stalled =
            self.context.inbox.scrub_progress().is_some_and(|scrub| scrub.deadline < self.context.clock.now());
        Metrics {
            files_gone,
            certificate_expiry,
            scrub_stalled,
            ..Metrics::collect(&self.context.common, &self.timings)
        }
    }

    /// Returns the traffic between this node and its peers since the node started.
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        let Some(Sockets { transport, .. }) = self.running.as_ref().and_then(|running| running.sockets.as_ref()) else {
            return Traffic::default();
        };
        transport.statistics().values().fold(Traffic::default(), |sum, peer| Traffic {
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
        let mut failure = self.context.failure.subscribe();
        let reason = failure.wait_for(Option::is_some).await;
        reason.ok().and_then(|reason| reason.clone()).unwrap_or_default()
    }

    /// Transfers leadership of the groups that this member leads, waits for in-flight commands, and stops the node.
    /// Once this returns, the data directory can be reused.
    pub async fn shutdown(mut self) {
        self.hand_over().await;
        self.context.stop();
        let mut running = self.running.take();
        if let Some(sockets) = running.as_mut().and_then(|running| running.sockets.as_mut()) {
            sockets.tasks.shutdown().await;
        }
        // Waiting for threads blocks.
        if let Err(error) = tokio::task::spawn_blocking(move || drop(running)).await {
            tracing::error!(%error, "one of this node's threads panicked");
        }
    }

    async fn hand_over(&self) {
        let NodeContext { common, orders, inbox, clock, settings, .. } = &*self.context;
        let first_later = common.proposals.next_token();
        kontiki_engine::hand_over(orders, inbox, &**clock, settings.election_timeout).await;
        let deadline = clock.now() + settings.election_timeout;
        while common.proposals.has_any_before(first_later) && clock.now() < deadline {
            clock.sleep_until(clock.now() + LOOK_AGAIN).await;
        }
    }
}

impl<M: BatchMachine> Drop for Node<M> {
    fn drop(&mut self) {
        self.context.stop();
    }
}
