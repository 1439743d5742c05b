//! Who may do what (`docs/sharded/access.md`).
//!
//! A [`Caller`] is known by the common name of its certificate. Each of its requests gets a [`Session`] with the rights of that
//! moment, so a change also reaches open connections and streams. A store that cannot confirm the rights admits only other
//! stores, and requests that diagnose or repair the outage. Services send their requests through [`Session::call`]. What
//! they do with the server's own client has the store's rights, so they check the caller's before.
//!
//! - [`requests`] says which right each request needs, and what of its response may be seen;
//! - [`initial`] protects a new cluster until it has rights;
//! - [`locks`] lets a caller with few rights get past the locks of others;
//! - [`settings`] has the values of etcd's API, among which are the rights themselves.

pub(crate) mod initial;
mod locks;
mod requests;
mod settings;

use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use http::{HeaderMap, HeaderName, HeaderValue};
use kontiki_rpc_server::Arrival;
use kontiki_rpc_server::observe::Origin;
use kontiki_shards::{Error, Policy, Right, Rights, Scope, StoreState};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode, utf8_percent_encode};
use tonic::{Code, Status};

use crate::envelope::FEATURE_LEVEL;
use crate::observe::{Audited, Key, Subject};
use crate::shared::Server;

/// The header in which a store that passes on a call names its caller. It is empty for one without a name.
static FORWARDED_FOR: HeaderName = HeaderName::from_static("kontiki-forwarded-for");

/// Who has sent a call.
#[derive(Clone, Debug, Default)]
pub(crate) struct Caller {
    name: Option<Arc<str>>,
    /// The name in [`FORWARDED_FOR`]. It counts only if the sender may do everything anyway, so it can only take rights away.
    forwarded_for: Option<Arc<str>>,
    address: Option<SocketAddr>,
    /// The highest feature level that a joining store supports. 0 in other calls, and for releases without levels.
    pub(crate) supported_level: u32,
}

/// The server, as one request of a caller may use it.
pub(crate) struct Session<'s> {
    server: &'s Server,
    name: Option<&'s str>,
    /// `None` if the caller may do everything.
    rights: Option<Arc<Rights>>,
    caller: &'s Caller,
    /// Receives the first key of the request, while the busiest prefixes are being counted.
    first_key: Option<&'s OnceLock<Key>>,
}

/// A request is refused, and has changed nothing. The text says what is missing.
#[derive(Debug)]
pub(crate) struct Denied(pub(crate) String);

impl From<Denied> for Status {
    fn from(Denied(text): Denied) -> Status {
        Status::permission_denied(text)
    }
}

impl From<Denied> for Error {
    fn from(Denied(text): Denied) -> Error {
        Error::Invalid(text)
    }
}

impl Caller {
    pub(crate) fn new(arrival: &Arrival, headers: &HeaderMap) -> Caller {
        let forwarded_for =
            headers.get(&FORWARDED_FOR).map(|name| percent_decode(name.as_bytes()).decode_utf8_lossy().into());
        let level = headers.get(&FEATURE_LEVEL).and_then(|level| level.to_str().ok()?.parse().ok());
        let name = arrival.common_name.clone();
        Caller { name, forwarded_for, address: arrival.address, supported_level: level.unwrap_or(0) }
    }

