//! Starts and stops the listeners of a server.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::connection::accept::accept;
use crate::connection::limits::OpenConnections;
use crate::connection::port::Port;
use crate::counters::ConnectionCounters;
use crate::listener::{Listener, Listening};
use crate::service::Service;
use crate::settings::Settings;

/// The listeners of a server. Dropping this closes them and all their connections at once.
#[derive(Debug, Default)]
pub struct Serving {
    /// The tasks that accept connections. Each returns the connections that are still open.
    loops: JoinSet<JoinSet<()>>,
    /// Tasks that end with the server.
    tasks: JoinSet<()>,
    stop: watch::Sender<bool>,
    counters: Arc<ConnectionCounters>,
}

impl Serving {
    /// Becomes true when the server stops. Streams should end then.
    pub fn stopping(&self) -> watch::Receiver<bool> {
        self.stop.subscribe()
    }

    /// Counts the connections of all listeners.
    pub fn counters(&self) -> Arc<ConnectionCounters> {
        Arc::clone(&self.counters)
    }

    /// Serves the clients of a listener from now on. Listeners with the same `open` share their limits. Must be called in
    /// a tokio runtime.
    ///
    /// # Errors
    /// If the socket cannot be used.
    pub fn listen(
        &mut self,
        listener: Listener,
        settings: Settings,
        open: Arc<OpenConnections>,
        service: Box<dyn Service>,
    ) -> io::Result<()> {
        let listening = Listening::new(listener.socket, settings.tcp_keepalive)?;
        let port = Port { tls: listener.tls, settings, service, counters: self.counters(), stopping: self.stopping() };
        self.loops.spawn(accept(listening, open, Arc::new(port)));
        Ok(())
    }

    /// Runs a task for as long as the server. Must be called in a tokio runtime.
    pub fn run(&mut self, task: BoxFuture<'static, ()>) {
        self.tasks.spawn(task);
    }

    /// Takes no new connections and calls, and waits up to `grace` for the running ones.
    #[inline(never)] // a future is compiled in the crate that makes a trait object of it
    pub fn end(mut self, grace: Duration) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.stop.send_replace(true);
            let deadline = Instant::now() + grace;
            while let Some(accepting) = self.loops.join_next().await {
                let Ok(mut connections) = accepting else { continue };
                let all = async { while connections.join_next().await.is_some() {} };
                if timeout_at(deadline, all).await.is_err() {
                    tracing::warn!(
                        open = connections.len(),
                        "closed connections that were still open after the shutdown grace period"
                    );
                    connections.shutdown().await;
                }
            }
        })
    }
}
