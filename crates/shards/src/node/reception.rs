//! The port for peers of a store that has no data yet. Nobody should call there. If a cluster does, it has had a store at this
//! address, whose disk is lost or not mounted.

use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Instant;

use kontiki_raft::NodeId;
use kontiki_sync::Mutex;
use kontiki_transport::{Identity, Listener, Options, Screening, Stranger, Transport};

use super::options::PeerTls;
use crate::api::StoreId;
use crate::foreign_stores::{MEMORY, printable};
use crate::greeting::Greeting;

/// A cluster looks for one of its stores at this address.
#[derive(Clone, Debug)]
pub struct Claim {
    pub cluster: u64,
    pub store: StoreId,
    /// Where the caller is.
    pub address: String,
}

impl Claim {
    pub fn of(stranger: &Stranger) -> Claim {
        let address = stranger.addresses.first().cloned().or(stranger.origin.map(|origin| origin.to_string()));
        let address = printable(&address.unwrap_or_default());
        Claim { cluster: stranger.identity.cluster_id, store: StoreId(stranger.expected.0), address }
    }

    /// What has happened, and how to go on with either cluster.
    pub fn explain(&self) -> String {
        let Claim { cluster, store, address } = self;
        format!(
            "the data directory is empty, although this address belongs to store {store} of cluster {cluster}, and \
             that cluster is trying to connect to it from {address}. If that store's data still exists, mount it or \
             correct --data-dir. If the data is lost, start this store with --join pointing to that cluster and \
             --replace {store}. To bootstrap a new cluster here, stop the stores of the old cluster or choose \
             different addresses, and empty the data directory"
        )
    }
}

/// Answers on the port until it is dropped.
pub struct Reception {
    latest: Arc<Latest>,
    transport: Transport,
}

#[derive(Default)]
struct Latest(Mutex<Option<(Claim, Instant)>>);

impl Screening for Latest {
    fn may_dial(&self, _: NodeId, _: &str, _: &[u8]) -> bool {
        false
    }

    fn refuse(&self, stranger: Stranger) -> String {
        let claim = Claim::of(&stranger);
        let reason = format!(
            "store {} is no longer at this address: the store running here has an empty data directory",
            claim.store
        );
        *self.0.lock() = Some((claim, Instant::now()));
        reason
    }
}

impl Reception {
    pub fn open(listener: &TcpListener, tls: Option<&PeerTls>) -> io::Result<Reception> {
        // No cluster has the ID zero, so every caller is a stranger.
        let nobody = Identity { cluster_id: 0, member_id: NodeId(0), boot: 0 };
        let listeners = vec![Listener { socket: listener.try_clone()?, tls: tls.map(|tls| Arc::clone(&tls.acceptor)) }];
        let transport = Transport::start(nobody, listeners, Vec::new(), None, Arc::new(drop), Options::default())?;
        let latest = Arc::new(Latest::default());
        transport.screen_with(latest.clone());
        transport.answer_with(Arc::new(|| Greeting::Empty.encode()));
        Ok(Reception { latest, transport })
    }

    /// From now on, calls wait for the next owner of the port.
    pub fn close(&self) {
        self.transport.shutdown();
    }

    /// The last call, unless it was long ago.
    pub fn claim(&self) -> Option<Claim> {
        self.latest.0.lock().clone().filter(|(_, at)| at.elapsed() < MEMORY).map(|(claim, _)| claim)
    }
}
