//! What a node and the handles of its groups share: everything that a call needs.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use kontiki_engine::{Event, Inbox, Orders};
use kontiki_world::{Clock, before};
use tokio::sync::watch;

use crate::adapter::Adapter;
use crate::adapter::common::Common;
use crate::addresses::Introductions;
use crate::error::Error;
use crate::machine::StateMachine;
use crate::settings::Settings;

/// What a node and the handles of its groups share.
pub struct NodeContext<M: StateMachine> {
    pub common: Arc<Common<M>>,
    pub orders: Orders<Adapter<M>>,
    pub inbox: Arc<Inbox<Adapter<M>>>,
    pub clock: Arc<dyn Clock>,
    pub settings: Settings,
    /// Why the node has stopped by itself.
    pub failure: watch::Sender<Option<String>>,
    pub stopped: AtomicBool,
    /// Set if the node has connections of its own.
    pub introductions: OnceLock<Introductions>,
}

impl<M: StateMachine> NodeContext<M> {
    pub fn new(
        common: Arc<Common<M>>,
        orders: Orders<Adapter<M>>,
        clock: Arc<dyn Clock>,
        settings: Settings,
    ) -> NodeContext<M> {
        let (failure, stopped) = (watch::Sender::new(None), AtomicBool::new(false));
        NodeContext {
            common,
            orders,
            inbox: Arc::default(),
            clock,
            settings,
            failure,
            stopped,
            introductions: OnceLock::new(),
        }
    }

    /// Sends a request of `bytes` bytes, and waits for its result. `send` gets the token of the caller.
    pub async fn call(&self, bytes: usize, send: impl FnOnce(u64) -> Result<(), Error>) -> Result<Bytes, Error> {
        let deadline = self.deadline();
        // The caller waits before it sends, because the result can come before `send` returns.
        let mut expected = self.common.proposals.expect(bytes)?;
        send(expected.token())?;
        self.until(deadline, expected.result()).await.flatten().unwrap_or(Err(Error::Unknown))
    }

    /// Gives an event to the engine.
    pub fn post(&self, event: Event<Adapter<M>>) -> Result<(), Error> {
        let taken =
            if self.common.proposals.is_busy() { self.inbox.post(event) } else { self.inbox.post_and_turn(event) };
        if taken { Ok(()) } else { Err(Error::Stopped) }
    }

    /// When a call that begins now must end.
    pub fn deadline(&self) -> Duration {
        self.clock.now() + self.settings.request_timeout
    }

    /// Waits for a future, but not longer than until `deadline`.
    pub async fn until<F: Future>(&self, deadline: Duration, future: F) -> Option<F::Output> {
        before(&*self.clock, deadline, future).await
    }

    /// True if the engine has stopped, or should stop.
    pub fn has_stopped(&self) -> bool {
        self.stopped.load(Relaxed)
    }

    /// Stops the engine and ends all calls.
    pub fn stop(&self) {
        self.stopped.store(true, Relaxed);
        // The inbox closes first. A read is added before it is posted, so either its post fails, or it is dropped below.
        self.inbox.close();
        self.common.proposals.stop();
        self.common.changes.stop();
        for replica in self.common.replicas.all() {
            drop(replica.reads.take());
        }
    }

    /// The engine has stopped by itself.
    pub fn fail(&self, reason: String) {
        tracing::error!(reason, "the node has stopped");
        self.failure.send_replace(Some(reason));
        self.stop();
    }
}

/// Belongs to the engine, and is dropped with it. If nobody has stopped the node by then, a thread has panicked, and
/// this reports it.
pub struct Life<M: StateMachine>(pub Arc<NodeContext<M>>);

impl<M: StateMachine> Drop for Life<M> {
    fn drop(&mut self) {
        if !self.0.has_stopped() {
            self.0.fail("a thread has panicked, perhaps in the state machine".to_owned());
        }
    }
}
