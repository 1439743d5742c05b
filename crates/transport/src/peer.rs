//! One peer: the sending side of both classes, the connections accepted from it, and whether its process seems alive.
//!
//! The rules. One lock covers all of them, so everything that is delivered about a peer has one order:
//!
//! - A peer has one boot number at a time, which changes when its process restarts. When a new one appears, on a dialed
//!   or an accepted connection, all connections to the former process are closed.
//! - Of each class only the accepted connection that was dialed last is current. Only its frames are delivered.
//! - A peer is suspected once per outage. A new boot number ends the outage, and so does a new connection for consensus
//!   traffic. One for snapshots does not, because its handshake may have been running when the peer died.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kontiki_raft::NodeId;
use kontiki_sync::Mutex;
use kontiki_tls::PlainSocket;
use tokio::sync::{Notify, oneshot};
use tokio::task::{AbortHandle, JoinHandle};

use crate::codec::batch::runs;
use crate::frame::{Class, Frame};
use crate::handshake::Hello;
use crate::link::{Link, Writer};
use crate::listener::Origin;
use crate::offers::{Offers, Route};
use crate::options::Options;
use crate::received::Received;
use crate::report::{Reporter, WarnLimit};
use crate::statistics::{Counters, PeerStatistics};
use crate::stream::Stream;

#[cfg(test)]
mod tests;

/// One peer.
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    pub(crate) counters: Counters,
    /// Limits the warnings about dialing it.
    pub(crate) warnings: WarnLimit,
    pub(crate) offers: Offers,
    /// Signals that a dialed connection has opened, or an accepted one has ended.
    changed: Notify,
    links: [Link; 2],
    addresses: Mutex<Vec<String>>,
    /// The addresses that the peer itself has sent.
    told: Mutex<Vec<String>>,
    state: Mutex<State>,
    reporter: Arc<Reporter>,
}

#[derive(Default)]
struct State {
    /// The boot number of the peer's process.
    boot: Option<u64>,
    /// That process seems dead, and this was reported.
    suspected: bool,
    accepted: [Option<Accepted>; 2],
    /// Numbers the accepted connections.
    accepted_count: u64,
    /// The tasks that dial the peer. Empty after it was removed.
    dialers: Vec<Task>,
    closed: bool,
}

/// The current accepted connection of a class.
struct Accepted {
    number: u64,
    boot: u64,
    sequence: u64,
    route: Route,
    /// When bytes last arrived.
    last_read: Instant,
    _task: Task,
}

/// Aborts a task when this is dropped.
pub(crate) struct Task(AbortHandle);

