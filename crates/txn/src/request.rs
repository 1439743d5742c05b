//! What transactions ask of a range. Keys are those of the client, not encoded.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::timestamp::Timestamp;

/// A request that changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Read {
    /// The values of keys. The reply is [`Pairs`](crate::Reply::Pairs), without the keys that have no value.
    Get {
        /// The keys.
        keys: Vec<Bytes>,
        /// Which versions count.
        view: View,
    },
    /// The values in a span. The reply is [`Pairs`](crate::Reply::Pairs).
    Scan {
        /// The lowest key, also in a reverse scan.
        start: Bytes,
        /// The key after the highest one. Empty for no limit.
        end: Bytes,
        /// Largest number of pairs.
        limit: u32,
        /// Begin with the highest key.
        reverse: bool,
        /// Leave out the values.
        keys_only: bool,
        /// Which versions count.
        view: View,
    },
    /// The locks in a span. The reply is [`Locks`](crate::Reply::Locks).
    Locks {
        /// The lowest key.
        start: Bytes,
        /// The key after the highest one. Empty for no limit.
        end: Bytes,
        /// Only locks of transactions that began at or before this timestamp.
        until: Timestamp,
        /// Largest number of locks. Zero means no limit, as in TiKV.
        limit: u32,
    },
    /// Everything that is stored about a key. The reply is [`History`](crate::Reply::History).
    History(Bytes),
}

/// Which versions a read sees.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// The newest commit at or before this timestamp counts.
    pub at: Timestamp,
    /// How locks are treated.
    pub isolation: Isolation,
    /// Transactions that are known not to commit at or before `at`. Their locks are ignored.
    pub resolved: Vec<Timestamp>,
    /// Transactions that are known to have committed at or before `at`. Their locks are read like commits.
    pub committed: Vec<Timestamp>,
}

/// How a read treats locks and newer versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Isolation {
    /// A lock that may commit before the read is reported.
    #[default]
    Snapshot,
    /// Locks are ignored.
    ReadCommitted,
    /// Any newer version, and any lock for a change, is a conflict.
    CheckNewer,
}

/// A request that may change locks and versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Write {
    /// The first phase of a commit. The reply is [`Prewritten`](crate::Reply::Prewritten).
    Prewrite(Prewrite),
    /// The second phase. The reply is [`Done`](crate::Reply::Done).
    Commit {
        /// The keys.
        keys: Vec<Bytes>,
        /// The transaction.
        start: Timestamp,
        /// The timestamp of its versions.
        commit: Timestamp,
    },
    /// Rolls keys back, so that the transaction can never commit them. The reply is [`Done`](crate::Reply::Done).
    Rollback {
        /// The keys.
        keys: Vec<Bytes>,
        /// The transaction.
        start: Timestamp,
    },
    /// Rolls a key back if its lock has expired at `now`, or in any case if that is zero. The reply is
    /// [`Done`](crate::Reply::Done).
    Cleanup {
        /// The key.
        key: Bytes,
        /// The transaction.
        start: Timestamp,
        /// A recent timestamp.
        now: Timestamp,
    },
    /// Takes pessimistic locks. The reply is [`Acquired`](crate::Reply::Acquired).
    Acquire(Acquire),
    /// Gives up pessimistic locks. The reply is [`Done`](crate::Reply::Done).
    Release {
        /// The keys.
        keys: Vec<Bytes>,
        /// The transaction.
        start: Timestamp,
        /// Locks that were taken later than this remain.
        for_update: Timestamp,
    },
    /// Lets the primary lock live longer. The reply is [`Ttl`](crate::Reply::Ttl).
    Heartbeat {
        /// The primary key.
        primary: Bytes,
        /// The transaction.
        start: Timestamp,
        /// Milliseconds from its start.
        ttl: u64,
    },
    /// Finds out at the primary key what has become of a transaction, and ends it if it has expired. The reply is
    /// [`Status`](crate::Reply::Status).
    CheckStatus(CheckStatus),
    /// Finds out whether an asynchronous commit has locked all these keys, and makes sure that it never locks a missing
    /// one. The reply is [`Secondaries`](crate::Reply::Secondaries).
    CheckSecondaries {
        /// The keys.
        keys: Vec<Bytes>,
        /// The transaction.
        start: Timestamp,
    },
    /// Commits or rolls back those locks of these keys whose transaction is listed. The reply is
    /// [`Done`](crate::Reply::Done).
    Resolve {
        /// The keys.
        keys: Vec<Bytes>,
        /// The start of each transaction, and its commit. `None` if it was rolled back.
        fates: Vec<(Timestamp, Option<Timestamp>)>,
    },
    /// Removes versions that no read at or after the safe point can see. The reply is [`Done`](crate::Reply::Done).
    CollectGarbage {
        /// The keys.
        keys: Vec<Bytes>,
    },
}

/// The first phase of a commit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prewrite {
    /// The changes.
    pub mutations: Vec<Mutation>,
    /// The key whose fate is that of the transaction.
    pub primary: Bytes,
    /// The transaction.
    pub start: Timestamp,
    /// How long the locks live, in milliseconds from the start.
    pub ttl: u64,
    /// Number of keys of the transaction, as a hint for others.
    pub size: u64,
    /// Set in a pessimistic transaction: the newest timestamp at which it has locked.
    pub for_update: Option<Timestamp>,
    /// The transaction commits at this timestamp or later.
    pub min_commit: Timestamp,
    /// If the commit's timestamp would be later than this, the transaction needs a second phase after all.
    pub max_commit: Option<Timestamp>,
    /// Set for an asynchronous commit. It has all other keys if the primary is among the mutations.
    pub secondaries: Option<Vec<Bytes>>,
    /// Commit at once. These are all keys of the transaction.
    pub one_phase: bool,
    /// Do not look for conflicting commits.
    pub skip_conflict_check: bool,
    /// Whether [`Mutation::exists`] is checked.
    pub asserts: bool,
    /// The client has sent this before.
    pub is_retry: bool,
}

