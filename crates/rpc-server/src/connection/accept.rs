//! Accepts connections, finds out which protocol they use, and ends them all when the server stops.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kontiki_tls::{Acceptor, HandshakeError, PlainSocket, TrustWatch, channel_binding};
use tokio::io::AsyncWriteExt;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use tracing::field::display;

use crate::connection::limits::{LimitReached, OpenConnections};
use crate::connection::port::Port;
use crate::connection::socket::{Socket, first_byte};
use crate::connection::{http1, http2};
use crate::counters::count;
use crate::listener::Listening;
use crate::service::Arrival;

/// Pause after the system failed to accept a connection, usually for lack of file descriptors. It doubles up to the
/// maximum below, as in Go.
const REFUSED_PAUSE: Duration = Duration::from_millis(5);
const REFUSED_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Such failures are logged at most once in this time, and so are connections beyond a limit.
const REFUSED_LOG_INTERVAL: Duration = Duration::from_secs(10);
const TOO_MANY: &str = "check for clients that leak connections. The connection limit depends on the open file \
                        limit (LimitNOFILE or ulimit -n) and, in the etcd store, on --max-connections";
const TOO_MANY_OF_ONE: &str = "check for a client at this address that leaks connections, or raise \
                               --max-connections-per-address";
/// The first byte of every TLS connection: the type of a handshake record.
const TLS_HANDSHAKE: u8 = 0x16;

/// Accepts connections until the server stops. Returns the tasks of those that are still open, so that the caller can
/// wait for them.
pub(crate) async fn accept(listening: Listening, open: Arc<OpenConnections>, port: Arc<Port>) -> JoinSet<()> {
    let (limits, counters) = (&port.settings.limits, &port.counters);
    let mut pause = REFUSED_PAUSE;
    let (mut failures, mut refusals) = (Throttle::default(), Throttle::default());
    let mut tasks = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listening.accept() => accepted,
            () = port.stopped() => return tasks,
        };
        while tasks.try_join_next().is_some() {} // removes the finished ones
        let (raw, client) = match accepted {
            Ok(accepted) => accepted,
            // This is not fatal: the next connection may succeed.
            Err(error) => {
                if failures.is_due() {
                    tracing::warn!(%error, "cannot accept a client connection; retrying");
                }
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(REFUSED_PAUSE_MAX);
                continue;
            }
        };
        match open.enter(client.map(|client| client.ip()), limits) {
            Ok(permit) => {
                pause = REFUSED_PAUSE;
                count(&counters.accepted);
                let port = Arc::clone(&port);
                // Boxed, so that the state of the TLS handshake is freed when the handshake is over.
                let entering = Box::pin(enter_unless_stopped(raw, client, Arc::clone(&port)));
                tasks.spawn(async move {
                    let entered = entering.await;
                    if let Some(entered) = entered {
                        serve(entered, &port).await;
                    }
                    drop(permit);
                });
            }
            Err(full) => {
                let (counter, most, advice) = match full {
                    LimitReached::Total => (&counters.over_total, limits.connections_max, TOO_MANY),
                    LimitReached::Address => {
                        (&counters.over_address, limits.connections_per_address_max, TOO_MANY_OF_ONE)
                    }
                };
                count(counter);
                if refusals.is_due() {
                    let client = client.map(display);
                    tracing::warn!(client, most, bound = ?full, advice, "too many connections; rejected a new \
                                                                         connection");
                }
            }
        }
    }
}

/// Keeps clients that connect again and again from filling the log.
#[derive(Default)]
struct Throttle {
    logged_at: Option<Instant>,
}

impl Throttle {
    /// True if a line may be logged now.
    fn is_due(&mut self) -> bool {
        let is_due = self.logged_at.is_none_or(|logged_at| logged_at.elapsed() >= REFUSED_LOG_INTERVAL);
        if is_due {
            self.logged_at = Some(Instant::now());
        }
        is_due
    }
}

/// A connection that is ready to be served.
struct Entered {
    socket: Box<Socket>,
    http2: bool,
    arrival: Arrival,
}

async fn enter_unless_stopped(raw: PlainSocket, client: Option<SocketAddr>, port: Arc<Port>) -> Option<Entered> {
    tokio::select! {
        entered = enter(raw, client, &port) => entered,
        () = port.stopped() => None,
    }
}

