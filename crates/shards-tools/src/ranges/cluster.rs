//! The connection to a cluster, and the requests that several commands make.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use kontiki_backups::Host;
use kontiki_cli::Failure;
use kontiki_cli::probe;
use kontiki_shards::backup::{CaptureError, Captured};
use kontiki_shards::health::Health;
pub use kontiki_shards::health::printable;
use kontiki_shards::{Client, ClusterStatus, Error, Placement, RangeId, RangeInfo, Request, Response, Service as _};
use kontiki_shards::{Setting, Span, Standing, Steer, StoreId, StoreState, StoreStatus, TxnError};
use kontiki_shards_recovery::restore::RestoreError;
use kontiki_shards_recovery::restore::cluster::{Overrides, Target};
use kontiki_tikv::operator::keys::{self, Form};
use kontiki_tikv::{Introduction, Remote};
use kontiki_tls::{Connector, ConnectorFiles};
use kontiki_transport::is_peer_port;
use kontiki_world::{Entropy as _, RealClock};
use tokio::time::{timeout, timeout_at};

use super::args::{Connection, KeyFlags, SpanArgs};
use super::progress::ProgressLine;

/// When one endpoint has answered, the others have so much longer to show that they belong to another cluster.
const OTHERS_TIMEOUT: Duration = Duration::from_millis(250);
/// Longest wait for what a store tells about itself.
const INTRODUCTION_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Cluster {
    pub client: Client,
    pub remote: Arc<Remote>,
    /// The cluster as it was when the command began.
    pub status: ClusterStatus,

    /// The common name in the certificate of this command.
    pub name: Option<String>,
    tls: Option<Arc<Connector>>,
}

/// Says so if a store or a member takes the connections of its peers at this endpoint.
async fn peer_port(endpoint: &str, tls: Option<&Connector>) -> Option<String> {
    let address = endpoint.split_once("://").map_or(endpoint, |(_, address)| address);
    let text = format!("{endpoint} is a peer port: use the client port, usually 2379");
    is_peer_port(address, tls, probe::TIMEOUT).await.then_some(text)
}

impl Cluster {
    /// Asks all endpoints at the same time and once, so that neither a silent store nor a wrong address takes long.
    pub async fn open(flags: &Connection) -> Result<Cluster, Failure> {
        let (files, endpoints) = (flags.tls_files(), flags.addresses());
        let (name, time_limit) =
            (files.cert_file.as_deref().and_then(kontiki_tls::common_name_in), flags.command_timeout);
        let tls = connector(files)?;
        let mut asking = FuturesUnordered::new();
        for endpoint in &endpoints {
            let remote = Remote::new(std::slice::from_ref(endpoint), tls.clone());
            let remote = remote.map_err(|error| Failure::arguments(format!("--endpoints: {error}")))?;
            asking.push(async move {
                let response = timeout(time_limit, remote.call(None, Request::Placement(Placement::Cluster))).await;
                let late = || Err(Error::Unavailable(format!("{endpoint} did not respond in time")));
                (response.unwrap_or_else(|_| late()), remote, endpoint)
            });
        }
        let mut failed = Vec::new();
        while let Some((response, remote, endpoint)) = asking.next().await {
            match response {
                Ok(Response::Cluster(status)) => {
                    let until = tokio::time::Instant::now() + OTHERS_TIMEOUT;
                    while let Ok(Some((response, _, elsewhere))) = timeout_at(until, asking.next()).await {
                        if let Ok(Response::Cluster(other)) = response
                            && other.cluster != status.cluster
                        {
                            let text = format!(
                                "the endpoints belong to two different clusters: {endpoint} to cluster {}, and \
                                 {elsewhere} to cluster {}",
                                status.cluster, other.cluster
                            );
                            let advice = "Run `kontiki ranges` against each endpoint separately to see what happened.";
                            return Err(Failure::error(text).advising(Some(advice.to_owned())));
                        }
                    }
                    // The first response has named all other stores.
                    let remote = Arc::new(remote);
                    let client = Client::new(remote.clone(), Arc::new(RealClock::default())).with_patience(time_limit);
                    return Ok(Cluster { client, remote, status: *status, name, tls });
                }
                Ok(_) => return Err(unexpected()),
                // A store has answered, and would refuse this again.
                Err(Error::Invalid(reason)) if tls.is_some() => return Err(Failure::error(printable(&reason))),
                Err(Error::Unknown(reason)) => failed.push((endpoint, reason)),
                Err(error) => failed.push((endpoint, error.to_string())),
            }
        }
        let explained = failed
            .into_iter()
            .map(async |(endpoint, reason)| printable(&peer_port(endpoint, tls.as_deref()).await.unwrap_or(reason)));
        let reasons = join_all(explained).await;
        let advice = "If the stores have just been started, try again in a few seconds. \
            Specify the address of a store with --endpoints or KONTIKI_ENDPOINTS. To start a local test \
            cluster, run `kontiki demo --sharded`.";
        Err(Failure::connection(reasons.join("\n  ")).advising(Some(advice.to_owned())))
    }

