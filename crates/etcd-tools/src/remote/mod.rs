//! A cluster or a tenant behind gRPC, as the follower of a standby sees it.

mod accounts;
mod activity;
mod link;
mod messages;
mod snapshot;
mod watch;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_api::rpc::{self, alarm_request::AlarmAction};
use kontiki_cli::Failure;

use kontiki_etcd_client::messages::Refusal;
use kontiki_etcd_client::trouble::{Cause, Trouble};
use kontiki_etcd_client::{Connection, Context, calls, listens};
use kontiki_etcd_recovery::standby::{
    Activity, CallError, Changed, Head, Notice, Pair, Remote, Side, StandbyError, status_of,
};
use kontiki_kv::standby::{Request, Response};
use kontiki_kv::{Accounts, Alarm, Command, RangeRequest, RangeResult};
use kontiki_store::LeaseTimeToLive;
use kontiki_world::{RealClock, RealEntropy};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use self::link::Link;
use crate::etcd::{load, save};

/// etcd sends a watch that is behind at most this many revisions at a time.
const ETCD_WATCH_WINDOW: i64 = 1_000;
/// How long a command waits for a cluster that is starting or electing a leader.
const PATIENCE: Duration = Duration::from_secs(5);
/// How long an advertised endpoint gets for its metrics if it has failed to serve them before. It may be unreachable from
/// here, and writes are paused meanwhile.
const SECOND_CHANCE: Duration = Duration::from_millis(150);
/// How long a forced promotion waits for a sign of life from the source.
const PROBE: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub struct GrpcRemote {
    link: Link,
    /// None until the store has responded to a standby request.
    is_kontiki: Cell<Option<bool>>,
    /// The members, once they have been listed.
    members: OnceCell<Vec<rpc::Member>>,
    /// The given endpoints and those that have served metrics, each with its member if that is known.
    with_metrics: RefCell<BTreeMap<String, Option<u64>>>,
    /// True once all advertised endpoints have been given the full time to serve metrics.
    is_surveyed: Cell<bool>,
}

/// Writes a line to standard error. A command that is changing the stores must go on even if nobody reads it any more.
pub fn tell(line: &str) {
    drop(writeln!(std::io::stderr(), "{line}"));
}

/// The same, with the time.
pub fn say(line: &str) {
    tell(&format!("{:.3} {line}", jiff::Timestamp::now()));
}

/// Connects to both stores. The progress of their replication is printed on standard error.
pub async fn pair(source: Context, standby: Context) -> Result<Pair<GrpcRemote>, Failure> {
    let source = GrpcRemote::new(source);
    let standby = GrpcRemote::new(standby);
    let deadline = Instant::now() + PATIENCE;
    while matches!(status_of(&standby).await, Err(CallError::Unavailable(_))) && Instant::now() < deadline {
        sleep(RETRY_PAUSE).await;
    }
    let notify = Box::new(|notice| match notice {
        Notice::Step(step) => say(&step),
        Notice::Warning(warning) => say(&format!("WARNING: {warning}")),
    });
    Pair::connect(source, standby, Arc::new(RealClock::default()), Arc::new(RealEntropy), notify).await.map_err(failure)
}

/// Finds mistakes in the credentials before a standby is set up. Later, a follower would retry them forever.
pub async fn check_access(pair: &Pair<GrpcRemote>) -> Result<(), Failure> {
    let accounts = match pair.source.listed_accounts().await {
        Err(CallError::Unavailable(_)) => return Ok(()), // the follower waits for the source, or reports it
        accounts => accounts.map_err(|error| failure(StandbyError::Call(Side::Source, error)))?,
    };
    if accounts.enabled && !pair.standby.has_identity() {
        return Err(Failure::arguments(
            "the source has authentication enabled, so the target will too: pass --to-user, or a certificate for a \
             user with the role root with --to-cert",
        ));
    }
    Ok(())
}

