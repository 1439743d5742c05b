//! A running node, and how it starts and stops.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::{EngineError, Event, Holding, NewGroup, NotCreated, Runtime, Timings};
use kontiki_raft::{Configuration, GroupId, Incarnation, NodeId};
use kontiki_tls::{Acceptor, Connector};
use kontiki_transport::{
    Frame, Identity as PeerIdentity, Listener, Options as TransportOptions, Received, Tend, Transport,
};
use kontiki_world::{DirectoryLock, DirectoryWatch, entropy};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use crate::adapter::Adapter;
use crate::adapter::common::Common;
use crate::adapter::family::{Reservation, not_created};
use crate::addresses::{Addresses, Introductions};
use crate::batch::BatchMachine;
use crate::batch::Failure;
use crate::builder::Builder;
use crate::context::{Life, NodeContext};
use crate::error::{Error, StartError, io};
use crate::export;
use crate::group::Group;
use crate::metrics::Metrics;
use crate::network::Plug;
use crate::place::Place;
use crate::state::State;
use crate::states::Checkpoint;
use crate::storage::{self, Opened};
use crate::transport::{self, Deliver};
use crate::workers::{Threads, Workers};

/// How often to look whether the last calls have ended.
const LOOK_AGAIN: Duration = Duration::from_millis(10);
const FILES_GONE: &str = "the data directory was deleted or moved while this node runs, so its next start will not find it. If \
                          it was moved, stop the node and put it back. Otherwise replace this member";

/// One member of a cluster, with its copy of every group. Usually a process has one.
///
/// Stop it with [`Node::shutdown`]. Dropping it also stops it, but blocks the thread until its state machines have ended their work, and the other
/// members have to elect new leaders. Nothing that was acknowledged is lost in either case.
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
        self.0.replicas.close_lanes();
    }
}

/// What a node needs for connections of its own.
struct Port {
    listener: Option<TcpListener>,
    tls: Option<(Arc<Acceptor>, Arc<Connector>)>,
    addresses: Addresses,
}

/// These connections.
struct Sockets {
    tasks: JoinSet<()>,
    transport: Arc<Transport>,
}

impl Drop for Sockets {
    fn drop(&mut self) {
        self.transport.shutdown(); // an aborted task keeps it until the runtime gets to that task
    }
}

/// Sends frames to a member.
type Sender = Box<dyn FnMut(NodeId, Vec<Frame>) + Send>;

impl<M: BatchMachine> fmt::Debug for Node<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("id", &self.id()).field("address", &self.address).finish_non_exhaustive()
    }
}

impl<M: BatchMachine> Builder<M> {
    /// Opens the data and starts the node. Must be called in a tokio runtime.
    ///
    /// `machine` makes a new, empty state machine for a group. It is called at the start for each group, and again when
    /// a damaged state is replaced or a snapshot arrives from another member.
    ///
    /// # Errors
    /// If the settings, the data or the operating system do not allow it. The text says what is wrong, where, and what
    /// to do.
    pub async fn start(self, machine: impl Fn(GroupId) -> M + Send + Sync + 'static) -> Result<Node<M>, StartError> {
        self.open(move |place| Ok(machine(place.group()))).await
    }

