//! The connections of a store to the other stores.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::iter::once;
use std::net::TcpListener;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use kontiki_code_size::CollectTree;
use kontiki_engine::{Event, Inbox};
use kontiki_raft::NodeId;
use kontiki_tls::{Connector, TlsUsage};
use kontiki_transport::{Identity as PeerIdentity, Listener, Options, Received, Screening, Stranger, Tend, Transport};
use kontiki_world::entropy;
use tokio::sync::Notify;

use super::directory::Directory;
use super::greeting;
use super::identity::Identity;
use super::join::{is_secure, save};
use super::options::PeerTls;
use super::reception::Claim;
use crate::api::{StoreId, StoreInfo, StoreState};
use crate::{Machine, Store};

/// Pause before a store that may be cut off asks for addresses.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// The port for other stores.
pub struct PeerPort {
    pub listener: TcpListener,
    pub url: String,
    pub tls: Option<PeerTls>,
}

/// The connections, and what is needed to keep them in line with placement.
pub struct Peers {
    pub transport: Arc<Transport>,
    store: Store,
    identity: Identity,
    connector: Option<Arc<Connector>>,
    /// Another store has said that this one was removed.
    expelled: Arc<Notify>,
}

/// Lets the store see whom it dials, and who calls it from another cluster.
struct Gate(Store);

impl Screening for Gate {
    fn may_dial(&self, peer: NodeId, address: &str, answer: &[u8]) -> bool {
        self.0.read_greeting(StoreId(peer.0), address, answer)
    }

    fn refuse(&self, stranger: Stranger) -> String {
        let Claim { cluster, store, address } = Claim::of(&stranger);
        format!("in cluster {}: {}", self.0.cluster(), self.0.claimed_by(cluster, store, &address).what())
    }
}

impl Peers {
    /// Begins to accept connections, and dials the stores that the identity names.
    pub fn connect(port: PeerPort, identity: Identity, store: Store, inbox: &Arc<Inbox<Machine>>) -> io::Result<Peers> {
        if port.tls.is_none() && identity.peers.values().any(|url| is_secure(url)) {
            tracing::error!(
                "other stores in this cluster use TLS, but this store has no peer certificate: set --peer-cert-file, \
                 --peer-key-file and --peer-trusted-ca-file. To turn TLS off, first restart all stores with \
                 --allow-plaintext"
            );
        }
        let requires_tls = port.tls.as_ref().is_some_and(|tls| tls.connector.usage() == TlsUsage::Required);
        if requires_tls && identity.peers.values().any(|url| !is_secure(url)) {
            tracing::warn!(
                "this store requires TLS, but some other stores were not using TLS when they were last contacted. If \
                 those stores have no certificates yet, run this store with --allow-plaintext until they do"
            );
        }
        let expelled = Arc::new(Notify::new());
        let (events, told) = (Arc::clone(inbox), Arc::clone(&expelled));
        let deliver = Arc::new(move |received: Vec<Received>| {
            if received.iter().all(|news| matches!(news, Received::Frame { .. })) {
                events.add(Event::Received(received)); // the task that has read them runs the engine next
                return;
            }
            if received.iter().any(|news| matches!(news, Received::Refused { removed: true, .. })) {
                told.notify_one();
            }
            events.post(Event::Received(received));
        });
        let own = PeerIdentity { cluster_id: identity.cluster, member_id: NodeId(store.id().0), boot: entropy() };
        let (tls, connector) = port.tls.map(|tls| (tls.acceptor, tls.connector)).unzip();
        let listeners = vec![Listener { socket: port.listener, tls }];
        // The others are dialed only when this store knows its own address, which the first message contains.
        let known = identity.peers.keys().map(|peer| (NodeId(peer.0), Vec::new())).collect();
        let transport = Transport::start(own, listeners, known, connector.clone(), deliver, Options::default())?;
        transport.screen_with(Arc::new(Gate(store.clone())));
        let (tended, busy) = (Arc::clone(inbox), store.clone());
        transport.tend_with(Tend { turn: Box::new(move || tended.turn()), gathers: Box::new(move || busy.is_busy()) });
        let greeter = store.clone();
        transport.answer_with(Arc::new(move || greeter.greeting()));
        transport.set_own_addresses(vec![port.url]);
        transport.set_peers(addresses(&identity.peers, &[]));
        Ok(Peers { transport: Arc::new(transport), store, identity, connector, expelled })
    }