/// The tenant and the endpoints in a result of [`Remote::endpoints`].
pub fn parse_endpoints(text: &str) -> (Option<String>, Vec<String>) {
    let (tenant, endpoints) = text.strip_prefix("tenant ").and_then(|rest| rest.split_once(" at ")).unzip();
    (tenant.map(str::to_owned), endpoints.unwrap_or(text).split(',').map(str::to_owned).collect())
}

pub fn failure(error: StandbyError) -> Failure {
    match error {
        StandbyError::Call(_, CallError::Unavailable(_)) => Failure::connection(error.to_string()),
        _ => Failure::error(error.to_string()),
    }
}

impl GrpcRemote {
    pub fn new(context: Context) -> GrpcRemote {
        let with_metrics = RefCell::new(context.settings.endpoints.iter().map(|it| (it.clone(), None)).collect());
        GrpcRemote {
            link: Link::new(context),
            is_kontiki: Cell::new(None),
            members: OnceCell::new(),
            with_metrics,
            is_surveyed: Cell::new(false),
        }
    }

    /// True if the flags name a user or a client certificate.
    fn has_identity(&self) -> bool {
        let context = &self.link.context;
        context.settings.login.given().is_some() || context.tls.has_certificate()
    }

    async fn members(&self) -> Result<&[rpc::Member], CallError> {
        if let Some(members) = self.members.get() {
            return Ok(members);
        }
        let list = async |at: &Connection| at.cluster().member_list(rpc::MemberListRequest::default()).await;
        let members = self.link.call(list).await?.into_inner().members;
        Ok(self.members.get_or_init(|| members))
    }

    /// The given endpoints, and then those that the members advertise.
    fn all_endpoints(&self, members: &[rpc::Member]) -> Vec<String> {
        let mut endpoints = self.link.context.settings.endpoints.clone();
        for url in members.iter().flat_map(|member| &member.client_urls) {
            if !endpoints.contains(url) {
                endpoints.push(url.clone());
            }
        }
        endpoints
    }
}

/// Makes a linearizable read. Until this member's next call, it has everything that the cluster had before.
async fn catch_up(at: &Connection) -> Result<Option<rpc::ResponseHeader>, Status> {
    let request = rpc::RangeRequest { key: "\0".into(), count_only: true, ..rpc::RangeRequest::default() };
    Ok(at.kv().range(request).await?.into_inner().header)
}

/// Sends a command other than a change of users and roles.
async fn send(to: &Connection, command: &Command) -> Result<(Option<rpc::ResponseHeader>, bool), Status> {
    let header = match command {
        Command::Txn(txn) => {
            let response = to.kv().txn(messages::txn(txn)).await?.into_inner();
            return Ok((response.header, response.succeeded));
        }
        Command::Compact { revision } => {
            to.kv().compact(rpc::CompactionRequest { revision: *revision, physical: false }).await?.into_inner().header
        }
        Command::LeaseGrant { id, ttl } => {
            to.lease().lease_grant(rpc::LeaseGrantRequest { id: *id, ttl: *ttl }).await?.into_inner().header
        }
        Command::LeaseRevoke { id } => {
            to.lease().lease_revoke(rpc::LeaseRevokeRequest { id: *id }).await?.into_inner().header
        }
        Command::Alarm { raise, member, alarm } => {
            let action = if *raise { AlarmAction::Activate } else { AlarmAction::Deactivate };
            let request =
                rpc::AlarmRequest { action: action.into(), member_id: *member, alarm: save::alarm_number(*alarm) };
            to.maintenance().alarm(request).await?.into_inner().header
        }
        _ => return Err(Status::invalid_argument("a follower cannot send this command")),
    };
    Ok((header, true))
}

impl Remote for GrpcRemote {
    type Watch = watch::GrpcWatch;
    type Snapshot = snapshot::SpooledSnapshot;

    fn endpoints(&self) -> String {
        let settings = &self.link.context.settings;
        let endpoints = settings.endpoints.join(",");
        settings.tenant.as_ref().map_or(endpoints.clone(), |tenant| format!("tenant {tenant} at {endpoints}"))
    }

