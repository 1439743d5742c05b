//! The two ports of a store, and the addresses at which others are told to find them.

use std::net::{IpAddr, SocketAddr, TcpListener};

use kontiki_cli::url::{Opened, Url};

use super::args::StoreArgs;

/// An open port.
pub struct Port {
    pub listener: TcpListener,
    /// The address of the listener.
    pub local: SocketAddr,
    /// The address for others.
    pub url: Url,
}

/// The ports for clients and for other stores.
pub struct Ports {
    pub client: Port,
    pub peer: Port,
}

/// The address to listen at, and the one for others.
pub type Addresses = (Url, Url);

/// The flags of a port.
struct Side {
    listen: &'static str,
    advertise: &'static str,
    cert: &'static str,
    whom: &'static str,
}

const CLIENT: Side = Side { listen: "listen", advertise: "advertise", cert: "cert-file", whom: "clients" };
const PEER: Side =
    Side { listen: "peer-listen", advertise: "peer-advertise", cert: "peer-cert-file", whom: "other stores" };

impl Ports {
    /// Checks the addresses of the ports for clients and for other stores. The last two arguments say which of them use TLS.
    pub fn read(args: &StoreArgs, client_tls: bool, peer_tls: bool) -> Result<(Addresses, Addresses), String> {
        let client = CLIENT.read(&args.listen, args.advertise.as_deref(), client_tls)?;
        let peer = PEER.read(&args.peer_listen, args.peer_advertise.as_deref(), peer_tls)?;
        let overlap = |a: &Url, b: &Url| a.host == b.host || a.is_every_address() || b.is_every_address();
        if client.0.port != 0 && client.0.port == peer.0.port && overlap(&client.0, &peer.0) {
            return Err(format!("--listen and --peer-listen both use port {}: choose different ports", peer.0.port));
        }
        if client.1.has_same_address(&peer.1) {
            return Err("--advertise and --peer-advertise are the same address: choose different addresses".to_owned());
        }
        Ok((client, peer))
    }

    /// Checks the addresses and opens the ports.
    pub fn open(args: &StoreArgs, client_tls: bool, peer_tls: bool) -> Result<Ports, String> {
        let (client, peer) = Ports::read(args, client_tls, peer_tls)?;
        let ports = Ports { client: CLIENT.open(client)?, peer: PEER.open(peer)? };
        if !peer_tls && !ports.peer.local.ip().is_loopback() {
            tracing::warn!(
                address = %ports.peer.local,
                "there is no TLS between stores, so anyone who can reach this address can modify all data: use a \
                 private network, or set --peer-cert-file"
            );
        }
        Ok(ports)
    }
}

impl Side {
    /// The address to listen at, and the one for others.
    fn read(&self, listen: &str, advertise: Option<&str>, tls: bool) -> Result<(Url, Url), String> {
        let Side { whom, advertise: flag, .. } = self;
        let local = address(self.listen, listen, tls, self.cert)?;
        let Some(advertise) = advertise else {
            if local.is_every_address() {
                return Err(format!(
                    "--{} {listen} listens on all interfaces, so the store needs a specific address to advertise to \
                     {whom}: add --{flag} HOST:{}",
                    self.listen, local.port
                ));
            }
            return Ok((local.clone(), local));
        };
        let told = address(flag, advertise, tls, self.cert)?;
        if told.is_every_address() || told.port == 0 {
            return Err(format!(
                "--{flag} {advertise}: {whom} cannot connect to this address; specify a real host and port"
            ));
        }
        if is_loopback(&local) && !is_loopback(&told) {
            // This is right only behind a proxy on this machine.
            tracing::warn!("--{flag} is {advertise}, but --{} {listen} accepts only local connections", self.listen);
        }
        Ok((local, told))
    }

    fn open(&self, (local, mut url): (Url, Url)) -> Result<Port, String> {
        let Opened::Tcp(listener) = local.open(self.listen).map_err(|error| error.to_string())? else {
            unreachable!("`address` returns no paths")
        };
        let local = listener.local_addr().map_err(|error| format!("--{} {local}: {error}", self.listen))?;
        if url.port == 0 {
            url.port = local.port();
        }
        Ok(Port { listener, local, url })
    }
}

/// Reads `host:port`, or a URL whose scheme fits the use of TLS. `cert` is the flag that turns TLS on.
pub fn address(flag: &str, text: &str, tls: bool, cert: &str) -> Result<Url, String> {
    let wrong = |problem: &str| format!("--{flag} {}: {problem}", text.escape_debug());
    let (scheme, rest) = text.trim().split_once("://").unwrap_or(("", text.trim()));
    match (scheme.to_ascii_lowercase().as_str(), tls) {
        ("" | "tikv", _) | ("http", false) | ("https", true) => {}
        ("http", true) => return Err(wrong(&format!("--{cert} makes this port TLS-only; use https:// or host:port"))),
        ("https", false) => {
            return Err(wrong(&format!(
                "an https:// address requires --{cert} and the matching key file, and cannot be combined with \
                 --allow-plaintext"
            )));
        }
        _ => return Err(wrong("expected host:port")),
    }
    let url = format!("{}://{rest}", if tls { "https" } else { "http" }).parse::<Url>();
    let url = url.map_err(|problem| wrong(&problem.replace("http://", "")))?;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".-_:".contains(c);
    if url.host.len() > 253 || !url.host.chars().all(is_allowed) {
        return Err(wrong("the host is not a valid host name or IP address"));
    }
    Ok(url)
}

fn is_loopback(url: &Url) -> bool {
    url.host == "localhost" || url.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

impl Port {
    /// True if a connection to this address would arrive at this port.
    pub fn is_at(&self, url: &Url) -> bool {
        let is_local = |address: &SocketAddr| {
            let is_own = || std::net::UdpSocket::bind((address.ip(), 0)).is_ok();
            address.ip() == self.local.ip() || (self.local.ip().is_unspecified() && is_own())
        };
        self.url.has_same_address(url)
            || (url.port == self.local.port() && url.addresses().unwrap_or_default().iter().any(is_local))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_gets_the_scheme_that_fits_its_certificate() {
        let read = |text, tls| address("listen", text, tls, "cert-file").map(|url| url.to_string());
        assert_eq!(read("A.example:1", false).as_deref(), Ok("http://a.example:1"));
        assert_eq!(read("tikv://[::1]:1", true).as_deref(), Ok("https://[::1]:1"));
        for (text, tls, words) in [
            ("https://a:1", false, "requires --cert-file"),
            ("http://a:1", true, "TLS-only"),
            ("unix://a", false, "expected host:port"),
            ("a", false, "the port is missing"),
            ("a:99999", false, "not a valid port"),
            (":1", false, "the host is missing"),
            ("a,b\u{1b}:1", false, "a,b\\u{1b}:1: the host is not a valid"),
        ] {
            let error = read(text, tls).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
