//! A command's connection to a simulated cluster. It does what the client and the server do, without gRPC.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use kontiki_etcd_recovery::standby::{Activity, CallError, Changed, Head, Remote};
use kontiki_kv::standby::{Action, Request, Response, StandbyCommand};
use kontiki_kv::{Accounts, Alarm, Command, OperationError, RangeRequest, RangeResult, Reader, Reply};
use kontiki_raft::NodeId;
use kontiki_store::{LeaseTimeToLive, Store, StoreError};
use tokio::sync::Notify;

use super::environment::Environment;
use super::site::{NAMES, Site};
use super::snapshot::SimSnapshot;
use super::watch::SimWatch;

const TIMEOUT: Duration = Duration::from_secs(3);
/// A late request arrives within this time.
pub const LATE_MAX: Duration = Duration::from_secs(15);

/// Kills a command right after it has sent a certain number of requests.
pub struct KillSwitch {
    requests_left: Cell<Option<u64>>,
    pub triggered: Notify,
}

impl KillSwitch {
    pub fn after(requests: Option<u64>) -> KillSwitch {
        KillSwitch { requests_left: Cell::new(requests), triggered: Notify::new() }
    }

    fn count_request(&self) {
        self.requests_left.set(self.requests_left.get().map(|left| left.saturating_sub(1)));
        if self.requests_left.get() == Some(0) {
            self.triggered.notify_one();
        }
    }
}

/// What a request does, which decides about its faults and about how it is served.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// It reads keys or leases, so etcd's metrics count it, and a Kontiki store may refuse it.
    ReadsData,
    ReadsOther,
    Writes,
    /// A write that is never delayed on purpose. etcd's API has no way to make it harmless if it arrives late.
    WritesInTime,
}

pub struct SimRemote {
    environment: Rc<Environment>,
    side: usize,
    kill_switch: Rc<KillSwitch>,
    member: Cell<NodeId>,
    is_kontiki: Cell<bool>,
}

impl SimRemote {
    pub fn new(environment: Rc<Environment>, side: usize, kill_switch: Rc<KillSwitch>) -> SimRemote {
        let member = Cell::new(NodeId(1 + environment.below(environment.sites[side].members)));
        SimRemote { environment, side, kill_switch, member, is_kontiki: Cell::new(false) }
    }

    fn site(&self) -> &Site {
        &self.environment.sites[self.side]
    }

    fn is_etcd(&self) -> bool {
        self.environment.scenario.is_etcd(self.side)
    }

    async fn call<T: Send + 'static, F: Future<Output = Result<T, StoreError>> + Send + 'static>(
        &self,
        kind: Kind,
        serve: impl FnOnce(Store) -> F + Send + 'static,
    ) -> Result<T, CallError> {
        let member = self.member.get();
        let result = self.exchange(member, kind, serve).await.map_err(call_error);
        // Concurrent requests that fail together move on by only one member.
        if matches!(result, Err(CallError::Unavailable(_))) && self.member.get() == member {
            self.change_member();
        }
        result
    }

    async fn exchange<T: Send + 'static, F: Future<Output = Result<T, StoreError>> + Send + 'static>(
        &self,
        member: NodeId,
        kind: Kind,
        serve: impl FnOnce(Store) -> F + Send + 'static,
    ) -> Result<T, StoreError> {
        let environment = &self.environment;
        let timers = &environment.timers;
        self.kill_switch.count_request();
        if self.site().is_partitioned.get() {
            timers.sleep(TIMEOUT).await;
            return Err(StoreError::Timeout);
        }
        if kind == Kind::ReadsData {
            self.site().count_request();
        }
        // Most requests are reads, but the faults of writes matter more.
        let is_write = matches!(kind, Kind::Writes | Kind::WritesInTime);
        let draws = if is_write { 3 } else { 1 };
        let has_fault = (0..draws).any(|_| environment.draws_fault());
        if has_fault && environment.one_in(2) {
            let waited = environment.millis(1, TIMEOUT.as_millis() as u64);
            if kind == Kind::Writes {
                let delay = (waited + environment.millis(20, LATE_MAX.as_millis() as u64)).min(LATE_MAX);
                environment.say("request", &format!("the write to {} will arrive in {delay:?}", NAMES[self.side]));
                environment.reach("standby: late request");
                drop(self.site().send(member, delay, serve));
            }
            timers.sleep(waited).await;
            return Err(StoreError::Timeout);
        }
        let response = timers.timeout(TIMEOUT, self.site().send(member, environment.latency(), serve)).await;
        timers.sleep(environment.latency()).await;
        let response = response.ok_or(StoreError::Timeout)?.map_err(|_| StoreError::Stopped)??;
        if has_fault {
            if is_write {
                environment.say("request", &format!("the response of {} is lost", NAMES[self.side]));
                environment.reach("standby: response lost");
            }
            return Err(StoreError::Timeout);
        }
        Ok(response)
    }

