//! The calls that a follower makes to a store.
#![allow(async_fn_in_trait, reason = "a follower runs on one thread, so its futures need not be `Send`")]

use kontiki_kv::standby::{Request, Response, Revision};
use kontiki_kv::{Accounts, Alarm, Command, KeyValue, RangeRequest, RangeResult};
use kontiki_store::LeaseTimeToLive;

/// Why a call has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The store cannot be reached, or has no leader. A write may still take effect.
    #[error("{0}")]
    Unavailable(String),
    /// The store has rejected the call, for example because of its permissions or its quota.
    #[error("{0}")]
    Rejected(String),
    /// The member's release, or its cluster's feature level, lacks this standby request.
    #[error("{0}")]
    TooOld(String),
    /// The call would create something that exists, or remove something that does not.
    #[error("the change has already been made")]
    AlreadyDone,
    #[error("the required revision has been compacted")]
    Compacted,
    /// The store is etcd, or a version of Kontiki without standbys.
    #[error("the server does not support standbys: it is etcd, or an older version of Kontiki")]
    Unsupported,
}

/// A store's identity and its current revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    pub cluster_id: u64,
    pub revision: i64,
}

/// The response to a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Changed {
    /// The store's revision after it.
    pub revision: i64,
    /// False for a transaction whose conditions did not hold.
    pub succeeded: bool,
}

/// What clients are doing at an etcd, summed over the members that tell.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Activity {
    /// The number of members that tell.
    pub members: usize,
    /// The addresses of the others.
    pub unseen: Vec<String>,
    /// The addresses that should tell, and neither respond nor refuse the connection. They may have clients.
    pub stalled: Vec<String>,
    /// Open streams of watches and of lease renewals.
    pub streams: u64,
    /// Requests about keys and leases since the members were started.
    pub requests: u64,
    /// The bytes by which the fullest member is below its quota, among those whose NOSPACE alarm would replace a fence.
    pub room_behind_fence: Option<u64>,
    /// The same among all members that have a quota.
    pub room: Option<u64>,
    /// Requests for the list of members since they were started, other than this command's.
    pub member_lists: u64,
    /// Requests to the v2 API since then.
    pub v2_requests: u64,
}

/// One message of a watch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Watched {
    /// Complete revisions, in order.
    pub revisions: Vec<Revision>,
    /// The store has reached at least this revision.
    pub head: i64,
}

/// A watch on all keys.
pub trait Watch {
    /// Waits for the next message. Nothing is lost if the future is dropped.
    async fn next(&mut self) -> Result<Watched, CallError>;
}

/// What a snapshot has besides the history of its keys.
#[derive(Clone, Debug, Default)]
pub struct SnapshotContents {
    /// The snapshot's revision, unless a version has a higher one.
    pub revision: i64,
    /// The compacted revision, or −1.
    pub compacted: i64,
    /// The ID and the time to live of each lease.
    pub leases: Vec<(i64, i64)>,
    pub accounts: Accounts,
}

/// True if a version of a snapshot only marks a bumped revision.
pub(super) fn is_bump(version: &KeyValue) -> bool {
    version.key.is_empty()
}

/// A snapshot that has been received.
pub trait Snapshot {
    fn contents(&self) -> &SnapshotContents;

    /// The next versions in the order of history, or none at the end. A deletion has version zero. A version
    /// without a key marks the revision to which `etcdutl snapshot restore --bump-revision` has skipped.
    async fn next_versions(&mut self) -> Result<Vec<KeyValue>, CallError>;

    /// Makes the versions begin again.
    fn rewind(&mut self);
}

/// A cluster or a tenant. Every read is linearizable, and every call has a time limit. After a member has failed, the
/// next call goes to another one.
pub trait Remote {
    type Watch: Watch;
    type Snapshot: Snapshot;

    /// The addresses, for messages.
    fn endpoints(&self) -> String;

    /// The one call that etcd does not have.
    async fn standby(&self, request: &Request) -> Result<Response, CallError>;

    /// True if the store has served that call.
    fn is_kontiki(&self) -> bool;

    async fn head(&self) -> Result<Head, CallError>;

    async fn range(&self, request: &RangeRequest) -> Result<RangeResult, CallError>;

    /// Sends a transaction, a compaction, an alarm, or a change of leases, users or roles.
    async fn write(&self, command: &Command) -> Result<Changed, CallError>;

    async fn alarms(&self) -> Result<Vec<(u64, Alarm)>, CallError>;

    async fn lease_ids(&self) -> Result<Vec<i64>, CallError>;

    /// The granted time is zero if the lease does not exist.
    async fn lease(&self, id: i64, with_keys: bool) -> Result<LeaseTimeToLive, CallError>;

    async fn renew(&self, ids: &[i64]) -> Result<(), CallError>;

    /// Makes another member the leader, which gives all leases their full time again. False if there is no other voter.
    async fn change_leader(&self) -> Result<bool, CallError>;

    /// Whether authentication is enabled, and the auth revision. None for etcd 3.4, which does not tell.
    async fn auth_status(&self) -> Result<Option<(bool, u64)>, CallError>;

    /// The users and roles as etcd's API shows them, which is without passwords.
    async fn listed_accounts(&self) -> Result<Accounts, CallError>;

    /// The names of the roles.
    async fn role_names(&self) -> Result<Vec<String>, CallError>;

    /// True if every member's machine says that nothing is listening on the member's port.
    async fn is_stopped(&self) -> bool;

    /// Describes a response of any member that shows that the store may be accepting writes. A refused login or certificate
    /// counts. With a `cluster`, the responses of other clusters do not.
    async fn sign_of_life(&self, cluster: Option<u64>) -> Option<String>;

    /// Opens a watch on all keys, from this revision on.
    async fn watch(&self, from: i64) -> Result<Self::Watch, CallError>;

    /// How many revisions a watch that is behind gets before the store makes it wait. None if the store has no such
    /// limit.
    fn watch_window(&self) -> Option<i64>;

    /// Makes the next call go to another member.
    fn change_member(&self);

    /// Receives a snapshot that has everything which the store had before the call.
    async fn snapshot(&self) -> Result<Self::Snapshot, CallError>;

    /// Asks every member. This is not a request about keys or leases.
    async fn activity(&self) -> Activity;
}
