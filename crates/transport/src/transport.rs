//! The main type of the crate: starts the tasks, sends frames to peers, and keeps the list of peers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::NodeId;
use kontiki_sync::{Mutex, RwLock};
use kontiki_tls::{Acceptor, Connector};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::accept;
use crate::connect::{Dialed, Dialer};
use crate::dial;
use crate::frame::{Class, Frame};
use crate::handshake::Hello;
use crate::level::releases_supporting;
use crate::link::Writer;
use crate::listener::{Address, Listener, Listening, Origin};
use crate::member_list::{AskError, AskFailure, Tell, ask_status_on};
use crate::offers::Route;
use crate::options::{Identity, Options};
use crate::peer::{Peer, Task};
use crate::report::{Deliver, Reporter, Tend, WarnLimit};
use crate::reverse;
use crate::screening::{Screening, Stranger};
use crate::search;
use crate::statistics::PeerStatistics;

#[cfg(test)]
mod tests;

/// Largest number of members that are accepted before the layer above knows them.
const GUESTS_MAX: usize = 16;

/// The connections of one member to all its peers. They end with [`Transport::shutdown`], or when this is dropped.
pub struct Transport {
    shared: Arc<TransportState>,
    acceptors: Mutex<Vec<Task>>,
    searches: Mutex<BTreeMap<String, Task>>,
}

/// What the tasks of a transport share.
pub(crate) struct TransportState {
    pub(crate) identity: Identity,
    pub(crate) options: Options,
    /// Opens TLS connections.
    pub(crate) connector: Option<Arc<Connector>>,
    /// The TLS settings of each listener.
    pub(crate) listener_tls: Vec<Option<Arc<Acceptor>>>,
    pub(crate) reporter: Arc<Reporter>,
    /// Limits the warnings about refused connections.
    pub(crate) warnings: WarnLimit,
    runtime: Handle,
    peers: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
    /// Members of this cluster that the layer above does not know yet, because its log may lack the entry that adds
    /// them. They connected by themselves and sent their addresses.
    guests: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
    /// Addresses of this member, which are sent with every dial.
    own_addresses: RwLock<Vec<String>>,
    /// The local address for connections to peers. Without one the system chooses.
    local_address: RwLock<Option<IpAddr>>,
    /// Removed members. They are told so when they connect.
    removed: RwLock<BTreeSet<NodeId>>,
    /// Provides the answer to requests for the list of members.
    tell: RwLock<Option<Tell>>,
    /// Provides what follows that answer.
    status: RwLock<Option<Tell>>,
    screening: RwLock<Option<Arc<dyn Screening>>>,
    /// Returns the feature level that a process must support to be told the members.
    required_level: OnceLock<Box<dyn Fn() -> u32 + Send + Sync>>,
    /// The last stranger that has dialed.
    pub(crate) strangers: watch::Sender<Option<Stranger>>,
    dials: AtomicU64,
    started: Instant,
}

impl Transport {
    /// Starts to listen and to dial. `peers` contains every other member with its addresses, each `host:port` or a URL
    /// with `http`, `https`, `unix` or `unixs`. An entry for this member itself is ignored. Without a connector, peers
    /// with `https` or `unixs` cannot be reached. Must be called within a tokio runtime, whose threads do the work.
    ///
    /// # Errors
    ///
    /// If there is no runtime, or if a listener cannot be used.
    pub fn start(
        identity: Identity,
        listeners: Vec<Listener>,
        peers: Vec<(NodeId, Vec<String>)>,
        connector: Option<Arc<Connector>>,
        deliver: Deliver,
        options: Options,
    ) -> io::Result<Transport> {
        let runtime = Handle::try_current().map_err(io::Error::other)?;
        let listeners =
            listeners.into_iter().map(take_over).collect::<io::Result<Vec<(Listening, Option<Arc<Acceptor>>)>>>()?;
        let shared = Arc::new(TransportState {
            identity,
            options,
            connector,
            listener_tls: listeners.iter().map(|(_, tls)| tls.clone()).collect(),
            reporter: Arc::new(Reporter::new(deliver)),
            warnings: WarnLimit::default(),
            runtime,
            peers: RwLock::default(),
            guests: RwLock::default(),
            own_addresses: RwLock::default(),
            local_address: RwLock::default(),
            removed: RwLock::default(),
            tell: RwLock::default(),
            status: RwLock::default(),
            screening: RwLock::default(),
            required_level: OnceLock::new(),
            strangers: watch::Sender::default(),
            dials: AtomicU64::new(0),
            started: Instant::now(),
        });
        let transport = Transport { shared, acceptors: Mutex::default(), searches: Mutex::default() };
        // The members must be known before the first connection is refused because its member is unknown.
        transport.set_peers(peers);
        let accept = |(listener, tls)| {
            Task::new(&transport.shared.runtime.spawn(accept::accept(transport.shared.clone(), listener, tls)))
        };
        let acceptors = listeners.into_iter().map(accept).collect();
        *transport.acceptors.lock() = acceptors;
        Ok(transport)
    }

