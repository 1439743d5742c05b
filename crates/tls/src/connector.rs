//! The dialing side, for connections from a member to its peers, and from the command line to members.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::sign::SingleCertAndKey;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::in_use::{self, CertificateInUse, WithCertificates};
use crate::recheck::{Established, TrustWatch};
use crate::reload::Reloading;
use crate::rules::{Rules, Servers, Trust, with_reason};
use crate::usage::TlsUsage;
use crate::x509::Purpose;
use crate::{
    CertificateProblem, ClientStream, HandshakeError, HandshakeFailure, Role, TlsError, TlsFiles, ciphers, files,
};

/// The protocols that are offered in the handshake (ALPN).
type Protocols = &'static [&'static [u8]];

/// Opens TLS connections.
pub struct Connector {
    config: Arc<Reloading<Arc<WithCertificates<ClientConfig>>>>,
    established: Arc<Established>,
    server_name: Option<ServerName<'static>>,
    /// The certificate's file, for error messages.
    shown: Option<String>,
    usage: TlsUsage,
    source: Option<IpAddr>,
}

/// The flags of the command line, as in etcdctl.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectorFiles {
    /// `--cacert`. Without it, the authorities that the system trusts.
    pub ca_file: Option<PathBuf>,
    /// `--cert`.
    pub cert_file: Option<PathBuf>,
    /// `--key`.
    pub key_file: Option<PathBuf>,
    /// `--insecure-skip-tls-verify`: accept any certificate.
    pub insecure_skip_verify: bool,
    /// The name that the server's certificate must have, instead of the host that is dialed.
    pub server_name: Option<String>,
}

impl Connector {
    /// For a member's connections to its peers.
    ///
    /// # Errors
    /// What is wrong, with the flag and the file.
    pub fn for_peers(files: &TlsFiles) -> Result<Connector, TlsError> {
        Connector::for_named_peers(files, None)
    }

    /// The same for peers that were found with DNS (`--discovery-srv`). For these, etcd requires certificates for the
    /// domain, not for the host that is dialed, unless `--peer-trusted-ca-file` is set.
    ///
    /// # Errors
    /// What is wrong, with the flag and the file.
    pub fn for_discovered_peers(files: &TlsFiles, domain: &str) -> Result<Connector, TlsError> {
        let domain = files.trusted_ca_file.is_none().then(|| domain.trim_end_matches('.').to_owned());
        Connector::for_named_peers(files, domain)
    }

    fn for_named_peers(files: &TlsFiles, server_name: Option<String>) -> Result<Connector, TlsError> {
        // Self-signed certificates have no authority. They only protect against eavesdropping.
        let insecure = files.auto_tls && files.trusted_ca_file.is_none();
        let given = ConnectorFiles {
            ca_file: files.trusted_ca_file.clone(),
            cert_file: files.client_cert_file.clone().or_else(|| files.cert_file.clone()),
            key_file: files.client_key_file.clone().or_else(|| files.key_file.clone()),
            insecure_skip_verify: insecure,
            server_name,
        };
        Connector::new(Role::Peer, given, files.clone(), &[])
    }

    /// For the command line.
    ///
    /// # Errors
    /// What is wrong, with the flag and the file.
    pub fn for_command_line(files: ConnectorFiles) -> Result<Connector, TlsError> {
        Connector::new(Role::CommandLine, files, TlsFiles::default(), &[b"h2"])
    }

    /// The same for requests in HTTP/1.1 instead of gRPC.
    ///
    /// # Errors
    /// What is wrong, with the flag and the file.
    pub fn for_http1(files: ConnectorFiles) -> Result<Connector, TlsError> {
        Connector::new(Role::CommandLine, files, TlsFiles::default(), &[])
    }

    fn new(role: Role, given: ConnectorFiles, files: TlsFiles, protocols: Protocols) -> Result<Connector, TlsError> {
        let server_name = given.server_name.clone().map(ServerName::try_from).transpose();
        let server_name =
            server_name.map_err(|_| TlsError::new("server-name", "is not a valid host name or IP address"))?;
        let watched = [&given.ca_file, &given.cert_file, &given.key_file, &files.crl_file];
        let watched: Vec<PathBuf> = watched.into_iter().flatten().cloned().collect();
        let shown = given.cert_file.as_ref().map(|file| format!("{} (--{})", file.display(), role.client_cert_flag()));
        let config = Reloading::new(watched, move || {
            let trust = trust(role, &given, &files)?;
            let config = Arc::new(config(role, &given, &files, protocols, trust.clone())?);
            let cert_flag = if files.client_cert_file.is_some() { role.client_cert_flag() } else { role.cert_flag() };
            let certificates = in_use::read(
                (cert_flag, given.cert_file.as_deref()),
                (role.client_key_flag(), given.key_file.as_deref()),
                (role.ca_flag(), given.ca_file.as_deref().filter(|_| !given.insecure_skip_verify)),
            )?;
            Ok(Arc::new(WithCertificates { config, certificates, trust }))
        })?;
        let config = Arc::new(config);
        let established = Established::new(Arc::clone(&config), Purpose::Server);
        Ok(Connector { config, established, server_name, shown, usage: TlsUsage::default(), source: None })
    }