    /// The name in [`FORWARDED_FOR`] is reported only if it counts, so that nobody can blame another client.
    pub(crate) fn origin(&self, server: &Server) -> Origin<'_> {
        let counts = |name: &&Arc<str>| self.last_known_session(server).is_some_and(|it| it.name == Some(&***name));
        let user = self.forwarded_for.as_ref().filter(counts);
        Origin { tenant: None, user, certificate: self.name.as_ref(), address: self.address }
    }

    /// Begins the record of a request, if the store has an audit log and the request has a subject.
    pub(crate) fn audit<'s>(
        &'s self,
        server: &'s Server,
        subject: impl FnOnce() -> Option<Subject>,
    ) -> Option<Box<Audited<'s>>> {
        let log = server.observers.audit.as_deref()?;
        subject().map(|subject| Audited::begin(log, self.origin(server), subject))
    }

    /// Names the caller for the store to which its call is passed on, which sees only this store's certificate.
    pub(crate) fn sign(&self, server: &Server, headers: &mut HeaderMap) {
        // Without a confirmed policy it is not known whose header counts. A caller's own name never gives it too much.
        let name = self.session(server).map_or(self.name.as_deref(), |session| session.name).unwrap_or_default();
        let encoded = HeaderValue::try_from(utf8_percent_encode(name, NON_ALPHANUMERIC).to_string());
        headers.insert(&FORWARDED_FOR, encoded.expect("it has only letters, digits and percent signs"));
    }

    /// `None` while the store does not know the caller's present rights.
    fn session<'s>(&'s self, server: &'s Server) -> Option<Session<'s>> {
        if let Some(policy) = server.store.confirmed_policy() {
            return Some(self.session_by(server, &policy));
        }
        // No change of the rights affects a store, and ranges need each other's stores also while placement is down.
        let policy = server.store.known_policy()?;
        let session = self.session_by(server, &policy);
        let is_of_store = |name: Option<&str>| name.is_some_and(|name| is_store(server, &policy, name));
        (is_of_store(self.name.as_deref()) && is_of_store(session.name)).then_some(session)
    }

    fn last_known_session<'s>(&'s self, server: &'s Server) -> Option<Session<'s>> {
        Some(self.session_by(server, &*server.store.known_policy()?))
    }

    /// Waits for placement to confirm the policy if necessary.
    pub(crate) async fn admit<'s>(&'s self, server: &'s Server) -> Result<Session<'s>, Error> {
        if let Some(session) = self.session(server) {
            return Ok(session);
        }
        let unconfirmed = |cause| Error::Unavailable(format!("cannot confirm the client's permissions: {cause}"));
        let policy = Box::pin(server.store.current_policy()).await.map_err(unconfirmed)?;
        Ok(self.session_by(server, &policy))
    }

    /// For the status of the cluster, which operators need most while placement cannot confirm anything.
    pub(crate) async fn admit_to_status<'s>(&'s self, server: &'s Server) -> Result<Session<'s>, Error> {
        match self.last_known_session(server) {
            Some(session) => Ok(session),
            None => self.admit(server).await,
        }
    }

    /// For what must work while placement does not. Without the policy, a store that asks for certificates trusts only its own.
    pub(crate) fn at_once<'s>(&'s self, server: &'s Server) -> Session<'s> {
        self.last_known_session(server).unwrap_or_else(|| {
            let name = self.name.as_deref();
            let is_trusted =
                server.store.profile().name.is_none_or(|own| Some(&own[..]) == name && self.forwarded_for.is_none());
            Session { server, name, rights: (!is_trusted).then(Arc::default), caller: self, first_key: None }
        })
    }

    fn session_by<'s>(&'s self, server: &'s Server, policy: &Policy) -> Session<'s> {
        let sender = Session::of(server, policy, self, self.name.as_deref());
        match self.forwarded_for.as_deref().filter(|_| sender.rights.is_none()) {
            Some(name) => Session::of(server, policy, self, Some(name).filter(|name| !name.is_empty())),
            None => sender,
        }
    }
}

impl Deref for Session<'_> {
    type Target = Server;

    fn deref(&self) -> &Server {
        self.server
    }
}

/// True if a store of the cluster calls the others with this name.
fn is_store(server: &Server, policy: &Policy, name: &str) -> bool {
    let mut named = policy.stores.iter().filter(|(_, profile)| profile.name.as_deref() == Some(name));
    named.any(|(id, _)| {
        server.store.stores().borrow().iter().any(|store| store.id == *id && store.state != StoreState::Removed)
    })
}

