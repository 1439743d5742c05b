//! Clients that write to both clusters, whichever of them is the primary.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_kv::standby::Phase;
use kontiki_kv::{
    AuthCommand, Command, DeleteRangeRequest, KeyRange, OperationError, PasswordHash, Permission, PermissionKind,
    Proposer, PutRequest, ROOT, Reply, RequestOp, Subject, TxnRequest,
};
use kontiki_raft::NodeId;
use kontiki_store::{Store, StoreError};

use super::environment::Environment;
use super::scenario::PREFIX;
use super::site::NAMES;
use super::truth::FIRST_UNIQUE_LEASE;
use crate::etcd::requests::{created_at, delete_op, one, prefix, put};

/// The user and the role that may write the keys with [`PREFIX`].
const CUSTOMER: &str = "customer";
/// The keys of the source's other customers.
const OTHER_PREFIX: &str = "other/";
const KEYS: u64 = 8;
const REUSED_LEASES: u64 = 3;
/// The time to live of a lease that outlasts the run.
pub const LONG_TTL: i64 = 3_600;
const TIMEOUT: Duration = Duration::from_secs(3);

/// Creates the users, and enables authentication at the first source.
pub async fn set_up_accounts(environment: Rc<Environment>) {
    let permission = Permission { kind: PermissionKind::ReadWrite, range: prefix(PREFIX.as_bytes()) };
    let mut changes = Vec::new();
    for name in [ROOT, CUSTOMER] {
        changes.push(AuthCommand::UserAdd { name: name.into(), password: None });
        changes.push(AuthCommand::RoleAdd { name: name.into() });
        changes.push(AuthCommand::UserGrantRole { user: name.into(), role: name.into() });
    }
    changes.extend([AuthCommand::RoleGrantPermission { role: CUSTOMER.into(), permission }, AuthCommand::Enable]);
    for change in changes {
        loop {
            let command = Command::Auth(change.clone());
            match call(&environment, 0, async move |store: Store| store.propose(command).await).await {
                Ok(_)
                | Err(StoreError::Operation(OperationError::UserAlreadyExists | OperationError::RoleAlreadyExists)) => {
                    break;
                }
                Err(_) => environment.timers.sleep(Duration::from_millis(100)).await,
            }
        }
    }
}

/// Sends one request after another, for as long as the run lasts.
pub async fn work(environment: Rc<Environment>) {
    let mut client = Client { environment: &environment, lease: 0 };
    loop {
        let pause = Duration::from_millis(1 + environment.below(environment.scenario.client_pause_max_ms));
        environment.timers.sleep(pause).await;
        let primary = environment.truth.borrow().primary();
        let side = if environment.one_in(4) { 1 - primary } else { primary };
        if !environment.clients_rest.get() && environment.admits_clients(side) {
            client.request(side).await;
        }
    }
}

/// True if a cluster acknowledges a write of the customer.
pub async fn probe(environment: Rc<Environment>, side: usize) -> bool {
    let mut client = Client { environment: &environment, lease: 0 };
    client.write(side, Command::Put(client.put(PREFIX, 0))).await.is_some()
}

/// Sends a request to a random member.
async fn call<T: Send + 'static, F: Future<Output = Result<T, StoreError>> + Send + 'static>(
    environment: &Environment,
    side: usize,
    serve: impl FnOnce(Store) -> F + Send + 'static,
) -> Result<T, StoreError> {
    let site = &environment.sites[side];
    environment.truth.borrow_mut().requests += 1;
    site.count_request();
    let response = site.send(NodeId(1 + environment.below(site.members)), environment.latency(), serve);
    let response = environment.timers.timeout(TIMEOUT, response).await;
    environment.timers.sleep(environment.latency()).await;
    response.ok_or(StoreError::Timeout)?.map_err(|_| StoreError::Stopped)?
}

struct Client<'e> {
    environment: &'e Environment,
    /// The last unique lease that this client was granted, or zero.
    lease: i64,
}