    /// Refuses a user who may not monitor the cluster. The stores would hide so much that it looks broken.
    pub async fn check_may_monitor(&self) -> Result<(), Failure> {
        match timeout(INTRODUCTION_TIMEOUT, self.client.call_store(self.status.store, Request::Counters)).await {
            Ok(Err(error @ Error::Invalid(_))) => Err(failed(error)),
            _ => Ok(()),
        }
    }

    /// Asks all stores how they are.
    pub async fn health(&self) -> Result<Health, Failure> {
        // Without certificates there are no rights, and the first store may not answer at the address that it advertises.
        if self.name.is_some() {
            self.check_may_monitor().await?;
        }
        Ok(Health::look(self.status.clone(), &self.client, &*self.remote).await)
    }

    /// What the stores that count as up tell about themselves, if they answer.
    pub async fn introductions(&self) -> Vec<(&StoreStatus, Option<Introduction>)> {
        let ask = async |store: &StoreStatus| {
            let remote = Remote::new(std::slice::from_ref(&store.info.client_url), self.tls.clone()).ok()?;
            let introduction = timeout(INTRODUCTION_TIMEOUT, remote.introduction(None)).await.ok()?.ok()?;
            (introduction.standing == Standing::Member(self.status.cluster)).then_some(introduction)
        };
        let up = self.status.stores.iter().filter(|store| store.is_up && store.info.state != StoreState::Removed);
        join_all(up.map(async |store| (store, ask(store).await))).await
    }

    pub async fn ask(&self, request: Placement) -> Result<Response, Failure> {
        self.client.call(Request::Placement(request)).await.map_err(failed)
    }

    pub async fn administer(&self, order: Steer) -> Result<Response, Failure> {
        self.client.call(Request::Steer(order)).await.map_err(failed)
    }

    /// The cluster as it is now.
    pub async fn current(&self) -> Result<ClusterStatus, Failure> {
        match self.ask(Placement::Cluster).await? {
            Response::Cluster(status) => Ok(*status),
            _ => Err(unexpected()),
        }
    }

    /// The range that a request for one range finds.
    pub async fn find(&self, request: Placement) -> Result<Option<RangeInfo>, Failure> {
        match self.ask(request).await? {
            Response::Ranges(mut ranges) => Ok(ranges.pop()),
            _ => Err(unexpected()),
        }
    }

    /// A range that the user has named.
    pub async fn range(&self, id: RangeId) -> Result<RangeInfo, Failure> {
        let found = self.find(Placement::Range(id)).await?.filter(|_| id != RangeId::PLACEMENT);
        found.ok_or_else(|| Failure::error(format!("there is no range {id}: see `kontiki ranges list`")))
    }

    /// A store that the user has named.
    pub fn store(&self, id: StoreId) -> Result<&StoreStatus, Failure> {
        match self.status.stores.iter().find(|store| store.info.id == id) {
            None => Err(Failure::error(format!("there is no store {id}: see `kontiki ranges stores`"))),
            Some(store) if store.info.state == StoreState::Removed => {
                Err(Failure::error(format!("store {id} has been removed")))
            }
            Some(store) => Ok(store),
        }
    }

    /// The number of a keyspace that the user has named.
    pub fn keyspace(&self, name: &str) -> Result<u32, Failure> {
        let found = self.status.keyspaces.iter().find(|keyspace| keyspace.name == name);
        let missing =
            || format!("there is no keyspace {}: see `kontiki ranges keyspace list`", keys::quote(name.as_bytes()));
        found.map(|keyspace| keyspace.id).ok_or_else(|| Failure::error(missing()))
    }

    pub async fn settings(&self, span: Span) -> Result<Vec<Setting>, Failure> {
        match self.ask(Placement::Settings(span)).await? {
            Response::Settings(_, settings) => Ok(settings),
            _ => Err(unexpected()),
        }
    }

    /// Lets the stores keep all ranges as they are now.
    pub async fn capture(&self) -> Result<Captured, Failure> {
        Captured::take(&self.client, kontiki_world::RealEntropy.draw()).await.map_err(|error| self.not_captured(error))
    }

    pub fn not_captured(&self, error: CaptureError) -> Failure {
        match error {
            CaptureError::Unsteady(key, trouble) => {
                let key = keys::bound_name(&key, &self.status.keyspaces, "the lowest key");
                let text = format!(
                    "cannot take a consistent snapshot of the ranges: the range that starts at {key} has no stable \
                     leader"
                );
                let advice = "`kontiki ranges` shows the state of the cluster. Every range needs a quorum. If many \
                    ranges are moving, run `kontiki ranges balance off` first.";
                let lines: Vec<String> =
                    trouble.iter().map(|line| printable(line)).chain([advice.to_owned()]).collect();
                Failure::error(text).advising(Some(lines.join("\n  ")))
            }
            CaptureError::Failed(TxnError::Store(error)) => failed(error),
            error => Failure::error(printable(&error.to_string())),
        }
    }

