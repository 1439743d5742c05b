//! A running store, and how it starts and stops.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_engine::level::{LevelOptions, LevelPolicy, LevelRecord};
use kontiki_engine::{EngineError, Runtime, Workers};
use kontiki_raft::NodeId;
use kontiki_transport::{Frame, Transport, ask};
use kontiki_world::{Clock, RealClock, RealEntropy, entropy};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use super::directory::Directory;
use super::error::{NodeError, io};
use super::identity::Identity;
use super::options::{NodeOptions, PeerTls};
use super::peers::{PeerPort, Peers};
use super::{greeting, join, newcomer};
use crate::api::{Closure, StoreInfo, StoreState};
use crate::store::Opening;
use crate::thresholds::Thresholds;
use crate::{Machine, Opened, Setup, Store};

/// Time between two looks at something that is waited for.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// A running store: its threads, its connections to the other stores, and its locked data directory. It serves no
/// clients by itself; give [`Node::store`] to a server.
///
/// Stop it with [`Node::stop`]. Dropping it also stops it, but blocks the thread for a moment, and the other stores have
/// to elect new leaders. Nothing that was acknowledged is lost in either case.
pub struct Node {
    store: Store,
    ending: watch::Sender<Option<Ending>>,
    tasks: JoinSet<()>,
    /// `None` only during [`Node::stop`].
    parts: Option<(Runtime<Machine>, Arc<Transport>)>,
    /// It is last, so that its lock is released last.
    directory: Arc<Directory>,
}

/// Why a store has stopped by itself.
#[derive(Clone, Debug)]
enum Ending {
    Removed,
    Failed(String),
}

/// Keeps the first reason.
fn end(ending: &watch::Sender<Option<Ending>>, reason: Ending) {
    ending.send_modify(|first| *first = first.take().or(Some(reason)));
}

impl Node {
    /// Opens the data and starts the store. In a new directory it first founds a cluster, or joins one; for that it
    /// waits as long as it takes. Must be called in a tokio runtime. The future may be dropped at any time.
    ///
    /// # Errors
    /// If the directory, the cluster or the operating system do not allow it.
    pub async fn start(options: NodeOptions) -> Result<Node, NodeError> {
        Node::start_boxed(options).await
    }

