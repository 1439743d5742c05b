//! Finds out which protocol a port uses. This is done only after a first call has failed, to explain the failure.

use std::time::Duration;

use kontiki_store::HISTORY_CONFLICT;
use kontiki_tls::{Connector, ConnectorFiles, HandshakeError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::dial::{Address, Wire};
use super::secure::ClientTls;
use super::trouble::Trouble;

/// Longest time for one probe.
const PATIENCE: Duration = Duration::from_millis(700);

/// The connection preface of HTTP/2 (RFC 9113, section 3.4), followed by an empty SETTINGS frame.
const OPENING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// A request for the health of a member, and the response of a member that knows no leader.
const HEALTH: &[u8] = b"GET /health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
const ANSWER_BYTES_MAX: u64 = 4096;
const NO_LEADER: &str = "RAFT NO LEADER";
/// The type of an HTTP/2 SETTINGS frame, and its position in the frame.
const SETTINGS: (usize, u8) = (3, 4);
/// The first byte of a TLS alert.
const ALERT: [u8; 2] = [0x15, 0x03];

/// The protocol of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spoken {
    /// TLS.
    Tls,
    /// HTTP/2 without TLS, as etcd's clients use it.
    Http2,
    /// HTTP/1 only, without TLS.
    Http1,
    /// None of these.
    Nothing,
}

/// Finds out which protocol is used at an address. Returns none if nothing listens there any more.
pub async fn look(address: &Address) -> Option<Spoken> {
    let wire = timeout(PATIENCE, address.open(None)).await.ok()?.ok()?;
    let answer = timeout(PATIENCE, plain_answer(wire)).await.unwrap_or_default();
    match classify(&answer) {
        Spoken::Nothing => speaks_tls(address).await.then_some(Spoken::Tls).or(Some(Spoken::Nothing)),
        spoken => Some(spoken),
    }
}

/// The reason, if a member reports over HTTP/1 that it knows no leader. After its start, a member responds to calls only
/// when it has found a leader.
pub async fn why_alone(address: &Address, tls: Option<&ClientTls>) -> Option<Trouble> {
    let mut wire = timeout(PATIENCE, address.open(tls)).await.ok()?.ok()?;
    let mut answer = Vec::new();
    let asked = timeout(PATIENCE, async {
        wire.write_all(HEALTH).await?;
        wire.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await
    });
    let _ = asked.await; // the part that has arrived by then is checked
    let answer = String::from_utf8_lossy(&answer);
    let health: serde_json::Value = serde_json::from_str(answer.get(answer.find('{')?..=answer.rfind('}')?)?).ok()?;
    let detail = health["reason"].as_str()?.strip_prefix(NO_LEADER)?.trim_start_matches(": ");
    Some(if detail.starts_with(HISTORY_CONFLICT) { Trouble::other_history(detail) } else { Trouble::alone() })
}

/// The first bytes that come back.
async fn plain_answer(mut wire: Box<dyn Wire>) -> Vec<u8> {
    let mut answer = vec![0; 1024];
    let length = match wire.write_all(OPENING).await {
        Ok(()) => wire.read(&mut answer).await.unwrap_or_default(),
        Err(_) => 0,
    };
    answer.truncate(length);
    answer
}

fn classify(answer: &[u8]) -> Spoken {
    if answer.starts_with(&ALERT) {
        Spoken::Tls
    } else if answer.starts_with(b"HTTP/1") {
        // Many HTTPS servers send a message in plaintext that says so.
        let says_tls =
            [&b"HTTPS"[..], b"uses TLS"].iter().any(|words| answer.windows(words.len()).any(|at| at == *words));
        if says_tls { Spoken::Tls } else { Spoken::Http1 }
    } else if answer.get(SETTINGS.0) == Some(&SETTINGS.1) {
        Spoken::Http2
    } else {
        Spoken::Nothing
    }
}

/// True if a TLS handshake gets so far that the server must use TLS. Nothing is sent after the handshake.
async fn speaks_tls(address: &Address) -> bool {
    let files = ConnectorFiles { insecure_skip_verify: true, ..ConnectorFiles::default() };
    let Ok(connector) = Connector::for_command_line(files) else { return false };
    let Ok(Ok(wire)) = timeout(PATIENCE, address.open(None)).await else { return false };
    matches!(connector.connect(address.host(), wire, PATIENCE).await, Ok(_) | Err(HandshakeError::Failed(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_bytes_tell_what_is_spoken() {
        for (answer, spoken) in [
            (&b"\x15\x03\x01\0\x02\x02\x46"[..], Spoken::Tls),
            (b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n", Spoken::Tls),
            (b"HTTP/1.0 400 Bad Request\r\n\r\nThis port uses TLS: connect with https.\n", Spoken::Tls),
            (b"HTTP/1.1 505 HTTP Version Not Supported\r\n\r\n", Spoken::Http1),
            (b"\0\0\x06\x04\0\0\0\0\0\0\x05\0\0\x40\0", Spoken::Http2),
            (b"", Spoken::Nothing),
            (b"+OK\r\n", Spoken::Nothing),
        ] {
            assert_eq!(classify(answer), spoken, "{answer:?}");
        }
    }
}
