//! Ranges: the parts into which the keys are divided.

use serde::{Deserialize, Serialize};

use crate::api::cluster::StoreId;
use crate::api::span::Span;

/// Identifies a range, and is the number of its Raft group. It is never used again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RangeId(pub u64);

impl RangeId {
    /// The group that knows the stores and the ranges, and hands out timestamps. It has no keys of clients.
    pub const PLACEMENT: RangeId = RangeId(1);
    /// The range that begins with the lowest key.
    pub const FIRST: RangeId = RangeId(2);
}

impl std::fmt::Display for RangeId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// Shows which of two descriptions of a range is newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Epoch {
    /// Grows with every split and merge, and when versions are destroyed. Of two ranges that have had the same key, the later one has the higher version.
    pub version: u64,
    /// Grows with every change of the replicas: the position of that change in the range's log.
    pub members: u64,
}

/// The keys and the replicas of a range.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Descriptor {
    /// The range.
    pub id: RangeId,
    /// Its keys. Raw keys of [`Space::Plain`](crate::Space::Plain) are compared with these bounds as they are, all
    /// others in their [encoded](kontiki_txn::key) form. The start never changes.
    pub span: Span,
    /// How new this description is.
    pub epoch: Epoch,
    /// The stores whose replicas vote, in order.
    pub voters: Vec<StoreId>,
    /// The stores whose replicas are still being filled, in order.
    pub learners: Vec<StoreId>,
    /// True if the range serves no requests any more, because it is being merged into the one before it.
    pub frozen: bool,
}

impl Descriptor {
    /// True if the store has a replica.
    #[must_use]
    pub fn has(&self, store: StoreId) -> bool {
        self.voters.contains(&store) || self.learners.contains(&store)
    }
}

/// What placement knows about a range.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeInfo {
    /// Its keys and replicas.
    pub descriptor: Descriptor,
    /// The last leader that has reported.
    pub leader: Option<StoreId>,
    /// The term of that leader.
    pub term: u64,
    /// Approximate bytes of its rows.
    pub bytes: u64,
    /// Approximate number of requests in a second.
    pub load: u64,
    /// What is about to change.
    pub plan: Plan,
}

/// What placement wants a range to do. The leader of the range carries it out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The stores that should have the replicas, in order.
    pub voters: Option<Vec<StoreId>>,
    /// The store that should lead.
    pub leader: Option<StoreId>,
}

/// The range that a client means, as far as the client knows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// The range.
    pub range: RangeId,
    /// The version of its bounds.
    pub version: u64,
    /// The store that the client believes to be talking to.
    pub store: Option<StoreId>,
    /// True if any replica may answer a read. It is as fresh as one of the leader.
    pub any_replica: bool,
}

/// The sorted tables of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Column {
    /// Raw keys of [`Space::Plain`](crate::Space::Plain).
    Plain,
    /// Raw keys of [`Space::Encoded`](crate::Space::Encoded).
    Encoded,
    /// Locks of transactions.
    Lock,
    /// Their commits and rollbacks.
    Write,
    /// Their long values.
    Data,
}

impl Column {
    /// All columns, in order.
    pub const ALL: [Column; 5] = [Column::Plain, Column::Encoded, Column::Lock, Column::Write, Column::Data];
}

impl From<kontiki_txn::Column> for Column {
    fn from(column: kontiki_txn::Column) -> Column {
        match column {
            kontiki_txn::Column::Lock => Column::Lock,
            kontiki_txn::Column::Write => Column::Write,
            kontiki_txn::Column::Data => Column::Data,
        }
    }
}