    /// A future is compiled in the crate that makes a trait object of it. Without this, that would be the crate of each caller.
    #[inline(never)]
    fn start_boxed(options: NodeOptions) -> BoxFuture<'static, Result<Node, NodeError>> {
        Box::pin(Node::open_and_start(options))
    }

    async fn open_and_start(options: NodeOptions) -> Result<Node, NodeError> {
        let dir = options.dir.clone();
        let (directory, found) = on_thread(&options.dir, move || Directory::open(&dir)).await?;
        let directory = Arc::new(directory);
        let mut identity = match found {
            Some(identity) if identity.store.is_some() => identity,
            begun => newcomer::identify(&options, &directory, begun).await?,
        };
        let id = identity.store.expect("a store that has founded or joined has an ID");
        let founders =
            options.contacts.as_ref().filter(|_| identity.founder).map(|contacts| contacts.list().len() as u64);
        let how = Opening {
            accepts_older: options.accept_older_data,
            founders,
            thresholds: Thresholds::from_environment(),
            level: Some(level_options(&directory, &identity, options.hold_feature_level)),
        };
        let NodeOptions {
            dir,
            client_url,
            peer_listener,
            peer_url,
            peer_tls,
            settings,
            log,
            replaces,
            profile,
            read_bytes,
            ..
        } = options;
        let clock: Arc<dyn Clock> = Arc::new(RealClock::default());
        let state = StoreState::Serving;
        let setup = Setup {
            cluster: identity.cluster,
            store: StoreInfo { id, client_url, peer_url: peer_url.clone(), state, token: identity.token },
            founder: identity.founder,
            disk: directory.disk(),
            dir: dir.clone(),
            log,
            clock: Arc::clone(&clock),
            entropy: Arc::new(RealEntropy),
            settings,
        };
        let locked = Arc::clone(&directory);
        let opening = move || Ok((open(&locked, &mut identity, setup, how)?, identity));
        let (Opened { store, mut engine, inbox, tasks }, identity) = on_thread(&dir, opening).await?;
        store.watch_files(directory.watch()?);
        if let Some(tls) = peer_tls.clone() {
            store.watch_peer_certificates(move || [tls.acceptor.certificates(), tls.connector.certificates()].concat());
        }
        store.change_profile(|own| *own = profile);
        refuse_twin(&store, &peer_url, peer_tls.as_ref(), &dir).await?;
        store.start_pools(read_bytes).map_err(io("start the threads for the store in", &dir))?;

        let port = PeerPort { listener: peer_listener, url: peer_url, tls: peer_tls };
        let peers = Peers::connect(port, identity, store.clone(), &inbox)
            .map_err(io("open the peer port for the store in", &dir))?;
        store.watch_connections(&peers.transport);
        let (transport, sender) = (Arc::clone(&peers.transport), Arc::clone(&peers.transport));
        let ending = watch::channel(None).0;
        let (failure, removal) = (ending.clone(), ending.clone());
        let failed = move |error: EngineError| end(&failure, Ending::Failed(error.to_string()));
        let busy = store.clone();
        let send = move |to: NodeId, frames: Vec<Frame>| {
            if busy.is_busy() { sender.queue_batched(to, &frames) } else { sender.send_batched(to, &frames) }
        };
        engine.use_workers(Workers::for_this_machine());
        let threads = Runtime::start_with(engine, inbox, send, clock, Arc::default(), failed);
        let threads = threads.map_err(io("start the threads for the store in", &dir))?;
        let mut tasks: JoinSet<()> = tasks.into_iter().collect();
        if let Some(old) = replaces {
            tasks.spawn(join::remove_when_drained(store.clone(), old));
        }
        let following = peers.follow(Arc::clone(&directory));
        tasks.spawn(async move {
            following.await;
            end(&removal, Ending::Removed);
        });
        Ok(Node { store, ending, tasks, parts: Some((threads, transport)), directory })
    }

    /// Runs a task until the store stops.
    pub(super) fn spawn(&mut self, task: crate::Task) {
        self.tasks.spawn(task);
    }

    /// True if a start in this directory would found or join a cluster.
    #[must_use]
    pub fn is_new(dir: &Path) -> bool {
        Directory::is_new(dir)
    }

    /// The store, which takes all requests.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Names an address for peers at which another store may be by now. That is needed if all stores have moved at once.
    pub fn search_at(&self, peer_url: String) {
        if let Some((_, transport)) = &self.parts {
            transport.search_at(peer_url);
        }
    }

    /// Waits until placement has recorded this store with its present addresses, and answers. That needs a majority of its
    /// voters. Only then may another store change its address: otherwise each of the two could know only the other's old one.
    /// In a cluster that several stores found together, it also waits until the first range has its replicas.
    pub async fn until_ready(&self) {
        self.store.catch_up().await;
        while !self.store.is_recorded() || self.store.closure() == Some(Closure::Founding) {
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }

    /// Waits until the store cannot go on, and returns the reason: it was removed from its cluster, its disk has failed,
    /// or its data is damaged. The process should then end.
    pub async fn failed(&self) -> NodeError {
        let dir = self.directory.path().to_owned();
        tokio::select! {
            reason = first(self.store.failure()) => NodeError::Storage(reason),
            ending = first(self.ending.subscribe()) => match ending {
                Ending::Removed => NodeError::Removed { store: self.store.id(), dir },
                Ending::Failed(reason) => NodeError::Failed { dir, reason },
            },
        }
    }

    /// Hands over the ranges that this store leads, and stops it. When this returns, the data directory and the port for
    /// other stores can be used again.
    pub async fn stop(self) {
        if self.ending.borrow().is_none() {
            self.store.hand_over().await;
        }
        self.stop_after_hand_over().await;
    }

    /// The same for a caller that has already called [`Store::hand_over`], which takes long if no other store is running.
    pub async fn stop_after_hand_over(mut self) {
        if self.ending.borrow().is_none() {
            self.store.save().await;
        }
        self.store.stop();
        self.tasks.shutdown().await;
        let Some((threads, transport)) = self.parts.take() else { return };
        transport.shutdown();
        // Waiting for threads blocks.
        let store = self.store.clone();
        let join = move || {
            drop(threads);
            store.stop_pools();
        };
        if let Err(error) = tokio::task::spawn_blocking(join).await {
            tracing::error!(%error, "a store thread panicked");
        }
        // The identity may still be being written.
        while Arc::strong_count(&self.directory) > 1 {
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.store.stop();
        if let Some((_, transport)) = &self.parts {
            transport.shutdown();
        }
        self.store.stop_pools();
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.store.id())
            .field("dir", &self.directory.path())
            .finish_non_exhaustive()
    }
}

