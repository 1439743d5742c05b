//! Accepts connections until the server stops.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kontiki_tls::Acceptor;
use rustix::net::sockopt;
use rustix::process::{Resource, getrlimit};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::connection::socket::Socket;
use crate::connection::{READ_TIMEOUT, http1, http2};
use crate::shared::Server;

/// Limit for the open connections. It is lower if the process may open few files.
const CONNECTIONS_MAX: u64 = 16_384;
/// Connections that may wait to be accepted: as many as the system allows.
const BACKLOG: i32 = 65_535;
/// Idle time after which the system probes a connection, and the time between two probes.
const KEEPALIVE: Duration = Duration::from_secs(15);
/// Pause after the system has failed to accept a connection.
const FAILURE_PAUSE: Duration = Duration::from_millis(50);
/// Trouble with new connections is logged at most once in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Prepares a bound socket for the runtime. Accepted connections inherit its options.
pub(crate) fn listen(socket: std::net::TcpListener) -> io::Result<TcpListener> {
    socket.set_nonblocking(true)?;
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, KEEPALIVE)?;
    sockopt::set_tcp_keepintvl(&socket, KEEPALIVE)?;
    rustix::net::listen(&socket, BACKLOG)?;
    TcpListener::from_std(socket)
}

/// Serves each new connection in a task of `open`. This never ends.
pub(crate) async fn accept(
    listener: TcpListener,
    tls: Option<Arc<Acceptor>>,
    server: &Arc<Server>,
    open: &mut JoinSet<()>,
) {
    // The log and the connections to other stores need files, too.
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let most = CONNECTIONS_MAX.min(files / 4 * 3) as usize;
    let mut logged: Option<Instant> = None;
    loop {
        let accepted = listener.accept().await;
        while open.try_join_next().is_some() {}
        let trouble = match accepted {
            Ok((stream, _)) if open.len() < most => {
                open.spawn(serve(stream, tls.clone(), Arc::clone(server)));
                continue;
            }
            Ok(_) => format!("{most} connections are open, which is the limit"),
            Err(error) => {
                sleep(FAILURE_PAUSE).await;
                error.to_string()
            }
        };
        if logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            logged = Some(Instant::now());
            tracing::warn!(reason = trouble, "cannot accept a connection of a client");
        }
    }
}

async fn serve(stream: TcpStream, tls: Option<Arc<Acceptor>>, server: Arc<Server>) {
    let opened = tokio::select! {
        opened = timeout(READ_TIMEOUT, Socket::open(stream, tls.as_deref())) => opened,
        () = server.stopping() => return,
    };
    match opened {
        Ok(Ok(socket)) if socket.is_http2() => http2::serve(socket, &server).await,
        Ok(Ok(socket)) => http1::serve(socket, &server).await,
        // The client is silent or has gone.
        Ok(Err(_)) | Err(_) => {}
    }
}