impl<'s> Session<'s> {
    fn of(server: &'s Server, policy: &Policy, caller: &'s Caller, name: Option<&'s str>) -> Session<'s> {
        let is_open = policy.rights.is_empty() && initial::admits(server, name);
        if is_open || name.is_some_and(|name| is_store(server, policy, name)) {
            return Session { server, name, rights: None, caller, first_key: None };
        }
        let rights = name.and_then(|name| policy.rights.get(name)).cloned().unwrap_or_default();
        Session {
            server,
            name,
            rights: Some(rights).filter(|rights| !rights.allow(Right::Steer)),
            caller,
            first_key: None,
        }
    }

    pub(crate) fn noting_first_key(self, first_key: Option<&'s OnceLock<Key>>) -> Session<'s> {
        Session { first_key, ..self }
    }

    pub(crate) fn audit(&self, subject: impl FnOnce() -> Option<Subject>) -> Option<Box<Audited<'s>>> {
        self.caller.audit(self.server, subject)
    }

    /// Records `work` that makes its changes with the store's own rights, and not through [`Session::call`].
    pub(crate) async fn audit_work<T>(
        &self,
        method: &str,
        arguments: Vec<(&'static str, String)>,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let audited = self.audit(|| Some(Subject::administration(method, arguments)));
        let result = work.await;
        if let Some(mut audited) = audited {
            audited.finish(result.as_ref().map_or_else(Status::code, |_| Code::Ok));
        }
        result
    }

    pub(crate) fn may(&self, right: Right) -> bool {
        self.rights.as_ref().is_none_or(|rights| rights.allow(right))
    }

    pub(crate) fn need(&self, right: Right) -> Result<(), Denied> {
        if self.may(right) {
            return Ok(());
        }
        // The names of other keyspaces are none of the caller's business.
        let keys = |scope| match scope {
            Scope::Keyspace(number) => format!("the keyspace with ID {number}"),
            Scope::All | Scope::Unnamed => "keys outside its keyspaces, such as API version 1 keys".to_owned(),
        };
        Err(self.denied(&match right {
            Right::Read(scope) => format!("read {}", keys(scope)),
            Right::Write(scope) => format!("write {}", keys(scope)),
            Right::Monitor => "monitor the cluster".to_owned(),
            _ => "administer the cluster".to_owned(),
        }))
    }

    /// Refuses a caller that has no right at all. Every other one may ask for timestamps and for the addresses of the stores.
    pub(crate) fn need_any(&self) -> Result<(), Denied> {
        let has_any = self.rights.as_ref().is_none_or(|rights| rights.granted().next().is_some());
        if has_any { Ok(()) } else { Err(self.denied("use this cluster")) }
    }

    /// What a call of PD is about, if it names this keyspace or none. One that names none comes from a client that knows only the
    /// safe point of the whole cluster. For a caller with some keyspaces, these are the whole.
    pub(crate) fn scopes(&self, keyspace: Option<u32>, right: fn(Scope) -> Right) -> Result<Vec<Scope>, Denied> {
        let named = keyspace.map_or(Scope::All, Scope::Keyspace);
        let mut own: Vec<Scope> =
            self.keyspaces().map(Scope::Keyspace).filter(|scope| self.may(right(*scope))).collect();
        own.sort_unstable();
        own.dedup();
        match self.need(right(named)) {
            Err(_) if keyspace.is_none() && !own.is_empty() => Ok(own),
            needed => needed.map(|()| vec![named]),
        }
    }

    /// The keyspaces that its rights name, if these are limited.
    fn keyspaces(&self) -> impl Iterator<Item = u32> {
        self.rights.iter().flat_map(|rights| rights.keyspaces())
    }

    pub(crate) fn denied(&self, action: &str) -> Denied {
        Denied(match self.name {
            Some(name) => {
                format!(
                    "permission denied: the certificate {name:?} may not {action}. An administrator can grant \
                     permissions with `kontiki ranges access grant`"
                )
            }
            None => "permission denied: this cluster requires a client certificate with a common name".to_owned(),
        })
    }
}
