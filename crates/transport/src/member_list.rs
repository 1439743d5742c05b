//! The request for the list of members on the peer port. It is sent by a process that will join a cluster and has no
//! identity yet.
//!
//! The layer above provides the answer, whose content has no meaning here. It follows the answer to the handshake: its
//! length, its checksum, and its bytes. The status of the member may follow in the same form; askers that do not want it
//! never read it. Then the connection ends.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::NodeId;
use kontiki_tls::Connector;
use kontiki_tls::HandshakeError::{Address, Failed, NotTls};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

use crate::connect::{ConnectError, Dialer};
use crate::handshake::{self, HandshakeError};

/// The longest answer that is accepted.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Returns this member's list of members.
pub type Tell = Arc<dyn Fn() -> Bytes + Send + Sync>;

/// Why a request for the members failed.
#[derive(Debug, thiserror::Error)]
pub enum AskError {
    /// The name has no address.
    #[error("cannot resolve the host name: {0}")]
    Resolve(io::Error),
    /// The connection was not accepted.
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    /// The address is `https`, but there is no connector for TLS.
    #[error(
        "the peer's URL uses https, but peer TLS is not configured on this node: set --peer-cert-file and \
         --peer-trusted-ca-file"
    )]
    NoTls,
    /// The TLS handshake failed.
    #[error(transparent)]
    Tls(#[from] kontiki_tls::HandshakeError),
    /// The other side is no member, or uses another version of the protocol.
    #[error("{0}")]
    Handshake(String),
    /// The answer is incomplete or damaged.
    #[error("the response is truncated or corrupt")]
    Damaged,
    /// There was no answer in time.
    #[error("no response within {0:?}")]
    Timeout(Duration),
}

/// An [`AskError`] with the facts that it has only as text. This is for Kontiki's own crates, and may change.
#[doc(hidden)]
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct AskFailure {
    /// What has happened.
    pub error: AskError,
    /// True if the other side is a member, and has refused in the peer protocol.
    pub is_refusal: bool,
    /// True if the other side has ended the connection with an alert of TLS.
    pub is_tls_alert: bool,
}

impl AskFailure {
    /// True if the other side runs, but one of the two does not accept the other's TLS.
    #[must_use]
    pub fn is_about_tls(&self) -> bool {
        self.is_tls_alert || matches!(&self.error, AskError::Tls(Failed(_) | Address(_) | NotTls))
    }
}

impl From<AskError> for AskFailure {
    fn from(error: AskError) -> AskFailure {
        AskFailure { error, is_refusal: false, is_tls_alert: false }
    }
}

impl From<HandshakeError> for AskFailure {
    fn from(error: HandshakeError) -> AskFailure {
        AskFailure {
            error: AskError::Handshake(error.to_string()),
            is_refusal: matches!(error, HandshakeError::Refused { .. }),
            is_tls_alert: matches!(&error, HandshakeError::Io(error) if kontiki_tls::explain(error).is_some()),
        }
    }
}

impl From<ConnectError> for AskError {
    fn from(error: ConnectError) -> AskError {
        match error {
            ConnectError::Resolve(error) => AskError::Resolve(error),
            ConnectError::Connect(error) => AskError::Connect(error),
            ConnectError::NoTls => AskError::NoTls,
            ConnectError::Tls(error) => AskError::Tls(error),
        }
    }
}

/// Asks the member at an address, `host:port` or a URL, for the list of members. `https` needs a connector.
///
/// # Errors
/// If there is no answer in time, or if the other side does not use this protocol.
pub async fn ask(address: &str, connector: Option<&Connector>, time_limit: Duration) -> Result<Bytes, AskError> {
    Dialer::new(connector, None).ask(address, time_limit).await
}

/// True if a member or a store takes the connections of its peers at `host:port`, without TLS or with this connector.
/// Commands use this to explain why the port does not serve them. This is for Kontiki's own crates, and may change.
#[doc(hidden)]
pub async fn is_peer_port(address: &str, connector: Option<&Connector>, time_limit: Duration) -> bool {
    let (plain, secure) = (format!("http://{address}"), format!("https://{address}"));
    let (plain, secure) = tokio::join!(ask(&plain, None, time_limit), ask(&secure, connector, time_limit));
    plain.is_ok() || secure.is_ok()
}

/// Sends the request on an open connection.
pub(crate) async fn ask_on(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<Bytes, AskFailure> {
    handshake::ask(&mut stream).await?;
    read(&mut stream).await
}

/// Sends the request on an open connection to this member, and returns its status. `None` if it sends none, as before 0.1.2.
pub(crate) async fn ask_status_on(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    expected: (u64, NodeId),
) -> Result<Option<Bytes>, AskFailure> {
    let identity = handshake::ask(&mut stream).await?;
    if (identity.cluster_id, identity.member_id) != expected {
        return Err(AskError::Handshake("a different node is responding at the peer's address".to_owned()).into());
    }
    read(&mut stream).await?;
    Ok(read(&mut stream).await.ok())
}

async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Result<Bytes, AskFailure> {
    let lost = |error| AskFailure::from(HandshakeError::Io(error));
    let length = stream.read_u32_le().await.map_err(lost)? as usize;
    let checksum = stream.read_u32_le().await.map_err(lost)?;
    if length > ANSWER_BYTES_MAX {
        return Err(AskError::Damaged.into());
    }
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await.map_err(lost)?;
    if crc32c::crc32c(&bytes) == checksum { Ok(bytes.into()) } else { Err(AskError::Damaged.into()) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[tokio::test]
    async fn an_answer_that_is_not_whole_is_told() {
        let told = b"members";
        let mut bytes = (told.len() as u32).to_le_bytes().to_vec();
        bytes.extend(crc32c::crc32c(told).to_le_bytes());
        bytes.extend(told);
        assert_eq!(read(&mut &bytes[..]).await.unwrap(), &told[..]);
        for cut in 0..bytes.len() {
            assert!(read(&mut &bytes[..cut]).await.is_err(), "{cut} bytes");
        }
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 0x11;
            assert!(read(&mut &changed[..]).await.is_err(), "byte {at}");
        }
    }
}