    async fn standby(&self, request: &Request) -> Result<Response, CallError> {
        if self.is_kontiki.get() == Some(false) {
            return Err(CallError::Unsupported);
        }
        let request = request.encode();
        let call = async |at: &Connection| at.call(kontiki_server::STANDBY_PATH, request.clone()).await;
        let response = match self.link.call(call).await {
            Err(CallError::Unsupported) if self.is_kontiki() => {
                self.change_member();
                return Err(CallError::Unavailable("a member does not support standbys: upgrade it".to_owned()));
            }
            Err(CallError::Unsupported) => {
                self.is_kontiki.set(Some(false));
                return Err(CallError::Unsupported);
            }
            response => response?,
        };
        self.is_kontiki.set(Some(true));
        let undecodable = || {
            CallError::Rejected("cannot decode the response: use the same version of kontiki as the members".to_owned())
        };
        let response = Response::decode(&response).ok_or_else(undecodable)?;
        if let Response::Status(status) = &response {
            self.link.check_cluster(status.cluster_id)?;
        }
        Ok(response)
    }

    fn is_kontiki(&self) -> bool {
        self.is_kontiki.get() == Some(true)
    }

    async fn head(&self) -> Result<Head, CallError> {
        self.link.head_of(self.link.call(catch_up).await?)
    }

    async fn range(&self, request: &RangeRequest) -> Result<RangeResult, CallError> {
        let read = async |at: &Connection| at.kv().range(messages::range(request)).await;
        let rpc::RangeResponse { header, kvs, more, count } = self.link.call(read).await?.into_inner();
        self.link.head_of(header)?;
        Ok(RangeResult { kvs: kvs.into_iter().map(messages::key_value).collect(), more, count })
    }

    async fn write(&self, command: &Command) -> Result<Changed, CallError> {
        if let Command::Auth(change) = command {
            accounts::change(&self.link, change).await?;
            return Ok(Changed { revision: 0, succeeded: true });
        }
        let write = async |to: &Connection| match send(to, command).await {
            Err(status) if matches!(Refusal::of(&status), Some(Refusal::LeaseExists | Refusal::LeaseNotFound)) => {
                Ok(None)
            }
            response => response.map(Some),
        };
        let (header, succeeded) = self.link.call(write).await?.ok_or(CallError::AlreadyDone)?;
        Ok(Changed { revision: header.unwrap_or_default().revision, succeeded })
    }

    async fn alarms(&self) -> Result<Vec<(u64, Alarm)>, CallError> {
        let alarms = self.link.call(calls::alarms).await?.alarms;
        Ok(alarms.iter().filter_map(|raised| Some((raised.member_id, load::alarm(raised.alarm)?))).collect())
    }

    async fn lease_ids(&self) -> Result<Vec<i64>, CallError> {
        // etcd lists the leases that this member knows, however far behind it is.
        let list = async |at: &Connection| {
            let header = catch_up(at).await?;
            Ok((header, at.lease().lease_leases(rpc::LeaseLeasesRequest {}).await?.into_inner().leases))
        };
        let (header, leases) = self.link.call(list).await?;
        self.link.head_of(header)?;
        Ok(leases.iter().map(|lease| lease.id).collect())
    }

    async fn lease(&self, id: i64, with_keys: bool) -> Result<LeaseTimeToLive, CallError> {
        let request = rpc::LeaseTimeToLiveRequest { id, keys: with_keys };
        let lease = self.link.call(async |at| at.lease().lease_time_to_live(request).await).await?.into_inner();
        Ok(LeaseTimeToLive { ttl: lease.ttl, granted_ttl: lease.granted_ttl, keys: lease.keys })
    }

    async fn renew(&self, ids: &[i64]) -> Result<(), CallError> {
        if ids.is_empty() { Ok(()) } else { self.link.call(async |to| calls::renew_leases(to, ids).await).await }
    }