    /// A linearizable read.
    async fn read<T: Send + 'static>(
        &self,
        kind: Kind,
        read: impl FnOnce(&Store, &Reader) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, CallError> {
        // A fenced etcd goes on serving reads.
        let may_refuse = kind == Kind::ReadsData && !self.is_etcd();
        let serve = async move |store: Store| {
            store.read_barrier().await?;
            if may_refuse {
                store.check_readable()?;
            }
            read(&store, &store.reader())
        };
        self.call(kind, serve).await
    }

    /// Applies the scenario's limits to a response.
    fn limit(&self, response: &mut Response) {
        let scenario = &self.environment.scenario;
        match response {
            Response::Status(status) => status.request_bytes_max = scenario.request_bytes_max,
            Response::Page { kvs, more } => *more |= truncate(kvs, scenario.page_items_max),
            Response::Leases { leases, more } => *more |= truncate(leases, 4 * scenario.page_items_max),
            Response::Apply(_) | Response::Lease(_) | Response::Accounts(_) | Response::Place(_) => {}
        }
    }

    fn say_write(&self, what: &str) {
        self.environment.say("request", &format!("to {}: {what}", NAMES[self.side]));
    }
}

/// Returns true if it has removed any items.
fn truncate<T>(items: &mut Vec<T>, count: usize) -> bool {
    let is_longer = items.len() > count;
    items.truncate(count);
    is_longer
}

fn call_error(error: StoreError) -> CallError {
    use OperationError as Refusal;
    match error {
        StoreError::Operation(Refusal::Compacted) => CallError::Compacted,
        StoreError::Operation(
            Refusal::LeaseExists
            | Refusal::LeaseNotFound
            | Refusal::UserAlreadyExists
            | Refusal::UserNotFound
            | Refusal::RoleAlreadyExists
            | Refusal::RoleNotFound
            | Refusal::RoleNotGranted
            | Refusal::PermissionNotGranted,
        ) => CallError::AlreadyDone,
        StoreError::Operation(refusal) => CallError::Rejected(refusal.to_string()),
        other => CallError::Unavailable(other.to_string()),
    }
}

impl Remote for SimRemote {
    type Watch = SimWatch;
    type Snapshot = SimSnapshot;

    fn endpoints(&self) -> String {
        format!("sim://{}", NAMES[self.side])
    }

    async fn standby(&self, request: &Request) -> Result<Response, CallError> {
        if self.is_etcd() {
            self.call(Kind::ReadsOther, async |_: Store| Ok(())).await?;
            return Err(CallError::Unsupported);
        }
        let mut kind = Kind::ReadsOther;
        if let Request::Apply(StandbyCommand { epoch, action }) = request {
            kind = Kind::Writes;
            self.say_write(&format!("{} in epoch {epoch:x}", action.kind()));
            if matches!(action, Action::ApplyStaged { .. }) {
                self.environment.reach("standby: command staged");
            }
        }
        if let Request::Unseal { member } = request {
            kind = Kind::Writes;
            self.say_write(&format!("unseal {member:x}"));
        }
        let request = request.clone();
        let mut response = self.call(kind, async move |store: Store| store.serve_standby(request).await).await?;
        self.is_kontiki.set(true);
        self.limit(&mut response);
        Ok(response)
    }

    fn is_kontiki(&self) -> bool {
        self.is_kontiki.get()
    }

    async fn head(&self) -> Result<Head, CallError> {
        let head = |store: &Store, reader: &Reader| {
            Ok(Head { cluster_id: store.status().cluster_id, revision: reader.revision() })
        };
        self.read(Kind::ReadsData, head).await
    }

    async fn range(&self, request: &RangeRequest) -> Result<RangeResult, CallError> {
        let request = request.clone();
        self.read(Kind::ReadsData, move |_, reader| Ok(reader.range(&request)?.0)).await
    }

