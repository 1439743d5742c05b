//! Addresses as etcd writes them: `http://host:port`, `https://host:port`, `unix://path`, `unixs://path`.

use std::fmt;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::str::FromStr;

use crate::ConfigError;

mod unix;

/// The protocol of an address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scheme {
    /// A TCP port without TLS.
    #[default]
    Http,
    /// A TCP port with TLS.
    Https,
    /// A Unix socket without TLS.
    Unix,
    /// A Unix socket with TLS.
    Unixs,
}

impl Scheme {
    const ALL: [Scheme; 4] = [Scheme::Http, Scheme::Https, Scheme::Unix, Scheme::Unixs];

    fn name(self) -> &'static str {
        match self {
            Scheme::Http => "http",
            Scheme::Https => "https",
            Scheme::Unix => "unix",
            Scheme::Unixs => "unixs",
        }
    }
}

/// A URL for clients or for other members.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Url {
    /// The protocol.
    pub scheme: Scheme,
    /// A name or an address, where an IPv6 address is without brackets. For a Unix socket, its path.
    pub host: String,
    /// The port. When listening, zero means any free port. Zero for a Unix socket.
    pub port: u16,
}

/// A socket that was opened for a URL.
#[derive(Debug)]
pub enum Opened {
    /// A TCP port.
    Tcp(TcpListener),
    /// A Unix socket.
    Unix(UnixListener),
}

impl FromStr for Url {
    type Err = String;

    /// Host names are in lower case, so that URLs can be compared, and so that they give the same member ID.
    fn from_str(text: &str) -> Result<Url, String> {
        let mut url = Url::as_written(text)?;
        if !url.is_path() {
            url.host.make_ascii_lowercase();
        }
        Ok(url)
    }
}

impl Url {
    /// Reads a URL, and keeps the capitals in its host name.
    pub fn as_written(text: &str) -> Result<Url, String> {
        const FORM: &str = "expected http://host:port, https://host:port or unix://path";
        // etcd also accepts unix:/path.
        let is_path =
            |(scheme, _): &(&str, &str)| ["unix", "unixs"].iter().any(|name| scheme.eq_ignore_ascii_case(name));
        let (scheme, rest) = text.split_once("://").or_else(|| text.split_once(':').filter(is_path)).ok_or(FORM)?;
        let known = Scheme::ALL.into_iter().find(|known| known.name().eq_ignore_ascii_case(scheme));
        let scheme = known.ok_or_else(|| format!("unknown scheme {scheme:?}: {FORM}"))?;
        match scheme {
            Scheme::Http | Scheme::Https => network(scheme, rest),
            Scheme::Unix | Scheme::Unixs if rest.is_empty() => Err("the path is missing: expected unix://path".into()),
            Scheme::Unix | Scheme::Unixs if rest.contains(['?', '#', '\0', ',']) => {
                Err("expected unix://path, with nothing after the path".into())
            }
            Scheme::Unix | Scheme::Unixs => Ok(Url { scheme, host: rest.to_owned(), port: 0 }),
        }
    }
}

fn network(scheme: Scheme, rest: &str) -> Result<Url, String> {
    let authority = rest.strip_suffix('/').unwrap_or(rest);
    if authority.contains(['/', '?', '#', '@', ' ']) {
        return Err("expected http://host:port, with nothing after the port".into());
    }
    let (host, port) = authority.rsplit_once(':').ok_or("the port is missing: expected http://host:port")?;
    let port = port.parse().map_err(|_| format!("{port:?} is not a valid port number (0 to 65535)"))?;
    let bare = host.strip_prefix('[').and_then(|inner| inner.strip_suffix(']'));
    let host = match bare {
        Some(address) if address.parse::<std::net::Ipv6Addr>().is_ok() => address,
        Some(_) => return Err(format!("{host} is not an IPv6 address")),
        None if host.contains(':') => return Err("an IPv6 address needs brackets: http://[::1]:2379".into()),
        None => host,
    };
    if host.is_empty() {
        return Err("the host is missing: expected http://host:port".into());
    }
    Ok(Url { scheme, host: host.to_owned(), port })
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = self.scheme.name();
        if self.is_path() {
            write!(f, "{scheme}://{}", self.host)
        } else if self.host.contains(':') {
            write!(f, "{scheme}://[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{scheme}://{}:{}", self.host, self.port)
        }
    }
}

impl Url {
    /// True if TLS is used.
    pub fn is_secure(&self) -> bool {
        matches!(self.scheme, Scheme::Https | Scheme::Unixs)
    }

    /// True for a Unix socket.
    pub fn is_path(&self) -> bool {
        matches!(self.scheme, Scheme::Unix | Scheme::Unixs)
    }

    /// All IP addresses of the host. None for a Unix socket.
    pub fn addresses(&self) -> std::io::Result<Vec<SocketAddr>> {
        if self.is_path() {
            return Ok(Vec::new());
        }
        Ok((self.host.as_str(), self.port).to_socket_addrs()?.collect())
    }

    /// True if the host stands for all addresses of the machine.
    pub fn is_every_address(&self) -> bool {
        !self.is_path() && ["0.0.0.0", "::"].contains(&self.host.as_str())
    }