    async fn change_leader(&self) -> Result<bool, CallError> {
        let members = self.members().await?;
        let voters: Vec<u64> = members.iter().filter(|member| !member.is_learner).map(|member| member.id).collect();
        if voters.len() < 2 {
            return Ok(false);
        }
        // Only the leader accepts the request.
        let hand_over = async |member: &Connection| {
            let status = member.maintenance().status(rpc::StatusRequest {}).await?.into_inner();
            let own = status.header.unwrap_or_default().member_id;
            for target_id in voters.iter().copied().filter(|id| *id != own) {
                let is_leader = status.leader == own && voters.contains(&own);
                if is_leader && member.maintenance().move_leader(rpc::MoveLeaderRequest { target_id }).await.is_ok() {
                    return Ok(true);
                }
            }
            Ok(false)
        };
        for endpoint in self.all_endpoints(members) {
            if self.link.context.ask_endpoint(&endpoint, hand_over).await == Ok(true) {
                return Ok(true);
            }
        }
        Err(CallError::Unavailable("cannot transfer leadership to renew the expired leases".to_owned()))
    }

    async fn auth_status(&self) -> Result<Option<(bool, u64)>, CallError> {
        accounts::status(&self.link).await
    }

    async fn listed_accounts(&self) -> Result<Accounts, CallError> {
        accounts::listed(&self.link).await
    }

    async fn role_names(&self) -> Result<Vec<String>, CallError> {
        accounts::role_names(&self.link).await
    }

    async fn is_stopped(&self) -> bool {
        let context = &self.link.context;
        let given = &context.settings.endpoints;
        let members = self.members.get().map(Vec::as_slice).unwrap_or_default();
        // An advertised endpoint need not be reachable from here.
        let is_down = async |endpoint: &String| match timeout(activity::TIMEOUT, listens(endpoint)).await {
            Ok(Some(listens)) => !listens,
            Ok(None) | Err(_) => !given.contains(endpoint),
        };
        join_all(self.all_endpoints(members).iter().map(is_down)).await.into_iter().all(|is_down| is_down)
    }

    async fn sign_of_life(&self, cluster: Option<u64>) -> Option<String> {
        let context = &self.link.context;
        let probe = async |endpoint: &String| match timeout(PROBE, context.ask_only(endpoint, catch_up)).await.ok()? {
            Ok(Some(header)) if cluster.is_some_and(|id| id != header.cluster_id) => None,
            Ok(_) => Some(format!("{endpoint} serves reads")),
            Err(Trouble { cause: Cause::Refused(Some(Refusal::TimedOut)), .. }) => None,
            Err(Trouble { text, cause: Cause::Settings | Cause::Refused(Some(_)) }) => {
                Some(format!("{endpoint}: {text}"))
            }
            Err(_) => None,
        };
        join_all(context.settings.endpoints.iter().map(probe)).await.into_iter().flatten().next()
    }

    async fn watch(&self, from: i64) -> Result<Self::Watch, CallError> {
        watch::open(&self.link, from).await
    }

    fn watch_window(&self) -> Option<i64> {
        (!self.is_kontiki()).then_some(ETCD_WATCH_WINDOW)
    }

    fn change_member(&self) {
        self.link.change_member();
    }

    async fn snapshot(&self) -> Result<Self::Snapshot, CallError> {
        let request = async |at: &Connection| {
            // A Kontiki member catches up before a snapshot anyway, and may be refusing reads.
            if !self.is_kontiki() {
                catch_up(at).await?;
            }
            at.maintenance().snapshot(rpc::SnapshotRequest {}).await
        };
        snapshot::receive(self.link.call(request).await?.into_inner()).await
    }

    async fn activity(&self) -> Activity {
        let members = timeout(activity::TIMEOUT, self.members()).await.ok().and_then(Result::ok);
        let members = members.unwrap_or_default();
        let patience = if self.is_surveyed.replace(!members.is_empty()) { SECOND_CHANCE } else { activity::TIMEOUT };
        activity::of(&self.link.context, members, &self.all_endpoints(members), &self.with_metrics, patience).await
    }
}
