//! What a member of the etcd store reports about its own condition.
//!
//! Members and commands exchange notices as data, and decide only by their kinds and numbers. The `Display` form is the entry
//! in the `errors` of etcd's status. Releases before 0.1.4 parse those entries, so their fixed parts cannot change.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The fixed parts of the entries in etcd's status.
#[allow(missing_docs, reason = "each is named after its notice")]
pub mod entry {
    pub const NO_LEADER: &str = "etcdserver: no leader";
    pub const SPLIT_BRAIN: &str = "HISTORY CONFLICT";
    pub const DISK_HANGS: &str = "kontiki: the disk with this member's log does not respond";
    pub const DISK_FULL: &str = "kontiki: a disk of this member is full";
    pub const PEER_TLS: &str = "kontiki: TLS refuses new connections";
    pub const TENANTS: &str = "kontiki: tenants: ";
    pub const NO_DIRECTORY: &str = "cannot read the tenant directory";
    pub const BEFORE_GROUPS: &str = "is waiting for tenants to apply a membership change (Raft groups: ";
    pub const BEFORE_VOTERS: &str = "; their voters: ";
    pub const BEFORE_LEADERLESS: &str = "sees no leader for ";
    pub const BEFORE_NAMES: &str = " of the tenants: ";
    pub const MORE_NAMES: &str = " and others";
    pub const DUTY: &str = "kontiki: duty ";
    pub const REPLICATION: &str = "kontiki: replication: ";
    pub const READ_ONLY: &str = "read-only: ";
}

/// The most tenants that a notice names.
const NAMED_MAX: usize = 8;

/// One fact about a member. All strings are only for people to read, except the names of tenants and duties.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Notice {
    /// The member knows no leader.
    NoLeader,
    /// An alarm is raised, in etcd's notation.
    Alarm(String),
    /// Some members belong to another lineage. The text says how to continue.
    SplitBrain(String),
    /// A write of a log is stalled.
    DiskHangs,
    /// A disk is full.
    DiskFull,
    /// A peer does not accept the member's certificate, or the reverse.
    PeerTls {
        /// The peer's name.
        peer: String,
        /// Why the connection fails.
        cause: String,
    },
    /// The member cannot read the tenant directory for this reason, and serves only the default tenant.
    NoDirectory(String),
    /// The member cannot serve some tenants. The text continues a sentence that begins with the member's name.
    TenantsUnserved(String),
    /// The member has seen no leader for some tenants for longer than an election takes.
    TenantsLeaderless {
        /// How many tenants.
        count: u64,
        /// The first of their names in alphabetical order.
        names: Vec<String>,
    },
    /// Raft groups of tenants have voters that are not the cluster's, because they are applying a membership change.
    TenantsMoving {
        /// How many groups have these voters.
        groups: u64,
        /// The IDs of the voters.
        voters: Vec<u64>,
    },
    /// A [background duty](crate::duty) is overdue.
    DutyOverdue {
        /// The duty's name. A later release may have duties that this one does not know.
        duty: String,
        /// What is overdue, and why.
        complaint: String,
    },
    /// Describes a standby replication. This does not mean that anything is wrong.
    Replication {
        /// True if the store that has sent the notice is the standby.
        is_read_only: bool,
        /// The state of the replication.
        text: String,
    },
    /// Any other problem, including one of a kind that only a later release knows.
    Other(String),
}

impl Notice {
    /// The notice about these tenants without a leader.
    #[must_use]
    pub fn leaderless(tenants: &BTreeSet<&str>) -> Notice {
        let names = tenants.iter().take(NAMED_MAX).map(|name| (*name).to_owned()).collect();
        Notice::TenantsLeaderless { count: tenants.len() as u64, names }
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use entry::*;
        match self {
            Notice::NoLeader => f.write_str(NO_LEADER),
            Notice::DiskHangs => f.write_str(DISK_HANGS),
            Notice::DiskFull => f.write_str(DISK_FULL),
            Notice::Alarm(text) | Notice::SplitBrain(text) | Notice::Other(text) => f.write_str(text),
            Notice::PeerTls { peer, cause } => write!(f, "{PEER_TLS} to {peer}: {cause}"),
            Notice::NoDirectory(cause) => write!(f, "{TENANTS}{NO_DIRECTORY}: {cause}"),
            Notice::TenantsUnserved(text) => write!(f, "{TENANTS}{text}"),
            Notice::TenantsLeaderless { count, names } => {
                let more = if (names.len() as u64) < *count { MORE_NAMES } else { "" };
                write!(f, "{TENANTS}{BEFORE_LEADERLESS}{count}{BEFORE_NAMES}{}{more}", names.join(", "))
            }
            Notice::TenantsMoving { groups, voters } => {
                let voters: Vec<String> = voters.iter().map(|id| format!("{id:x}")).collect();
                write!(f, "{TENANTS}{BEFORE_GROUPS}{groups}{BEFORE_VOTERS}{})", voters.join(" "))
            }
            Notice::DutyOverdue { duty, complaint } => write!(f, "{DUTY}{duty}: {complaint}"),
            Notice::Replication { is_read_only, text } => {
                write!(f, "{REPLICATION}{}{text}", if *is_read_only { READ_ONLY } else { "" })
            }
        }
    }
}
