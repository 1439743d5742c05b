//! Prevents a new cluster from forming while etcd still has the data.
//!
//! Suppose that etcd's members are replaced one after the other, each with an empty directory. The second new member
//! would complete a quorum, and clients would find an empty store while the last etcd stops. So members that found a
//! cluster check if etcd runs at the others' addresses, and stop if it does.

use std::time::Duration;

use kontiki_transport::{AskError, AskFailure, Dialer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::error::{ETCD_RUNS, StopReason};
use crate::store::Store;
use crate::surroundings::Dialing;

/// The longest time to wait for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Most bytes of a response that are read.
const BYTES_MAX: usize = 4096;

/// Stops this member, which is founding a cluster, if etcd runs at one of these peer URLs.
pub(crate) async fn yield_to_etcd(store: Store, urls: Vec<String>, dialing: Dialing) {
    for url in urls {
        let Err(failure) = dialing.dialer().ask_in_detail(&url, RESPONSE_TIMEOUT).await else { continue };
        if !is_etcd(&url, dialing.dialer(), &failure).await {
            continue;
        }
        let reason = format!(
            "{ETCD_RUNS} Keep etcd running, start all members of Kontiki at other addresses and with empty data \
             directories, and copy the data with `kontiki import`"
        );
        store.0.link.fail(StopReason::Disagreement { address: url, reason });
        return;
    }
}

/// True if etcd runs at a peer URL at which the request for the members has failed in this way.
pub(super) async fn is_etcd(url: &str, dialer: Dialer<'_>, failure: &AskFailure) -> bool {
    // A member of Kontiki refuses in its own protocol. Only others are asked in HTTP.
    if failure.is_refusal || !matches!(failure.error, AskError::Handshake(_)) {
        return false;
    }
    let told = timeout(RESPONSE_TIMEOUT, tells_version(url, dialer)).await;
    matches!(told, Ok(Ok(true)))
}

/// True if the server reports its version like etcd, which also does this at its peer port.
async fn tells_version(url: &str, dialer: Dialer<'_>) -> std::io::Result<bool> {
    let mut stream = dialer.connect(url, RESPONSE_TIMEOUT).await.map_err(std::io::Error::other)?;
    stream.write_all(b"GET /version HTTP/1.1\r\nHost: peer\r\nConnection: close\r\n\r\n").await?;
    let mut answer = Vec::new();
    // etcd leaves the connection open for a while, although the request asks it to close it.
    while answer.len() < BYTES_MAX && stream.read_buf(&mut answer).await? > 0 {
        if String::from_utf8_lossy(&answer).contains("\"etcdserver\"") {
            return Ok(true);
        }
    }
    Ok(false)
}