    /// Sends frames to a peer, in order within each class. Never blocks, and can be called on any thread. Frames are
    /// dropped and counted if there is no connection or the queue is full. Frames to an unknown peer are dropped
    /// without being counted.
    pub fn send(&self, to: NodeId, frames: Vec<Frame>) {
        if let Some(peer) = self.shared.peer(to) {
            peer.send(&frames);
        }
    }

    /// Like [`Transport::send`], but small frames that follow each other become one, such as the votes of a thousand groups.
    /// The receiver delivers them as if they had come one by one. Members of version 0.1.0 cannot read this.
    pub fn send_batched(&self, to: NodeId, frames: &[Frame]) {
        if let Some(peer) = self.shared.peer(to) {
            peer.send_batched(frames, Writer::Sender);
        }
    }

    /// Like [`Transport::send_batched`], but the caller never writes to the socket itself. That costs a switch of threads, and
    /// takes the system call out of the turn of a busy engine.
    pub fn queue_batched(&self, to: NodeId, frames: &[Frame]) {
        if let Some(peer) = self.shared.peer(to) {
            peer.send_batched(frames, Writer::Task);
        }
    }

    /// Refuses the list of members to a process that does not support the feature level that `level` returns, so that it
    /// cannot join. Only the first call has an effect.
    pub fn require_level(&self, level: impl Fn() -> u32 + Send + Sync + 'static) {
        self.shared.required_level.get_or_init(|| Box::new(level));
    }

    /// Replaces the set of peers. The connections of removed peers are closed. New addresses of the others are used
    /// from the next dial on.
    pub fn set_peers(&self, peers: Vec<(NodeId, Vec<String>)>) {
        let mut guests = self.shared.guests.write();
        let mut former = self.shared.peers.write();
        let mut current = BTreeMap::new();
        for (id, addresses) in peers {
            if id == self.shared.identity.member_id {
                continue;
            }
            let peer = match former.remove(&id).or_else(|| guests.remove(&id)) {
                Some(peer) => {
                    peer.set_addresses(addresses);
                    peer
                }
                None => self.shared.start_peer(id, addresses),
            };
            current.insert(id, peer);
        }
        let removed = std::mem::replace(&mut *former, current);
        drop((former, guests));
        for peer in removed.values() {
            peer.close();
        }
    }

    /// Sets the members that were removed for good. They are told so when they connect.
    pub fn set_removed(&self, removed: BTreeSet<NodeId>) {
        let mut guests = self.shared.guests.write();
        removed.iter().filter_map(|id| guests.remove(id)).for_each(|peer| peer.close());
        drop(guests);
        *self.shared.removed.write() = removed;
    }

    /// Sets this member's addresses, `host:port` each. They are sent with every dial, so that a peer that does not know
    /// this member yet can answer.
    pub fn set_own_addresses(&self, addresses: Vec<String>) {
        *self.shared.own_addresses.write() = addresses;
    }

    /// Names an address at which some peer may be by now. While a peer cannot be reached, this member asks who is there.
    pub fn search_at(&self, address: String) {
        let start = |address: &String| {
            let (shared, address) = (Arc::clone(&self.shared), address.clone());
            Task::new(&self.shared.runtime.spawn(async move {
                let dialer = Dialer::new(shared.connector.as_deref(), shared.local_address());
                search::search(&address, shared.identity.cluster_id, dialer, || shared.all_peers()).await;
            }))
        };
        self.searches.lock().entry(address).or_insert_with_key(start);
    }

    /// The addresses that connected members have sent, also those that are not among the peers.
    #[must_use]
    pub fn told_addresses(&self) -> Vec<(NodeId, String)> {
        let mut all = self.shared.all_peers();
        all.extend(self.shared.guests.read().values().cloned());
        all.iter().flat_map(|peer| peer.told().into_iter().map(|address| (peer.id, address))).collect()
    }

    /// Sets the local address for new connections to peers. Without one the system chooses.
    pub fn dial_from(&self, local_address: Option<IpAddr>) {
        *self.shared.local_address.write() = local_address;
    }

