//! What a forced recovery took from where. A survivor is named by its position in the caller's list.

use std::collections::BTreeSet;

use kontiki_raft::LogPosition;

/// A Raft group of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Group {
    /// The default tenant.
    Default,
    /// The tenant directory.
    Directory,
    /// A tenant that the tenant directory lists.
    Tenant {
        /// Its ID.
        id: u64,
        /// Its name.
        name: String,
        /// True if it is deleted, and only kept so that it can be undeleted.
        is_deleted: bool,
    },
    /// A tenant whose record was lost with a part of the tenant directory. It has a new record.
    Unlisted {
        /// Its ID.
        id: u64,
        /// Its new name.
        name: String,
        /// Its former name, if any survivor still shows it.
        former_name: Option<String>,
    },
}

/// How much of a group was recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Everything that any survivor had.
    Complete,
    /// A survivor had a newer copy, which is corrupt.
    Incomplete {
        /// The end of that copy.
        newest: LogPosition,
    },
    /// No survivor has an intact copy. The tenant is unavailable until it is restored or deleted.
    Lost,
}

/// The recovered copy of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupReport {
    /// The group.
    pub group: Group,
    /// How much of it was recovered.
    pub outcome: Outcome,
    /// The survivor whose checkpoint was taken. `None` if the state is rebuilt from the log alone.
    pub state_from: Option<usize>,
    /// The survivors whose log entries follow the checkpoint.
    pub entries_from: BTreeSet<usize>,
    /// The last entry that was recovered.
    pub last: LogPosition,
}

/// The result of a forced recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The names of the survivors' members.
    pub members: Vec<String>,
    /// The default tenant, the tenant directory, and the other tenants by name.
    pub groups: Vec<GroupReport>,
    /// The corrupt files that were passed over.
    pub problems: Vec<String>,
    /// True if a whole log is unreadable, so that nobody knows how far it went.
    pub has_unreadable_log: bool,
    /// True if the new data directory is complete, and a member can start from it.
    pub is_finished: bool,
}

impl Report {
    /// True if the result is known or suspected to lack data that the survivors had, or a whole tenant.
    #[must_use]
    pub fn has_loss(&self) -> bool {
        self.has_unreadable_log || self.groups.iter().any(|group| group.outcome != Outcome::Complete)
    }
}
