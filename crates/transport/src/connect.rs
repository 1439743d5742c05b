//! Opens connections to members, on a TCP port or a Unix socket, with TLS if the URL asks for it.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use kontiki_tls::{ClientStream, Connector, PlainSocket, TlsUsage};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream, UnixStream, lookup_host};
use tokio::time::timeout;

use crate::listener::Address;
use crate::member_list::{self, AskError, AskFailure};
use crate::offers::Offers;

/// Why a connection could not be opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error("cannot resolve the host name: {0}")]
    Resolve(io::Error),
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    #[error(
        "the peer's URL uses https, but peer TLS is not configured on this node: set --peer-cert-file and \
         --peer-trusted-ca-file"
    )]
    NoTls,
    #[error(transparent)]
    Tls(#[from] kontiki_tls::HandshakeError),
}

/// Connects to an address. `from` is the local address to use; without it the system chooses one.
/// With `offers`, the socket is one that the peer has opened.
async fn connect(
    address: Address<'_>,
    from: Option<IpAddr>,
    offers: Option<&Offers>,
) -> Result<PlainSocket, ConnectError> {
    if let Some(offers) = offers {
        return offers.take().await.map_err(ConnectError::Connect);
    }
    if address.is_path {
        return match UnixStream::connect(address.authority).await {
            Ok(stream) => Ok(stream.into()),
            // Nobody has listened on this path yet, which means the same as a port on which nobody listens.
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Err(ConnectError::Connect(io::Error::new(ErrorKind::ConnectionRefused, error)))
            }
            Err(error) => Err(ConnectError::Connect(error)),
        };
    }
    let mut last = io::Error::new(ErrorKind::NotFound, "the host name does not resolve to any address");
    for target in lookup_host(address.authority).await.map_err(ConnectError::Resolve)? {
        match connect_tcp(target, from).await {
            Ok(stream) => return Ok(stream.into()),
            Err(error) => last = error,
        }
    }
    Err(ConnectError::Connect(last))
}

async fn connect_tcp(target: SocketAddr, from: Option<IpAddr>) -> io::Result<TcpStream> {
    let can_reach =
        |from: &IpAddr| from.is_ipv4() == target.is_ipv4() && (target.ip().is_loopback() || !from.is_loopback());
    let stream = match from.filter(can_reach) {
        None => TcpStream::connect(target).await?,
        Some(from) => {
            let socket = if target.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
            socket.bind(SocketAddr::new(from, 0))?;
            socket.connect(target).await?
        }
    };
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// A new connection, after the TLS handshake if its address asks for one.
pub(crate) enum Dialed {
    Plain(PlainSocket),
    Tls(Box<ClientStream<PlainSocket>>),
}

/// A connection that one task reads and writes.
pub trait Exchange: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Exchange for T {}

/// Opens connections for short exchanges with members. The process need not be a member itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct Dialer<'a> {
    connector: Option<&'a Connector>,
    from: Option<IpAddr>,
}

impl<'a> Dialer<'a> {
    /// Uses this connector for `https` and `unixs` addresses. `from` is the local address to use, if there is one.
    #[must_use]
    pub fn new(connector: Option<&'a Connector>, from: Option<IpAddr>) -> Dialer<'a> {
        Dialer { connector, from }
    }

    /// Connects to an address, `host:port` or a URL.
    ///
    /// # Errors
    /// If the connection cannot be opened.
    pub async fn connect(self, address: &str, time_limit: Duration) -> Result<Box<dyn Exchange>, AskError> {
        Ok(match self.dial(address, time_limit).await? {
            Dialed::Plain(stream) => Box::new(stream),
            Dialed::Tls(stream) => stream,
        })
    }

    /// The same, without hiding the type of the connection.
    pub(crate) async fn dial(self, address: &str, time_limit: Duration) -> Result<Dialed, ConnectError> {
        self.dial_through(None, address, time_limit).await
    }

    /// The same, on a socket from `offers` if there are any. The address still decides whether TLS is used, and which
    /// name the certificate must have.
    pub(crate) async fn dial_through(
        self,
        offers: Option<&Offers>,
        address: &str,
        time_limit: Duration,
    ) -> Result<Dialed, ConnectError> {
        let address = Address::of(address);
        let usage = self.connector.map(Connector::usage).unwrap_or_default();
        if !address.secure && usage == TlsUsage::ByScheme {
            return Ok(Dialed::Plain(connect(address, self.from, offers).await?));
        }
        let stream = connect(address, self.from.or(self.connector.and_then(Connector::source)), offers).await?;
        match self.connector.ok_or(ConnectError::NoTls)?.connect(address.host(), stream, time_limit).await {
            Ok(stream) => Ok(Dialed::Tls(Box::new(stream))),
            Err(error) if !address.secure && usage == TlsUsage::Preferred => {
                tracing::info!(address = address.authority, %error, "cannot connect to the peer over TLS; falling back \
                                                                     to plaintext");
                Ok(Dialed::Plain(connect(address, self.from, offers).await?))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Asks the member at an address for the list of members, like [`crate::ask`].
    ///
    /// # Errors
    /// If there is no answer in time, or if the other side does not use this protocol.
    pub async fn ask(self, address: &str, time_limit: Duration) -> Result<Bytes, AskError> {
        self.ask_in_detail(address, time_limit).await.map_err(|failure| failure.error)
    }

    /// The same, for callers that act on the reason of a failure. This is for Kontiki's own crates, and may change.
    ///
    /// # Errors
    /// As for [`Dialer::ask`].
    #[doc(hidden)]
    pub async fn ask_in_detail(self, address: &str, time_limit: Duration) -> Result<Bytes, AskFailure> {
        let asked = async { member_list::ask_on(self.connect(address, time_limit).await?).await };
        timeout(time_limit, asked).await.unwrap_or_else(|_| Err(AskError::Timeout(time_limit).into()))
    }
}