    /// Sets the answer to requests for the list of members.
    pub fn answer_with(&self, tell: Tell) {
        *self.shared.tell.write() = Some(tell);
    }

    /// Sets what peers get from [`Transport::ask_status`]. This is for Kontiki's own crates, and may change.
    #[doc(hidden)]
    pub fn offer_status(&self, tell: Option<Tell>) {
        *self.shared.status.write() = tell;
    }

    /// Asks a peer for its status, at all its addresses at once. `None` if it offers none. This is for Kontiki's own crates, and may
    /// change.
    ///
    /// # Errors
    /// If it does not answer in time.
    #[doc(hidden)]
    pub async fn ask_status(&self, id: NodeId, time_limit: Duration) -> Result<Option<Bytes>, AskFailure> {
        let mut attempts = JoinSet::new();
        if let Some(peer) = self.shared.peer(id) {
            let reverse = peer.offers.are_active().then_some(Route::Reverse);
            for route in [Route::Direct].into_iter().chain(reverse) {
                for address in peer.addresses() {
                    let asking = ask_status_at(self.shared.clone(), peer.clone(), route, address, time_limit);
                    attempts.spawn(timeout(time_limit, asking));
                }
            }
        }
        let mut error = AskError::Timeout(time_limit).into();
        while let Some(attempt) = attempts.join_next().await {
            match attempt {
                Ok(Ok(Ok(status))) => return Ok(status),
                Ok(Ok(Err(reason))) => error = reason,
                Ok(Err(_)) | Err(_) => {}
            }
        }
        Err(error)
    }

    /// True if connections to peers may use TLS. This is for Kontiki's own crates, and may change.
    #[doc(hidden)]
    #[must_use]
    pub fn has_tls(&self) -> bool {
        self.shared.connector.is_some()
    }

    /// Sets what looks at new connections. To see all dials, set it before any peer has an address.
    pub fn screen_with(&self, screening: Arc<dyn Screening>) {
        *self.shared.screening.write() = Some(screening);
    }

    /// Changes whenever a [`Stranger`] dials this member. It is refused, and tries again within some seconds.
    #[must_use]
    #[doc(alias = "foreign members")]
    pub fn strangers(&self) -> watch::Receiver<Option<Stranger>> {
        self.shared.strangers.subscribe()
    }

    /// Sets what handles frames after they were delivered. Only the first call has an effect.
    pub fn tend_with(&self, tend: Tend) {
        self.shared.reporter.tend_with(tend);
    }

    /// The counters of each peer.
    #[must_use]
    pub fn statistics(&self) -> BTreeMap<NodeId, PeerStatistics> {
        let peers = self.shared.peers.read();
        peers.iter().map(|(id, peer)| (*id, peer.statistics())).collect()
    }

    /// Closes every connection and ends every task. Nothing is delivered afterwards, except a batch whose delivery has
    /// already begun. The ports are free when the runtime has ended the tasks.
    pub fn shutdown(&self) {
        self.shared.reporter.close();
        self.acceptors.lock().clear();
        self.searches.lock().clear();
        *self.shared.tell.write() = None;
        *self.shared.status.write() = None;
        self.set_peers(Vec::new());
        *self.shared.screening.write() = None;
        std::mem::take(&mut *self.shared.guests.write()).values().for_each(|peer| peer.close());
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        self.shutdown();
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport")
            .field("identity", &self.shared.identity)
            .field("peers", &self.statistics())
            .finish_non_exhaustive()
    }
}

impl TransportState {
    /// Why a process at `address` is refused if it supports feature levels only up to `supported`.
    pub(crate) fn level_objection(&self, supported: u32, address: Origin) -> Option<String> {
        let required = self.required_level.get()?();
        (supported < required).then(|| {
            format!(
                "the cluster is at feature level {required}, but the process at {address} runs a release that supports \
                 only level {supported}: upgrade that process to {}",
                releases_supporting(required)
            )
        })
    }

    pub(crate) fn peer(&self, id: NodeId) -> Option<Arc<Peer>> {
        let known = self.peers.read().get(&id).cloned();
        known.or_else(|| self.guests.read().get(&id).cloned())
    }

    pub(crate) fn all_peers(&self) -> Vec<Arc<Peer>> {
        self.peers.read().values().cloned().collect()
    }

