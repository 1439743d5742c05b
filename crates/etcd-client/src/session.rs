//! A lease that is kept alive as long as the command runs. Locks and elections depend on it.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use kontiki_api::rpc::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest};
use kontiki_cli::Failure;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::{Connection, Context, stale};

/// Pause before a failed renewal is repeated.
const RENEWAL_PAUSE: Duration = Duration::from_millis(500);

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
        let mut ttl = self.ttl;
        while ttl > 0 {
            ttl = next_renewal(self.context, self.lease, ttl).await.map_or(0, |answer| answer.ttl);
        }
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

/// Renews a lease that has just been given `ttl` seconds, after a third of that time. Keeps trying for as long as the
/// lease is certain to exist, and no longer, because the holder of a lock must then stop relying on it.
pub async fn next_renewal(context: &Context, id: i64, ttl: i64) -> Result<LeaseKeepAliveResponse, Failure> {
    let ttl = Duration::from_secs(ttl.unsigned_abs());
    let mut last_failure = None;
    let attempts = async {
        sleep(ttl / 3).await;
        loop {
            match context.read(async |from| renew_at(from, id).await).await {
                Ok(answer) => return answer,
                Err(failure) => last_failure = Some(failure),
            }
            sleep(RENEWAL_PAUSE).await;
        }
    };
    // A hung member neither responds nor closes its connection. But it may only be slow, so its attempt continues.
    let renewal = async {
        tokio::select! {
            answer = attempts => answer,
            answer = renew_elsewhere(context, id, ttl) => answer,
        }
    };
    let outcome = timeout(ttl, Box::pin(renewal)).await;
    outcome.map_err(|_| {
        let failure = last_failure.unwrap_or_else(|| Failure::error("no member responded"));
        failure.within("failed to renew the lease within its TTL")
    })
}

/// Once half of the TTL has passed, tries the endpoints in turn, each for a fraction of the remaining time.
async fn renew_elsewhere(context: &Context, id: i64, ttl: Duration) -> LeaseKeepAliveResponse {
    sleep(ttl / 2).await;
    loop {
        if context.switch_endpoint().await.is_ok()
            && let Ok(Ok(answer)) = timeout(ttl / 6, context.read(async |from| renew_at(from, id).await)).await
        {
            return answer;
        }
        sleep(RENEWAL_PAUSE).await;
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
