//! Opens the ports of a member, with or without TLS as their URLs say. This happens before anything else, so that a
//! port in use does not interrupt the start half-way.

use std::sync::Arc;

use kontiki_cli::url::{Opened, Url};
use kontiki_server::{ListenSocket, Listener, peer_objection};
use kontiki_store::PeerListener;
use kontiki_tls::{Acceptor, Connector, Role, TlsError, TlsFiles};

use crate::config::ServerConfig;
use crate::discovery::Discovery;
use crate::flags::ConfigError;

/// Open ports.
pub struct Ports {
    /// For clients.
    pub client: Vec<Listener>,
    /// For HTTP of clients, if that is separate from gRPC.
    pub http: Vec<Listener>,
    /// For health and metrics only.
    pub metrics: Vec<Listener>,
    /// For other members.
    pub peer: Vec<PeerListener>,
    /// Why a Unix socket for other members could not be opened. A member that is alone runs without it.
    pub peer_failure: Option<ConfigError>,
    /// Opens connections to members with `https` URLs.
    pub connector: Option<Arc<Connector>>,
}

impl Ports {
    /// Opens all ports of the configuration, and reads all certificate files.
    pub fn open(config: &ServerConfig) -> Result<Ports, ConfigError> {
        let client_tls = with_own_certificate(config, Role::Client)?;
        let peer_tls = with_own_certificate(config, Role::Peer)?;
        let mut peer_failure = None;
        Ok(Ports {
            client: listeners("listen-client-urls", &config.listen_client, || {
                Acceptor::new(Role::Client, client_tls.clone())
            })?,
            http: listeners("listen-client-http-urls", &config.listen_client_http, || {
                Acceptor::new(Role::Client, client_tls.clone())
            })?,
            metrics: listeners("listen-metrics-urls", &config.listen_metrics, || {
                Acceptor::without_http2(Role::Client, client_tls.clone())
            })?,
            peer: peer_listeners(config, &peer_tls, &mut peer_failure)?,
            peer_failure,
            connector: connector(config, &peer_tls)?,
        })
    }
}

/// Opens TLS connections to members. It is always created, because another member may get an `https` URL at any time.
/// An error in its files only prevents the start if a URL that is known now needs TLS.
fn connector(config: &ServerConfig, tls: &TlsFiles) -> Result<Option<Arc<Connector>>, ConfigError> {
    let founders = config.initial_cluster.iter().flat_map(|member| &member.peer_urls);
    let needed = config.listen_peer.iter().chain(&config.advertise_peer).chain(founders).any(Url::is_secure);
    let connector = match &config.discovery {
        Some(Discovery::Dns { domain, .. }) => Connector::for_discovered_peers(tls, domain),
        Some(Discovery::Registry(_)) | None => Connector::for_peers(tls),
    };
    match connector {
        Ok(connector) => {
            let listening = config.listen_peer.iter().filter_map(|url| url.host.parse().ok());
            let pairs = listening.flat_map(|ip| config.advertise_peer.iter().map(move |url| (ip, &url.host)));
            Ok(Some(Arc::new(pairs.fold(connector, |connector, (ip, host)| connector.for_member_at(ip, host)))))
        }
        Err(error) if needed => Err(value(error)),
        // Without these flags, the system's certificate authorities are used, and small container images do not have
        // them.
        Err(_) if tls.trusted_ca_file.is_none() && tls.cert_file.is_none() && tls.client_cert_file.is_none() => {
            Ok(None)
        }
        Err(error) => {
            tracing::warn!(%error, "cannot load the peer TLS files; this member will be unable to connect to any \
                                    member that switches to an https peer URL");
            Ok(None)
        }
    }
}

fn value(error: TlsError) -> ConfigError {
    ConfigError::Value { flag: error.flag, problem: error.problem }
}

