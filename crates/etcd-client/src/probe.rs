//! Looks at a port after a first call has failed, to explain the failure.

use kontiki_cli::probe::{Spoken, TIMEOUT};
use kontiki_store::HISTORY_CONFLICT;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::dial::Address;
use super::secure::ClientTls;
use super::trouble::Trouble;

/// A request for the health of a member, and the response of a member that knows no leader.
const HEALTH: &[u8] = b"GET /health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
const ANSWER_BYTES_MAX: u64 = 4096;
const NO_LEADER: &str = "RAFT NO LEADER";
/// Finds out which protocol is used at an address. Returns none if nothing listens there any more.
pub async fn look(address: &Address) -> Option<Spoken> {
    kontiki_cli::probe::look(address.host(), || async { address.open(None).await.ok() }).await
}

/// The reason, if a member reports over HTTP/1 that it knows no leader. After its start, a member responds to calls only
/// when it has found a leader.
pub async fn why_alone(address: &Address, tls: Option<&ClientTls>) -> Option<Trouble> {
    let mut wire = timeout(TIMEOUT, address.open(tls)).await.ok()?.ok()?;
    let mut answer = Vec::new();
    let asked = timeout(TIMEOUT, async {
        wire.write_all(HEALTH).await?;
        wire.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await
    });
    let _ = asked.await; // the part that has arrived by then is checked
    let answer = String::from_utf8_lossy(&answer);
    let health: serde_json::Value = serde_json::from_str(answer.get(answer.find('{')?..=answer.rfind('}')?)?).ok()?;
    let detail = health["reason"].as_str()?.strip_prefix(NO_LEADER)?.trim_start_matches(": ");
    Some(if detail.starts_with(HISTORY_CONFLICT) { Trouble::other_history(detail) } else { Trouble::alone() })
}
