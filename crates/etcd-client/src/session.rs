//! A lease that is kept alive as long as the command runs. Locks and elections depend on it.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use kontiki_api::rpc::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest};
use kontiki_cli::Failure;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;
use tonic::Status;

use super::{Connection, Context, stale};

/// A lease, and the connection that uses it.
pub struct Session<'a> {
    context: &'a Context,
    pub connection: Connection,
    pub lease: i64,
    ttl: i64,
}

impl<'a> Session<'a> {
    /// Grants the lease.
    pub async fn open(context: &'a Context, ttl: i64) -> Result<Session<'a>, Failure> {
        let request = LeaseGrantRequest { ttl, id: 0 };
        let answer = context.write(async |to| Ok(to.lease().lease_grant(request).await?.into_inner())).await?;
        let connection = context.connect(0).await?;
        Ok(Session { context, connection, lease: answer.id, ttl: answer.ttl })
    }

    /// Runs `work` and renews the lease meanwhile. Ends early after a signal, or if the lease is lost.
    pub async fn during<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<Ended<T>, Failure> {
        tokio::select! {
            done = work => done.map(Ended::Done),
            () = asked_to_end() => Ok(Ended::Interrupted),
            () = self.keep() => Err(Failure::error("session expired")),
        }
    }

    /// Renews the lease; returns when it is lost.
    async fn keep(&self) {
        let third = Duration::from_millis(self.ttl.unsigned_abs().saturating_mul(1000) / 3);
        let mut lost_after = self.ttl;
        while lost_after > 0 {
            sleep(third).await;
            match self.renew().await {
                Ok(0) => return,
                Ok(ttl) => lost_after = ttl,
                Err(()) => lost_after -= self.ttl.div_euclid(3).max(1),
            }
        }
    }

    async fn renew(&self) -> Result<i64, ()> {
        let ask = async |connection: &Connection| renew_at(connection, self.lease).await;
        self.context.read(ask).await.map(|answer| answer.ttl).map_err(|_| ())
    }

    /// Makes a call that may wait for a long time. If the login has expired, it is renewed once.
    pub async fn wait<T>(&self, ask: impl AsyncFn(&Connection) -> Result<T, Status>) -> Result<T, Failure> {
        let answer = match ask(&self.connection).await {
            Err(status) if stale(&status) && self.context.renew_login(&self.connection).await => {
                ask(&self.connection).await
            }
            answer => answer,
        };
        answer.map_err(|status| self.connection.failure(&status))
    }

    /// Revokes the lease, which deletes its key.
    pub async fn close(&self) -> Result<(), Failure> {
        let request = LeaseRevokeRequest { id: self.lease };
        self.context.write(async |to| Ok(to.lease().lease_revoke(request).await?.into_inner())).await.map(|_| ())
    }
}

/// Renews a lease once at this member. The stream of requests stays open until the response arrives, because etcd's
/// proxy drops the response if the client closes its side earlier.
pub async fn renew_at(from: &Connection, id: i64) -> Result<LeaseKeepAliveResponse, Status> {
    let requests = stream::iter([LeaseKeepAliveRequest { id }]).chain(stream::pending());
    let mut answers = from.lease().lease_keep_alive(requests).await?.into_inner();
    answers.message().await?.ok_or_else(|| Status::unavailable("the member closed the lease keep-alive stream"))
}

/// How the work of a session ended.
pub enum Ended<T> {
    /// By itself.
    Done(T),
    /// By a signal.
    Interrupted,
}

/// Waits for SIGINT or SIGTERM.
pub async fn asked_to_end() {
    let stream = |kind| signal(kind).expect("a handler for a signal that can be caught");
    let (mut interrupt, mut terminate) = (stream(SignalKind::interrupt()), stream(SignalKind::terminate()));
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
}
