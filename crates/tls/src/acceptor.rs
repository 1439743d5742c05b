//! The listening side: does the handshake of accepted connections.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::ServerConfig;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::barred::Barred;
use crate::in_use::{self, CertificateInUse, WithCertificates};
use crate::recheck::{Established, TrustWatch};
use crate::reload::Reloading;
use crate::rules::{Clients, Rules, Trust, with_reason};
use crate::x509::{Certificate, Purpose};
use crate::{HandshakeError, Role, TlsError, TlsFiles, ciphers, files, san};

/// Does the TLS handshakes on a port.
pub struct Acceptor {
    config: Arc<Reloading<Arc<WithCertificates<ServerConfig>>>>,
    established: Arc<Established>,
    /// True if the client's certificate identifies its user.
    identifies: bool,
    /// True if the certificate must also match the client's address.
    checks_address: bool,
    /// The certificate's file, for error messages.
    shown: String,
    /// True if the same port also accepts connections without TLS.
    allows_plaintext: bool,
    objection: Option<Objection>,
    barred: Option<Barred>,
}

/// Returns the reason if a verified certificate with this common name must be rejected.
type Objection = Box<dyn Fn(&str) -> Option<String> + Send + Sync>;

/// A connection after its handshake.
#[derive(Debug)]
pub struct Accepted<IO> {
    /// The decrypted stream.
    pub stream: TlsStream<IO>,
    /// The common name in the client's verified certificate. Only set with `client_cert_auth`.
    pub common_name: Option<String>,
    /// True if both sides agreed on HTTP/2. If they agreed on nothing, the first bytes show the protocol.
    pub http2: bool,
}

impl<IO> Accepted<IO> {
    /// The common name in the client's verified certificate, also without `client_cert_auth`.
    #[must_use]
    pub fn certificate_name(&self) -> Option<String> {
        let read = || Certificate::read(self.stream.get_ref().1.peer_certificates()?.first()?).ok()?.common_name();
        self.common_name.clone().or_else(read)
    }

    /// The start of validity (`notBefore`) of the client's verified certificate, in seconds since 1970.
    #[must_use]
    pub fn certificate_not_before(&self) -> Option<i64> {
        Some(Certificate::read(self.stream.get_ref().1.peer_certificates()?.first()?).ok()?.not_before)
    }
}

