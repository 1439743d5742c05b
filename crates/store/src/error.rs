//! Errors. Those at the start are written for operators, and those of requests are etcd's.

use std::io;
use std::path::PathBuf;

use kontiki_kv::{Failure, KvError, OperationError};
use kontiki_world::{is_full, remedy};

/// Why a member cannot start. The text says what is wrong, where, and what to do.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The flags contradict each other or what is on disk.
    #[error("{0}")]
    Configuration(String),
    /// Other users have changed the data directory, or could have.
    #[error("data directory: {0}")]
    Unsafe(#[from] kontiki_world::Unsafe),
    /// Another process uses the data directory.
    #[error(
        "data directory {dir} is in use{holder}: stop that process first, or use a different --data-dir for this member"
    )]
    Locked {
        /// The directory.
        dir: PathBuf,
        /// " by process N", if known.
        holder: String,
    },
    /// The data directory belongs to another member or cluster.
    #[error("data directory {dir} belongs to {found}, but this process was started as {expected}: {advice}")]
    Foreign {
        /// The directory.
        dir: PathBuf,
        /// Who owns it.
        found: String,
        /// As whom this process was started.
        expected: String,
        /// What to do.
        advice: &'static str,
    },
    /// A file is damaged.
    #[error("{path}: {reason}")]
    #[doc(alias("corrupt", "corruption"))]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong and what to do.
        reason: String,
    },
    /// The operating system refused something.
    #[error("cannot {action} {path}: {source}{}", advice(source))]
    Io {
        /// What was tried.
        action: &'static str,
        /// The path.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] kontiki_log::LogError),
    /// A member that has taken part in its cluster has lost its log.
    #[error(
        "this member's write-ahead log is missing: {dir} shows that the member has participated in its cluster, but \
         {log} contains no log. Restore the log, or correct --wal-dir. The member cannot start without its log, \
         because it could vote twice in the same term. If the log is lost, keep a copy of the data directory. If the \
         other members have a quorum, remove the member from the cluster and add \
         it again with an empty data directory. If the cluster has no other member, restore a backup, or save the \
         member's last checkpoint with `kontiki snapshot save --data-dir` and restore that snapshot"
    )]
    LogMissing {
        /// The member's directory.
        dir: PathBuf,
        /// Where the log should be.
        log: PathBuf,
    },
    /// The state cannot be opened.
    #[error("{path}: {source}")]
    Kv {
        /// The state file.
        path: PathBuf,
        /// What is wrong with it.
        source: kontiki_kv::KvError,
    },
    /// The engine cannot start.
    #[error(transparent)]
    Engine(#[from] kontiki_engine::EngineError),
}

/// Advice for an error of the operating system, if there is any.
fn advice(error: &io::Error) -> String {
    let known = matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem);
    if known || is_full(error) { format!("; {}", remedy(error)) } else { String::new() }
}

/// Why a running member must stop for good. The text says what happened and what to do. Where etcd has a text for it,
/// that is included.
// The hashes in `crates/sim/tests/hashes.txt` depend on these texts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StopReason {
    /// The member is no longer in the cluster's configuration.
    #[error(
        "the member has been permanently removed from the cluster: member {member:x} is no longer in the cluster's \
         configuration. To rejoin the cluster, move the data directory {dir} away, add the member again with `kontiki \
         ctl member add` (unless you already have), and start the member with --initial-cluster-state existing. If \
         another member was started with --force-new-cluster, keep the old directory: it may contain writes that the \
         cluster lacks"
    )]
    Removed {
        /// This member.
        member: u64,
        /// Its data directory.
        dir: PathBuf,
    },
    /// The cluster knows this member with another disk.
    #[error(
        "member {member:x} has already been bootstrapped: {dir} is not the data directory that the cluster has on \
         record for this member. A member that has lost its Raft log and voting record cannot safely rejoin under its \
         old ID. Put the member's original data directory back. If that directory is lost, move {dir} aside unless it \
         is empty, remove the member from the cluster, add it again, and start it with --initial-cluster-state \
         existing"
    )]
    Bootstrapped {
        /// This member.
        member: u64,
        /// Its data directory.
        dir: PathBuf,
    },
    /// This member tried to bootstrap a cluster although it was added to a running one, or etcd runs at a peer's address.
    #[error("{}", no_cluster(address, reason))]
    Disagreement {
        /// The peer.
        address: String,
        /// The peer's reason, or what was found there and what to do.
        reason: String,
    },
    /// The disk or the log has failed.
    #[error("the member stopped after a fatal error: {0}")]
    Engine(String),
}

