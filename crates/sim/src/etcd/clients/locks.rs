//! Locks. A client with a lease takes a place in the queue for a lock. Each write under the lock is made on the
//! condition that this place still exists. So a client that has lost the lock without noticing cannot write.

use std::time::Duration;

use bytes::Bytes;
use kontiki_kv::RequestOp;

use super::leases::{self, Lease};
use super::place::QueueEntry;
use crate::etcd::client::Client;
use crate::etcd::requests::{one, put, read};

/// Takes a lock from time to time, and writes under it.
pub(crate) async fn run(mut client: Client, thinks: Duration) {
    while client.thinks(thinks).await {
        let seconds = 4 + client.random.below(6);
        let Some(lease) = leases::grant(&mut client, seconds).await else { continue };
        let keeper = client.companion();
        tokio::select! {
            biased;
            () = leases::keep_alive(keeper, lease) => continue, // the lease is lost, so the work is stopped
            () = hold(&mut client, lease) => {}
        }
        leases::revoke(&mut client, lease).await;
    }
}

async fn hold(client: &mut Client, lease: Lease) {
    let name = client.random.below(2);
    let line: Bytes = format!("lock/{name}/").into();
    let Some(place) = QueueEntry::take(client, line, lease, Bytes::new()).await else { return };
    if place.reaches_front(client).await {
        work(client, &place, format!("locked/{name}").into()).await;
    }
    if !client.random.one_in(8) {
        place.leave(client).await; // otherwise the place ends with the lease
    }
}

async fn work(client: &mut Client, place: &QueueEntry, key: Bytes) {
    for _ in 0..1 + client.random.below(4) {
        client.read(read(one(key.clone())), false).await;
        let value = client.value(0);
        if place.guarded(client, RequestOp::Put(put(key.clone(), value, 0))).await != Some(true) {
            return;
        }
        if !client.thinks(Duration::from_millis(300)).await {
            return;
        }
    }
}