impl Client<'_> {
    async fn request(&mut self, side: usize) {
        let environment = self.environment;
        let has_faults = environment.has_faults.get();
        let reused_lease = 1 + environment.below(REUSED_LEASES).cast_signed();
        let command = match environment.below(100) {
            _ if has_faults && environment.one_in(environment.scenario.compactions_one_in) => self.compaction(side),
            0 if has_faults => Command::Auth(self.change_of_user()),
            0..10 => return self.renew(side).await,
            10..15 => {
                let id = FIRST_UNIQUE_LEASE + environment.truth.borrow().requests.cast_signed();
                let expires = !environment.scenario.returns_to_etcd();
                Command::LeaseGrant {
                    id,
                    ttl: if expires { 3 + environment.below(10).cast_signed() } else { LONG_TTL },
                }
            }
            15..25 => Command::Put(self.put(PREFIX, self.lease)),
            25..29 => {
                // Neither an etcd as the standby nor the fence of a prefix can follow a change of the time to live.
                let varies = !environment.scenario.returns_to_etcd() && !environment.scenario.has_prefix;
                let extra = if varies { environment.below(100).cast_signed() } else { 0 };
                Command::LeaseGrant { id: reused_lease, ttl: LONG_TTL + extra }
            }
            29..32 => Command::LeaseRevoke { id: reused_lease },
            32..40 => Command::Put(self.put(PREFIX, reused_lease)),
            40..45 => Command::DeleteRange(DeleteRangeRequest { range: one(self.key(PREFIX)), prev_kv: false }),
            45..48 => {
                let range = KeyRange { key: self.key(PREFIX), ..prefix(PREFIX.as_bytes()) };
                Command::DeleteRange(DeleteRangeRequest { range, prev_kv: false })
            }
            48..60 => Command::Txn(self.transaction()),
            60..75 if side == 0 || !environment.scenario.has_prefix => Command::Put(self.put(OTHER_PREFIX, 0)),
            _ => Command::Put(self.put(PREFIX, 0)),
        };
        self.write(side, command).await;
    }

    fn key(&self, prefix: &str) -> Bytes {
        format!("{prefix}{}", self.environment.below(KEYS)).into()
    }

    fn put(&self, prefix: &str, lease: i64) -> PutRequest {
        let environment = self.environment;
        let padding = "x".repeat(environment.below(if environment.one_in(5) { 2_500 } else { 100 }) as usize);
        put(self.key(prefix), format!("{:x} {padding}", environment.below(u64::MAX)).into(), lease)
    }

    /// Changes two keys in one revision.
    fn transaction(&self) -> TxnRequest {
        let first = self.put(PREFIX, 0);
        let second = RequestOp::Put(PutRequest { key: format!("{PREFIX}last").into(), ..self.put(PREFIX, 0) });
        TxnRequest {
            compare: vec![created_at(first.key.clone(), 0)],
            failure: vec![second.clone(), delete_op(one(first.key.clone()))],
            success: vec![RequestOp::Put(first), second],
        }
    }

    fn compaction(&self, side: usize) -> Command {
        let truth = self.environment.truth.borrow();
        let limiting_side = if self.environment.scenario.returns_to_etcd() { 0 } else { side };
        Command::Compact { revision: truth.sides[limiting_side].revision - self.environment.below(20).cast_signed() }
    }

    fn change_of_user(&self) -> AuthCommand {
        let name = format!("user{}", self.environment.below(2));
        let password = PasswordHash(format!("hash {}", self.environment.below(1_000)).into());
        match self.environment.below(4) {
            0 => AuthCommand::UserDelete { name },
            1 => AuthCommand::UserChangePassword { name, password },
            _ => AuthCommand::UserAdd { name, password: Some(password) },
        }
    }

    /// Sends a command, and tells the truth what was acknowledged.
    async fn write(&mut self, side: usize, command: Command) -> Option<()> {
        let environment = self.environment;
        let is_of_customer = match &command {
            Command::Put(put) => put.key.starts_with(PREFIX.as_bytes()),
            other => matches!(other, Command::DeleteRange(_) | Command::Txn(_)),
        };
        // No fence stops changes of users, and the fence of a prefix stops only the changes of its keys.
        let is_fenced = is_of_customer || !(environment.scenario.has_prefix || matches!(command, Command::Auth(_)));
        let sent = environment.now();
        let promotions_before = environment.truth.borrow().promotions.len();
        let propose = async move |store: Store| {
            let customer = Subject { user: CUSTOMER.into(), revision: store.reader().auth_status().1 };
            let proposer = if is_of_customer { Proposer::User(customer) } else { Proposer::Member };
            store.acting_for(proposer).propose(command).await
        };
        let applied =
            call(environment, side, propose).await.inspect_err(|error| self.note_rejection(side, error)).ok()?;
        environment.say("client", &format!("{} acknowledges a write at revision {}", NAMES[side], applied.revision));
        let mut truth = environment.truth.borrow_mut();
        if is_fenced {
            truth.acknowledge(environment.now(), side, promotions_before, applied.revision);
        }
        if let Reply::LeaseGrant { id: id @ FIRST_UNIQUE_LEASE.., ttl } = applied.reply {
            truth.promise_lease(side, id, sent, ttl);
            self.lease = id;
        }
        Some(())
    }

    fn note_rejection(&self, side: usize, error: &StoreError) {
        let environment = self.environment;
        let is_standby = environment.truth.borrow().phase(1 - side) == Some(Phase::Following);
        match error {
            StoreError::Storage(_) if is_standby => environment.reach("standby: write rejected by the standby"),
            StoreError::Operation(OperationError::Corrupt) => environment.reach("standby: write rejected by the fence"),
            _ => {}
        }
    }

    async fn renew(&self, side: usize) {
        let environment = self.environment;
        let id = self.lease;
        let sent = environment.now();
        if let Ok(ttl @ 1..) = call(environment, side, async move |store: Store| store.lease_keep_alive(id).await).await
        {
            environment.truth.borrow_mut().promise_lease(side, id, sent, ttl);
        }
    }
}