/// The message if etcd runs at a peer URL. Advice follows it.
pub(crate) const ETCD_RUNS: &str =
    "etcd is running at that address, and etcd and Kontiki members cannot form one cluster.";

/// Why the cluster was not founded. The released variant has no field for the case, and cannot get one, so our own mark in
/// `reason` chooses the wording. Nothing else depends on it.
fn no_cluster(address: &str, reason: &str) -> String {
    if reason.starts_with(ETCD_RUNS) {
        return format!("cannot bootstrap the cluster with peer URL {address}: {reason}");
    }
    format!(
        "cannot bootstrap the cluster because the members' configurations disagree: peer {address} rejected this \
         member ({reason}). Use the same --initial-cluster and --initial-cluster-token on every member, then start the \
         members again"
    )
}

/// Why a request has failed. The texts are etcd's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The command breaks a rule of the store.
    #[error(transparent)]
    Operation(#[from] OperationError),
    /// There is no leader now.
    #[error("etcdserver: no leader")]
    NoLeader,
    /// The request was not committed in time. It may still be committed later.
    #[error("etcdserver: request timed out")]
    Timeout,
    /// The same, and the leader has changed meanwhile.
    #[error("etcdserver: request timed out, possibly due to previous leader failure")]
    TimeoutDueToLeaderFail,
    /// Too many requests are waiting.
    #[error("etcdserver: too many requests")]
    TooManyRequests,
    /// The command is larger than the limit.
    #[error("etcdserver: request is too large")]
    RequestTooLarge,
    /// This member is stopping.
    #[error("etcdserver: server stopped")]
    Stopped,
    /// Only the leader can do that.
    #[error("etcdserver: not leader")]
    NotLeader,
    /// The target of the transfer is not a voter.
    #[error("etcdserver: bad leader transferee")]
    BadTransferee,
    /// The state file could not be read.
    #[error("kontiki: {0}")]
    Storage(String),
    /// The transfer of leadership was not finished in time.
    #[error("etcdserver: request timed out, leader transfer took too long")]
    TransferTimeout,
    /// The target version of a downgrade is malformed.
    #[error("etcdserver: wrong downgrade target version format")]
    WrongDowngradeVersionFormat,
    /// A downgrade is only possible to the version directly before the cluster's.
    #[error("etcdserver: invalid downgrade target version")]
    InvalidDowngradeTarget,
    /// No member has published the cluster's version yet.
    #[error("etcdserver: cluster version not found during downgrade")]
    ClusterVersionUnavailable,
    /// A downgrade is already allowed.
    #[error("etcdserver: cluster has a downgrade job in progress")]
    DowngradeInProcess,
    /// These peer URLs are invalid.
    #[error("etcdserver: given member URLs are invalid")]
    BadPeerUrls,
    /// After this change, the started members would not be a quorum.
    #[error("etcdserver: re-configuration failed due to not enough started members")]
    NotEnoughStarted,
    /// After this change, the connected members would not be a quorum.
    #[error("etcdserver: unhealthy cluster")]
    Unhealthy,
    /// Only learners can be promoted.
    #[error("etcdserver: can only promote a learner member")]
    NotLearner,
    /// The learner is too far behind the leader.
    #[error("etcdserver: can only promote a learner member which is in sync with leader")]
    LearnerNotReady,
}

impl From<Failure> for StoreError {
    fn from(failure: Failure) -> StoreError {
        match failure {
            Failure::Operation(refusal) => StoreError::Operation(refusal),
            Failure::Storage(error) => error.into(),
        }
    }
}

impl From<KvError> for StoreError {
    fn from(error: KvError) -> StoreError {
        StoreError::Storage(error.to_string())
    }
}