impl Task {
    pub(crate) fn new(handle: &JoinHandle<()>) -> Task {
        Task(handle.abort_handle())
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Peer {
    pub(crate) fn new(id: NodeId, addresses: Vec<String>, options: &Options, reporter: Arc<Reporter>) -> Peer {
        Peer {
            id,
            counters: Counters::default(),
            warnings: WarnLimit::default(),
            offers: Offers::default(),
            changed: Notify::new(),
            links: Class::ALL.map(|class| Link::new(class, options.queue_bytes_max(class))),
            addresses: Mutex::new(addresses),
            told: Mutex::default(),
            state: Mutex::default(),
            reporter,
        }
    }

    pub(crate) fn link(&self, class: Class) -> &Link {
        &self.links[class.slot()]
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        let mut addresses = self.addresses.lock().clone();
        let told = self.told.lock().clone();
        addresses.extend(told.into_iter().filter(|address| !addresses.contains(address)).collect::<Vec<_>>());
        addresses
    }

    /// True if a connection that the peer dialed is open.
    pub(crate) fn is_heard(&self) -> bool {
        self.state.lock().accepted.iter().any(Option::is_some)
    }

    /// True if the peer's process with this boot number has a consensus connection to this member.
    pub(crate) fn is_connected_as(&self, boot: u64) -> bool {
        self.state.lock().accepted[Class::Consensus.slot()].as_ref().is_some_and(|accepted| accepted.boot == boot)
    }

    /// True if this member reaches the peer, but lacks a direct connection from it. A connection that has been silent
    /// for `silence_max` does not count: a firewall that drops packets also drops the one that closes the connection.
    pub(crate) fn cannot_connect_back(&self, silence_max: Duration) -> bool {
        let works = |accepted: &Accepted| accepted.route == Route::Direct && accepted.last_read.elapsed() < silence_max;
        let connects_back = self.state.lock().accepted.iter().all(|accepted| accepted.as_ref().is_some_and(works));
        !connects_back && self.link(Class::Consensus).is_connected()
    }

    /// Returns when [`Peer::cannot_connect_back`] may have become true.
    pub(crate) async fn connections_changed(&self) {
        self.changed.notified().await;
    }

    /// The peer has offered a socket.
    pub(crate) fn offered(&self, socket: PlainSocket) {
        let is_first = !self.offers.are_active();
        self.offers.put(socket);
        // Every dial causes another offer, so later offers must not shorten the pause after a failed dial.
        if is_first {
            self.links.iter().for_each(Link::redial_now);
        }
    }

    /// The source of sockets for dialing the peer by this route. `None` if this member opens them.
    pub(crate) fn sockets_for(&self, route: Route) -> Option<&Offers> {
        (route == Route::Reverse).then_some(&self.offers)
    }

    /// True if the layer above knows the peer at this address. An address that only the peer itself has sent does not
    /// count.
    pub(crate) fn is_known_at(&self, address: &str) -> bool {
        self.addresses.lock().iter().any(|known| known == address)
    }

    /// Sets the addresses that the peer itself has sent. They are tried after those from the layer above, which may be
    /// older or newer.
    pub(crate) fn tells(&self, addresses: &[String]) {
        addresses.clone_into(&mut self.told.lock());
    }

    /// The peer has answered at an address that was not known. That counts until it sends its addresses itself.
    pub(crate) fn found_at(&self, address: String) {
        self.told.lock().insert(0, address);
        self.links.iter().for_each(Link::redial_now);
    }

    /// The addresses that the peer has sent on a connection that is still open.
    pub(crate) fn told(&self) -> Vec<String> {
        if self.is_heard() { self.told.lock().clone() } else { Vec::new() }
    }

    /// The new addresses are used from the next dial on.
    pub(crate) fn set_addresses(&self, addresses: Vec<String>) {
        *self.addresses.lock() = addresses;
    }

    /// Stores the tasks that dial the peer, until it is removed.
    pub(crate) fn keep(&self, dialers: Vec<Task>) {
        self.state.lock().dialers = dialers;
    }

    /// Sends frames on the connections of their classes.
    pub(crate) fn send(&self, frames: &[Frame]) {
        for class in Class::ALL {
            if frames.iter().any(|frame| frame.class() == class) {
                self.link(class).send(frames.iter().filter(|frame| frame.class() == class), &self.counters);
            }
        }
    }

    /// The same, with small frames in batches.
    pub(crate) fn send_batched(&self, frames: &[Frame], writer: Writer) {
        for class in Class::ALL {
            if frames.iter().any(|frame| frame.class() == class) {
                self.link(class).send_runs(runs(frames).filter(|run| run[0].class() == class), writer, &self.counters);
            }
        }
    }

    /// A dialed connection is open. Returns none if the peer was removed in the meantime.
    pub(crate) fn dialed(&self, class: Class, stream: Arc<Stream>, boot: u64) -> Option<oneshot::Receiver<()>> {
        let mut state = self.state.lock();
        if state.closed {
            return None;
        }
        self.meet(&mut state, boot, class);
        let ended = self.link(class).attach(stream, boot);
        if class == Class::Consensus {
            self.warnings.reset();
            self.changed.notify_one();
            self.reporter.deliver(vec![Received::Connected(self.id)]);
        }
        Some(ended)
    }

    /// Accepts a connection from the peer. `receive` gets its number and starts the task that reads it.
    ///
    /// # Errors
    ///
    /// The text of a refusal.
    pub(crate) fn accept(
        &self,
        hello: &Hello,
        address: Origin,
        route: Route,
        receive: impl FnOnce(u64) -> Task,
    ) -> Result<(), String> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(format!("unknown peer: the peer at {address} has been removed from the cluster"));
        }
        let boot = hello.identity.boot;
        let newer = state.accepted[hello.class.slot()]
            .as_ref()
            .is_some_and(|current| current.boot == boot && current.sequence > hello.sequence);
        if newer {
            return Err("outdated connection: the same peer process has already opened a newer connection".to_owned());
        }
        self.meet(&mut state, boot, hello.class);
        state.accepted_count += 1;
        let number = state.accepted_count;
        state.accepted[hello.class.slot()] = Some(Accepted {
            number,
            boot,
            sequence: hello.sequence,
            route,
            last_read: Instant::now(),
            _task: receive(number),
        });
        for link in &self.links {
            link.redial_now();
        }
        Ok(())
    }

