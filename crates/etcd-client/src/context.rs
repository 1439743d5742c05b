//! Makes calls to a cluster: tries the endpoints in turn, limits the time, and logs in.
//!
//! If a member is unavailable, a read is repeated at the next endpoint until the time limit of the command. A write is
//! sent only once, because a member that does not respond may already have carried it out. Any call that a learner
//! refuses goes to the next endpoint.
//!
//! The futures that connect and log in are boxed. Otherwise they would be compiled again into every call of every command.

use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use kontiki_cli::Failure;
use kontiki_cli::probe::Spoken;
use kontiki_tls::CertificateProblem;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::transport::Endpoint;
use tonic::{Code, Status};

use super::connection::{Connection, Limits, Server, stale};
use super::dial::{Address, Connector};
use super::http::{Request, Response};
use super::messages::Refusal;
use super::names::Names;
use super::password;
use super::probe;
use super::secure::{ClientTls, TlsChoice};
use super::settings::Settings;
use super::trouble::describe;
use super::trouble::{Cause, Trouble, advice, is_broken, mismatch, status_hint, timeout_hint};
use crate::http;

/// Pause before a failed attempt is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How etcdctl reports a timeout. Scripts look for these words.
const TIMED_OUT: &str = "context deadline exceeded: ";
/// gRPC servers close connections whose clients send pings more often than this.
const KEEPALIVE_TIME_MIN: Duration = Duration::from_secs(10);

/// Each stream that is not being read can use up 2 MiB of this. The others must not stall meanwhile.
const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;

/// The longest time for which a command is delayed to find out whether the cluster has tenants.
const TENANTS_TIMEOUT: Duration = Duration::from_secs(3);

/// What a command needs to talk to a cluster.
pub struct Context {
    pub settings: Settings,
    pub tls: TlsChoice,
    /// The password, if the user has typed it.
    typed: OnceCell<String>,
    /// The connection of the last call.
    last: RefCell<Option<Rc<Connection>>>,
    /// See [`Context::patient`].
    is_patient: bool,
    takes_either_store: bool,
}

impl Context {
    /// For commands that connect to a cluster. Reads the certificate files immediately, so that errors are found early.
    pub fn new(settings: Settings) -> Result<Context, Failure> {
        // etcdctl would ignore such a variable, and use the default tenant.
        if settings.tenant.is_none() && std::env::var_os("ETCDCTL_TENANT").is_some() {
            return Err(Failure::arguments(
                "the environment variable ETCDCTL_TENANT is not supported: unset it and use --tenant instead",
            ));
        }
        let context = Context::offline(settings);
        context.tls.check()?;
        Ok(context)
    }

    /// For commands that work on files. Settings that only a connection needs are not checked.
    pub fn offline(mut settings: Settings) -> Context {
        settings.endpoints.retain(|endpoint| !endpoint.trim().is_empty()); // `a,` contains one endpoint
        let tls = TlsChoice::of(&settings);
        Context {
            settings,
            tls,
            typed: OnceCell::new(),
            last: RefCell::default(),
            is_patient: false,
            takes_either_store: false,
        }
    }

    /// For a command that uses only what a sharded store serves too.
    pub fn for_either_store(self) -> Context {
        Context { takes_either_store: true, ..self }
    }

    /// Keeps trying to connect until the command timeout, if that is longer than the dial timeout. etcdctl does so, and
    /// scripts rely on it to wait for a member that is starting.
    #[must_use]
    pub fn patient(self) -> Context {
        Context { is_patient: true, ..self }
    }

