//! TLS with the meaning of etcd's flags: the files, who may connect, and the versions and ciphers.
//!
//! An [`Acceptor`] accepts connections on a port, either the one for clients or the one for peers ([`Role`]). A
//! [`Connector`] opens connections: from a member to its peers, and from the command line to members. Both read their
//! files again when these change, so a certificate can be renewed without a restart. If a new file cannot be used, this
//! is reported, and the old ones stay in use. Sessions are never resumed: the certificate of each new connection is
//! checked completely, with the current revocation list. This crate does not close established connections. Kontiki's
//! servers and its peer transport close those whose certificate is revoked, or whose CA is removed.
//!
//! Without the default feature `rustls`, which needs a C compiler, there are only connections without TLS.

// On Windows, `kontiki-world` reports the one error that explains what to do.
#![cfg(unix)]

#[cfg(not(feature = "rustls"))]
mod absent;
#[cfg(feature = "rustls")]
mod acceptor;
#[cfg(feature = "rustls")]
mod barred;
#[cfg(feature = "rustls")]
mod binding;
#[cfg(feature = "rustls")]
mod ciphers;
#[cfg(feature = "rustls")]
mod client_stream;
#[cfg(feature = "rustls")]
mod connector;
mod error;
#[cfg(feature = "rustls")]
mod explained;
#[cfg(feature = "rustls")]
mod failure;
#[cfg(feature = "rustls")]
mod files;
#[cfg(feature = "rustls")]
mod in_use;
#[cfg(feature = "rustls")]
mod keys;
#[cfg(feature = "rustls")]
mod linger;
#[cfg(feature = "rustls")]
mod pem;
mod plain;
#[cfg(feature = "rustls")]
mod recheck;
#[cfg(feature = "rustls")]
mod reload;
#[cfg(feature = "rustls")]
mod role;
#[cfg(feature = "rustls")]
mod rules;
#[cfg(feature = "rustls")]
mod san;
#[cfg(feature = "rustls")]
mod self_signed;
#[cfg(feature = "rustls")]
mod shared_authority;
#[cfg(feature = "rustls")]
mod socket;
mod usage;
#[cfg(feature = "rustls")]
mod validity;
#[cfg(feature = "rustls")]
mod x509;

use std::path::PathBuf;

#[cfg(not(feature = "rustls"))]
pub use absent::{Accepted, Acceptor, ClientStream, Connector, TlsSocket, TrustWatch, explain};
#[cfg(feature = "rustls")]
pub use acceptor::{Accepted, Acceptor};
#[cfg(feature = "rustls")]
pub use binding::channel_binding;
#[cfg(feature = "rustls")]
pub use client_stream::ClientStream;
#[cfg(feature = "rustls")]
pub use connector::{Connector, ConnectorFiles};
pub use error::{HandshakeError, TlsError, TrustWithdrawn};
#[cfg(feature = "rustls")]
pub use explained::Explained;
#[cfg(feature = "rustls")]
pub use failure::{CERTIFICATE_REFUSED, CERTIFICATE_WANTED, CertificateProblem, HandshakeFailure, explain};
#[cfg(feature = "rustls")]
pub use files::common_name_in;
#[cfg(feature = "rustls")]
pub use in_use::CertificateInUse;
#[cfg(feature = "rustls")]
pub use keys::TokenKey;
#[cfg(feature = "rustls")]
pub use linger::linger;
pub use plain::PlainSocket;
#[cfg(feature = "rustls")]
#[doc(hidden)]
pub use recheck::TrustWatch;
#[cfg(feature = "rustls")]
pub use role::Role;
#[cfg(feature = "rustls")]
pub use self_signed::self_signed;
#[cfg(feature = "rustls")]
pub use shared_authority::shared_authority;
#[cfg(feature = "rustls")]
pub use socket::TlsSocket;
pub use usage::TlsUsage;
#[cfg(feature = "rustls")]
pub use validity::Validity;
#[cfg(all(feature = "rustls", fuzzing))]
#[doc(hidden)]
pub use x509::fuzzing;

/// The TLS flags for the client port or the peer port of a member (etcd's `--…` and `--peer-…`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// `--cert-file`: the certificate with its chain, in PEM.
    pub cert_file: Option<PathBuf>,
    /// `--key-file`: the private key of the certificate, in PEM.
    pub key_file: Option<PathBuf>,
    /// `--client-cert-file`: the certificate for connections that this member opens. Without it, `cert_file` is used.
    pub client_cert_file: Option<PathBuf>,
    /// `--client-key-file`.
    pub client_key_file: Option<PathBuf>,
    /// `--client-cert-auth`: clients must show a certificate from a trusted authority.
    pub client_cert_auth: bool,
    /// `--trusted-ca-file`.
    pub trusted_ca_file: Option<PathBuf>,
    /// `--client-crl-file`, `--peer-crl-file`.
    pub crl_file: Option<PathBuf>,
    /// `--peer-cert-allowed-cn`: the allowed common names. Empty allows all.
    pub allowed_cn: Vec<String>,
    /// `--client-cert-allowed-hostname`, `--peer-cert-allowed-hostname`: the allowed host names. Empty allows all.
    pub allowed_hostname: Vec<String>,
    /// `--auto-tls`, `--peer-auto-tls`: use a self-signed certificate.
    pub auto_tls: bool,
    /// `--peer-skip-client-san-verification`.
    pub skip_client_san_verification: bool,
    /// `--self-signed-cert-validity`, in years.
    pub self_signed_validity_years: u32,
    /// `--cipher-suites`, with the names that Go uses. Empty for the default.
    pub cipher_suites: Vec<String>,
    /// `--tls-min-version`.
    pub min_version: Option<TlsVersion>,
    /// `--tls-max-version`.
    pub max_version: Option<TlsVersion>,
}

/// A version of TLS. Older ones are not supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsVersion {
    /// TLS 1.2.
    Tls12,
    /// TLS 1.3.
    Tls13,
}
