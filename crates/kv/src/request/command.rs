//! Commands, which are the entries of the log, and their results.

use crate::error::OperationError;
use crate::request::{
    AuthCommand, AuthReply, DeleteRangeRequest, Event, KeyValue, PutRequest, RangeResult, TxnRequest,
};

/// A change of the state, replicated as one log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Writes a key.
    Put(PutRequest),
    /// Deletes keys.
    DeleteRange(DeleteRangeRequest),
    /// A transaction.
    Txn(TxnRequest),
    /// Makes history before a revision unreadable.
    Compact {
        /// The first revision that stays readable.
        revision: i64,
    },
    /// Creates a lease. The proposer chooses the ID, because applying a command must not use random numbers.
    LeaseGrant {
        /// The lease's ID, not zero.
        id: i64,
        /// The granted time to live in seconds. It has at least the minimum.
        ttl: i64,
    },
    /// Ends a lease and deletes its keys, at a client's request.
    LeaseRevoke {
        /// The lease's ID.
        id: i64,
    },
    /// Raises or clears an alarm.
    Alarm {
        /// True to raise it, false to clear it.
        raise: bool,
        /// The member that the alarm is about.
        member: u64,
        /// The kind of alarm.
        alarm: Alarm,
    },
    /// A member announces its name and the URLs for clients.
    MemberAttributes(Member),
    /// Changes the members of the cluster or their URLs.
    Membership(MemberCommand),
    /// Changes users, roles or tokens.
    Auth(AuthCommand),
    /// The leader records how much time leases have left, so that the next leader need not give them their full time
    /// again.
    LeaseCheckpoint {
        /// The last entry that the leader had applied when it decided this. A lease that was granted later only has the
        /// same ID, and is not changed.
        applied: u64,
        /// IDs and the seconds left; none removes what was recorded before.
        leases: Vec<(i64, Option<i64>)>,
    },
    /// The leader ends a lease that has expired.
    LeaseExpire {
        /// The last entry that the leader had applied when it decided this. A lease that was granted later only has the
        /// same ID, and stays.
        applied: u64,
        /// The lease's ID.
        id: i64,
    },
    /// The version of etcd's features that all members support.
    ClusterVersion(FeatureLevel),
    /// Allows a downgrade to a version, or forbids it again.
    Downgrade(Option<FeatureLevel>),
}

impl Command {
    /// True if the command changes what a standby copies from its source: keys, history, leases, users or roles.
    #[doc(hidden)]
    #[must_use]
    pub fn changes_data(&self) -> bool {
        match self {
            // A token is valid only in the cluster that issued it.
            Command::Auth(
                AuthCommand::IssueToken { .. } | AuthCommand::RenewToken { .. } | AuthCommand::ExpireTokens { .. },
            )
            | Command::Alarm { .. }
            | Command::MemberAttributes(_)
            | Command::Membership(_)
            | Command::ClusterVersion(_)
            | Command::Downgrade(_) => false,
            Command::Put(_)
            | Command::DeleteRange(_)
            | Command::Txn(_)
            | Command::Compact { .. }
            | Command::LeaseGrant { .. }
            | Command::LeaseRevoke { .. }
            | Command::LeaseCheckpoint { .. }
            | Command::LeaseExpire { .. }
            | Command::Auth(_) => true,
        }
    }
}

/// A version of etcd without its patch number: it decides which features a cluster has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeatureLevel {
    /// Major version.
    pub major: u32,
    /// Minor version.
    pub minor: u32,
}

impl std::fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

/// Kinds of alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Alarm {
    /// The database has reached its quota.
    NoSpace,
    /// The states of the members differ.
    Corrupt,
}

/// A member of the cluster as clients see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The member's ID.
    pub id: u64,
    /// Its name; empty until it has started for the first time.
    pub name: String,
    /// URLs for other members.
    pub peer_urls: Vec<String>,
    /// URLs for clients.
    pub client_urls: Vec<String>,
    /// True if it is a learner.
    pub is_learner: bool,
}

/// A change of the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberCommand {
    /// A new member is to be added. Its name follows when it has started.
    Add {
        /// The new member's ID, which no member has or had.
        id: u64,
        /// Its URLs for other members. No other member has one of them.
        peer_urls: Vec<String>,
        /// True if it is to be a learner, which votes only after it is promoted.
        learner: bool,
        /// The command is refused if there are this many learners already.
        learners_max: u32,
    },
    /// Changes the URLs of a member.
    Update {
        /// The member's ID.
        id: u64,
        /// The new URLs for other members.
        peer_urls: Vec<String>,
    },
    /// The current membership. It follows from a configuration in the log, and is never an entry by itself.
    Settle {
        /// The ID of every member, and whether it is a learner.
        members: Vec<(u64, bool)>,
    },
}

/// The result of a command. It is the same on every member, except for responses that no client waits for and those
/// that are too large.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The response to the proposer.
    pub result: Result<Reply, OperationError>,
    /// The store's revision afterwards.
    pub revision: i64,
    /// Events for watchers, in order, all of one revision. After [`PREVIOUS_BYTES_MAX`](crate::PREVIOUS_BYTES_MAX) of
    /// previous values they come without them, and watchers get those from history.
    pub events: Vec<Event>,
}

/// Responses to commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// To a put: the previous key and value, if requested.
    Put(Option<KeyValue>),
    /// To a deletion.
    DeleteRange(DeleteRangeReply),
    /// To a transaction.
    Txn(TxnReply),
    /// To a compaction.
    Compact,
    /// To the grant of a lease.
    LeaseGrant {
        /// The lease's ID.
        id: i64,
        /// Its time to live in seconds.
        ttl: i64,
    },
    /// To the end of a lease.
    LeaseRevoke,
    /// To an alarm: the alarm that was raised or cleared. Empty if one was to be cleared that was not raised.
    Alarm(Vec<(u64, Alarm)>),
    /// To a member's attributes.
    MemberAttributes,
    /// To a change of the members.
    Membership,
    /// To the remaining time of leases.
    LeaseCheckpoint,
    /// To a version of the cluster.
    ClusterVersion,
    /// To allowing or forbidding a downgrade.
    Downgrade,
    /// To a change of users, roles or tokens.
    Auth(AuthReply),
}

/// What a deletion removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteRangeReply {
    /// The number of keys.
    pub deleted: i64,
    /// The keys with their values, if requested.
    pub prev_kvs: Vec<KeyValue>,
}

/// The result of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnReply {
    /// True if all conditions held.
    pub succeeded: bool,
    /// The revision for the response header.
    pub revision: i64,
    /// One response for each operation of the branch that was taken.
    pub responses: Vec<ResponseOp>,
}

/// The response to one operation of a transaction, with the revision for its header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResponseOp {
    /// To a range.
    Range(RangeResult, i64),
    /// To a put.
    Put(Option<KeyValue>, i64),
    /// To a deletion.
    DeleteRange(DeleteRangeReply, i64),
    /// To a nested transaction.
    Txn(TxnReply),
}