/// A change of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mutation {
    /// What happens.
    pub kind: MutationKind,
    /// The key.
    pub key: Bytes,
    /// The value of a put or an insert.
    pub value: Bytes,
    /// The client's assertion that the key has a value, or has none.
    pub exists: Option<bool>,
    /// In a pessimistic transaction: what protects the key.
    pub guard: Guard,
    /// The pessimistic lock must have been taken at exactly this timestamp.
    pub locked_at: Option<Timestamp>,
}

/// What a mutation does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MutationKind {
    /// Sets the value.
    #[default]
    Put,
    /// Removes the value.
    Delete,
    /// Changes nothing, but conflicts like a change.
    Lock,
    /// Sets the value, if there is none.
    Insert,
    /// Fails if there is a value. Leaves no lock.
    CheckAbsent,
}

/// What protects a key of a pessimistic transaction from other writers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Guard {
    /// The lock of another key.
    #[default]
    None,
    /// Its own pessimistic lock.
    Lock,
    /// Nothing, so it is checked for conflicts as in an optimistic transaction.
    Check,
}

/// A request for pessimistic locks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acquire {
    /// The keys, each with true if it must not have a value.
    pub keys: Vec<(Bytes, bool)>,
    /// The key whose fate is that of the transaction.
    pub primary: Bytes,
    /// The transaction.
    pub start: Timestamp,
    /// How long the locks live, in milliseconds from the start.
    pub ttl: u64,
    /// A commit after this timestamp is a conflict.
    pub for_update: Timestamp,
    /// The transaction commits at this timestamp or later.
    pub min_commit: Timestamp,
    /// Return the values.
    pub values: bool,
    /// Return whether the keys have values.
    pub existence: bool,
    /// Do not lock keys without a value.
    pub only_if_exists: bool,
    /// Lock also after a conflict, and report it.
    pub force: bool,
}

/// A request for the fate of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckStatus {
    /// Its primary key.
    pub primary: Bytes,
    /// The transaction.
    pub start: Timestamp,
    /// The timestamp of the reader that asks. If the transaction lives, it has to commit later than this.
    pub reader: Timestamp,
    /// A recent timestamp, which shows whether the lock has expired.
    pub now: Timestamp,
    /// If the key has no trace of the transaction, make sure that it never commits.
    pub rollback_if_missing: bool,
    /// Treat an asynchronous commit like one in two phases.
    pub force_two_phases: bool,
    /// The caller has met a pessimistic lock.
    pub met_pessimistic: bool,
    /// Fail if the lock names another primary key.
    pub verify_primary: bool,
}

impl Write {
    /// The keys that it reads or changes. No other write may use them at the same time.
    #[must_use]
    pub fn keys(&self) -> Vec<&Bytes> {
        match self {
            Write::Prewrite(prewrite) => prewrite.mutations.iter().map(|mutation| &mutation.key).collect(),
            Write::Acquire(acquire) => acquire.keys.iter().map(|(key, _)| key).collect(),
            Write::Commit { keys, .. }
            | Write::Rollback { keys, .. }
            | Write::Release { keys, .. }
            | Write::CheckSecondaries { keys, .. }
            | Write::Resolve { keys, .. }
            | Write::CollectGarbage { keys } => keys.iter().collect(),
            Write::Cleanup { key, .. }
            | Write::Heartbeat { primary: key, .. }
            | Write::CheckStatus(CheckStatus { primary: key, .. }) => vec![key],
        }
    }

    /// True if the range chooses the timestamp of the commit, so that [`Bounds::newest_read`] matters.
    #[must_use]
    pub fn chooses_commit(&self) -> bool {
        matches!(self, Write::Prewrite(prewrite) if prewrite.one_phase || prewrite.secondaries.is_some())
    }

    /// The timestamp at which this request reads or leaves a rollback. Commits that the range chooses afterwards must be
    /// later.
    #[must_use]
    pub fn reads_at(&self) -> Option<Timestamp> {
        let at = match self {
            Write::Prewrite(Prewrite { start, .. })
            | Write::Rollback { start, .. }
            | Write::Cleanup { start, .. }
            | Write::CheckSecondaries { start, .. } => *start,
            Write::Acquire(acquire) => acquire.for_update,
            Write::CheckStatus(check) if check.reader == Timestamp::MAX => check.start,
            Write::CheckStatus(check) => check.start.max(check.reader),
            Write::Commit { .. }
            | Write::Release { .. }
            | Write::Heartbeat { .. }
            | Write::Resolve { .. }
            | Write::CollectGarbage { .. } => return None,
        };
        Some(at).filter(|at| *at != Timestamp::MAX)
    }
}

/// What a write has to know beyond the rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bounds {
    /// No read of these keys had a later timestamp, at any leader.
    pub newest_read: Timestamp,
    /// Versions that were replaced before this timestamp may be gone, and so may older rollbacks.
    pub safe_point: Timestamp,
}