    /// True if the port is opened on an IPv4 address.
    pub fn is_ipv4(&self) -> bool {
        self.host == "localhost" || self.host.parse::<std::net::Ipv4Addr>().is_ok()
    }

    /// True if both are the same port or path, with or without TLS. A port that the system will choose is never the
    /// same.
    pub fn has_same_address(&self, other: &Url) -> bool {
        self.host == other.host
            && self.port == other.port
            && self.is_path() == other.is_path()
            && (self.port != 0 || self.is_path())
    }

    /// True if both have the same protocol and port, and the same host by name or by IP address.
    pub fn is_same_place(&self, other: &Url) -> bool {
        let resolved = |url: &Url| url.addresses().unwrap_or_default();
        self == other
            || self.scheme == other.scheme && resolved(self).iter().any(|address| resolved(other).contains(address))
    }

    /// Opens the port or the path.
    pub fn open(&self, flag: &'static str) -> Result<Opened, ConfigError> {
        if self.is_path() {
            let opened = unix::listen(&PathBuf::from(&self.host));
            return opened.map(Opened::Unix).map_err(|problem| self.failed(flag, problem));
        }
        self.listen(flag).map(Opened::Tcp)
    }

    /// Opens the port. If a name has several addresses, the first IPv4 address is used. If the port is in use there,
    /// that is an error, so that the member does not listen at an unexpected address.
    fn listen(&self, flag: &'static str) -> Result<TcpListener, ConfigError> {
        let fail = |problem: String| self.failed(flag, problem);
        let addresses = self.addresses().map_err(|error| fail(format!("the host cannot be resolved ({error})")))?;
        let address = addresses.iter().find(|address| address.is_ipv4()).or(addresses.first());
        let address = address.ok_or_else(|| fail("the host name resolves to no addresses".to_owned()))?;
        TcpListener::bind(address).map_err(|error| match error.kind() {
            std::io::ErrorKind::AddrInUse => fail(format!(
                "{address} is in use by another process: stop that process (possibly a running etcd or Kontiki), or \
                 choose another port"
            )),
            std::io::ErrorKind::AddrNotAvailable => fail(format!(
                "{address} is not an address of this machine: use one of its addresses, or 0.0.0.0 for all of them"
            )),
            std::io::ErrorKind::PermissionDenied => {
                fail(format!("this user is not permitted to listen on {address}: choose a port above 1023"))
            }
            _ => fail(format!("cannot listen on {address}: {error}")),
        })
    }

    fn failed(&self, flag: &'static str, problem: String) -> ConfigError {
        ConfigError::Listen { flag, url: self.to_string(), problem }
    }
}

/// URLs, separated by commas.
pub fn joined(urls: &[Url]) -> String {
    urls.iter().map(Url::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn addresses_are_read_and_written_as_etcd_does() {
        for text in [
            "http://localhost:2379",
            "http://10.0.0.1:80",
            "http://[::1]:2379",
            "https://a.example:2379",
            "https://[::1]:1",
            "unix:///run/kontiki.sock",
            "unixs://relative:1",
        ] {
            assert_eq!(text.parse::<Url>().unwrap().to_string(), text);
        }
        assert_eq!("http://Host.Example:1/".parse::<Url>().unwrap().to_string(), "http://host.example:1");
        assert_eq!("HTTPS://a:1".parse::<Url>().unwrap().to_string(), "https://a:1");
        assert_eq!("unix:/run/a".parse::<Url>().unwrap().to_string(), "unix:///run/a");
        let path: Url = "unix://Dir/Name".parse().unwrap();
        assert_eq!((path.host.as_str(), path.is_secure(), path.is_path()), ("Dir/Name", false, true));
    }

    #[test]
    fn malformed_addresses_are_refused_with_a_reason() {
        let cases = [
            ("localhost:2379", "expected http://"),
            ("unix://", "path is missing"),
            ("unix://a?b", "nothing after"),
            ("ftp://a:1", "scheme"),
            ("http://a", "port is missing"),
            ("https://a", "port is missing"),
            ("http://a:99999", "not a valid port number"),
            ("http://:1", "host is missing"),
            ("http://a:1/x", "nothing after"),
            ("http://::1:1", "brackets"),
        ];
        for (text, reason) in cases {
            let error = text.parse::<Url>().unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn a_port_in_use_names_flag_and_address() {
        let held = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = Url { scheme: Scheme::Http, host: "127.0.0.1".into(), port: held.local_addr().unwrap().port() };
        let error = url.listen("listen-client-urls").unwrap_err().to_string();
        assert!(error.contains("--listen-client-urls") && error.contains("in use"), "{error}");
    }

    #[test]
    fn a_name_and_its_address_are_the_same_place() {
        let name: Url = "http://localhost:2380".parse().unwrap();
        let address: Url = "http://127.0.0.1:2380".parse().unwrap();
        assert!(name.is_same_place(&address));
        assert!(!name.is_same_place(&Url { scheme: Scheme::Https, ..address.clone() }));
        assert!(!name.is_same_place(&Url { port: 2381, ..address }));
    }
}