    /// Follows the stores that placement has recorded. Returns when this store has been removed.
    pub async fn follow(mut self, directory: Arc<Directory>) {
        let (mut stores, mut saved) = (self.store.stores(), self.identity.clone());
        let (store, mut is_current) = (self.store.clone(), false);
        let (mut catching_up, mut heard) = (pin!(store.catch_up()), Vec::new());
        loop {
            let recorded = stores.borrow_and_update().clone();
            self.transport.set_removed(learn(&mut self.identity, &recorded, is_current));
            let mut others: Vec<_> = recorded.into_iter().map(|known| (known.id, known.peer_url)).collect();
            // Having caught up once is not enough. Until this store's own address is recorded, the leader of placement can
            // become one that has moved too, and then neither can dial the other.
            let may_be_cut_off = !is_current || !store.is_recorded();
            others.extend(heard.iter().filter(|_| may_be_cut_off).cloned());
            self.transport.set_peers(addresses(&self.identity.peers, &others));
            if saved != self.identity {
                match save(&directory, self.identity.clone()).await {
                    Ok(identity) => saved = identity,
                    // Placement's state has the same facts, so a full disk need not stop the store here.
                    Err(error) => tracing::warn!(%error, "cannot save the other stores' addresses"),
                }
            }
            if self.identity.removed {
                return;
            }
            tokio::select! {
                Ok(()) = stores.changed() => {}
                () = &mut catching_up, if !is_current => is_current = true,
                addresses = self.ask_around(), if may_be_cut_off => heard = addresses,
                () = self.expelled.notified() => self.identity.removed = true,
            }
        }
    }

    /// The addresses that other stores know, after a pause in which this one may catch up by itself.
    async fn ask_around(&self) -> Vec<(StoreId, String)> {
        tokio::time::sleep(ASK_AGAIN).await;
        greeting::ask_all(self.identity.cluster, &self.identity.peers, self.connector.as_deref()).await
    }
}

/// Takes over what placement has recorded, and returns the stores that were removed. After a start, this store's copy of the
/// record is as old as its last checkpoint. So stores that the record lacks are kept, and until it is current, so are addresses.
fn learn(identity: &mut Identity, stores: &[StoreInfo], is_current: bool) -> BTreeSet<NodeId> {
    let mut removed = BTreeSet::new();
    for store in stores {
        let is_removed = store.state == StoreState::Removed;
        if Some(store.id) == identity.store {
            identity.removed |= is_removed;
        } else if is_removed {
            identity.peers.remove(&store.id);
            removed.insert(NodeId(store.id.0));
        } else if is_current || !identity.peers.contains_key(&store.id) {
            identity.peers.insert(store.id, store.peer_url.clone());
        }
    }
    removed
}

/// Where to dial each peer. If the identity and other sources differ, any may be the newest.
fn addresses(peers: &BTreeMap<StoreId, String>, others: &[(StoreId, String)]) -> Vec<(NodeId, Vec<String>)> {
    let urls = |store: StoreId, url: &String| {
        let others: BTreeSet<_> = others.iter().filter(|other| other.0 == store && other.1 != *url).collect_set();
        once(url).chain(others.into_iter().map(|(_, url)| url)).cloned().collect()
    };
    peers.iter().map(|(store, url)| (NodeId(store.0), urls(*store, url))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_changes_and_removes_peers_but_an_old_one_loses_none() {
        let info =
            |id, url: &str, state| StoreInfo { id: StoreId(id), peer_url: url.into(), state, ..Default::default() };
        let peers = [1, 2, 3].map(|id| (StoreId(id), "old".to_owned())).into();
        let mut identity = Identity { store: Some(StoreId(4)), peers, ..Identity::default() };
        let record = [info(1, "new", StoreState::Draining), info(2, "", StoreState::Removed)];
        learn(&mut identity, &record, false);
        assert_eq!(
            addresses(&identity.peers, &[(StoreId(1), "new".into())])[0],
            (NodeId(1), vec!["old".to_owned(), "new".to_owned()])
        );
        let removed = learn(&mut identity, &record, true);
        assert_eq!(removed, [NodeId(2)].into());
        assert_eq!(identity.peers, [(StoreId(1), "new".to_owned()), (StoreId(3), "old".to_owned())].into());
        assert!(!identity.removed);
        learn(&mut identity, &[info(4, "own", StoreState::Removed)], false);
        assert!(identity.removed && identity.peers.len() == 2);
    }
}
