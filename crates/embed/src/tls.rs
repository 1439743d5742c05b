//! TLS between the members.

use std::path::PathBuf;
use std::sync::Arc;

use kontiki_tls::{Acceptor, Connector, Role, TlsError, TlsFiles, TlsUsage};

use crate::batch::BatchMachine;
use crate::builder::{Builder, ReadTls};
use crate::error::StartError;

/// The PEM files for mutual TLS (mTLS) between members. Pass this to [`Builder::tls`](crate::typed::Builder::tls).
///
/// Both sides of a connection present a certificate, which must be issued by one of the trusted certificate authorities
/// (CAs). A member's certificate must name the host at which the other members reach it. The files are reloaded when
/// they change, so certificates and CAs can be rotated without a restart.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[must_use]
pub struct Tls {
    certificate: PathBuf,
    key: PathBuf,
    authorities: PathBuf,
    allows_plaintext: bool,
}

impl Tls {
    /// Takes this member's certificate, its private key, and the CAs that are trusted to issue member certificates.
    pub fn new(certificate: impl Into<PathBuf>, key: impl Into<PathBuf>, authorities: impl Into<PathBuf>) -> Tls {
        Tls {
            certificate: certificate.into(),
            key: key.into(),
            authorities: authorities.into(),
            allows_plaintext: false,
        }
    }

    /// Also allows connections without TLS, so this mode provides no protection. To enable TLS in a running cluster, do
    /// a rolling restart with this call, and then another without it.
    pub fn allow_plaintext(self) -> Tls {
        Tls { allows_plaintext: true, ..self }
    }
}

impl<M: BatchMachine> Builder<M> {
    /// Encrypts the connections between members, and accepts only peers that present a certificate. Requires the `tls`
    /// feature.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(Arc::new(tls));
        self
    }
}

impl ReadTls for Tls {
    fn read(&self) -> Result<(Arc<Acceptor>, Arc<Connector>), StartError> {
        let files = TlsFiles {
            cert_file: Some(self.certificate.clone()),
            key_file: Some(self.key.clone()),
            trusted_ca_file: Some(self.authorities.clone()),
            client_cert_auth: true,
            // Behind a proxy or NAT, connections come from addresses that no certificate names.
            skip_client_san_verification: true,
            ..TlsFiles::default()
        };
        let wrong = |TlsError { problem, .. }| StartError::Settings(format!("Builder::tls: {problem}"));
        let connector = Connector::for_peers(&files).map_err(wrong)?;
        let acceptor = Acceptor::new(Role::Peer, files).map_err(wrong)?;
        let (acceptor, usage) = match self.allows_plaintext {
            true => (acceptor.beside_plaintext(), TlsUsage::Preferred),
            false => (acceptor, TlsUsage::Required),
        };
        Ok((Arc::new(acceptor), Arc::new(connector.with_usage(usage))))
    }
}
