//! The end of a connection on which the client may still be sending.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::timeout;

/// Longest wait for more bytes.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest time in all.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Discards what the client sends, until it closes the connection or falls silent. Call this after the last response.
///
/// Closing a socket with unread bytes resets the connection. A client that sends its whole request before it reads would
/// then see a broken pipe, and not the response that says why the request was refused.
pub async fn linger(mut socket: impl AsyncRead + Unpin) {
    let mut bytes = vec![0; 16 << 10];
    let discarding = async { while let Ok(Ok(1..)) = timeout(IDLE_TIMEOUT, socket.read(&mut bytes)).await {} };
    let _ = timeout(TIMEOUT, discarding).await; // the connection ends either way
}
