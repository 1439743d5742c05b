//! What all connections and calls share.

mod calls;
mod method;

use kontiki_shards::{Client, Store};
use tokio::sync::watch;

pub(crate) use calls::{BUCKETS, Calls};
pub(crate) use method::Method;

use crate::grpc::Budget;

/// Memory for the large requests and responses of all connections.
const LARGE_REQUESTS_BYTES: usize = 512 << 20;

/// The server of one store.
pub(crate) struct Server {
    /// The store in this process.
    pub(crate) store: Store,
    /// Reaches all ranges from this store.
    pub(crate) client: Client,
    /// True if the console is served.
    pub(crate) console: bool,
    /// Counts and times of the calls.
    pub(crate) calls: Calls,
    /// Memory for large requests and responses.
    pub(crate) budget: Budget,
    stop: watch::Sender<bool>,
}

impl Server {
    pub(crate) fn new(store: Store, client: Client, console: bool) -> Server {
        let (calls, budget) = (Calls::default(), Budget::new(LARGE_REQUESTS_BYTES));
        Server { store, client, console, calls, budget, stop: watch::Sender::new(false) }
    }

    /// Makes connections and streams end when their open requests are answered.
    pub(crate) fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Returns when [`Server::stop`] has been called.
    pub(crate) async fn stopping(&self) {
        // The sender lives as long as `self`, so this cannot fail.
        drop(self.stop.subscribe().wait_for(|stop| *stop).await);
    }
}
