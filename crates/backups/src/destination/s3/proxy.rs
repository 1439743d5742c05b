//! Reaches a server through the HTTP proxy in `KONTIKI_S3_PROXY`.
//!
//! `HTTPS_PROXY` does not count. Many machines set it for other programs, and earlier releases connect directly on them.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::Uri;
use percent_encoding::percent_decode_str;
use tokio::io::{self, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::environment::variable;

pub const VARIABLE: &str = "KONTIKI_S3_PROXY";
const RESPONSE_BYTES_MAX: usize = 16 << 10;

pub struct Proxy {
    /// The host and the port.
    pub address: String,
    /// Empty, or a header line with the credentials.
    authorization: String,
}

impl std::fmt::Debug for Proxy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.address)
    }
}

impl Proxy {
    /// An error does not quote the variable, which may contain a password.
    pub fn from_environment() -> Result<Option<Proxy>, String> {
        let invalid = || format!("{VARIABLE} must have the form http://[USER:PASSWORD@]HOST:PORT");
        variable(VARIABLE).map(|url| Proxy::parse(&url).ok_or_else(invalid)).transpose()
    }

    fn parse(url: &str) -> Option<Proxy> {
        let uri: Uri = url.parse().ok()?;
        if uri.scheme_str().is_some_and(|scheme| scheme != "http") {
            return None;
        }
        let authority = uri.authority()?.as_str();
        let authorization = authority.rsplit_once('@').map_or_else(String::new, |(credentials, _)| {
            let credentials: Vec<u8> = percent_decode_str(credentials).collect();
            format!("Proxy-Authorization: Basic {}\r\n", BASE64_STANDARD.encode(credentials))
        });
        Some(Proxy { address: format!("{}:{}", uri.host()?, uri.port_u16()?), authorization })
    }

    /// Opens a tunnel to `HOST:PORT`, so that TLS ends at that server.
    pub async fn connect(&self, server: &str) -> io::Result<TcpStream> {
        let mut socket = TcpStream::connect(&self.address).await?;
        let request = format!("CONNECT {server} HTTP/1.1\r\nHost: {server}\r\n{}\r\n", self.authorization);
        socket.write_all(request.as_bytes()).await?;
        // A buffered read could take the first bytes of the tunnel.
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") && head.len() < RESPONSE_BYTES_MAX {
            head.push(socket.read_u8().await?);
        }
        let status = String::from_utf8_lossy(&head).split(' ').nth(1).and_then(|code| code.parse::<u16>().ok());
        match status.filter(|_| head.ends_with(b"\r\n\r\n")) {
            Some(200..=299) => Ok(socket),
            Some(status) => {
                Err(io::Error::other(format!("the proxy refused the connection with HTTP status {status}")))
            }
            None => Err(io::Error::other("the proxy sent an invalid response")),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_proxy_needs_a_port_and_may_have_credentials() {
        assert_eq!(Proxy::parse("proxy:3128").unwrap().address, "proxy:3128");
        let proxy = Proxy::parse("http://a:p%40@[::1]:80/").unwrap();
        assert_eq!((&*proxy.address, &*proxy.authorization), ("[::1]:80", "Proxy-Authorization: Basic YTpwQA==\r\n"));
        assert!(
            ["http://proxy", "https://proxy:1", "socks5://proxy:1", "a b"]
                .iter()
                .all(|url| Proxy::parse(url).is_none())
        );
    }
}