async fn serve(entered: Entered, port: &Port) {
    let Some(_counted) = port.service.enter(&entered.arrival) else { return };
    let Entered { socket, http2, arrival } = entered;
    let serving = async {
        match http2 {
            true if port.settings.http2 => http2::serve(socket, port, &arrival).await,
            // Boxed, or every HTTP/2 connection would have room for this future.
            false if port.settings.http1 => Box::pin(http1::serve(socket, port, &arrival)).await,
            true | false => {}
        }
    };
    tokio::select! {
        biased;
        () = serving => {}
        reason = arrival.trust.withdrawn() => tracing::warn!(%reason, "closed a client connection"),
        () = arrival.streams.eviction.requested() => {
            tracing::info!("closed a connection whose unread responses were blocking the tenant's other clients");
        }
    }
}

/// Prepares a new connection: TLS, then the choice of the protocol by the first bytes. All of it has one time limit.
async fn enter(raw: PlainSocket, client: Option<SocketAddr>, port: &Port) -> Option<Entered> {
    let limits = &port.settings.limits;
    let deadline = Instant::now() + limits.first_words;
    let is_local = is_local(&raw, client);
    let first = match port.tls {
        Some(_) => first_byte(&raw, limits.tls_handshake.min(limits.first_words)).await,
        None => None,
    };
    let (mut socket, certificate) = match &port.tls {
        Some(acceptor) if !acceptor.allows_plaintext() || first == Some(TLS_HANDSHAKE) => {
            // Both versions of HTTP begin with a capital letter.
            if first.is_some_and(|byte| byte.is_ascii_uppercase()) {
                drop(timeout_at(deadline, ask_for_tls(raw, port)).await);
                return None;
            }
            handshake(raw, client, acceptor, deadline, port).await?
        }
        Some(_) | None => (Socket::from(raw), ClientCertificate::default()),
    };
    let arrival = Arrival {
        address: client,
        is_local,
        channel_binding: certificate.channel_binding,
        secure: socket.is_tls() || socket.is_path(),
        common_name: certificate.user,
        certificate_name: certificate.name,
        certificate_not_before: certificate.not_before,
        trust: certificate.trust,
        server_name: socket.server_name(),
        at: std::time::Instant::now(),
        streams: Arc::default(),
    };
    let Ok(http2) = timeout_at(deadline, socket.speaks_http2()).await else {
        count(&port.counters.silent);
        return None;
    };
    Some(Entered { http2: http2.ok()?, socket: Box::new(socket), arrival })
}

fn is_local(raw: &PlainSocket, client: Option<SocketAddr>) -> bool {
    let PlainSocket::Tcp(stream) = raw else { return true };
    client.is_some_and(|client| {
        client.ip().to_canonical().is_loopback() || stream.local_addr().is_ok_and(|own| own.ip() == client.ip())
    })
}

/// Tells a client that this port needs TLS. It fails only if the client has gone.
async fn ask_for_tls(mut raw: PlainSocket, port: &Port) -> std::io::Result<()> {
    count(&port.counters.plain_on_tls);
    tracing::debug!("a client sent plaintext HTTP to a TLS port");
    raw.write_all(format!("HTTP/1.0 400 Bad Request\r\n\r\n{}\n", port.settings.tls_wanted).as_bytes()).await?;
    raw.shutdown().await?;
    kontiki_tls::linger(Socket::from(raw)).await;
    Ok(())
}

/// What an [`Arrival`] records of the client's certificate.
#[derive(Default)]
struct ClientCertificate {
    user: Option<Arc<str>>,
    name: Option<Arc<str>>,
    not_before: Option<i64>,
    channel_binding: Option<String>,
    trust: TrustWatch,
}

async fn handshake(
    raw: PlainSocket,
    client: Option<SocketAddr>,
    acceptor: &Acceptor,
    deadline: Instant,
    port: &Port,
) -> Option<(Socket, ClientCertificate)> {
    let limits = &port.settings.limits;
    let accepted = timeout_at(deadline, acceptor.accept(raw, limits.tls_handshake)).await;
    match accepted.unwrap_or(Err(HandshakeError::Timeout(limits.first_words))) {
        Ok(accepted) => {
            let certificate = ClientCertificate {
                user: accepted.common_name.as_deref().map(Arc::from),
                name: accepted.certificate_name().map(Arc::from),
                not_before: accepted.certificate_not_before(),
                channel_binding: accepted.certificate_name().and_then(|_| channel_binding(accepted.stream.get_ref().1)),
                trust: acceptor.watch(&accepted.stream),
            };
            Some((Socket::from(accepted.stream), certificate))
        }
        Err(error) => {
            count(match error {
                HandshakeError::Timeout(_) => &port.counters.tls_late,
                HandshakeError::NotTls => &port.counters.plain_on_tls,
                _ => &port.counters.tls_failed,
            });
            tracing::info!(client = client.map(display), %error, "the TLS handshake with a client failed");
            None
        }
    }
}
