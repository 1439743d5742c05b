//! Starts and stops the server.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::Store;
use kontiki_tls::{Acceptor, Connector};
use tokio::task::JoinSet;

use crate::shared::Server;
use crate::{connection, remote};

/// How long a server that stops waits for open calls.
const STOP_PATIENCE: Duration = Duration::from_secs(2);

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
        () = connection::accept(listener, options.tls, &server, &mut open) => {}
        () = shutdown => {}
    }
    server.stop();
    let all_closed = async { while open.join_next().await.is_some() {} };
    if tokio::time::timeout(STOP_PATIENCE, all_closed).await.is_err() {
        open.shutdown().await;
    }
    Ok(())
}
