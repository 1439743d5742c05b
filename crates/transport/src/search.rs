//! Finds peers whose addresses have changed. A member tells its own address with every dial, so one that has moved is found by
//! itself. But if all have moved, nobody reaches anybody, and an operator has to name the new addresses.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::connect::Dialer;
use crate::handshake;
use crate::listener::Address;
use crate::peer::Peer;

/// Pause between two attempts, and the time limit of each.
const PAUSE: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);

/// Asks who is at an address, whenever one of the `peers` cannot be reached, until a member of the cluster answers there.
pub(crate) async fn search(address: &str, cluster: u64, dialer: Dialer<'_>, peers: impl Fn() -> Vec<Arc<Peer>>) {
    let is_same = |other: &String| Address::of(other).authority == Address::of(address).authority;
    loop {
        let is_known = peers().iter().any(|peer| peer.addresses().iter().any(is_same));
        let asking = async { handshake::ask(&mut dialer.connect(address, TIMEOUT).await.ok()?).await.ok() };
        if !is_known
            && peers().iter().any(|peer| !peer.statistics().connected)
            && let Ok(Some(found)) = timeout(TIMEOUT, asking).await
            && found.cluster_id == cluster
        {
            if let Some(peer) = peers().into_iter().find(|peer| peer.id == found.member_id) {
                tracing::info!(peer = %peer.id, address, "found a peer at a new address");
                peer.found_at(address.to_owned());
            }
            return;
        }
        sleep(PAUSE).await;
    }
}
