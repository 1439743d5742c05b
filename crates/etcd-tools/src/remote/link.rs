//! The connection to one member of a store at a time. It is shared by concurrent calls, and replaced after a failure.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use kontiki_api::rpc::{ResponseHeader, StatusRequest};
use kontiki_etcd_client::messages::Refusal;
use kontiki_etcd_client::trouble::is_broken;
use kontiki_etcd_client::{Connection, Context, stale};
use kontiki_etcd_recovery::standby::{CallError, Head};
use tokio::sync::Mutex;
use tokio::time::timeout;
use tonic::{Code, Status};

/// How members refuse a standby request that they cannot serve yet. Release 0.1.3 says so only in words.
const TOO_OLD: [&str; 2] = ["cannot decode the standby request", "this change of the standby needs feature level"];

pub struct Link {
    pub context: Context,
    connection: RefCell<Option<Rc<Connection>>>,
    /// The position of the endpoint to try first.
    next: Cell<usize>,
    /// Held while connecting or logging in, so that concurrent calls do that only once.
    setup: Mutex<()>,
    logins: Cell<u64>,
    /// The cluster that responded first. A proxy or a DNS name can lead to another one later.
    cluster_id: Cell<Option<u64>>,
}

impl Link {
    pub fn new(context: Context) -> Link {
        Link {
            context,
            connection: RefCell::default(),
            next: Cell::default(),
            setup: Mutex::default(),
            logins: Cell::default(),
            cluster_id: Cell::default(),
        }
    }

    /// Makes a call once, or twice if the first attempt was refused for its token.
    pub async fn call<T>(&self, ask: impl AsyncFn(&Connection) -> Result<T, Status>) -> Result<T, CallError> {
        let connection = self.connection().await?;
        let attempts = async {
            let logins = self.logins.get();
            match ask(&connection).await {
                Err(status) if needs_login(&status) && self.log_in(&connection, logins).await => ask(&connection).await,
                response => response,
            }
        };
        let limit = self.context.settings.command_timeout;
        let error = match timeout(limit, attempts).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(status)) => error_of(&status, connection.failure(&status).in_one_line()),
            Err(_) => CallError::Unavailable(format!("no response from {} within {limit:?}", connection.endpoint)),
        };
        let is_current = self.connection.borrow().as_ref().is_some_and(|current| Rc::ptr_eq(current, &connection));
        if matches!(error, CallError::Unavailable(_)) && is_current {
            self.change_member();
        }
        Err(error)
    }

    pub fn change_member(&self) {
        if let Some(connection) = self.connection.take() {
            self.next.set(connection.position + 1);
        }
    }

    /// Reads the header of a response, and checks its cluster.
    pub fn head_of(&self, header: Option<ResponseHeader>) -> Result<Head, CallError> {
        let ResponseHeader { cluster_id, revision, .. } = header.unwrap_or_default();
        self.check_cluster(cluster_id).map(|()| Head { cluster_id, revision })
    }

    pub fn check_cluster(&self, id: u64) -> Result<(), CallError> {
        let first = self.cluster_id.get().unwrap_or(id);
        self.cluster_id.set(Some(first));
        if id == first {
            return Ok(());
        }
        self.change_member();
        Err(CallError::Rejected(format!(
            "an endpoint belongs to cluster {id:x} instead of {first:x}: list the members of a single cluster, not a \
             proxy that is switched during a cutover. A restore can also give a cluster or a tenant a new ID"
        )))
    }

    async fn connection(&self) -> Result<Rc<Connection>, CallError> {
        let _setup = self.setup.lock().await;
        if let Some(connection) = self.connection.borrow().clone() {
            return Ok(connection);
        }
        // The following attempt begins elsewhere, in case this member hangs during the login.
        let first = self.next.replace(self.next.get() + 1);
        let connection = self.context.connect(first).await;
        let connection = Rc::new(connection.map_err(|failure| CallError::Unavailable(failure.in_one_line()))?);
        // This comes before any write. An error is left to the call itself, which describes it better.
        let limit = self.context.settings.command_timeout;
        if let Ok(Ok(status)) = timeout(limit, connection.maintenance().status(StatusRequest {})).await {
            self.head_of(status.into_inner().header)?;
        }
        self.connection.replace(Some(Rc::clone(&connection)));
        Ok(connection)
    }

    /// `seen` is the number of logins before the call that was refused.
    async fn log_in(&self, connection: &Connection, seen: u64) -> bool {
        let _setup = self.setup.lock().await;
        if self.logins.get() != seen {
            return true;
        }
        let is_logged_in = self.context.renew_login(connection).await;
        self.logins.set(seen + u64::from(is_logged_in));
        is_logged_in
    }
}

/// Replication enables and disables authentication while a connection is open.
fn needs_login(status: &Status) -> bool {
    stale(status) || matches!(Refusal::of(status), Some(Refusal::UserEmpty | Refusal::AuthNotEnabled))
}

pub fn error_of(status: &Status, text: String) -> CallError {
    let is_unavailable = is_broken(status)
        || stale(status)
        || matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled)
        || matches!(Refusal::of(status), Some(Refusal::TimedOut | Refusal::Learner | Refusal::TooManyRequests));
    match Refusal::of(status) {
        Some(Refusal::Compacted) => CallError::Compacted,
        _ if status.code() == Code::Unimplemented => CallError::Unsupported,
        _ if is_unavailable => CallError::Unavailable(text),
        _ if TOO_OLD.iter().any(|words| status.message().contains(words)) => CallError::TooOld(text),
        _ => CallError::Rejected(text),
    }
}

/// The error in the middle of a stream. Opening the stream again shows whether it lasts.
pub fn broken_stream(what: &str, status: Option<Status>) -> CallError {
    let reason = status.as_ref().map_or("the server has closed it", Status::message);
    CallError::Unavailable(format!("{what} has ended: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unknown_request_shows_an_old_member() {
        let is_too_old = |status: Status| matches!(error_of(&status, String::new()), CallError::TooOld(_));
        assert!(is_too_old(Status::invalid_argument("kontiki: cannot decode the standby request: use the same")));
        assert!(is_too_old(Status::failed_precondition("kontiki: this change of the standby needs feature level 1")));
        assert!(!is_too_old(Status::permission_denied("etcdserver: permission denied")));
        assert!(!is_too_old(Status::invalid_argument("etcdserver: user name is empty")));
    }
}
