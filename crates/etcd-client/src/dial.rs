//! Reads endpoints and opens connections to them, over TCP or a Unix socket, with or without TLS.

use std::future::Future;
use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::pin::Pin;
use std::task::{Context, Poll};

use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream, lookup_host};
use tonic::codegen::Service;
use tonic::codegen::http::Uri;

use super::secure::{ClientTls, Secure};
use super::trouble::Trouble;

/// The port of an endpoint without one.
const PORT: u16 = 2379;
/// The host of an endpoint without one.
const THIS_MACHINE: &str = "localhost";

/// The address in an endpoint.
#[derive(Clone, Debug, PartialEq)]
pub struct Address {
    pub place: Socket,
    pub secure: Secure,
}

/// Where to connect to.
#[derive(Clone, Debug, PartialEq)]
pub enum Socket {
    /// A host by name or number, and a port.
    Tcp(String, u16),
    /// A socket in the file system.
    Unix(PathBuf),
}

/// A connection of any kind.
pub trait Wire: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Wire for T {}

impl Address {
    /// Reads `host:port` or a URL: `http`, `https`, `unix` or `unixs`. Without a host, it is this machine.
    pub fn parse(endpoint: &str) -> Result<Address, String> {
        let endpoint = endpoint.trim();
        let (scheme, rest) = split_scheme(endpoint);
        let secure = match scheme.as_str() {
            "" | "unix" => Secure::IfAsked,
            "http" => Secure::Never,
            "https" | "unixs" => Secure::Always,
            other => return Err(format!("unknown scheme {other}://; use http, https, unix or unixs")),
        };
        if scheme.starts_with("unix") {
            let place = Socket::Unix(rest.into());
            return if rest.is_empty() {
                Err("the socket path is missing after the scheme".into())
            } else {
                Ok(Address { place, secure })
            };
        }
        // Other paths are ignored, as etcdctl does. With this one, the request would reach the default tenant.
        if rest.contains("/tenants/") {
            return Err(
                "an endpoint cannot contain a path: remove the path, and select the tenant with --tenant NAME".into()
            );
        }
        let (host, port) = host_and_port(rest.split(['/', '?', '#']).next().unwrap_or_default())?;
        Ok(Address { place: Socket::Tcp(host, port), secure })
    }

    /// The name that the server's certificate must contain if TLS is used.
    pub fn host(&self) -> &str {
        match &self.place {
            Socket::Tcp(host, _) => host,
            Socket::Unix(_) => "localhost",
        }
    }

    /// The address as a URL for the HTTP library.
    pub fn uri(&self, tls: bool) -> String {
        let scheme = if tls { "https" } else { "http" };
        match &self.place {
            Socket::Tcp(host, port) if host.contains(':') => format!("{scheme}://[{host}]:{port}"),
            Socket::Tcp(host, port) => format!("{scheme}://{host}:{port}"),
            Socket::Unix(_) => format!("{scheme}://localhost"),
        }
    }

    /// The address as a person would write it, with TLS or without.
    pub fn shown(&self, tls: bool) -> String {
        match (&self.place, tls) {
            (Socket::Tcp(..), _) => self.uri(tls),
            (Socket::Unix(path), true) => format!("unixs://{}", path.display()),
            (Socket::Unix(path), false) => format!("unix://{}", path.display()),
        }
    }

    /// Opens a connection.
    pub async fn open(&self, tls: Option<&ClientTls>) -> Result<Box<dyn Wire>, Trouble> {
        let wire: Box<dyn Wire> = match &self.place {
            Socket::Tcp(host, port) => Box::new(open_tcp(host, *port).await?),
            Socket::Unix(path) => {
                let stream = UnixStream::connect(path).await;
                Box::new(stream.map_err(|error| Trouble::away(format!("{}: {error}", path.display())))?)
            }
        };
        match tls {
            Some(tls) => tls.wrap(self.host(), wire).await,
            None => Ok(wire),
        }
    }
}

/// Whether a process is listening at an endpoint. None if its machine does not tell.
pub async fn listens(endpoint: &str) -> Option<bool> {
    let connected = match Address::parse(endpoint).ok()?.place {
        Socket::Tcp(host, port) => TcpStream::connect((host.as_str(), port)).await.map(drop),
        Socket::Unix(path) => UnixStream::connect(path).await.map(drop),
    };
    match connected.map_err(|error| error.kind()) {
        Ok(()) => Some(true),
        Err(io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound) => Some(false),
        Err(_) => None,
    }
}

