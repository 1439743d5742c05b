//! What a store answers on its port for peers to one that has no connection yet: who it is, and where the others are.
//!
//! A store that returns at a new address may have missed that the leader of placement has moved, too. Neither can then dial the
//! other, and the log, which has the addresses, comes only from that leader. So the store asks those that it still reaches.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kontiki_tls::Connector;
use kontiki_transport::ask;

use crate::api::{StoreId, StoreInfo, StoreState};

/// Longest wait for the greeting of a store.
pub const PATIENCE: Duration = Duration::from_secs(2);

fn first_line(cluster: u64, store: StoreId) -> String {
    format!("store {store} of cluster {cluster}\n")
}

/// The greeting of a store that has this record of all stores.
pub fn write(cluster: u64, store: StoreId, stores: &[StoreInfo]) -> Bytes {
    let present = stores.iter().filter(|known| known.state != StoreState::Removed);
    let lines: String = present.map(|known| format!("{} {}\n", known.id, known.peer_url)).collect();
    (first_line(cluster, store) + &lines).into()
}

/// The addresses in a greeting. `None` if it is not from this store.
pub fn read(greeting: &[u8], cluster: u64, store: StoreId) -> Option<Vec<(StoreId, String)>> {
    let lines = str::from_utf8(greeting).ok()?.strip_prefix(&first_line(cluster, store))?.lines();
    let address = |(id, url): (&str, &str)| Some((StoreId(id.parse().ok()?), url.to_owned()));
    lines.map(|line| line.split_once(' ').and_then(address)).collect()
}

/// All addresses that these stores name.
pub async fn ask_all(
    cluster: u64,
    peers: &BTreeMap<StoreId, String>,
    connector: Option<&Connector>,
) -> Vec<(StoreId, String)> {
    let one = async |store: StoreId, url: &str| read(&ask(url, connector, PATIENCE).await.ok()?, cluster, store);
    let answers = join_all(peers.iter().map(|(store, url)| one(*store, url))).await;
    answers.into_iter().flatten().flatten().collect()
}