    /// Makes one call at an endpoint that can be reached.
    pub async fn write<T>(&self, ask: impl AsyncFn(&Connection) -> Result<T, Status>) -> Result<T, Failure> {
        let deadline = self.deadline();
        let mut first = 0;
        loop {
            let connection = self.kept(first, deadline).await?;
            let status = match self.attempt(&connection, &ask, self.deadline()).await? {
                Ok(answer) => return Ok(answer),
                Err(status) => status,
            };
            self.forget(&status);
            if !self.skips_learner(Refusal::of(&status)) || Instant::now() + RETRY_PAUSE >= deadline {
                return Err(connection.failure(&status));
            }
            first = connection.position + 1;
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Makes one call that may safely be repeated. If a member is unavailable, the call is repeated at the next one.
    pub async fn read<T>(&self, ask: impl AsyncFn(&Connection) -> Result<T, Status>) -> Result<T, Failure> {
        let deadline = self.deadline();
        let mut first = 0;
        loop {
            let connection = self.kept(first, deadline).await?;
            match self.attempt(&connection, &ask, deadline).await? {
                Ok(answer) => return Ok(answer),
                Err(status) if self.forget(&status) && Instant::now() + RETRY_PAUSE < deadline => {
                    first = connection.position + 1;
                    sleep(RETRY_PAUSE).await;
                }
                Err(status) => return Err(connection.failure(&status)),
            }
        }
    }

    /// The connection of the last call if it still works, otherwise a new one. So a command with thousands of calls
    /// logs in only once.
    async fn kept(&self, first: usize, deadline: Instant) -> Result<Rc<Connection>, Failure> {
        if let Some(connection) = &*self.last.borrow() {
            return Ok(Rc::clone(connection));
        }
        let connection = Rc::new(self.connect_by(first, deadline).await?);
        *self.last.borrow_mut() = Some(Rc::clone(&connection));
        Ok(connection)
    }

    /// Sends further calls to the next endpoint that can be reached. Calls in progress keep their connection.
    pub(crate) async fn switch_endpoint(&self) -> Result<(), Failure> {
        let next = self.last.take().map_or(0, |connection| connection.position + 1);
        self.kept(next, self.deadline()).await.map(drop)
    }

    /// True if a learner has refused a call that another endpoint may accept.
    fn skips_learner(&self, refusal: Option<Refusal>) -> bool {
        refusal == Some(Refusal::Learner) && self.settings.endpoints.len() > 1
    }

    /// Closes the connection if its member cannot serve the call, and returns true in that case.
    fn forget(&self, status: &Status) -> bool {
        let away = status.code() == Code::Unavailable || is_broken(status) || self.skips_learner(Refusal::of(status));
        if away {
            self.last.borrow_mut().take();
        }
        away
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.settings.command_timeout
    }

    async fn attempt<T>(
        &self,
        connection: &Connection,
        ask: &impl AsyncFn(&Connection) -> Result<T, Status>,
        deadline: Instant,
    ) -> Result<Result<T, Status>, Failure> {
        let asked = timeout_at(deadline, async {
            match ask(connection).await {
                Err(status) if stale(&status) && self.renew_login(connection).await => ask(connection).await,
                answer => answer,
            }
        });
        asked.await.map_err(|_| {
            Failure::error(format!(
                "{TIMED_OUT}no response from {} within {:?}{}",
                connection.endpoint,
                self.settings.command_timeout,
                self.settings.names.limit("command-timeout")
            ))
            .advising(Some(timeout_hint(self.settings.names)))
        })
    }

    /// Longest time to connect to an endpoint. As in etcdctl, 0 means as long as the limit for the command.
    fn dial_timeout(&self) -> Duration {
        let Settings { dial_timeout, command_timeout, .. } = self.settings;
        if dial_timeout.is_zero() { command_timeout } else { dial_timeout }
    }

    /// Connects to the first endpoint that can be reached, beginning at position `first`. If none can be reached now,
    /// all are tried again until the time limit, unless the errors are permanent.
    pub fn connect(&self, first: usize) -> LocalBoxFuture<'_, Result<Connection, Failure>> {
        self.connect_by(first, self.deadline())
    }

    fn connect_by(&self, first: usize, command_deadline: Instant) -> LocalBoxFuture<'_, Result<Connection, Failure>> {
        let dial_deadline = Instant::now() + self.dial_timeout();
        let deadline = if self.is_patient { dial_deadline.max(command_deadline) } else { dial_deadline };
        Box::pin(self.try_endpoints(first, deadline))
    }

