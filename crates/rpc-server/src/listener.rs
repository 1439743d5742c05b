//! The sockets on which clients connect: TCP ports and Unix sockets, with TLS, without it, or both.
//!
//! `kontiki-server` exports the public types, so they must stay as they are.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use kontiki_tls::{Acceptor, PlainSocket};
use kontiki_world::platform;
use rustix::net::sockopt;

/// A bound and listening socket. It uses TLS if there is an acceptor.
#[derive(Debug)]
pub struct Listener {
    /// The socket.
    pub socket: ListenSocket,
    /// Does the TLS handshakes.
    pub tls: Option<Arc<Acceptor>>,
}

/// Both kinds of sockets.
#[derive(Debug)]
pub enum ListenSocket {
    /// A TCP port.
    Tcp(std::net::TcpListener),
    /// A Unix socket.
    Unix(std::os::unix::net::UnixListener),
}

/// Connections that may wait to be accepted: as many as the system allows (`net.core.somaxconn`), as for servers in Go.
/// With the usual 128, some clients would have to retry when all of them reconnect after a restart.
const BACKLOG: i32 = 65_535;

impl From<std::net::TcpListener> for Listener {
    fn from(socket: std::net::TcpListener) -> Listener {
        Listener { socket: ListenSocket::Tcp(socket), tls: None }
    }
}

impl From<std::os::unix::net::UnixListener> for Listener {
    fn from(socket: std::os::unix::net::UnixListener) -> Listener {
        Listener { socket: ListenSocket::Unix(socket), tls: None }
    }
}

/// A listening socket on the tokio runtime.
pub(crate) enum Listening {
    /// With the keepalive interval to set on each connection, unless connections inherit it from the socket.
    Tcp(tokio::net::TcpListener, Option<Duration>),
    Unix(tokio::net::UnixListener),
}

impl Listening {
    pub(crate) fn new(socket: ListenSocket, keepalive: Duration) -> io::Result<Listening> {
        match socket {
            ListenSocket::Tcp(socket) => {
                socket.set_nonblocking(true)?;
                let is_inherited = platform::current().inherits_keepalive();
                if is_inherited {
                    keep_alive(&socket, keepalive)?;
                }
                rustix::net::listen(&socket, BACKLOG)?;
                Ok(Listening::Tcp(tokio::net::TcpListener::from_std(socket)?, (!is_inherited).then_some(keepalive)))
            }
            ListenSocket::Unix(socket) => {
                socket.set_nonblocking(true)?;
                rustix::net::listen(&socket, BACKLOG)?;
                tokio::net::UnixListener::from_std(socket).map(Listening::Unix)
            }
        }
    }

    /// The next connection, and its address if it has one.
    pub(crate) async fn accept(&self) -> io::Result<(PlainSocket, Option<SocketAddr>)> {
        match self {
            Listening::Tcp(socket, keepalive) => {
                let (io, from) = socket.accept().await?;
                // Small responses must not wait for the acknowledgement of the last one. If this fails, the client is
                // already gone, and the next read reports it.
                drop(io.set_nodelay(true));
                if let Some(interval) = keepalive {
                    drop(keep_alive(&io, *interval));
                }
                Ok((PlainSocket::Tcp(io), Some(from)))
            }
            Listening::Unix(socket) => Ok((PlainSocket::Unix(socket.accept().await?.0), None)),
        }
    }
}

/// Switches TCP keepalive on.
fn keep_alive(socket: impl AsFd, interval: Duration) -> io::Result<()> {
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, interval)?;
    Ok(sockopt::set_tcp_keepintvl(&socket, interval)?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const KEEPALIVE: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn the_system_asks_after_silent_clients() {
        let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        let same_socket = socket.try_clone().unwrap();
        let listening = Listening::new(ListenSocket::Tcp(socket), KEEPALIVE).unwrap();
        let is_probed = sockopt::socket_keepalive(&same_socket).unwrap();
        assert_eq!(is_probed, platform::current().is_linux(), "macOS closes a listening socket that has keepalive");
        let _client = std::net::TcpStream::connect(address).unwrap();
        let (PlainSocket::Tcp(accepted), _) = listening.accept().await.unwrap() else { panic!("it came over a port") };
        assert!(sockopt::socket_keepalive(&accepted).unwrap());
        assert_eq!(sockopt::tcp_keepidle(&accepted).unwrap(), KEEPALIVE);
        assert_eq!(sockopt::tcp_keepintvl(&accepted).unwrap(), KEEPALIVE);
        assert!(accepted.nodelay().unwrap());
    }
}
