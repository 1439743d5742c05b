//! Starts a node: opens its data, connects it with the others, and starts its threads.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use kontiki_code_size::CollectTree;
use kontiki_engine::{EngineError, Event, Holding, Runtime, Timings};
use kontiki_raft::{GroupId, NodeId};
use kontiki_sync::Mutex;
use kontiki_tls::{Acceptor, Connector};
use kontiki_transport::{
    Frame, Identity as PeerIdentity, Listener, Options as TransportOptions, Received, Tend, Transport,
};
use kontiki_world::entropy;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use crate::adapter::common::Make;
use crate::addresses::{Addresses, Introductions};
use crate::batch::{BatchMachine, Failure};
use crate::builder::Builder;
use crate::context::{NodeContext, PanicGuard};
use crate::error::{StartError, io};
use crate::network::{Plug, is_light};
use crate::node::Node;
use crate::node::process::{Machines, Process, Running, Sockets};
use crate::node::transition::Transition;
use crate::place::Place;
use crate::storage::{self, Environment, Opened, Plan};
use crate::transport::{self, Deliver};
use crate::unused::undo_on_failure;
use crate::workers::Threads;

const FILES_GONE: &str = "the data directory was deleted or moved while this node was running, so the node will not \
                          find its data after a restart. If the directory was moved, stop the node and move it back. \
                          Otherwise, replace this member";

/// What a node needs for connections of its own.
struct Port {
    listener: Option<TcpListener>,
    tls: Option<(Arc<Acceptor>, Arc<Connector>)>,
    addresses: Addresses,
}

/// A node's data, ready to run. If the start is cancelled, the fields are dropped in this order.
struct Prepared<M: BatchMachine> {
    machines: Machines<M>,
    opened: Opened<M>,
    port: Port,
}

/// Sends frames to a member.
type Sender = Box<dyn FnMut(NodeId, Vec<Frame>) + Send>;

impl<M: BatchMachine> Builder<M> {
    /// Opens the data and starts the node. Must be called in a tokio runtime.
    ///
    /// `machine` creates a new, empty state machine for a group. It is called for each group at startup, and again when
    /// a corrupt state is replaced or a snapshot arrives from another member.
    ///
    /// # Errors
    /// If the settings are invalid, the data is unusable, or an operating system call fails. The message says what is
    /// wrong, where, and what to do.
    pub async fn start(self, machine: impl Fn(GroupId) -> M + Send + Sync + 'static) -> Result<Node<M>, StartError> {
        self.open(move |place| Ok(machine(place.group()))).await
    }

