//! Starts and stops the server.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_shards::{Store, Waiting};
use kontiki_tls::{Acceptor, Connector};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::shared::Server;
use crate::{connection, remote};

/// How long a server that stops waits for open calls.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// Limit for the connections of a store that waits for its cluster.
const WAITING_CONNECTIONS_MAX: usize = 256;
/// Pause after the system has failed to accept one of them.
const FAILURE_PAUSE: Duration = Duration::from_millis(50);

/// Where and how a store is served.
#[derive(Debug)]
pub struct ServerOptions {
    /// The bound port for clients.
    pub listener: std::net::TcpListener,
    /// Does the TLS handshakes on that port. Without it, the port uses no TLS.
    pub tls: Option<Arc<Acceptor>>,
    /// Opens connections to the same port of other stores, if they use TLS.
    pub connector: Option<Arc<Connector>>,
    /// Serve the console under `/ui/`.
    pub console: bool,
}

/// Serves a store until `shutdown` completes. It then takes no new calls, and waits at most two seconds for open ones.
///
/// # Errors
/// If the listener cannot be used.
pub async fn serve(store: Store, options: ServerOptions, shutdown: impl Future<Output = ()>) -> io::Result<()> {
    let listener = connection::listen(options.listener)?;
    let client = remote::client(store.clone(), options.connector);
    let server = Arc::new(Server::new(store, client, options.console));
    let mut open = JoinSet::new();
    tokio::select! {
        () = accept(listener, options.tls, &server, &mut open) => {}
        () = shutdown => {}
    }
    server.stop();
    let all_closed = async { while open.join_next().await.is_some() {} };
    if tokio::time::timeout(STOP_TIMEOUT, all_closed).await.is_err() {
        open.shutdown().await;
    }
    Ok(())
}

/// A future is compiled in the crate that makes a trait object of it. Without this, that would be the crate of each caller.
#[inline(never)]
fn accept<'a>(
    listener: tokio::net::TcpListener,
    tls: Option<Arc<Acceptor>>,
    server: &'a Arc<Server>,
    open: &'a mut JoinSet<()>,
) -> BoxFuture<'a, ()> {
    Box::pin(connection::accept(listener, tls, server, open))
}

/// Serves the port of a store that waits for its cluster, until the future is dropped: `/livez` succeeds, other new stores hear
/// its standing, and everything else is refused with the reason. `waiting` comes from its
/// [`NodeOptions`](kontiki_shards::NodeOptions).
///
/// # Errors
/// If the listener cannot be used.
pub async fn serve_waiting(options: &ServerOptions, waiting: watch::Receiver<Waiting>) -> io::Result<Infallible> {
    let (listener, mut open) = (connection::listen(options.listener.try_clone()?)?, JoinSet::new());
    loop {
        let accepted = listener.accept().await;
        while open.try_join_next().is_some() {}
        match accepted {
            Ok((stream, _)) if open.len() < WAITING_CONNECTIONS_MAX => {
                let (tls, waiting) = (options.tls.clone(), waiting.clone());
                open.spawn(async move { connection::waiting::serve(stream, tls.as_deref(), &waiting).await });
            }
            Ok(_) => {}
            Err(_) => tokio::time::sleep(FAILURE_PAUSE).await,
        }
    }
}