    /// This cluster as the target of a restore.
    pub fn as_target(&self, overrides: Overrides) -> Target {
        let observer = Arc::new(ProgressLine::default());
        Target { host: Host::real(), client: self.client.clone(), name: self.name.clone(), observer, overrides }
    }

    /// A restore's error, as the user sees it.
    pub fn not_restored(&self, error: RestoreError) -> Failure {
        match error {
            RestoreError::Capture(error) => self.not_captured(error),
            error => restore_failed(error),
        }
    }

    /// The form of the keys that the flags ask for. Without any flag, it is `usual`.
    pub fn form(&self, flags: &KeyFlags, usual: Form) -> Result<Form, Failure> {
        match &flags.keyspace {
            Some(name) => Form::of_keyspace(&self.status.keyspaces, name, flags.txn).map_err(Failure::arguments),
            None if flags.txn => Ok(Form::encoded()),
            None if flags.raw_v1 => Ok(Form::plain()),
            None => Ok(usual),
        }
    }
}

impl Connection {
    /// What the settings file has for a flag of a store. Empty if nothing.
    pub fn setting(&self, flag: &str) -> String {
        self.config_file.as_ref().map(|file| file.text(flag)).unwrap_or_default()
    }

    /// The first of these flags that the settings file has.
    fn first_setting(&self, flags: &[&str]) -> Option<String> {
        flags.iter().map(|flag| self.setting(flag)).find(|text| !text.is_empty())
    }

    pub fn addresses(&self) -> Vec<String> {
        if !self.endpoints.is_empty() {
            return self.endpoints.clone();
        }
        // The store itself may be the one that is down.
        let (own, others) = (self.first_setting(&["advertise", "listen"]), self.setting("join"));
        let others = others
            .split(',')
            .filter(|other| !other.is_empty() && Some(*other) != own.as_deref())
            .map(str::to_owned)
            .collect();
        [vec![own.unwrap_or("127.0.0.1:2379".to_owned())], others].concat()
    }

    /// Those of the flags, or else those with which the store of the settings file calls the others.
    pub fn tls_files(&self) -> ConnectorFiles {
        let uses_tls = !self.setting("cert-file").is_empty();
        let file = |given: &Option<PathBuf>, flags: &[&str]| {
            given.clone().or(self.first_setting(flags).filter(|_| uses_tls).map(PathBuf::from))
        };
        ConnectorFiles {
            ca_file: file(&self.cacert, &["cacert", "trusted-ca-file", "peer-trusted-ca-file"]),
            cert_file: file(&self.cert, &["client-cert-file", "cert-file"]),
            key_file: file(&self.key_file, &["client-key-file", "key-file"]),
            ..ConnectorFiles::default()
        }
    }
}

pub fn connector(files: ConnectorFiles) -> Result<Option<Arc<Connector>>, Failure> {
    if files.ca_file.is_none() && files.cert_file.is_none() {
        return Ok(None);
    }
    let connector = Connector::for_command_line(files).map_err(|error| Failure::arguments(error.to_string()))?;
    Ok(Some(Arc::new(connector)))
}

impl KeyFlags {
    /// The bytes of a key or a value on the command line.
    pub fn bytes(&self, word: &OsStr) -> Result<Vec<u8>, Failure> {
        if self.hex {
            keys::from_hex(word.as_bytes()).map_err(Failure::arguments)
        } else {
            Ok(word.as_bytes().to_vec())
        }
    }

    /// The span that the arguments name, in clients' keys.
    pub fn span(&self, form: &Form, args: &SpanArgs) -> Result<Span, Failure> {
        let start = self.bytes(args.start.as_deref().unwrap_or_default())?;
        let end =
            if args.prefix { keys::after_prefix(&start) } else { self.bytes(args.end.as_deref().unwrap_or_default())? };
        Some(form.span(&start, &end))
            .filter(|span| !span.is_empty())
            .ok_or_else(|| Failure::arguments("END must come after START"))
    }
}

pub fn unexpected() -> Failure {
    Failure::error("unexpected response from the store: use the same version of kontiki as the stores")
}

/// The error of a store, as the user sees it.
pub fn failed(error: Error) -> Failure {
    let is_away = matches!(error, Error::Unavailable(_) | Error::Unknown(_) | Error::NotLeader { .. });
    let advice = is_away.then(|| "`kontiki ranges` shows the state of the cluster.".to_owned());
    Failure::error(printable(&error.to_string())).advising(advice)
}

/// The same for a transaction.
pub fn txn_failed(error: TxnError) -> Failure {
    Failure::error(printable(&error.to_string()))
}

/// The same for backups and restores.
pub fn restore_failed(error: impl Into<RestoreError>) -> Failure {
    match error.into() {
        RestoreError::Cluster(TxnError::Store(error)) => failed(error),
        error => Failure::error(printable(&error.to_string())).advising(error.advice()),
    }
}