/// The scheme in lower case, and the rest. `unix:` may be without slashes, as in gRPC's own addresses.
fn split_scheme(endpoint: &str) -> (String, &str) {
    if let Some((scheme, rest)) = endpoint.split_once("://") {
        return (scheme.to_ascii_lowercase(), rest);
    }
    match endpoint.split_once(':') {
        Some((scheme @ ("unix" | "unixs"), rest)) if rest.parse::<u16>().is_err() => (scheme.to_owned(), rest),
        _ => (String::new(), endpoint),
    }
}

fn host_and_port(authority: &str) -> Result<(String, u16), String> {
    if authority.is_empty() {
        return Err("the host is missing".into());
    }
    if authority.contains('@') {
        return Err("an endpoint cannot contain a user name: authenticate with --user instead".into());
    }
    let (host, port) = match authority.rsplit_once(':') {
        // In an IPv6 address, colons are within brackets. Outside of them, the last colon may be in front of the port.
        Some((host, _)) if host.parse::<Ipv6Addr>().is_err() && authority.parse::<Ipv6Addr>().is_ok() => {
            (authority, PORT)
        }
        Some((host, port)) if !port.ends_with(']') => {
            let port = port.parse().map_err(|_| format!("`{port}` is not a valid port number"))?;
            (host, port)
        }
        _ => (authority, PORT),
    };
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    Ok((if host.is_empty() { THIS_MACHINE } else { host }.to_owned(), port))
}

async fn open_tcp(host: &str, port: u16) -> Result<TcpStream, Trouble> {
    let found = lookup_host((host, port)).await;
    let found = found.map_err(|error| Trouble::name(format!("the host name {host} cannot be resolved: {error}")))?;
    let places: Vec<SocketAddr> = found.collect();
    let stream = TcpStream::connect(&places[..]).await.map_err(|error| match error.kind() {
        io::ErrorKind::ConnectionRefused => {
            Trouble::away(format!("connection refused: nothing is listening on port {port}"))
        }
        _ => Trouble::away(error.to_string()),
    })?;
    stream.set_nodelay(true).map_err(|error| Trouble::away(error.to_string()))?;
    Ok(stream)
}

/// Opens connections to one address, for the gRPC library.
#[derive(Clone)]
pub struct Connector {
    pub address: Address,
    pub tls: Option<ClientTls>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Wire>>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let Connector { address, tls } = self.clone();
        Box::pin(async move { Ok(TokioIo::new(address.open(tls.as_ref()).await?)) })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn endpoints() {
        let tcp = |host: &str, port| Socket::Tcp(host.into(), port);
        let cases = [
            ("127.0.0.1:2379", tcp("127.0.0.1", 2379), Secure::IfAsked),
            (" 127.0.0.1:2379\r", tcp("127.0.0.1", 2379), Secure::IfAsked),
            (":2379", tcp("localhost", 2379), Secure::IfAsked),
            ("http://:1", tcp("localhost", 1), Secure::Never),
            ("http://a.b:1", tcp("a.b", 1), Secure::Never),
            ("HTTP://a.b:1", tcp("a.b", 1), Secure::Never),
            ("https://a.b/", tcp("a.b", 2379), Secure::Always),
            ("Https://a.b:1/v3?x", tcp("a.b", 1), Secure::Always),
            ("https://[::1]:5/", tcp("::1", 5), Secure::Always),
            ("[::1]", tcp("::1", 2379), Secure::IfAsked),
            ("::1", tcp("::1", 2379), Secure::IfAsked),
            ("::1:5", tcp("::1", 5), Secure::IfAsked),
            ("unix:1", tcp("unix", 1), Secure::IfAsked),
            ("unix:run/k.sock", Socket::Unix("run/k.sock".into()), Secure::IfAsked),
            ("unix:/run/k.sock", Socket::Unix("/run/k.sock".into()), Secure::IfAsked),
            ("unix:///run/k.sock", Socket::Unix("/run/k.sock".into()), Secure::IfAsked),
            ("unixs://k.sock:2", Socket::Unix("k.sock:2".into()), Secure::Always),
            ("unixs:k.sock", Socket::Unix("k.sock".into()), Secure::Always),
        ];
        for (endpoint, place, secure) in cases {
            assert_eq!(Address::parse(endpoint).unwrap(), Address { place, secure }, "{endpoint}");
        }
        for wrong in ["", "http://", "a:b", "ftp://a:1", "unix://", "unix:", "a:99999", "http://root:pw@a:1"] {
            assert!(Address::parse(wrong).is_err(), "{wrong}");
        }
        assert_eq!(Address::parse("https://[::1]:5").unwrap().uri(true), "https://[::1]:5");
        assert_eq!(Address::parse("unix:/k").unwrap().shown(true), "unixs:///k");
    }
}
