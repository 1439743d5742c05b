//! Prevents a new cluster from forming while etcd still has the data.
//!
//! Suppose that etcd's members are replaced one after the other, each with an empty directory. The second new member
//! would complete a quorum, and clients would find an empty store while the last etcd stops. So members that found a
//! cluster check if etcd runs at the others' addresses, and stop if it does.

use std::time::Duration;

use httparse::Status::Complete;
use kontiki_transport::{AskError, AskFailure, Dialer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::environment::Dialing;
use crate::error::{ETCD_RUNS, StopReason};
use crate::store::Store;

/// The longest time to wait for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Most bytes of a response that are read.
const BYTES_MAX: usize = 4096;
/// Most headers of a response. etcd sends fewer than ten, and proxies add some.
const HEADERS_MAX: usize = 64;

/// Stops this member, which is founding a cluster, if etcd runs at one of these peer URLs.
pub(crate) async fn yield_to_etcd(store: Store, urls: Vec<String>, dialing: Dialing) {
    for url in urls {
        let Err(failure) = dialing.dialer().ask_in_detail(&url, RESPONSE_TIMEOUT).await else { continue };
        if !is_etcd(&url, dialing.dialer(), &failure).await {
            continue;
        }
        let reason = format!(
            "{ETCD_RUNS} To migrate, keep etcd running, start all Kontiki members on different addresses with empty \
             data directories, and copy the data with `kontiki import`"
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
        if is_version_of_etcd(&answer) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// True if the bytes so far are a response with etcd's version. Only a parser is used, because a whole HTTP client would take
/// longer to compile than this one request is worth.
fn is_version_of_etcd(bytes: &[u8]) -> bool {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    let Ok(Complete(head)) = response.parse(bytes) else { return false };
    let mut body = &bytes[head..];
    // A proxy may send the body in chunks. It is short enough for the first one.
    if response.headers.iter().any(|header| header.name.eq_ignore_ascii_case("transfer-encoding")) {
        let Ok(Complete((start, _))) = httparse::parse_chunk_size(body) else { return false };
        body = &body[start..];
    }
    let first = serde_json::Deserializer::from_slice(body).into_iter::<serde_json::Value>().next();
    matches!(first, Some(Ok(version)) if version.get("etcdserver").is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_response_with_etcds_version_counts() {
        let version = r#"{"etcdserver":"3.5.1","etcdcluster":"3.5.0"}"#;
        let plain = format!("HTTP/1.1 200 OK\r\nContent-Length: 44\r\n\r\n{version}");
        let chunked = format!("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2c\r\n{version}\r\n0\r\n\r\n");
        assert!(is_version_of_etcd(plain.as_bytes()) && is_version_of_etcd(chunked.as_bytes()));
        assert!((0..plain.len()).all(|length| !is_version_of_etcd(&plain.as_bytes()[..length])));
        for other in [version, "SSH-2.0\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n{\"name\":\"etcdserver\"}"] {
            assert!(!is_version_of_etcd(other.as_bytes()), "{other}");
        }
    }
}
