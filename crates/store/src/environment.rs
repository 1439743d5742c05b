//! What a member needs from its environment, which is the operating system in production and can be simulated in tests.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use kontiki_raft::NodeId;
use kontiki_tls::Connector;
use kontiki_transport::{Dialer, PeerStatistics, Transport};
use kontiki_world::{Clock, Disk, Entropy, RealClock, RealDisk, RealEntropy};

/// Work that would block its caller.
pub type Work = Box<dyn FnOnce() + Send>;

/// A member's environment: disk, clock, randomness, and a way to run slow work in the background.
#[derive(Clone)]
#[doc(alias = "environment")]
pub struct Surroundings {
    /// The disk with the data directory.
    pub disk: Arc<dyn Disk>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Random numbers, for IDs and tokens.
    pub entropy: Arc<dyn Entropy>,
    /// Runs work in the background. Nothing waits for the result.
    pub aside: Arc<dyn Fn(Work) + Send + Sync>,
    /// How many threads the machine can run at the same time.
    pub cores: usize,
}

impl std::fmt::Debug for Surroundings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Surroundings").finish_non_exhaustive()
    }
}

impl Surroundings {
    /// The environment that the operating system provides, within a tokio runtime.
    pub(crate) fn real() -> Surroundings {
        let blocking = tokio::runtime::Handle::current();
        Surroundings {
            disk: Arc::new(RealDisk),
            clock: Arc::new(RealClock::default()),
            entropy: Arc::new(RealEntropy),
            aside: Arc::new(move |work| drop(blocking.spawn_blocking(work))),
            cores: kontiki_world::cores(),
        }
    }
}

/// How to reach other members.
#[derive(Clone, Debug)]
pub(crate) struct Dialing {
    /// For connections with TLS.
    pub connector: Option<Arc<Connector>>,
    /// The local address for these connections. None if the system should choose one.
    pub local_address: Option<IpAddr>,
}

impl Dialing {
    /// Creates a dialer for a short exchange.
    pub(crate) fn dialer(&self) -> Dialer<'_> {
        Dialer::new(self.connector.as_deref(), self.local_address)
    }
}

/// The connections to the other members.
pub trait Peers: Send + Sync + std::fmt::Debug {
    /// Statistics for each member.
    fn statistics(&self) -> BTreeMap<NodeId, PeerStatistics>;

    /// Sets the other members with their addresses (`host:port`), and the former members. Must be called after every
    /// change.
    fn set_members(&self, others: Vec<(NodeId, Vec<String>)>, removed: BTreeSet<NodeId>);

    /// Closes all connections.
    fn shutdown(&self);

    /// The real connections, if these are real.
    #[doc(hidden)]
    fn transport(&self) -> Option<&Transport> {
        None
    }
}

impl Peers for Transport {
    fn statistics(&self) -> BTreeMap<NodeId, PeerStatistics> {
        Transport::statistics(self)
    }

    fn set_members(&self, others: Vec<(NodeId, Vec<String>)>, removed: BTreeSet<NodeId>) {
        self.set_removed(removed);
        self.set_peers(others);
    }

    fn shutdown(&self) {
        Transport::shutdown(self);
    }

    fn transport(&self) -> Option<&Transport> {
        Some(self)
    }
}