    /// Like [`Builder::start`], for a state machine that can fail to open or is [durable](BatchMachine::DURABLE). A
    /// durable state machine opens its existing files in [`Place::dir`].
    ///
    /// # Errors
    /// Same as [`Builder::start`], plus [`StartError::Machine`] if `machine` returns an error for every group, or for
    /// one that is being imported or recovered by force. Otherwise only the groups that cannot be opened
    /// [fail](crate::Status::failed).
    pub async fn open(
        self,
        machine: impl Fn(&Place<'_>) -> Result<M, Failure> + Send + Sync + 'static,
    ) -> Result<Node<M>, StartError> {
        self.launch(Box::new(machine)).await
    }

    pub(crate) async fn launch(self, make: Make<M>) -> Result<Node<M>, StartError> {
        let plan = self.plan()?;
        let environment = self.real_environment()?;
        let clock = Arc::clone(&environment.clock);
        let dir = environment.has_real_files.then(|| environment.dir.clone());
        let needed = vec![environment.dir.join("identity"), environment.dir.join("log")];
        let builder = Arc::new(self);
        let shared = Arc::clone(&builder);
        let open = move |environment: &Environment| {
            undo_on_failure(&environment.disk, &environment.dir, || shared.prepare(&plan, environment, make))
        };
        let member = builder.member;
        let Prepared { machines, opened, port } = on_thread(member, environment, open).await?;
        let Opened { mut engine, common, lock } = opened;

        let files = lock.watch(needed, FILES_GONE).map_err(io("start a thread for", member))?;
        let context = NodeContext::new(common, engine.orders(), Arc::clone(&clock), builder.settings);
        let address = port.listener.as_ref().and_then(|listener| listener.local_addr().ok());
        let (send, sockets) = builder.connect(&context, port, address).map_err(io("connect", member))?;
        let guard = PanicGuard(Arc::clone(&context));
        let failed = move |error: EngineError| guard.0.fail(error.to_string());
        let timings = Arc::new(Timings::default());
        engine.use_workers(builder.limits.raft_workers());
        let threads =
            Runtime::start_with(engine, Arc::clone(&context.inbox), send, clock, Arc::clone(&timings), failed);
        let threads = threads.map_err(io("start the threads for", member))?;

        if builder.kind.is_typed {
            tokio::spawn(Arc::clone(&context).run_timers());
        }
        let (release, released) = watch::channel(());
        let running =
            Running { sockets, _threads: threads, _machines: machines, files, _lock: lock, _released: release };
        let process = Process {
            context,
            address,
            timings,
            unanswered: Default::default(),
            dir,
            runtime: Handle::current(),
            running: Mutex::new(Some(running)),
            released,
        };
        Ok(Node { process: Arc::new(process) })
    }

    /// Opens the data and the port. This blocks.
    fn prepare(&self, plan: &Plan, environment: &Environment, make: Make<M>) -> Result<Prepared<M>, StartError> {
        let tls = self.tls.as_ref().map(|tls| tls.read()).transpose()?;
        let opened = storage::open(plan, environment, make)?;
        let machines = Machines(Arc::clone(&opened.common));
        let Opened { engine, common, .. } = &opened;
        let groups = common.replicas.all();
        let logged = groups.iter().filter_map(|it| engine.membership(it.id)).flat_map(|it| it.members()).collect_set();
        let disk = Arc::clone(&common.states.disk);
        let addresses = Addresses::open(self.peers.clone(), logged, disk, environment.dir.join("addresses"));
        let listener = self.listen.as_deref().map(bind).transpose()?;
        let address = listener.as_ref().and_then(|listener| listener.local_addr().ok());
        if let Some(address) = address.filter(|address| tls.is_none() && !address.ip().is_loopback()) {
            tracing::warn!(%address, "listening without TLS: anyone who can reach this address can act as a member");
        }
        Ok(Prepared { machines, opened, port: Port { listener, tls, addresses } })
    }

    fn real_environment(&self) -> Result<Environment, StartError> {
        let runtime = Handle::try_current()
            .map_err(|_| StartError::Settings("a node must be started in a tokio runtime".to_owned()))?;
        self.environment(|threads| Arc::new(Threads::new(runtime.clone(), threads)))
    }

    /// Reports what this stopped node's data contains for each group, and therefore what may be lost if you
    /// [force a new cluster](Builder::force_new_cluster) from it. If several nodes survive, choose the one with the
    /// highest [`Holding::last`]. This reads the data in the same way as a normal startup, but contacts no other node.
    ///
    /// # Errors
    /// Same as [`Builder::start`]. Also fails if the directory contains no data.
    pub async fn inspect(
        self,
        machine: impl Fn(GroupId) -> M + Send + Sync + 'static,
    ) -> Result<Vec<Holding>, StartError> {
        self.inspect_with(move |place| Ok(machine(place.group()))).await
    }

    /// Like [`Builder::inspect`], but takes the same function as [`Builder::open`].
    ///
    /// # Errors
    /// Same as `inspect`.
    pub async fn inspect_with(
        self,
        machine: impl Fn(&Place<'_>) -> Result<M, Failure> + Send + Sync + 'static,
    ) -> Result<Vec<Holding>, StartError> {
        let plan = self.plan()?;
        let inspect = move |environment: &Environment| storage::inspect(plan, environment, Box::new(machine));
        on_thread(self.member, self.real_environment()?, inspect).await
    }

    /// Connects the node with the other members in the way that was chosen. Also returns the sockets, if it has some.
    fn connect(
        &self,
        context: &Arc<NodeContext<M>>,
        port: Port,
        address: Option<SocketAddr>,
    ) -> std::io::Result<(Sender, Option<Sockets>)> {
        let (inbox, is_in_memory) = (Arc::clone(&context.inbox), self.network.is_some());
        let deliver: Deliver = Arc::new(move |news| {
            match is_in_memory && is_light(&news) {
                true => inbox.post_and_turn(Event::Received(news)),
                false => inbox.post(Event::Received(news)),
            };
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
        let listeners: Vec<_> = listener.map(|socket| Listener { socket, tls: tls.clone() }).into_iter().collect();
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
        Ok(Sockets { tasks, transport, tls })
    }
}

/// Runs work that reads files or looks up a name, and so must not block a thread that runs tasks. It has a thread of its own,
/// because what others free of a thread's memory is often not used again while that thread idles in a pool.
async fn on_thread<T: Send + 'static>(
    member: NodeId,
    environment: Environment,
    work: impl FnOnce(&Environment) -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    let (sender, done) = oneshot::channel();
    let runtime = Handle::current();
    let cancel = environment.stopping.on_drop();
    let run = move || {
        let _runtime = runtime.enter(); // for state machines that wait for futures
        let _transition = environment.has_real_files.then(|| Transition::begin_after_others(&environment.dir));
        if !sender.is_closed() {
            // If the caller goes away meanwhile, this drops the result, which unlocks the directory.
            drop(sender.send(work(&environment)));
        }
    };
    std::thread::Builder::new().name("kontiki-open".to_owned()).spawn(run).map_err(io("start a thread for", member))?;
    let result = done.await;
    cancel.disarm();
    result.map_err(|_| StartError::Storage("cannot open the node's data: a thread panicked".to_owned()))?
}

fn bind(address: &str) -> Result<TcpListener, StartError> {
    TcpListener::bind(address).map_err(|source| StartError::Listen { address: address.to_owned(), source })
}
