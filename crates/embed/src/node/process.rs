//! The threads, sockets and files of a running node, and how they are released in bounded time.
//!
//! Releasing them waits for the application's code, which may never return, or may itself wait for the thread that stops
//! the node. So a separate thread does it, and callers wait for that thread only up to a timeout.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use kontiki_engine::{Runtime, Timings};
use kontiki_sync::Mutex;
use kontiki_transport::Transport;
use kontiki_world::{DirectoryLock, DirectoryWatch};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::adapter::Adapter;
use crate::adapter::common::Common;
use crate::batch::BatchMachine;
use crate::context::NodeContext;
use crate::error::ShutdownTimeout;
use crate::node::lifecycle::Unanswered;
use crate::node::transition::Transition;
use crate::workers::is_worker;

/// How often to look whether the last calls have ended.
const LOOK_AGAIN: Duration = Duration::from_millis(10);
/// How long a drop may block the only thread of a runtime, for which a state machine may be waiting.
const SINGLE_THREAD_WAIT_MAX: Duration = Duration::from_secs(1);

/// What all clones of a node share. Dropping it stops the node.
pub struct Process<M: BatchMachine> {
    pub context: Arc<NodeContext<M>>,
    pub address: Option<SocketAddr>,
    pub timings: Arc<Timings>,
    pub unanswered: Unanswered,
    /// `None` if the data is in memory.
    pub dir: Option<PathBuf>,
    pub runtime: Handle,
    /// `None` once the release has begun.
    pub running: Mutex<Option<Running<M>>>,
    /// Its sender is dropped when the release has ended.
    pub released: watch::Receiver<()>,
}

/// What ends with a node, in this order.
pub struct Running<M: BatchMachine> {
    pub sockets: Option<Sockets>,
    pub _threads: Runtime<Adapter<M>>,
    pub _machines: Machines<M>,
    pub files: DirectoryWatch,
    pub _lock: DirectoryLock,
    pub _released: watch::Sender<()>,
}

/// Ends the state machines when it is dropped. Handles may live longer, and must not keep their files open.
pub struct Machines<M>(pub Arc<Common<M>>);

impl<M> Drop for Machines<M> {
    fn drop(&mut self) {
        let common = &*self.0;
        common.machines.workers.stop();
        common.machines.readers.stop();
        common.machines.workers.join();
        common.divergences.save();
        // Only the views of a durable state machine use the data directory.
        if common.is_durable() {
            common.machines.readers.join();
        }
        common.replicas.close_task_queues();
    }
}

/// The node's own connections.
pub struct Sockets {
    pub tasks: JoinSet<()>,
    pub transport: Arc<Transport>,
    pub tls: Option<Arc<kontiki_tls::Acceptor>>,
}

impl Drop for Sockets {
    fn drop(&mut self) {
        self.transport.shutdown(); // an aborted task keeps it until the runtime gets to that task
    }
}

/// Stops the node even if its shutdown is cancelled.
struct ReleaseOnDrop<'a, M: BatchMachine>(&'a Process<M>);

impl<M: BatchMachine> Drop for ReleaseOnDrop<'_, M> {
    fn drop(&mut self) {
        self.0.begin_release();
    }
}

impl<M: BatchMachine> Process<M> {
    pub async fn shutdown(&self) -> Result<(), ShutdownTimeout> {
        let release = ReleaseOnDrop(self);
        self.hand_over().await;
        let tasks = self.with_sockets(|sockets| std::mem::take(&mut sockets.tasks));
        drop(release);
        tasks.unwrap_or_default().shutdown().await;
        let timeout = self.context.common.machines.limits.shutdown_timeout;
        tokio::time::timeout(timeout, self.released.clone().changed()).await.map(drop).map_err(|_| ShutdownTimeout)
    }

    pub fn with_sockets<T>(&self, call: impl FnOnce(&mut Sockets) -> T) -> Option<T> {
        self.running.lock().as_mut()?.sockets.as_mut().map(call)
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

    /// Stops the node. The first call returns a channel that closes when everything is released.
    fn begin_release(&self) -> Option<mpsc::Receiver<()>> {
        let running = self.running.lock().take()?;
        let transition = self.dir.as_deref().map(Transition::begin);
        self.context.stop();
        let runtime = self.runtime.clone();
        let (done, released) = mpsc::channel();
        let release = move || {
            let _runtime = runtime.enter(); // for the destructors of state machines
            drop(running);
            drop(transition);
            drop(done);
        };
        // If no thread can be started, dropping the closure releases everything here.
        _ = std::thread::Builder::new().name("kontiki-close".to_owned()).spawn(release);
        Some(released)
    }
}

impl<M: BatchMachine> Drop for Process<M> {
    fn drop(&mut self) {
        let Some(released) = self.begin_release() else { return };
        // One of the node's own jobs may drop its last handle, and the release waits for that job.
        if is_worker() {
            return;
        }
        let mut timeout = self.context.common.machines.limits.shutdown_timeout;
        if Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::CurrentThread) {
            timeout = timeout.min(SINGLE_THREAD_WAIT_MAX);
        }
        if released.recv_timeout(timeout) == Err(mpsc::RecvTimeoutError::Timeout) {
            tracing::warn!("{ShutdownTimeout}");
        }
    }
}
