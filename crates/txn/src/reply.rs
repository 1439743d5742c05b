//! What a range answers to transactions.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::timestamp::Timestamp;

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The request has succeeded.
    Done,
    /// The request has failed, and has changed nothing. There is at least one reason.
    Refused(Vec<KeyError>),
    /// Keys and their values.
    Pairs(Vec<Pair>),
    /// Locks, in the order of their keys.
    Locks(Vec<LockInfo>),
    /// The lock and the versions of a key, the newest first.
    History(Option<LockInfo>, Vec<Version>),
    /// The keys are locked, or committed.
    Prewritten {
        /// Set if an asynchronous commit is possible: the transaction commits at the highest of these timestamps.
        min_commit: Option<Timestamp>,
        /// Set if the transaction has committed in one phase.
        committed: Option<Timestamp>,
    },
    /// The pessimistic locks are taken. There is one result for each key.
    Acquired(Vec<Acquired>),
    /// How long the primary lock lives now, in milliseconds from the start of its transaction.
    Ttl(u64),
    /// The fate of a transaction.
    Status(Status),
    /// What an asynchronous commit has done with some keys.
    Secondaries(Secondaries),
}

/// A key, and what a read has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pair {
    /// The key.
    pub key: Bytes,
    /// Its value and the timestamp of its commit (zero if it was read from a lock), or what is in the way.
    pub found: Result<(Bytes, Timestamp), Box<KeyError>>,
}

/// What a lock or a version does with its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// Sets the value.
    Put,
    /// Removes the value.
    Delete,
    /// Leaves the value as it is.
    Lock,
    /// Only of locks: keeps other writers away until the transaction prewrites.
    Pessimistic,
    /// Only of versions: the transaction can never commit.
    Rollback,
}

/// A lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockInfo {
    /// The locked key.
    pub key: Bytes,
    /// What the transaction does with it.
    pub kind: Kind,
    /// The key whose fate is that of the transaction.
    pub primary: Bytes,
    /// The transaction.
    pub start: Timestamp,
    /// How long the lock lives, in milliseconds from the start.
    pub ttl: u64,
    /// Number of keys of the transaction.
    pub size: u64,
    /// Set in a pessimistic transaction.
    pub for_update: Option<Timestamp>,
    /// The transaction commits at this timestamp or later.
    pub min_commit: Timestamp,
    /// Set for an asynchronous commit. The primary lock lists all other keys.
    pub secondaries: Option<Vec<Bytes>>,
}

/// A commit or a rollback of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// What it does.
    pub kind: Kind,
    /// The transaction.
    pub start: Timestamp,
    /// Its commit; for a rollback its start.
    pub commit: Timestamp,
    /// The value of a put.
    pub value: Bytes,
}

/// The result of a pessimistic lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acquired {
    /// Whether the key has a value. Known only if values or existence were asked for, or after a conflict.
    pub exists: bool,
    /// The value, if it was asked for, or after a conflict.
    pub value: Bytes,
    /// The commit in spite of which the key was locked.
    pub conflict: Option<Timestamp>,
}

/// The fate of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    /// It has committed at this timestamp.
    Committed(Timestamp),
    /// It was rolled back earlier.
    RolledBack,
    /// It still has its primary lock.
    Locked {
        /// The lock.
        lock: LockInfo,
        /// True if it cannot commit at or before the reader's timestamp.
        pushed: bool,
    },
    /// Its lock had expired, and it is now rolled back.
    Expired,
    /// Its pessimistic lock had expired, and is now removed.
    ExpiredPessimistic,
    /// There was no trace of it, and it is now rolled back.
    Missing,
    /// There is no trace of it, and nothing was changed.
    MissingPessimistic,
}

/// What an asynchronous commit has done with some keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Secondaries {
    /// All of them are locked.
    Locked(Vec<LockInfo>),
    /// One has committed at this timestamp.
    Committed(Timestamp),
    /// One is rolled back.
    RolledBack,
}

/// Why a write conflicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConflictReason {
    /// Another transaction has committed since this one began.
    Optimistic,
    /// The pessimistic lock can be tried again with a newer timestamp.
    PessimisticRetry,
    /// This transaction was rolled back.
    SelfRolledBack,
    /// A read with [`Isolation::CheckNewer`](crate::Isolation::CheckNewer) has found something newer.
    NewerVersion,
    /// A key with [`Guard::Check`](crate::Guard::Check) was changed.
    LazyCheck,
}

/// One transaction that waits for the lock of another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wait {
    /// The transaction that waits.
    pub waiter: Timestamp,
    /// The transaction that has the lock.
    pub holder: Timestamp,
    /// The locked key.
    pub key: Bytes,
}

/// Why a request fails for a key. Fields named `start` are the transaction that asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain the fields")]
pub enum KeyError {
    #[error("key {:?} is locked by transaction {}", .0.key, .0.start)]
    Locked(LockInfo),
    #[error(
        "write conflict on key {key:?}: transaction {start} conflicts with transaction {other_start}, which committed \
         at {other_commit}"
    )]
    Conflict {
        key: Bytes,
        primary: Bytes,
        start: Timestamp,
        other_start: Timestamp,
        other_commit: Timestamp,
        reason: ConflictReason,
    },
    #[error("key {key:?} already exists")]
    Exists { key: Bytes },
    #[error("waiting for key {:?}, which is locked by transaction {}, would cause a deadlock", .wait.key, .wait.holder)]
    Deadlock {
        /// The wait that was refused.
        wait: Wait,
        /// The waits that lead from its holder back to its waiter.
        chain: Vec<Wait>,
    },
    #[error("transaction {start} cannot commit key {key:?} at {commit}: the minimum commit timestamp is {min_commit}")]
    CommitTooEarly { key: Bytes, start: Timestamp, commit: Timestamp, min_commit: Timestamp },
    #[error("primary key {primary:?} has no lock or commit record for transaction {start}")]
    NotFound { primary: Bytes, start: Timestamp },
    #[error("transaction {start} has no lock on key {key:?}, so it cannot commit")]
    LockNotFound { key: Bytes, start: Timestamp },
    #[error("transaction {start} has lost its pessimistic lock on key {key:?}")]
    PessimisticLockLost { key: Bytes, start: Timestamp },
    #[error("transaction {start} has already committed key {key:?} at {commit}")]
    Committed { key: Bytes, start: Timestamp, commit: Timestamp },
    #[error("assertion failed: transaction {start} expected exists={exists} for key {key:?}")]
    Assertion { key: Bytes, start: Timestamp, exists: bool, other_start: Timestamp, other_commit: Timestamp },
    #[error("key {:?} is not the primary key of transaction {}", .0.key, .0.start)]
    NotPrimary(LockInfo),
    #[error("timestamp {at} is older than the garbage collection safe point {safe_point}: begin a new transaction")]
    TooOld { at: Timestamp, safe_point: Timestamp },
    #[error("{0}")]
    Invalid(String),
}