fn level_options(directory: &Arc<Directory>, identity: &Identity, is_held: bool) -> LevelOptions {
    // Weak, because a handle of the store may outlive the node, and must not keep the directory locked.
    let directory = Arc::downgrade(directory);
    let save = move |level: &LevelRecord| {
        directory.upgrade().ok_or_else(|| std::io::Error::other("the store has stopped"))?.save_level(level)
    };
    let policy = LevelPolicy { is_held, ..LevelPolicy::default() };
    LevelOptions::new(policy, identity.level.clone(), Box::new(save), entropy())
}

/// Refuses a copy of a data directory whose store still runs at the address that placement has recorded.
async fn refuse_twin(store: &Store, url: &str, tls: Option<&PeerTls>, dir: &Path) -> Result<(), NodeError> {
    let (id, cluster) = (store.id(), store.cluster());
    let recorded = store.stores().borrow().iter().find(|known| known.id == id).map(|known| known.peer_url.clone());
    let Some(former) = recorded.filter(|former| former != url) else { return Ok(()) };
    match ask(&former, tls.map(|tls| &*tls.connector), greeting::TIMEOUT).await {
        Ok(answer) if greeting::read(&answer, cluster, id).is_some() => Err(NodeError::AddressTaken(format!(
            "{} is a copy of the data directory of store {id} of cluster {cluster}, which is still running at \
             {former}. To move that store, stop it before you copy its data directory. To add a store, start it with \
             an empty data directory and --join",
            dir.display()
        ))),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Opens the data. The identity is saved before there is any, and again before the store sends its first message.
fn open(directory: &Directory, identity: &mut Identity, setup: Setup, how: Opening) -> Result<Opened, NodeError> {
    // Nobody else knows of a cluster that this start bootstraps, whereas a store that has joined must keep its ID.
    let bootstraps = identity.founder && Directory::is_new(directory.path());
    if !identity.has_data {
        directory.save(identity)?;
    }
    warn_of_long_pause(directory.path());
    let opened = Store::open_with(setup, how);
    if opened.is_err()
        && bootstraps
        && let Err(error) = directory.undo_bootstrap()
    {
        tracing::warn!(%error, "could not remove the files created by this failed startup");
    }
    let opened = opened.map_err(|error| NodeError::Storage(error.reason))?;
    if !identity.has_tables {
        (identity.has_data, identity.has_tables) = (true, true);
        directory.save(identity)?;
    }
    Ok(opened)
}

/// A clock that is wrong since the machine has started looks like a long time without running.
fn warn_of_long_pause(dir: &Path) {
    let modified = dir.join("state").metadata().and_then(|state| state.modified());
    let days = modified.ok().and_then(|modified| modified.elapsed().ok()).map_or(0, |pause| pause.as_secs() / 86_400);
    if days > 0 {
        tracing::warn!(
            days,
            "according to this machine's clock, the store has been down for at least a day. If the clock is wrong, \
             correct it and restart the store. In a single-store cluster, values whose TTL has expired according to \
             this clock are hidden immediately and deleted one hour after startup"
        );
    }
}

/// Runs work that reads files. It has a thread of its own, because what others free of a thread's memory is often not
/// used again while that thread idles in a pool.
async fn on_thread<T: Send + 'static>(
    dir: &Path,
    work: impl FnOnce() -> Result<T, NodeError> + Send + 'static,
) -> Result<T, NodeError> {
    let (sender, outcome) = oneshot::channel();
    let thread = std::thread::Builder::new().name("kontiki-open".to_owned());
    thread.spawn(move || drop(sender.send(work()))).map_err(io("start a thread for the store in", dir))?;
    let panicked =
        |_| NodeError::Failed { dir: dir.to_owned(), reason: "a panic occurred while opening the store".to_owned() };
    outcome.await.map_err(panicked)?
}

/// Waits until there is a value. Never returns if there will be none.
async fn first<T: Clone>(mut values: watch::Receiver<Option<T>>) -> T {
    let value = values.wait_for(Option::is_some).await.ok().and_then(|value| value.clone());
    match value {
        Some(value) => value,
        None => std::future::pending().await,
    }
}
