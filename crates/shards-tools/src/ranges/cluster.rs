//! The connection to a cluster, and the requests that several commands make.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use kontiki_cli::Failure;
use kontiki_cli::probe;
use kontiki_shards::health::Health;
pub use kontiki_shards::health::printable;
use kontiki_shards::{Client, ClusterStatus, Error, Placement, RangeId, RangeInfo, Request, Response, Service as _};
use kontiki_shards::{Setting, Span, Standing, Steer, StoreId, StoreState, StoreStatus, TxnError};
use kontiki_tikv::operator::findings::RESTORE_MARK;
use kontiki_tikv::operator::keys::{self, Form};
use kontiki_tikv::{Introduction, Remote};
use kontiki_tls::{Connector, ConnectorFiles};
use kontiki_transport::is_peer_port;
use kontiki_world::RealClock;
use tokio::time::{timeout, timeout_at};

use super::args::{Connection, KeyFlags, SpanArgs};

/// When one endpoint has answered, the others have so much longer to show that they belong to another cluster.
const OTHERS_TIMEOUT: Duration = Duration::from_millis(250);
/// Longest wait for what a store tells about itself.
const INTRODUCTION_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Cluster {
    pub client: Client,
    pub remote: Arc<Remote>,
    /// The cluster as it was when the command began.
    pub status: ClusterStatus,
    /// How long a request is tried again.
    pub time_limit: Duration,
    /// The common name in the certificate of this command.
    pub name: Option<String>,
    tls: Option<Arc<Connector>>,
}

/// Says so if a store or a member takes the connections of its peers at this endpoint.
async fn peer_port(endpoint: &str, tls: Option<&Connector>) -> Option<String> {
    let address = endpoint.split_once("://").map_or(endpoint, |(_, address)| address);
    let text = format!("{endpoint} is the port for other stores or members: give the one for clients, usually 2379");
    is_peer_port(address, tls, probe::TIMEOUT).await.then_some(text)
}

impl Cluster {
    /// Asks all endpoints at the same time and once, so that neither a silent store nor a wrong address takes long.
    pub async fn open(flags: &Connection) -> Result<Cluster, Failure> {
        let (tls, time_limit) = (connector(flags)?, flags.command_timeout);
        let mut asking = FuturesUnordered::new();
        for endpoint in &flags.endpoints {
            let remote = Remote::new(std::slice::from_ref(endpoint), tls.clone());
            let remote = remote.map_err(|error| Failure::arguments(format!("--endpoints: {error}")))?;
            asking.push(async move {
                let response = timeout(time_limit, remote.call(None, Request::Placement(Placement::Cluster))).await;
                let late = || Err(Error::Unavailable(format!("{endpoint} has not answered in time")));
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
                                "the endpoints belong to two clusters: {endpoint} to cluster {}, and {elsewhere} to cluster {}",
                                status.cluster, other.cluster
                            );
                            let advice = "Run `kontiki ranges` with each of them alone to see what has happened.";
                            return Err(Failure::error(text).advising(Some(advice.to_owned())));
                        }
                    }
                    // The first response has named all other stores.
                    let remote = Arc::new(remote);
                    let client = Client::new(remote.clone(), Arc::new(RealClock::default())).with_patience(time_limit);
                    let name = flags.cert.as_deref().and_then(kontiki_tls::common_name_in);
                    return Ok(Cluster { client, remote, status: *status, time_limit, name, tls });
                }
                Ok(_) => return Err(unexpected()),
                // A store has answered, and would refuse this again.
                Err(Error::Invalid(reason)) if flags.cert.is_some() => return Err(Failure::error(printable(&reason))),
                Err(Error::Unknown(reason)) => failed.push((endpoint, reason)),
                Err(error) => failed.push((endpoint, error.to_string())),
            }
        }
        let explained = failed
            .into_iter()
            .map(async |(endpoint, reason)| printable(&peer_port(endpoint, tls.as_deref()).await.unwrap_or(reason)));
        let reasons = join_all(explained).await;
        let advice = "Give the address of a store with --endpoints or KONTIKI_ENDPOINTS. \
                      `kontiki demo --sharded` starts a cluster to try.";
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

    pub async fn steer(&self, order: Steer) -> Result<Response, Failure> {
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

    /// The name of the backup whose restore has not finished, if there is one.
    pub async fn unfinished_restore(&self) -> Result<Option<Bytes>, Failure> {
        Ok(self.settings(restore_mark()).await?.pop().map(|setting| setting.value))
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

/// The span of just the setting that marks an unfinished restore.
pub fn restore_mark() -> Span {
    Span::new(RESTORE_MARK, [RESTORE_MARK, &[0]].concat())
}

fn connector(flags: &Connection) -> Result<Option<Arc<Connector>>, Failure> {
    if flags.cacert.is_none() && flags.cert.is_none() {
        return Ok(None);
    }
    let (ca_file, cert_file, key_file) = (flags.cacert.clone(), flags.cert.clone(), flags.key_file.clone());
    let files = ConnectorFiles { ca_file, cert_file, key_file, insecure_skip_verify: false, server_name: None };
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
    Failure::error("the store has given a response of the wrong kind: use the same version of kontiki as the stores")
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