    /// Like [`Builder::start`], for a state machine that can fail to open, or is [durable](BatchMachine::DURABLE). That one opens
    /// what it finds in [`Place::dir`].
    ///
    /// # Errors
    /// As [`Builder::start`], and [`StartError::Machine`] with an error of `machine`.
    pub async fn open(
        self,
        machine: impl Fn(&Place<'_>) -> Result<M, Failure> + Send + Sync + 'static,
    ) -> Result<Node<M>, StartError> {
        let (plan, environment) = (self.plan()?, self.environment(threads()?)?);
        let (clock, listen) = (Arc::clone(&environment.clock), self.listen.clone());
        let needed = vec![environment.dir.join("identity"), environment.dir.join("log")];
        let (tls, peers, imports) = (self.tls.clone(), self.peers.clone(), self.imports.clone());
        let open = move || {
            let tls = tls.map(|tls| tls.read()).transpose()?;
            let exports = imports.into_iter().map(|(group, path)| Ok((group, export::open(group, path)?)));
            let exports = exports.collect::<Result<Vec<_>, StartError>>()?;
            let opened = storage::open(&plan, &environment, Box::new(machine))?;
            let machines = Machines(Arc::clone(&opened.common));
            let Opened { engine, common, .. } = &opened;
            let groups = common.replicas.all();
            let logged = groups.iter().filter_map(|it| engine.membership(it.id)).flat_map(|it| it.members()).collect();
            let addresses =
                Addresses::open(peers, logged, Arc::clone(&common.states.disk), environment.dir.join("addresses"));
            let listener = listen.map(|address| bind(&address)).transpose()?;
            let imported = exports.into_iter().map(|(group, export)| import(common, group, export));
            let imported = imported.collect::<Result<Vec<_>, _>>()?;
            Ok((machines, opened, imported, Port { listener, tls, addresses }))
        };
        let (machines, Opened { mut engine, common, lock }, imported, port) = on_thread(self.member, open).await?;
        let files = lock.watch(needed, FILES_GONE).map_err(io("start a thread of", self.member))?;
        let context = NodeContext::new(common, engine.orders(), Arc::clone(&clock), self.settings);
        let address = port.listener.as_ref().and_then(|listener| listener.local_addr().ok());
        let (send, sockets) = self.connect(&context, port, address).map_err(io("connect", self.member))?;
        let life = Life(Arc::clone(&context));
        let failed = move |error: EngineError| life.0.fail(error.to_string());
        let (inbox, timings) = (Arc::clone(&context.inbox), Arc::new(Timings::default()));
        let threads = Runtime::start_with(engine, inbox, send, clock, Arc::clone(&timings), failed);
        let threads = threads.map_err(io("start the threads of", self.member))?;
        let running = Some(Running { _threads: threads, _machines: machines, sockets, files, _lock: lock });
        let node = Node { context, address, timings, running };
        for new in imported {
            node.add_group(new, false)
                .await
                .map_err(|error| StartError::Storage(format!("Builder::import: {error}")))?;
        }
        Ok(node)
    }

    /// Says for each group what the data of this stopped node has, and so what may be lost if it
    /// [goes on alone](Builder::force_new_cluster). Of several nodes that are left, choose the one with the highest
    /// [`Holding::last`]. This reads the data as a start does, but talks to nobody.
    ///
    /// # Errors
    /// As [`Builder::start`], and if the directory has no data.
    pub async fn inspect(
        self,
        machine: impl Fn(GroupId) -> M + Send + Sync + 'static,
    ) -> Result<Vec<Holding>, StartError> {
        self.inspect_with(move |place| Ok(machine(place.group()))).await
    }

    /// [`Builder::inspect`], with the function that [`Builder::open`] takes.
    ///
    /// # Errors
    /// As there.
    pub async fn inspect_with(
        self,
        machine: impl Fn(&Place<'_>) -> Result<M, Failure> + Send + Sync + 'static,
    ) -> Result<Vec<Holding>, StartError> {
        let (plan, environment) = (self.plan()?, self.environment(threads()?)?);
        on_thread(self.member, move || storage::inspect(plan, &environment, Box::new(machine))).await
    }

    /// Connects the node with the other members in the way that was chosen. Also returns the sockets, if it has some.
    fn connect(
        &self,
        context: &Arc<NodeContext<M>>,
        port: Port,
        address: Option<SocketAddr>,
    ) -> std::io::Result<(Sender, Option<Sockets>)> {
        let inbox = Arc::clone(&context.inbox);
        let deliver: Deliver = Arc::new(move |news| {
            inbox.post(Event::Received(news));
        });
        if let Some(network) = &self.network {
            let plug = Plug::new(network, self.member, deliver);
            return Ok((Box::new(move |to, frames| plug.send(to, frames)), None));
        }
        if let Some(own) = self.transport.clone() {
            own.transport.start(transport::Inbox(deliver));
            return Ok((Box::new(move |to, frames| own.send(to, &frames)), None));
        }
        let sockets = self.open_sockets(context, port, address)?;
        let sender = Arc::clone(&sockets.transport);
        Ok((Box::new(move |to, frames| sender.send_batched(to, &frames)), Some(sockets)))
    }

    fn open_sockets(
        &self,
        context: &Arc<NodeContext<M>>,
        Port { listener, tls, addresses }: Port,
        address: Option<SocketAddr>,
    ) -> std::io::Result<Sockets> {
        let identity = PeerIdentity { cluster_id: self.cluster, member_id: self.member, boot: entropy() };
        let inbox = Arc::clone(&context.inbox);
        let deliver = Arc::new(move |received: Vec<Received>| {
            let only_frames = received.iter().all(|news| matches!(news, Received::Frame { .. }));
            let event = Event::Received(received);
            if only_frames {
                inbox.add(event); // the task that has read them runs the engine next, see `tend_with`
            } else {
                inbox.post(event);
            }
        });
        // The others are dialed only when this member knows its own address, which the first message contains.
        let known = self.peers.keys().map(|id| (*id, Vec::new())).collect();
        let (tls, connector) = tls.unzip();
        let listeners: Vec<_> = listener.map(|socket| Listener { socket, tls }).into_iter().collect();
        let listens = !listeners.is_empty();
        let options = TransportOptions::default();
        let transport = Arc::new(Transport::start(identity, listeners, known, connector.clone(), deliver, options)?);
        let (tended, busy) = (Arc::clone(&context.inbox), Arc::clone(&context.common));
        transport.tend_with(Tend {
            turn: Box::new(move || tended.turn()),
            gathers: Box::new(move || busy.proposals.is_busy()),
        });
        let reachable = address.filter(|address| !address.ip().is_unspecified()).map(|address| address.to_string());
        transport.set_own_addresses(self.advertise.clone().or(reachable).into_iter().collect());
        transport.set_peers(addresses.peers(&BTreeSet::new()));
        let mut tasks = JoinSet::new();
        if listens {
            context.introductions.get_or_init(|| Introductions {
                transport: Arc::downgrade(&transport),
                connector: connector.clone(),
                done: Default::default(),
            });
            tasks.spawn(addresses.follow(Arc::clone(&transport), connector, Arc::clone(&context.common)));
        }
        Ok(Sockets { tasks, transport })
    }
}

/// Runs work that reads files or looks up a name, and so must not block a thread that runs tasks. It has a thread of its own,
/// because what others free of a thread's memory is often not used again while that thread idles in a pool.
async fn on_thread<T: Send + 'static>(
    member: NodeId,
    work: impl FnOnce() -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    let ((sender, done), runtime) = (oneshot::channel(), Handle::current());
    let thread = std::thread::Builder::new().name("kontiki-open".to_owned());
    let run = move || {
        let _runtime = runtime.enter(); // for state machines that wait for futures
        drop(sender.send(work()));
    };
    thread.spawn(run).map_err(io("start a thread of", member))?;
    done.await.map_err(|_| StartError::Storage("cannot open the data: a thread has panicked".to_owned()))?
}

fn threads() -> Result<Arc<dyn Workers>, StartError> {
    let runtime = Handle::try_current()
        .map_err(|_| StartError::Settings("a node must be started in a tokio runtime".to_owned()))?;
    Ok(Arc::new(Threads::new(runtime)))
}

/// The group that begins with an export.
fn import<M: BatchMachine>(
    common: &Arc<Common<M>>,
    group: GroupId,
    file: Checkpoint,
) -> Result<NewGroup<Adapter<M>>, StartError> {
    let reservation = Reservation::if_unknown(common, group).ok_or_else(|| {
        StartError::Settings(format!(
            "Builder::import: this node has had group {} before. If that is from this export, leave the call out; otherwise use an \
             empty directory",
            group.0
        ))
    })?;
    let members = common.share(Configuration::of([common.member]));
    let state = export::load(common, group, &members, file)?;
    Adapter::new_group(reservation, Some((members, state))).map_err(|source| StartError::Machine { group, source })
}

fn bind(address: &str) -> Result<TcpListener, StartError> {
    TcpListener::bind(address).map_err(|source| StartError::Listen { address: address.to_owned(), source })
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
            tracing::error!(%error, "a thread of the node has panicked");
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
