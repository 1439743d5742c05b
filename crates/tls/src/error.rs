//! Errors in TLS settings and in connections.

use std::time::Duration;

/// Settings that cannot be used: the flag, the file, the problem, and how to solve it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("--{flag}: {problem}")]
pub struct TlsError {
    /// The flag, without its dashes.
    pub flag: &'static str,
    /// The problem.
    pub problem: String,
}

/// Why a connection was refused or could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The handshake took too long.
    #[error("the TLS handshake timed out after {0:?}")]
    Timeout(Duration),
    /// The other side does not use TLS.
    #[error(
        "the remote host does not use TLS; check that the client and server URLs use the same scheme (http or https)"
    )]
    NotTls,
    /// The other side closed the connection during the handshake, often because it does not expect TLS.
    #[error(
        "the remote host closed the connection during the TLS handshake; check that the host uses https, and whether \
         it requires a client certificate"
    )]
    Closed,
    /// TLS reported an error.
    #[error("the TLS handshake failed: {0}")]
    Failed(String),
    /// The certificate is valid, but not for the address that the other side connects from.
    #[error("the peer's certificate does not match the source address of its connection: {0}")]
    Address(String),
    /// The name to dial is not a valid host name.
    #[error("{0:?} is not a valid host name for a certificate")]
    Name(String),
    /// The settings are wrong.
    #[error(transparent)]
    Settings(#[from] TlsError),
}

/// Why an established connection must be closed. This is for Kontiki's own crates, and may change.
#[doc(hidden)]
#[derive(Debug, thiserror::Error)]
#[error("the reloaded TLS files no longer permit this connection: {0}")]
pub struct TrustWithdrawn(pub(crate) String);
