//! Asks other stores for their [greetings](crate::greeting).

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_tls::Connector;
use kontiki_transport::ask;

use crate::api::StoreId;
use crate::greeting::Greeting;

/// Longest wait for the greeting of a store.
pub const TIMEOUT: Duration = Duration::from_secs(2);

/// The addresses in a greeting. `None` if it is not from this store.
pub fn read(greeting: &[u8], cluster: u64, store: StoreId) -> Option<Vec<(StoreId, String)>> {
    match Greeting::decode(greeting)? {
        Greeting::Store { cluster: theirs, store: id, addresses, .. } => {
            ((theirs, id) == (cluster, store)).then_some(addresses)
        }
        Greeting::Empty => None,
    }
}

/// All addresses that these stores name.
pub async fn ask_all(
    cluster: u64,
    peers: &BTreeMap<StoreId, String>,
    connector: Option<&Connector>,
) -> Vec<(StoreId, String)> {
    let one = async |store: StoreId, url: &str| read(&ask(url, connector, TIMEOUT).await.ok()?, cluster, store);
    let answers = join_all(peers.iter().map(|(store, url)| one(*store, url))).await;
    answers.into_iter().flatten().flatten().collect()
}
