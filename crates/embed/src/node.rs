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
use crate::context::NodeContext;
use crate::error::{Error, StartError};
use crate::group::Group;
use crate::metrics::Metrics;
use crate::state::State;

/// How often to look whether the last calls have ended.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// One member of a cluster, with its copy of every group. Usually a process has one.
///
/// Stop it with [`Node::shutdown`]. Dropping it also stops it, but blocks the thread until its state machines have ended
/// their work, and the other members have to elect new leaders. Nothing that was acknowledged is lost in either case.
pub struct Node<M: BatchMachine> {
    context: Arc<NodeContext<M>>,
    address: Option<SocketAddr>,
    timings: Arc<Timings>,
    /// `None` only after [`Node::shutdown`].
    running: Option<Running<M>>,
}

/// Totals of what a node and the others have sent each other over the network. Nodes on a
/// [`Network`](crate::Network) in memory or with a [transport of their own](crate::Transport) do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Traffic {
    /// Messages to other nodes.
    pub messages_sent: u64,
    /// Messages from other nodes.
    pub messages_received: u64,
    /// Their bytes.
    pub bytes_sent: u64,
    /// Their bytes.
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
    /// Describes a new node. The ID must belong to this node alone, also after it has been removed.
    pub fn builder(id: NodeId) -> Builder<M> {
        Builder::new(id)
    }

    /// The ID of this member.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.context.common.member
    }

    /// The address at which this node accepts connections, if it does.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// A handle of a group. If the node does not have it, all its calls return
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

    /// Creates a group with an empty state machine. Call this on each of `members`, with the same ones; the group works
    /// as soon as a majority has. When this returns, the node has the group after every restart as well.
    ///
    /// # Errors
    /// [`Error::GroupExists`] if the node has the group already. [`Error::Rejected`] if the node is not among the members,
    /// or the group was removed from it.
    pub async fn create_group(
        &self,
        id: GroupId,
        members: impl IntoIterator<Item = NodeId>,
    ) -> Result<Group<M>, Error> {
        let (common, members) = (&self.context.common, members.into_iter().collect::<BTreeSet<_>>());
        if !members.contains(&self.id()) || members.contains(&NodeId(0)) {
            let reason = format!("the members of a new group must include {}, and cannot include n0", self.id());
            return Err(Error::Rejected { reason });
        }
        let (members, reservation) = (common.share(Configuration::of(members)), self.reserve_new(id)?);
        self.open_group(reservation, move |common| Ok(Some((members, common.new_state(id)?)))).await
    }

    /// Prepares this node for a group that others have. It receives the state after the leader has called
    /// [`Group::add_learner`].
    ///
    /// # Errors
    /// As [`Node::create_group`].
    pub async fn join_group(&self, id: GroupId) -> Result<Group<M>, Error> {
        self.open_group(self.reserve_new(id)?, |_| Ok(None)).await
    }

    /// Like [`Node::join_group`], but also for a group that was removed from this node. The replica is then a new member under the
    /// old ID, so the group must [remove](Group::remove) the old one before it adds this one. Handles from before stay closed.
    ///
    /// # Errors
    /// [`Error::GroupExists`] if the node has the group already.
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
        if reservation.was_removed { Err(not_created(id, NotCreated::Removed)) } else { Ok(reservation) }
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
        self.context.call(0, order).await.map(|_| self.group(id))
    }

    /// Removes a group and its data from this node. It can return only through [`Node::rejoin_group`].
    ///
    /// To end a group, call this on all its members. To leave a group that goes on, call [`Group::remove`] at its leader
    /// first; otherwise the others count this node as a member that is down. If a split of the group is under way, this waits
    /// until a majority has the new group, but not longer than five election timeouts.
    ///
    /// # Errors
    /// [`Error::UnknownGroup`] if the node does not have the group.
    pub async fn remove_group(&self, id: GroupId) -> Result<(), Error> {
        let order = |token| {
            if !self.context.common.replicas.close(id, token) {
                return Err(Error::UnknownGroup { group: id });
            }
            self.context.orders.remove(id);
            self.context.post(Event::Received(Vec::new()))
        };
        self.context.call(0, order).await.map(|_| ())
    }

    /// Totals of all groups, and the busiest ones since the last call. This looks at every group, so call it every few
    /// seconds at most, and from one place.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        let files_gone = self.running.as_ref().is_some_and(|running| running.files.is_gone());
        Metrics { files_gone, ..Metrics::collect(&self.context.common, &self.timings) }
    }

    /// What this node and the others have sent each other since it started.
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

    /// Waits until the node stops by itself, and returns the reason. This happens if its disk fails, if a state
    /// machine panics, or if those of all its groups have [failed](BatchMachine::apply_batch). The process should then end and start again.
    pub async fn stopped(&self) -> String {
        let mut failure = self.context.failure.subscribe();
        let reason = failure.wait_for(Option::is_some).await;
        reason.ok().and_then(|reason| reason.clone()).unwrap_or_default()
    }

    /// Hands over the groups that this member leads, lets the commands end that are under way, and stops the node. When this
    /// returns, the data directory can be used again.
    pub async fn shutdown(mut self) {
        self.hand_over().await;
        self.context.stop();
        let mut running = self.running.take();
        if let Some(sockets) = running.as_mut().and_then(|running| running.sockets.as_mut()) {
            sockets.tasks.shutdown().await;
        }
        // Waiting for threads blocks.
        if let Err(error) = tokio::task::spawn_blocking(move || drop(running)).await {
            tracing::error!(%error, "a thread of the node panicked");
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