    async fn write(&self, command: &Command) -> Result<Changed, CallError> {
        self.say_write(&match command {
            Command::Txn(txn) => format!("a transaction if {:?}", txn.compare.last().map(|compare| &compare.target)),
            other => format!("{other:?}"),
        });
        let is_primary = self.environment.truth.borrow().primary() == self.side;
        let may_be_late = matches!(command, Command::Alarm { raise, .. } if is_primary || !raise);
        let kind = if may_be_late { Kind::Writes } else { Kind::WritesInTime };
        let command = command.clone();
        let applied = self.call(kind, async move |store: Store| store.propose(command).await).await?;
        let succeeded = !matches!(&applied.reply, Reply::Txn(txn) if !txn.succeeded);
        Ok(Changed { revision: applied.revision, succeeded })
    }

    async fn alarms(&self) -> Result<Vec<(u64, Alarm)>, CallError> {
        self.read(Kind::ReadsOther, |_, reader| Ok(reader.alarms()?)).await
    }

    async fn lease_ids(&self) -> Result<Vec<i64>, CallError> {
        self.read(Kind::ReadsData, |_, reader| Ok(reader.leases()?.into_iter().map(|(id, _)| id).collect())).await
    }

    async fn lease(&self, id: i64, with_keys: bool) -> Result<LeaseTimeToLive, CallError> {
        self.call(Kind::ReadsData, async move |store: Store| store.lease_time_to_live(id, with_keys).await).await
    }

    async fn renew(&self, ids: &[i64]) -> Result<(), CallError> {
        let ids = ids.to_vec();
        let renew = async move |store: Store| {
            let renewals: Vec<_> = ids.iter().map(|id| store.lease_keep_alive(*id)).collect();
            futures_util::future::try_join_all(renewals).await.map(drop)
        };
        self.call(Kind::ReadsData, renew).await
    }

    async fn change_leader(&self) -> Result<bool, CallError> {
        self.member.set(self.site().leader().unwrap_or(self.member.get()));
        self.call(Kind::Writes, async |store: Store| store.move_leader(None).await.map(|()| true)).await
    }

    async fn auth_status(&self) -> Result<Option<(bool, u64)>, CallError> {
        self.read(Kind::ReadsOther, |_, reader| Ok(Some(reader.auth_status()))).await
    }

    async fn listed_accounts(&self) -> Result<Accounts, CallError> {
        let mut accounts = self.read(Kind::ReadsOther, |_, reader| Ok(reader.accounts())).await?;
        accounts.users.iter_mut().for_each(|(_, password, _)| *password = None);
        Ok(accounts)
    }

    async fn role_names(&self) -> Result<Vec<String>, CallError> {
        Ok(self.listed_accounts().await?.roles.into_iter().map(|(name, _)| name).collect())
    }

    async fn is_stopped(&self) -> bool {
        let site = self.site();
        !site.is_partitioned.get() && (1..=site.members).all(|member| site.connect(NodeId(member)).is_none())
    }

    async fn sign_of_life(&self, _: Option<u64>) -> Option<String> {
        self.head().await.ok().map(|_| format!("{} serves reads", NAMES[self.side]))
    }

    async fn watch(&self, from: i64) -> Result<SimWatch, CallError> {
        self.call(Kind::ReadsOther, async |_: Store| Ok(())).await?;
        let connection = self.site().connect(self.member.get()).ok_or_else(|| call_error(StoreError::Stopped))?;
        Ok(SimWatch::open(self.environment.clone(), self.side, connection, from))
    }

    fn watch_window(&self) -> Option<i64> {
        self.is_etcd().then_some(self.environment.scenario.etcd_watch_window)
    }

    fn change_member(&self) {
        self.member.set(NodeId(self.member.get().0 % self.site().members + 1));
    }

    async fn snapshot(&self) -> Result<SimSnapshot, CallError> {
        let is_etcd = self.is_etcd();
        let snapshot = self.read(Kind::ReadsOther, move |_, reader| Ok(SimSnapshot::of(reader, is_etcd)?)).await?;
        // The source goes on changing during the download.
        self.environment.timers.sleep(self.environment.millis(10, 2_000)).await;
        Ok(snapshot)
    }

    async fn activity(&self) -> Activity {
        let site = self.site();
        self.environment.timers.sleep(self.environment.latency()).await;
        let responds = |member: &NodeId| !site.is_partitioned.get() && site.connect(*member).is_some();
        let (seen, unseen): (Vec<NodeId>, Vec<NodeId>) = (1..=site.members).map(NodeId).partition(responds);
        let unseen = unseen.iter().map(NodeId::to_string).collect();
        if seen.is_empty() {
            return Activity { unseen, ..Activity::default() };
        }
        Activity {
            members: seen.len(),
            unseen,
            streams: site.watches.get(),
            requests: site.requests.get(),
            ..Activity::default()
        }
    }
}
