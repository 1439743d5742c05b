//! What a node and the handles of its groups share: everything that a call needs.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use kontiki_engine::{Event, Inbox, Orders};
use kontiki_raft::GroupId;
use kontiki_world::{Clock, before};
use tokio::sync::{oneshot, watch};

use crate::adapter::Adapter;
use crate::adapter::common::{Common, Signal};
use crate::addresses::Introductions;
use crate::batch::BatchMachine;
use crate::call_error::CallError;
use crate::entry::{self, Proposer, Request};
use crate::remote::{Answer, Change, endangers};
use crate::settings::Settings;
use crate::time::Timestamp;
use crate::timers::Role;

/// What a node and the handles of its groups share.
pub struct NodeContext<M: BatchMachine> {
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

impl<M: BatchMachine> NodeContext<M> {
    pub fn new(
        common: Arc<Common<M>>,
        orders: Orders<Adapter<M>>,
        clock: Arc<dyn Clock>,
        settings: Settings,
    ) -> Arc<NodeContext<M>> {
        let context = Arc::new(NodeContext {
            common,
            orders,
            inbox: Arc::default(),
            clock,
            settings,
            failure: watch::Sender::new(None),
            stopped: AtomicBool::new(false),
            introductions: OnceLock::new(),
        });
        let weak = Arc::downgrade(&context);
        let signals = move |group, signal| {
            if let Some(context) = weak.upgrade() {
                context.obey(group, signal);
            }
        };
        context.common.signals.get_or_init(|| Box::new(signals));
        let workers = Arc::clone(&context.common.machines.workers);
        context.inbox.after_each_turn(move || workers.end_turn());
        context
    }

    /// This is also called within a turn.
    fn obey(self: &Arc<Self>, group: GroupId, signal: Signal) {
        match signal {
            Signal::Wake => _ = self.inbox.post(Event::Read(group)),
            Signal::Change(id, Change::Remove(member)) => {
                let weak = Arc::downgrade(self);
                self.orders.followers(group, move |peers| {
                    let Some(context) = weak.upgrade() else { return };
                    let is_reachable = |id| peers.iter().any(|peer| peer.id == id && peer.active);
                    let members =
                        context.common.replicas.get(group).map(|replica| replica.configuration()).unwrap_or_default();
                    match endangers(&members, context.common.member, member, is_reachable) {
                        Some(answer) => context.common.remote_changes.end(id, answer),
                        None => context.begin_change(group, id, Change::Remove(member)),
                    }
                });
                self.inbox.post(Event::Received(Vec::new()));
            }
            Signal::Change(id, change) => self.begin_change(group, id, change),
            // The node may stop next. If the turn still takes place, the others need not wait for an election timeout.
            Signal::Halt => {
                self.orders.halt(group);
                self.inbox.post_and_turn(Event::Received(Vec::new()));
            }
            Signal::Stop(reason) => self.fail(reason),
        }
    }

    /// Begins a change for which a member has asked.
    fn begin_change(&self, group: GroupId, id: u64, change: Change) {
        self.inbox.post(match change.of_members() {
            Ok(change) => Event::ChangeMembership { group, id, changes: vec![change] },
            Err(to) => {
                self.common.remote_changes.end(id, Answer::Done);
                Event::Transfer(group, Some(to))
            }
        });
    }

    /// Proposes a tick to each group when its deadline passes. Returns when the node stops.
    pub async fn run_timers(self: Arc<Self>) {
        let Common { member, timers, replicas, proposals, .. } = &*self.common;
        let role_in = |group| {
            let status = replicas.get(group)?.status();
            let role = if status.leads { Role::Leader } else { Role::Follower };
            (status.leader.is_some() && !status.excluded).then_some(role)
        };
        while !self.has_stopped() {
            while let Some(group) = timers.next_due(self.settings.election_timeout, role_in) {
                let proposer = Proposer { member: *member, token: proposals.unused_token() };
                let payload = entry::encode(proposer, Request::Tick(Timestamp::default()));
                if !self.inbox.post(Event::Propose { group, payload }) {
                    return;
                }
            }
            timers.wait().await;
        }
    }

    /// Runs work that may block or runs the program's code, on the threads for state machines.
    pub async fn on_worker<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, CallError> {
        let (sender, result) = oneshot::channel();
        self.common.machines.workers.run(Box::new(move || drop(sender.send(work()))));
        result.await.map_err(|_| CallError::Stopped)
    }

    pub async fn pause(&self, time: Duration) {
        self.clock.sleep_until(self.clock.now() + time).await;
    }

    /// Sends a request of `bytes` bytes, and waits for its result. `send` gets the token of the caller.
    pub async fn call(
        &self,
        deadline: Duration,
        bytes: usize,
        send: impl FnOnce(u64) -> Result<(), CallError>,
    ) -> Result<Bytes, CallError> {
        // The caller waits before it sends, because the result can come before `send` returns.
        let mut expected = self.common.proposals.expect(bytes)?;
        send(expected.token())?;
        self.until(deadline, expected.result()).await.flatten().unwrap_or(Err(CallError::Unknown))
    }

    /// Gives an event to the engine.
    pub fn post(&self, event: Event<Adapter<M>>) -> Result<(), CallError> {
        let taken =
            if self.common.proposals.is_busy() { self.inbox.post(event) } else { self.inbox.post_and_turn(event) };
        if taken { Ok(()) } else { Err(CallError::Stopped) }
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
        // Only now, because the engine would take an interrupted checkpoint for a disk failure.
        self.common.machines.stopping.raise();
        self.common.proposals.stop();
        self.common.changes.stop();
        self.common.timers.changed.notify_one();
        for replica in self.common.replicas.all() {
            replica.end_waiting();
        }
        self.failure.send_modify(|_| ()); // wakes those who wait for any stop
    }

    /// The engine has stopped by itself.
    pub fn fail(&self, reason: String) {
        tracing::error!(reason, "the node has stopped");
        self.failure.send_modify(|first| _ = first.get_or_insert(reason));
        self.stop();
    }
}

/// Belongs to the engine, and is dropped with it. If nobody has stopped the node by then, a thread has panicked, and
/// this reports it.
pub struct PanicGuard<M: BatchMachine>(pub Arc<NodeContext<M>>);

impl<M: BatchMachine> Drop for PanicGuard<M> {
    fn drop(&mut self) {
        if !self.0.has_stopped() {
            self.0.fail("one of this node's threads panicked; see stderr for the panic message".to_owned());
        }
    }
}