    async fn try_endpoints(&self, first: usize, deadline: Instant) -> Result<Connection, Failure> {
        let endpoints = &self.settings.endpoints;
        loop {
            let (mut troubles, mut last_resort) = (Vec::new(), None);
            for step in 0..endpoints.len() {
                let position = (first + step) % endpoints.len();
                match self.dial(&endpoints[position]).await {
                    Ok(connection) if endpoints.len() > 1 && !is_promising(&connection).await => {
                        last_resort.get_or_insert(connection.at(position));
                    }
                    Ok(connection) => match self.log_in(connection.at(position)).await {
                        Err((failure, Cause::Refused(refusal))) if self.skips_learner(refusal) => {
                            troubles.push((endpoints[position].as_str(), Trouble::away(failure.to_string())));
                        }
                        outcome => return outcome.map_err(|(failure, _)| failure),
                    },
                    Err(trouble) => troubles.push((endpoints[position].as_str(), trouble)),
                }
            }
            if let Some(connection) = last_resort {
                return self.log_in(connection).await.map_err(|(failure, _)| failure);
            }
            let is_hopeless = troubles.iter().all(|(_, trouble)| trouble.is_lasting());
            if is_hopeless || Instant::now() + RETRY_PAUSE >= deadline {
                return Err(self.unreachable(&troubles));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    fn unreachable(&self, troubles: &[(&str, Trouble)]) -> Failure {
        let names = self.settings.names.endpoints();
        let summary = if troubles.is_empty() {
            format!("no endpoints were specified: set {names}")
        } else if troubles
            .iter()
            .all(|(_, trouble)| matches!(trouble.cause, Cause::Settings | Cause::OtherHistory | Cause::ShardedStore))
        {
            "none of the endpoints can be used".to_string()
        } else {
            let timed_out = if self.is_patient { TIMED_OUT } else { "" };
            format!(
                "{timed_out}no endpoint can be reached; check that the members are running, or specify other \
                 addresses with {names}"
            )
        };
        let lines = troubles.iter().map(|(endpoint, trouble)| format!("\n  {endpoint}: {trouble}"));
        Failure::connection(summary + &lines.collect::<String>())
    }

    /// Makes a call that may safely be repeated at this endpoint only, and waits until the command timeout for its member
    /// to become available. An error is the reason as text.
    pub async fn read_endpoint<T>(
        &self,
        endpoint: &str,
        ask: impl AsyncFn(&Connection) -> Result<T, Status>,
    ) -> Result<T, String> {
        let deadline = self.deadline();
        loop {
            let reason = match self.connect_to(endpoint).await {
                Ok(connection) => match timeout_at(self.deadline(), ask(&connection)).await {
                    Ok(Ok(answer)) => return Ok(answer),
                    Ok(Err(status)) if status.code() == Code::Unavailable || is_broken(&status) => {
                        describe(&status, endpoint)
                    }
                    Ok(Err(status)) => return Err(describe(&status, endpoint)),
                    Err(_) => format!("no response within {:?}", self.settings.command_timeout),
                },
                Err(Trouble { text, cause: Cause::Away | Cause::Alone | Cause::Name }) => text,
                Err(trouble) => return Err(trouble.text),
            };
            if Instant::now() + RETRY_PAUSE >= deadline {
                return Err(format!("{TIMED_OUT}{reason}"));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Makes one call at this endpoint only. An error is the reason as text.
    pub async fn ask_endpoint<T>(
        &self,
        endpoint: &str,
        ask: impl AsyncFn(&Connection) -> Result<T, Status>,
    ) -> Result<T, String> {
        self.ask_only(endpoint, ask).await.map_err(|trouble| trouble.text)
    }

    /// The same, but an error also has its cause.
    pub async fn ask_only<T>(
        &self,
        endpoint: &str,
        ask: impl AsyncFn(&Connection) -> Result<T, Status>,
    ) -> Result<T, Trouble> {
        let connection = self.connect_to(endpoint).await?;
        let answer = timeout_at(self.deadline(), ask(&connection)).await;
        let answer =
            answer.map_err(|_| Trouble::away(format!("no response within {:?}", self.settings.command_timeout)))?;
        answer.map_err(|status| {
            let text = describe(&status, endpoint);
            match Refusal::of(&status).filter(|refusal| advice(*refusal, self.settings.names).is_some()) {
                Some(refusal) => Trouble::refused(text, refusal),
                None => Trouble::away(text),
            }
        })
    }

    /// Whether calls go to the default tenant of a cluster that has other tenants. False if no member tells in time.
    pub fn leaves_out_tenants(&self) -> LocalBoxFuture<'_, bool> {
        Box::pin(async move {
            if self.settings.tenant.is_some() {
                return false;
            }
            let last = self.last.borrow().clone();
            let ask = async {
                if let Some(connection) = last {
                    return connection.has_other_tenants().await;
                }
                for endpoint in &self.settings.endpoints {
                    if let Ok(connection) = self.dial(endpoint).await {
                        return connection.has_other_tenants().await;
                    }
                }
                false
            };
            timeout(TENANTS_TIMEOUT, ask).await.unwrap_or(false)
        })
    }

    /// Sends a request in HTTP/1.1 to this endpoint, with the settings for TLS.
    pub async fn http(&self, endpoint: &str, request: Request<'_>) -> Result<Response, String> {
        self.http_with(endpoint, request, http::empty()).await
    }

    /// The same with a body.
    pub async fn http_with(&self, endpoint: &str, request: Request<'_>, body: http::Body) -> Result<Response, String> {
        let (address, path) = (Address::parse(endpoint)?, self.settings.path_prefix() + request.path);
        let request = Request { path: &path, ..request };
        let tls = self.tls.for_address(&address)?.map(|_| self.tls.files());
        request.send_with(&address, tls, self.settings.local_token(endpoint).as_deref(), body).await
    }

    /// Connects to this endpoint only. An error is the reason as text.
    pub async fn connect_only(&self, endpoint: &str) -> Result<Connection, String> {
        self.connect_to(endpoint).await.map_err(|trouble| trouble.text)
    }

    /// Whether a store of a sharded cluster responds at this endpoint. `None` if nothing does. This does not log in.
    pub async fn is_sharded_store(&self, endpoint: &str) -> Option<bool> {
        match self.dial(endpoint).await {
            Ok(_) => Some(false),
            Err(trouble) => (trouble.cause == Cause::ShardedStore).then_some(true),
        }
    }

    fn connect_to<'a>(&'a self, endpoint: &'a str) -> LocalBoxFuture<'a, Result<Connection, Trouble>> {
        Box::pin(async move {
            let connection = self.dial(endpoint).await?;
            self.log_in(connection).await.map_err(|(failure, cause)| Trouble { text: failure.to_string(), cause })
        })
    }

    async fn dial(&self, endpoint: &str) -> Result<Connection, Trouble> {
        let names = self.settings.names;
        let address = Address::parse(endpoint).map_err(|problem| Trouble::settings(names.translate(&problem)))?;
        let tls = self.tls.for_address(&address).map_err(Trouble::settings)?;
        let channel = Endpoint::from_shared(address.uri(tls.is_some()))
            .map_err(|error| Trouble::settings(Trouble::of(&error).text))?
            .http2_keep_alive_interval(self.settings.keepalive_time.max(KEEPALIVE_TIME_MIN))
            .keep_alive_timeout(self.settings.keepalive_timeout)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let connector = Connector { address: address.clone(), tls: tls.clone() };
        let limit = self.dial_timeout();
        let channel = timeout(limit, channel.connect_with_connector(connector)).await;
        let channel = channel.map_err(|_| {
            Trouble::away(format!("timed out connecting after {limit:?}{}", names.limit("dial-timeout")))
        })?;
        let channel = match channel {
            Ok(channel) => channel,
            Err(error) => return Err(self.explain(Trouble::of(&error), &address, tls.as_ref()).await),
        };
        let limits =
            Limits { send: at_most(self.settings.max_request_bytes), receive: at_most(self.settings.max_recv_bytes) };
        let connection = Connection::over(channel, limits, names, endpoint).below(&self.settings.path_prefix());
        let connection = connection.with_local_token(self.settings.local_token(endpoint));
        match connection.identify().await {
            Ok(Server::Member) => Ok(connection),
            Ok(Server::ShardedStore) if self.takes_either_store => Ok(connection),
            Ok(Server::ShardedStore) => Err(Trouble::sharded_store()),
            Ok(Server::Silent) => {
                probe::why_alone(&address, tls.map(|_| self.tls.files())).await.map_or(Ok(connection), Err)
            }
            Err(status) => {
                let trouble = refused_at_first(&status, names);
                Err(self.explain(trouble, &address, tls.as_ref()).await)
            }
        }
    }

    /// Finds a better explanation for a failed connection: checks which protocol the port uses.
    async fn explain(&self, trouble: Trouble, address: &Address, tls: Option<&ClientTls>) -> Trouble {
        let is_refused =
            matches!(tls.and_then(ClientTls::problem), Some(CertificateProblem::Wanted | CertificateProblem::Refused));
        if is_refused && !self.tls.has_certificate() {
            let names = self.settings.names;
            return Trouble::settings(format!(
                "the member requires a client certificate: specify the certificate with {} and its private key with {}",
                names.flag("cert"),
                names.flag("key")
            ));
        }
        if is_refused {
            return Trouble::settings(trouble.text); // the member runs, and trying again does not help
        }
        if trouble.is_lasting() || trouble.cause == Cause::Name {
            return trouble;
        }
        let spoken = probe::look(address).await;
        if matches!(spoken, Some(Spoken::Nothing | Spoken::Tls)) && probe::is_peer_port(address, tls).await {
            return Trouble::settings("this is a peer port, not a client port: clients usually connect to port 2379");
        }
        spoken.and_then(|spoken| mismatch(spoken, address, tls.is_some(), self.settings.names)).unwrap_or(trouble)
    }

    /// Logs in and gives the connection the user's token, if there is a user.
    async fn log_in(&self, connection: Connection) -> Result<Connection, (Failure, Cause)> {
        let refused = |failure| (failure, Cause::Refused(None));
        if let Some(token) = self.settings.login.auth_jwt_token.as_deref().filter(|token| !token.is_empty()) {
            connection.use_token(token.trim()).map_err(refused)?;
            return Ok(connection);
        }
        if let Some((name, password)) = self.user().map_err(refused)? {
            let asked = timeout(self.settings.command_timeout, connection.authenticate(name, password)).await;
            let late =
                || Failure::error(format!("{} did not respond to the authentication request", connection.endpoint));
            let hint = || Some(status_hint(self.settings.names));
            let answer = asked.map_err(|_| (late().advising(hint()), Cause::LoginTimeout))?;
            answer.map_err(|(failure, refusal)| (failure, Cause::Refused(refusal)))?;
        }
        Ok(connection)
    }

    /// Gets a new token after the old one was refused. Returns true if that succeeded.
    pub fn renew_login<'a>(&'a self, connection: &'a Connection) -> LocalBoxFuture<'a, bool> {
        Box::pin(async move {
            match self.user() {
                Ok(Some((name, password))) => connection.authenticate(name, password).await.is_ok(),
                _ => false,
            }
        })
    }

    /// The user and the password for the login. If the password is missing, the person at the terminal is asked for it
    /// once.
    fn user(&self) -> Result<Option<(&str, &str)>, Failure> {
        match self.settings.login.given() {
            None => Ok(None),
            Some((name, Some(password))) => Ok(Some((name, password))),
            Some((name, None)) => {
                if self.typed.get().is_none() {
                    let _ = self.typed.set(password::ask(self.settings.names.prompt())?); // only this task sets it
                }
                Ok(self.typed.get().map(|typed| (name, typed.as_str())))
            }
        }
    }
}

/// False for a learner, and for a member that hangs or knows no leader. The system accepts connections also for a
/// process that is halted.
async fn is_promising(connection: &Connection) -> bool {
    let mut member = connection.maintenance();
    let status = tokio::time::timeout(Duration::from_secs(1), member.status(kontiki_api::rpc::StatusRequest {})).await;
    // A refusal is a sign of life.
    status.is_ok_and(|status| {
        status.ok().is_none_or(|status| status.get_ref().leader != 0 && !status.get_ref().is_learner)
    })
}

/// Explains why the first call on a new connection failed.
fn refused_at_first(status: &Status, names: Names) -> Trouble {
    if !is_broken(status) {
        return Trouble::settings(format!(
            "the server at this address does not serve the etcd API ({})",
            status.message()
        ));
    }
    match kontiki_tls::explain(status) {
        Some(reason) => Trouble::settings(names.translate(&reason)),
        None => Trouble::of(status),
    }
}

fn at_most(bytes: usize) -> usize {
    if bytes == 0 { usize::MAX } else { bytes }
}