impl Acceptor {
    /// Reads the files and checks the settings.
    ///
    /// # Errors
    /// What is wrong, with the flag and the file.
    pub fn new(role: Role, files: TlsFiles) -> Result<Acceptor, TlsError> {
        let protocols: &'static [&'static [u8]] = match role {
            Role::Client | Role::CommandLine => &[b"h2", b"http/1.1"],
            Role::Peer => &[],
        };
        Acceptor::speaking(protocols, role, files)
    }

    /// The same for a port without HTTP/2.
    ///
    /// # Errors
    /// What is wrong, with the flag and the file.
    pub fn without_http2(role: Role, files: TlsFiles) -> Result<Acceptor, TlsError> {
        Acceptor::speaking(&[b"http/1.1"], role, files)
    }

    fn speaking(protocols: &'static [&'static [u8]], role: Role, files: TlsFiles) -> Result<Acceptor, TlsError> {
        // A file of authorities is required. Go would accept every authority that the system trusts.
        if files.client_cert_auth && files.trusted_ca_file.is_none() {
            let problem = format!("requires --{}, the CA bundle used to verify client certificates", role.ca_flag());
            return Err(TlsError::new(role.cert_auth_flag(), problem));
        }
        if files.crl_file.is_some() && files.trusted_ca_file.is_none() {
            let problem = format!("requires --{}; without it, clients are not asked for a certificate", role.ca_flag());
            return Err(TlsError::new(role.crl_flag(), problem));
        }
        let identifies = files.client_cert_auth;
        let checks_address = role == Role::Peer && !files.skip_client_san_verification;
        let watched = [&files.cert_file, &files.key_file, &files.trusted_ca_file, &files.crl_file];
        let watched: Vec<PathBuf> = watched.into_iter().flatten().cloned().collect();
        let file = files.cert_file.as_ref().map(|file| file.display().to_string()).unwrap_or_default();
        let shown = format!("of this server, {file} (--{})", role.cert_flag());
        let config = Reloading::new(watched, move || {
            let trust = trust(role, &files)?;
            let config = Arc::new(config(protocols, role, &files, trust.clone())?);
            let certificates = in_use::read(
                (role.cert_flag(), files.cert_file.as_deref()),
                (role.key_flag(), files.key_file.as_deref()),
                (role.ca_flag(), files.trusted_ca_file.as_deref()),
            )?;
            Ok(Arc::new(WithCertificates { config, certificates, trust }))
        })?;
        let config = Arc::new(config);
        let established = Established::new(Arc::clone(&config), Purpose::Client);
        Ok(Acceptor {
            config,
            established,
            identifies,
            checks_address,
            shown,
            allows_plaintext: false,
            objection: None,
            barred: None,
        })
    }

    /// Also accepts connections without TLS on the same port. The first byte of a connection decides.
    #[must_use]
    pub fn beside_plaintext(self) -> Acceptor {
        Acceptor { allows_plaintext: true, ..self }
    }

    /// Also rejects every certificate for whose common name `objection` returns a reason.
    #[must_use]
    pub fn rejecting(self, objection: impl Fn(&str) -> Option<String> + Send + Sync + 'static) -> Acceptor {
        Acceptor { objection: Some(Box::new(objection)), ..self }
    }

    /// Also rejects the certificates of the clients' CAs, if these are intermediate CAs below a trusted one. This is for Kontiki's
    /// own crates, and may change.
    ///
    /// # Errors
    /// If the file cannot be read.
    #[doc(hidden)]
    pub fn barring_clients(self, ca_file: PathBuf) -> Result<Acceptor, TlsError> {
        Ok(Acceptor { barred: Some(Barred::new(Role::Client.ca_flag(), ca_file)?), ..self })
    }

    /// True if the same port also accepts connections without TLS.
    #[must_use]
    pub fn allows_plaintext(&self) -> bool {
        self.allows_plaintext
    }

    /// The certificates that new connections rely on. Reloads the files if they have changed.
    #[must_use]
    pub fn certificates(&self) -> Vec<CertificateInUse> {
        self.config.certificates()
    }

    /// When the first of these certificates expires.
    #[must_use]
    pub fn expiry(&self) -> Option<SystemTime> {
        let seconds = self.certificates().iter().map(|certificate| certificate.validity.not_after).min()?;
        Some(UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
    }

    /// Does the handshake of a connection.
    ///
    /// # Errors
    /// Why the connection is refused. The other side has received the reason, as far as TLS can express it.
    pub async fn accept<IO>(&self, io: IO, limit: Duration) -> Result<Accepted<IO>, HandshakeError>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        let loaded = self.config.get();
        let handshake = timeout(limit, TlsAcceptor::from(loaded.config.clone()).accept(io));
        let (result, reason) = with_reason(handshake).await;
        let result = result.map_err(|_| HandshakeError::Timeout(limit))?;
        let stream = result.map_err(|error| HandshakeError::of(error, reason, Some(&self.shown)))?;
        let (_, connection) = stream.get_ref();
        if let Some((barred, trust)) = self.barred.as_ref().zip(loaded.trust.as_ref()) {
            barred.check(trust, connection.peer_certificates().unwrap_or_default()).map_err(HandshakeError::Failed)?;
        }
        let http2 = connection.alpn_protocol() == Some(b"h2");
        let shown = connection.peer_certificates().and_then(<[_]>::first).filter(|_| self.identifies);
        let common_name = shown.and_then(|certificate| Certificate::read(certificate).ok()?.common_name());
        let common_name = common_name.filter(|name| !name.is_empty());
        let accepted = Accepted { stream, common_name, http2 };
        match self.objection.as_ref().and_then(|objection| objection(&accepted.certificate_name()?)) {
            Some(reason) => Err(HandshakeError::Failed(reason)),
            None => Ok(accepted),
        }
    }

    /// Watches the client's certificate on an accepted connection. This is for Kontiki's own crates, and may change.
    #[doc(hidden)]
    #[must_use]
    pub fn watch<IO>(&self, stream: &TlsStream<IO>) -> TrustWatch {
        self.established.watch(stream.get_ref().1.peer_certificates())
    }

    /// Checks that a peer's certificate matches the address that it connects from. `hosts` are the host names of the
    /// known peers. Does nothing for clients, or with `skip_client_san_verification`.
    ///
    /// # Errors
    /// If the certificate does not match.
    pub async fn check_address<IO>(
        &self,
        stream: &TlsStream<IO>,
        from: IpAddr,
        hosts: &[String],
    ) -> Result<(), HandshakeError> {
        match stream.get_ref().1.peer_certificates().and_then(<[_]>::first) {
            Some(certificate) if self.checks_address => san::check(certificate, from, hosts).await,
            _ => Ok(()),
        }
    }
}

impl std::fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Acceptor").field("identifies", &self.identifies).finish_non_exhaustive()
    }
}

fn trust(role: Role, files: &TlsFiles) -> Result<Option<Arc<Trust>>, TlsError> {
    let Some(ca_file) = &files.trusted_ca_file else { return Ok(None) };
    let authorities = files::authorities(role.ca_flag(), ca_file)?;
    Ok(Some(Arc::new(Trust::new(role, authorities, files.crl_file.as_deref())?)))
}

fn config(
    protocols: &[&[u8]],
    role: Role,
    files: &TlsFiles,
    trust: Option<Arc<Trust>>,
) -> Result<ServerConfig, TlsError> {
    let Some(cert_file) = &files.cert_file else {
        let problem = format!(
            "is required for https, together with --{}; alternatively, use --{} to generate a self-signed certificate",
            role.key_flag(),
            role.auto_flag()
        );
        return Err(TlsError::new(role.cert_flag(), problem));
    };
    let Some(key_file) = &files.key_file else {
        return Err(TlsError::new(role.key_flag(), format!("is required when --{} is set", role.cert_flag())));
    };
    let builder = ServerConfig::builder_with_provider(ciphers::provider(files)?)
        .with_protocol_versions(&ciphers::versions(files)?)
        .map_err(|error| TlsError::new("cipher-suites", error.to_string()))?;
    // As in etcd, a file of authorities alone is enough to ask for certificates.
    let builder = match trust {
        None => builder.with_no_client_auth(),
        Some(trust) => builder.with_client_cert_verifier(Arc::new(Clients::new(trust, Rules::new(role, files)?))),
    };
    let identity = files::identity((role.cert_flag(), cert_file), (role.key_flag(), key_file))?;
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    // A resumed session would not be checked against the revocation list and the clock.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
    Ok(config)
}