    /// Chooses which connections use TLS.
    #[must_use]
    pub fn with_usage(self, usage: TlsUsage) -> Connector {
        Connector { usage, ..self }
    }

    /// Which connections use TLS.
    #[must_use]
    pub fn usage(&self) -> TlsUsage {
        self.usage
    }

    /// For a member that listens at `listening`, and tells its peers to use `advertised`. If that is the same IP address, its
    /// certificate must name it, so its connections should come from there: peers check their source against the certificate,
    /// and the system may choose another address of the machine.
    #[must_use]
    pub fn for_member_at(self, listening: IpAddr, advertised: &str) -> Connector {
        let is_named = advertised.trim_matches(['[', ']']).parse() == Ok(listening);
        Connector { source: self.source.or(is_named.then_some(listening)), ..self }
    }

    /// The local address for connections. `None` lets the system choose.
    #[must_use]
    pub fn source(&self) -> Option<IpAddr> {
        self.source
    }

    /// The certificates that new connections rely on. Reloads the files if they have changed.
    #[must_use]
    pub fn certificates(&self) -> Vec<CertificateInUse> {
        self.config.certificates()
    }

    /// Watches the server's certificate on an open connection. This is for Kontiki's own crates, and may change.
    #[doc(hidden)]
    #[must_use]
    pub fn watch<IO>(&self, stream: &ClientStream<IO>) -> TrustWatch {
        self.established.watch(stream.get_ref().1.peer_certificates())
    }

    /// Does the handshake on a new connection to `host`, which is a name, or an address without brackets and port.
    ///
    /// # Errors
    /// Why the handshake failed, for example because the certificate belongs to another host.
    pub async fn connect<IO>(&self, host: &str, io: IO, limit: Duration) -> Result<ClientStream<IO>, HandshakeError>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        self.connect_in_detail(host, io, limit).await.map_err(|failure| failure.error)
    }

    /// The same, with more about a failure.
    ///
    /// # Errors
    /// Why the handshake failed, and whether a certificate was the reason.
    pub async fn connect_in_detail<IO>(
        &self,
        host: &str,
        io: IO,
        limit: Duration,
    ) -> Result<ClientStream<IO>, HandshakeFailure>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        let name = match &self.server_name {
            Some(name) => name.clone(),
            None => ServerName::try_from(host.to_owned()).map_err(|_| HandshakeError::Name(host.to_owned()))?,
        };
        let handshake = timeout(limit, TlsConnector::from(self.config.get().config.clone()).connect(name, io));
        let (result, reason) = with_reason(handshake).await;
        let result = result.map_err(|_| HandshakeError::Timeout(limit))?;
        result.map_err(|error| {
            let certificate = match &reason {
                Some(refusal) => refusal.is_self_signed.then_some(CertificateProblem::SelfSigned),
                None => CertificateProblem::reported_in(&error),
            };
            HandshakeFailure { error: HandshakeError::of(error, reason, self.shown.as_deref()), certificate }
        })
    }
}

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connector").field("server_name", &self.server_name).finish_non_exhaustive()
    }
}

fn trust(role: Role, given: &ConnectorFiles, files: &TlsFiles) -> Result<Option<Arc<Trust>>, TlsError> {
    if given.insecure_skip_verify {
        return Ok(None);
    }
    let authorities = match &given.ca_file {
        Some(path) => files::authorities(role.ca_flag(), path)?,
        None => files::system_authorities(role.ca_flag())?,
    };
    Ok(Some(Arc::new(Trust::new(role, authorities, files.crl_file.as_deref())?)))
}

fn config(
    role: Role,
    given: &ConnectorFiles,
    files: &TlsFiles,
    protocols: Protocols,
    trust: Option<Arc<Trust>>,
) -> Result<ClientConfig, TlsError> {
    let builder = ClientConfig::builder_with_provider(ciphers::provider(files)?)
        .with_protocol_versions(&ciphers::versions(files)?)
        .map_err(|error| TlsError::new("cipher-suites", error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Servers { trust, rules: Rules::new(role, files)? }));
    let mut config = match (&given.cert_file, &given.key_file) {
        (None, None) => builder.with_no_client_auth(),
        (Some(cert_file), Some(key_file)) => {
            let (cert_flag, key_flag) = (role.client_cert_flag(), role.client_key_flag());
            let identity = files::identity((cert_flag, cert_file), (key_flag, key_file))?;
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
        }
        (Some(_), None) => {
            return Err(TlsError::new(
                role.client_key_flag(),
                format!("is required when --{} is set", role.client_cert_flag()),
            ));
        }
        (None, Some(_)) => {
            return Err(TlsError::new(
                role.client_cert_flag(),
                format!("is required when --{} is set", role.client_key_flag()),
            ));
        }
    };
    config.resumption = Resumption::disabled();
    config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
    Ok(config)
}
