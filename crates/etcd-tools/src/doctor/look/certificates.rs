//! Reads the certificates in files, and those that members present to clients and to each other.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use futures_util::future::join_all;
use kontiki_etcd_client::trouble::Cause;
use kontiki_etcd_client::{Address, Context};
use kontiki_etcd_member::flags::Settings;
use kontiki_tls::{Connector, ConnectorFiles, Validity};
use tokio::time::timeout;

use crate::health::facts::Facts;

/// A member's flags that name certificates.
const FLAGS: [&str; 6] = [
    "cert-file",
    "client-cert-file",
    "trusted-ca-file",
    "peer-cert-file",
    "peer-client-cert-file",
    "peer-trusted-ca-file",
];

/// The certificates at one place.
#[derive(Debug)]
pub struct Certificates {
    pub origin: Origin,
    pub read: Result<Vec<Validity>, String>,
    /// This user may not open the file, although a member may.
    pub is_forbidden: bool,
}

/// Where certificates are.
#[derive(Debug)]
pub enum Origin {
    /// A file, and the flag that names it.
    File(&'static str, PathBuf),
    /// A URL of a member.
    Port(String),
}

/// Reads the files that the command line and the settings file name, each once.
pub fn in_files(context: &Context, config: Option<&Settings>) -> Vec<Certificates> {
    let own = context.tls.files().clone();
    let own = [("cert", own.cert_file), ("cacert", own.ca_file)].into_iter().filter_map(|(f, path)| Some((f, path?)));
    let of_member = config.into_iter().flat_map(|config| FLAGS.map(|flag| (flag, PathBuf::from(config.text(flag)))));
    let mut files: Vec<(&'static str, PathBuf)> = Vec::new();
    for (flag, path) in of_member.chain(own) {
        if path != Path::new("") && files.iter().all(|(_, known)| *known != path) {
            files.push((flag, path));
        }
    }
    let read = |(flag, path): (&'static str, PathBuf)| Certificates {
        read: Validity::in_file(flag, &path).map_err(|error| error.problem),
        is_forbidden: std::fs::File::open(&path).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied),
        origin: Origin::File(flag, path),
    };
    files.into_iter().map(read).collect()
}

/// Fetches the certificates from all ports with TLS, except those of members that are down.
pub async fn presented(context: &Context, facts: &Facts) -> Vec<Certificates> {
    let is_down = |url: &String| {
        let mut answers = facts.answers.iter().filter(|answer| answer.is_from(url));
        answers.any(|answer| answer.status.as_ref().is_err_and(|why| matches!(why.cause, Cause::Away | Cause::Name)))
    };
    let members = facts.members.iter().flatten().filter(|member| !member.client_urls.iter().all(is_down));
    let of_peers = members.flat_map(|member| &member.peer_urls).filter(|url| url.starts_with("https://"));
    let uses_tls =
        |url: &&String| Address::parse(url).is_ok_and(|address| !matches!(context.tls.for_address(&address), Ok(None)));
    let of_clients = facts.answers.iter().map(|answer| &answer.endpoint).filter(uses_tls).filter(|url| !is_down(url));
    let fetch = async |url: &String| Certificates {
        origin: Origin::Port(url.clone()),
        read: fetch(context, url).await,
        is_forbidden: false,
    };
    join_all(of_clients.chain(of_peers).map(fetch)).await
}

/// The certificate is not verified, because an expired one must be seen, too. Nothing is sent after the handshake.
async fn fetch(context: &Context, url: &str) -> Result<Vec<Validity>, String> {
    let (address, limit) = (Address::parse(url)?, context.settings.command_timeout);
    let anonymous = ConnectorFiles { insecure_skip_verify: true, ..ConnectorFiles::default() };
    // With TLS 1.2, a member that requires a certificate ends the handshake without one.
    let own = ConnectorFiles { insecure_skip_verify: true, ..context.tls.files().clone() };
    let connector = Connector::for_http1(own).or_else(|_| Connector::for_http1(anonymous));
    let connector = connector.map_err(|error| error.to_string())?;
    let handshake = timeout(limit, async {
        let wire = address.open(None).await.map_err(|trouble| trouble.text)?;
        connector.connect(address.host(), wire, limit).await.map_err(|error| error.to_string())
    });
    let stream = handshake.await.map_err(|_| format!("no connection within {limit:?}"))??;
    Ok(Validity::presented(&stream))
}
