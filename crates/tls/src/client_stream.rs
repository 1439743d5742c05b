//! The type of outgoing connections.

/// A TLS connection that was opened with a [`Connector`](crate::Connector).
pub type ClientStream<IO> = tokio_rustls::client::TlsStream<IO>;