fn listeners(
    flag: &'static str,
    urls: &[Url],
    acceptor: impl Fn() -> Result<Acceptor, TlsError>,
) -> Result<Vec<Listener>, ConfigError> {
    let tls = shared(urls, &acceptor)?;
    let open = |(index, url): (usize, &Url)| {
        let same_port = || urls.iter().filter(|other| other.has_same_address(url));
        if urls[..index].iter().any(|before| before.has_same_address(url)) {
            return None; // `http` and `https` on one port, which is open already
        }
        let tls = if same_port().all(Url::is_secure) {
            Ok(tls.clone())
        } else {
            let mixed = same_port().any(Url::is_secure).then(&acceptor).transpose();
            mixed.map(|acceptor| acceptor.map(|acceptor| Arc::new(acceptor.beside_plaintext()))).map_err(value)
        };
        Some(tls.and_then(|tls| {
            let socket = match url.open(flag)? {
                Opened::Tcp(socket) => ListenSocket::Tcp(socket),
                Opened::Unix(socket) => ListenSocket::Unix(socket),
            };
            Ok(Listener { socket, tls })
        }))
    };
    urls.iter().enumerate().filter_map(open).collect()
}

fn peer_listeners(
    config: &ServerConfig,
    tls: &TlsFiles,
    failure: &mut Option<ConfigError>,
) -> Result<Vec<PeerListener>, ConfigError> {
    let acceptor = shared(&config.listen_peer, || {
        let acceptor = Acceptor::new(Role::Peer, tls.clone())?.rejecting(peer_objection);
        match config.identity.barred_from_peers(&config.client_tls, tls, &config.listen_peer) {
            Some(ca_file) => acceptor.barring_clients(ca_file),
            None => Ok(acceptor),
        }
    })?;
    // Once there is data, only the data knows whether there are other members.
    let may_be_alone = config.has_data() || config.initial_cluster.len() == 1 && config.discovery.is_none();
    let mut listeners = Vec::new();
    for url in &config.listen_peer {
        let listener = match url.open("listen-peer-urls") {
            Ok(Opened::Tcp(socket)) => PeerListener::from(socket),
            Ok(Opened::Unix(socket)) => PeerListener::from(socket),
            Err(error) if url.is_path() && may_be_alone => {
                *failure = Some(error);
                continue;
            }
            Err(error) => return Err(error),
        };
        listeners.push(PeerListener { tls: acceptor.clone().filter(|_| url.is_secure()), ..listener });
    }
    Ok(listeners)
}

/// One acceptor for all URLs with TLS, if there are any.
fn shared(
    urls: &[Url],
    acceptor: impl Fn() -> Result<Acceptor, TlsError>,
) -> Result<Option<Arc<Acceptor>>, ConfigError> {
    let wanted = urls.iter().any(Url::is_secure);
    Ok(wanted.then(acceptor).transpose().map_err(value)?.map(Arc::new))
}

/// The TLS settings for clients or for members. With `--auto-tls` and without a certificate, a self-signed one is
/// created.
fn with_own_certificate(config: &ServerConfig, role: Role) -> Result<TlsFiles, ConfigError> {
    let (files, place, urls) = match role {
        Role::Client | Role::CommandLine => (
            &config.client_tls,
            "client",
            [&config.listen_client[..], &config.listen_client_http, &config.listen_metrics],
        ),
        Role::Peer => (&config.peer_tls, "peer", [&config.listen_peer[..], &config.advertise_peer, &[]]),
    };
    let secure = urls.into_iter().flatten().filter(|url| url.is_secure());
    let mut hosts: Vec<String> = secure.filter(|url| !url.is_path()).map(|url| url.host.clone()).collect();
    hosts.sort_unstable();
    hosts.dedup();
    if !files.auto_tls || files.cert_file.is_some() || !urls.into_iter().flatten().any(Url::is_secure) {
        return Ok(files.clone());
    }
    let dir = config.data_dir.join("fixtures").join(place);
    let (cert_file, key_file) =
        kontiki_tls::self_signed(role, &dir, &hosts, files.self_signed_validity_years).map_err(value)?;
    Ok(TlsFiles { cert_file: Some(cert_file), key_file: Some(key_file), ..files.clone() })
}