    /// Delivers frames from an accepted connection. Returns false, and delivers nothing, if the connection is no longer
    /// current.
    pub(crate) fn deliver(&self, class: Class, number: u64, batch: Vec<Received>) -> bool {
        let mut state = self.state.lock();
        let counts = state.is_current(class, number);
        if counts && let Some(accepted) = &mut state.accepted[class.slot()] {
            accepted.last_read = Instant::now();
        }
        if counts && !batch.is_empty() {
            self.counters.frames_received.add(batch.len() as u64);
            self.reporter.deliver(batch);
        }
        counts
    }

    /// An accepted connection has ended. `lost` is true if the other side ended it.
    pub(crate) fn accepted_ended(&self, class: Class, number: u64, lost: bool) {
        let mut state = self.state.lock();
        if !state.is_current(class, number) {
            return;
        }
        let ended = state.accepted[class.slot()].take();
        self.changed.notify_one();
        if class == Class::Consensus {
            self.offers.clear();
        }
        if let Some(ended) = ended.filter(|_| lost && class == Class::Consensus) {
            self.suspect(&mut state, Some(ended.boot));
        }
    }

    /// A dialed connection has ended. `lost` is true if the other side ended it.
    pub(crate) fn dialed_ended(&self, class: Class, boot: u64, lost: bool) {
        let mut state = self.state.lock();
        self.link(class).detach();
        self.counters.disconnects.add(1);
        if lost && class == Class::Consensus {
            self.suspect(&mut state, Some(boot));
        }
    }

    /// No address of the peer accepts connections. If the peer still has a connection to this member, it is alive
    /// nevertheless.
    pub(crate) fn dial_refused(&self) {
        let mut state = self.state.lock();
        if state.accepted[Class::Consensus.slot()].is_none() {
            self.suspect(&mut state, None);
        }
    }

    /// Closes all connections and ends all tasks. Nothing more is delivered from or about the peer.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        state.dialers.clear();
        self.offers.clear();
        state.accepted = [None, None];
        for link in &self.links {
            link.detach();
        }
    }

    pub(crate) fn statistics(&self) -> PeerStatistics {
        let counters = &self.counters;
        PeerStatistics {
            connected: self.link(Class::Consensus).is_connected(),
            connected_for: self.link(Class::Consensus).connected_for(),
            accepted: self.state.lock().accepted[Class::Consensus.slot()].is_some(),
            frames_sent: counters.frames_sent.get(),
            bytes_sent: counters.bytes_sent.get(),
            frames_dropped: counters.frames_dropped.get(),
            bytes_pending: self.links.iter().map(Link::bytes_pending).sum(),
            frames_received: counters.frames_received.get(),
            bytes_received: counters.bytes_received.get(),
            disconnects: counters.disconnects.get(),
            rtt_us: Some(counters.rtt_us.get()).filter(|rtt_us| *rtt_us > 0),
            rtt_counts: std::array::from_fn(|bucket| counters.rtt_counts[bucket].get()),
            rtt_sum_us: counters.rtt_sum_us.get(),
        }
    }

    /// The peer's process with this boot number has opened a connection.
    fn meet(&self, state: &mut State, boot: u64, class: Class) {
        let reborn = state.boot != Some(boot);
        if reborn && state.boot.is_some() {
            // The former process died unnoticed, for example during a network failure. If it was the leader, it is no
            // longer.
            self.suspect(state, None);
            self.offers.clear();
            for accepted in &mut state.accepted {
                if accepted.as_ref().is_some_and(|accepted| accepted.boot != boot) {
                    *accepted = None;
                }
            }
            for link in &self.links {
                link.detach_unless(boot);
            }
        }
        state.boot = Some(boot);
        if reborn || class == Class::Consensus {
            state.suspected = false;
        }
    }

    /// Reports that the peer's process seems dead. `boot` is its boot number; none means the current one.
    fn suspect(&self, state: &mut State, boot: Option<u64>) {
        let outdated = boot.is_some() && boot != state.boot;
        if !outdated && !state.suspected && !state.closed {
            state.suspected = true;
            self.reporter.deliver(vec![Received::Suspect(self.id)]);
        }
    }
}

impl State {
    fn is_current(&self, class: Class, number: u64) -> bool {
        self.accepted[class.slot()].as_ref().is_some_and(|accepted| accepted.number == number)
    }
}
