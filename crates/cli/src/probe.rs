//! Finds out which protocol a port uses, to explain why a connection has failed.

use std::time::Duration;

use kontiki_tls::{Connector, ConnectorFiles, HandshakeError};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

/// Longest time for one step of a probe.
pub const TIMEOUT: Duration = Duration::from_millis(700);

/// The connection preface of HTTP/2 (RFC 9113, section 3.4), followed by an empty SETTINGS frame.
const OPENING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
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

/// Finds out which protocol is used on the connections that `open` makes. Returns none if nothing listens any more.
pub async fn look<W, F>(host: &str, open: impl Fn() -> F) -> Option<Spoken>
where
    W: AsyncRead + AsyncWrite + Unpin,
    F: Future<Output = Option<W>>,
{
    let wire = timeout(TIMEOUT, open()).await.ok()??;
    let answer = timeout(TIMEOUT, plain_answer(wire)).await.unwrap_or_default();
    let spoken = classify(&answer);
    if spoken == Spoken::Nothing
        && let Ok(Some(wire)) = timeout(TIMEOUT, open()).await
        && speaks_tls(host, wire).await
    {
        return Some(Spoken::Tls);
    }
    Some(spoken)
}

/// The first bytes that come back.
async fn plain_answer(mut wire: impl AsyncRead + AsyncWrite + Unpin) -> Vec<u8> {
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
async fn speaks_tls(host: &str, wire: impl AsyncRead + AsyncWrite + Unpin) -> bool {
    let files = ConnectorFiles { insecure_skip_verify: true, ..ConnectorFiles::default() };
    let Ok(connector) = Connector::for_command_line(files) else { return false };
    matches!(connector.connect(host, wire, TIMEOUT).await, Ok(_) | Err(HandshakeError::Failed(_)))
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