    /// The peer that sent this hello. A member of this cluster that sends its addresses is accepted before the layer
    /// above knows it: members that this one does not know may have elected a leader, which must be able to reach this
    /// member and get answers.
    pub(crate) fn met(self: &Arc<TransportState>, hello: &Hello, addresses: &[String]) -> Option<Arc<Peer>> {
        let id = hello.identity.member_id;
        let peer = self.peer(id).or_else(|| {
            let ours = hello.identity.cluster_id == self.identity.cluster_id
                && hello.expected == self.identity.member_id
                && id != self.identity.member_id;
            if !ours || addresses.is_empty() || self.is_removed(id) || self.reporter.is_closed() {
                return None;
            }
            let mut guests = self.guests.write();
            if let Some(known) = self.peers.read().get(&id) {
                return Some(known.clone()); // added in the meantime
            }
            if guests.len() >= GUESTS_MAX && !guests.contains_key(&id) {
                // A member that connected and left again does not keep its place.
                let gone = guests.iter().find(|(_, guest)| !guest.is_heard()).map(|(gone, _)| *gone)?;
                guests.remove(&gone)?.close();
            }
            Some(guests.entry(id).or_insert_with(|| self.start_peer(id, Vec::new())).clone())
        });
        if let Some(peer) = &peer
            && hello.identity.cluster_id == self.identity.cluster_id
        {
            peer.tells(addresses);
        }
        peer
    }

    fn start_peer(self: &Arc<TransportState>, id: NodeId, addresses: Vec<String>) -> Arc<Peer> {
        let peer = Arc::new(Peer::new(id, addresses, &self.options, self.reporter.clone()));
        let dialer = |class| self.runtime.spawn(dial::keep_connected(self.clone(), peer.clone(), class));
        let mut tasks = Vec::from(Class::ALL.map(|class| Task::new(&dialer(class))));
        // A member without a listener is not meant to accept connections, and has no TLS settings for them.
        if !self.listener_tls.is_empty() {
            tasks.push(Task::new(&self.runtime.spawn(reverse::keep_offering(self.clone(), peer.clone()))));
        }
        peer.keep(tasks);
        peer
    }

    /// The addresses of this member.
    pub(crate) fn own_addresses(&self) -> Vec<String> {
        self.own_addresses.read().clone()
    }

    /// The local address for connections to peers.
    pub(crate) fn local_address(&self) -> Option<IpAddr> {
        *self.local_address.read()
    }

    pub(crate) fn is_removed(&self, id: NodeId) -> bool {
        self.removed.read().contains(&id)
    }

    /// The answer to a request for the list of members, if there is one yet.
    pub(crate) fn tell(&self) -> Option<Bytes> {
        let tell = self.tell.read().clone();
        tell.map(|tell| tell())
    }

    pub(crate) fn status(&self) -> Option<Bytes> {
        let tell = self.status.read().clone();
        tell.map(|tell| tell())
    }

    pub(crate) fn screening(&self) -> Option<Arc<dyn Screening>> {
        self.screening.read().clone()
    }

    /// The host names and IP addresses of all peers.
    pub(crate) fn hosts(&self) -> Vec<String> {
        let peers = self.peers.read();
        let addresses: Vec<String> = peers.values().flat_map(|peer| peer.addresses()).collect();
        let in_network = addresses.iter().map(|address| Address::of(address)).filter(|address| !address.is_path);
        in_network.map(|address| address.host().to_owned()).collect()
    }

    /// The number of the next dial.
    pub(crate) fn next_dial(&self) -> u64 {
        self.dials.fetch_add(1, Ordering::Relaxed)
    }

    /// Microseconds since the start, used as the stamp of a ping.
    pub(crate) fn uptime_us(&self) -> u64 {
        self.started.elapsed().as_micros() as u64
    }

    /// Warns the operator about a refused connection, but not too often.
    pub(crate) fn warn_inbound(&self, address: Origin, reason: &str) {
        if self.warnings.is_due() {
            tracing::warn!(%address, %reason, "rejected a connection to the peer port");
        }
    }
}

async fn ask_status_at(
    shared: Arc<TransportState>,
    peer: Arc<Peer>,
    route: Route,
    address: String,
    time_limit: Duration,
) -> Result<Option<Bytes>, AskFailure> {
    let dialer = Dialer::new(shared.connector.as_deref(), shared.local_address());
    let expected = (shared.identity.cluster_id, peer.id);
    match dialer.dial_through(peer.sockets_for(route), &address, time_limit).await.map_err(AskError::from)? {
        Dialed::Plain(stream) => ask_status_on(stream, expected).await,
        Dialed::Tls(stream) => ask_status_on(stream, expected).await,
    }
}

fn take_over(listener: Listener) -> io::Result<(Listening, Option<Arc<Acceptor>>)> {
    Ok((Listening::new(listener.socket)?, listener.tls))
}
