//! What was seen of a cluster, and when.

use std::time::Duration;

use crate::runbooks::Product;

/// What was seen of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// The kind of cluster, which decides what its servers are called.
    pub product: Product,
    /// The time since the members were asked.
    pub age: Duration,
    /// The members that the cluster relies on. Empty if they are not known.
    pub members: Vec<Member>,
    /// Its Raft groups. Those with the same voters are one entry.
    pub groups: Vec<Group>,
    /// Pairs of members of which one has no connection to the other, as places in `members`.
    pub broken_links: Vec<(usize, usize)>,
    /// What else is wrong, the most serious first.
    pub troubles: Vec<Trouble>,
    /// What to do if a majority is permanently lost, as an imperative in lower case.
    pub recovery: String,
    /// True if the cluster rejects writes on purpose, because it follows another one.
    pub is_standby: bool,
}

/// A member of a cluster.
#[derive(Clone, Debug)]
pub struct Member {
    /// What people call it, such as `m2` or `store 2`.
    pub name: String,
    /// What it has said, or that it has not.
    pub condition: Condition,
}

/// The state of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// It answers, and is in touch with a leader.
    Works,
    /// It answers, but hears no leader, or the leader does not hear it.
    CutOff,
    /// It answers, but its log cannot be written. It still confirms reads.
    DiskHangs,
    /// It answers, but its disk is full. It goes on with a reserve for a while.
    DiskFull,
    /// It does not answer.
    Silent,
    /// Its port accepts connections, so its process exists, but it does not answer.
    Hung,
    /// It does not answer, and an operator has given it up.
    Abandoned,
    /// It does not answer at its address for clients, but other members hear it.
    Hidden,
    /// It could not be asked, for a reason on the side of the observer.
    Unchecked,
}

/// Raft groups with the same voters.
#[derive(Clone, Debug)]
pub struct Group {
    /// Their places in [`Observation::members`].
    pub voters: Vec<usize>,
    /// Further voters that are no longer in the cluster. They still count for the size of the quorum.
    pub removed_voters: usize,
    /// True if all writes need this group, and not only those to some keys.
    pub is_vital: bool,
    /// Whether a majority has confirmed a read, if that was tried.
    pub is_confirmed: Option<bool>,
}

/// Something that is wrong, apart from the conditions of members.
#[derive(Clone, Debug)]
pub struct Trouble {
    /// True if writes are refused for it.
    pub stops_writes: bool,
    /// What is the case, as a sentence.
    pub what: String,
    /// What to do, as a sentence.
    pub action: String,
}
