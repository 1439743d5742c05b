//! The stores of a cluster, and what they report.

use bytes::Bytes;
use kontiki_txn::{Timestamp, key};
use serde::{Deserialize, Serialize};

use crate::api::range::RangeInfo;
use crate::api::scope::Scope;

/// Identifies a store and its disk, from 1. It is never used again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct StoreId(pub u64);

impl std::fmt::Display for StoreId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// What an operator wants of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoreState {
    /// It has its share of the ranges.
    #[default]
    Serving,
    /// Its replicas move to other stores.
    Draining,
    /// It has left the cluster for good.
    Removed,
}

/// What placement has recorded about a store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreInfo {
    /// The store.
    pub id: StoreId,
    /// Where clients reach it, as a URL: `http://host:port` or `https://host:port`.
    pub client_url: String,
    /// Where other stores reach it, in the same form.
    pub peer_url: String,
    /// What an operator wants of it.
    pub state: StoreState,
    /// The random number with which it joined, so that a repeated request gets the same ID.
    pub token: u64,
}

impl StoreInfo {
    pub(crate) fn has_addresses_of(&self, other: &StoreInfo) -> bool {
        (&self.client_url, &self.peer_url) == (&other.client_url, &other.peer_url)
    }
}

/// What a store reports every second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreLoad {
    /// Bytes of its data.
    pub bytes: u64,
    /// Limit for these bytes, if it has one.
    pub quota: Option<u64>,
    /// Requests that it has served in the last second.
    pub requests: u64,
}

/// A store as placement sees it now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreStatus {
    /// What is recorded.
    pub info: StoreInfo,
    /// Its last report.
    pub load: StoreLoad,
    /// Milliseconds since that report.
    pub silent_ms: u64,
    /// True if it has reported in the last few seconds.
    pub is_up: bool,
    /// Number of its replicas.
    pub replicas: u64,
    /// Number of ranges that it leads.
    pub leaders: u64,
}

/// A name for the keys of API version 2 that begin with the same number.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyspace {
    /// The number, below 2^24.
    pub id: u32,
    /// The name. `DEFAULT` always exists, with the number 0.
    pub name: String,
}

impl Keyspace {
    /// The bytes of those ranges that have only keys of the keyspace with this number. One with limits or rights has all its keys
    /// in such ranges.
    pub fn bytes<'r>(number: u32, ranges: impl IntoIterator<Item = &'r RangeInfo>) -> u64 {
        let own = ranges.into_iter().filter(|range| Scope::keyspace_of_range(&range.descriptor.span) == Some(number));
        own.map(|range| range.bytes).sum()
    }

    /// The bound after its raw keys. Once a range ends there, it stays so: if the range of a raw scan has no end, TiKV's
    /// Rust client scans a second time and returns the keys twice.
    #[must_use]
    pub fn raw_end(&self) -> Bytes {
        let [_, high, middle, low] = self.id.saturating_add(1).to_be_bytes();
        key::encode(&[b'r', high, middle, low]).into()
    }
}

/// The cluster as one store sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// The ID of the cluster.
    pub cluster: u64,
    /// The store that answers.
    pub store: StoreId,
    /// The replicas and the present leader of the placement group.
    pub placement: RangeInfo,
    /// All stores, in order, including removed ones.
    pub stores: Vec<StoreStatus>,
    /// Number of ranges.
    pub ranges: u64,
    /// Number of replicas that each range should have.
    pub replicas: u64,
    /// Number of ranges with fewer replicas on stores that are up.
    pub under_replicated: u64,
    /// Number of ranges whose replicas or leader are being moved.
    pub moving: u64,
    /// False if an operator has stopped the splits, merges and moves that happen by themselves.
    pub balancing: bool,
    /// Versions that were replaced before this timestamp may be gone.
    pub safe_point: Timestamp,
    /// All keyspaces, in the order of their numbers.
    pub keyspaces: Vec<Keyspace>,
}

/// What this store has done since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// Replicas that it has now.
    pub replicas: u64,
    /// Ranges that it leads now.
    pub leaders: u64,
    /// Bytes of the files with its tables.
    pub file_bytes: u64,
    /// Bytes of changes that are not in these files yet.
    pub memory_bytes: u64,
    /// Splits that its replicas have applied.
    pub splits: u64,
    /// Merges that its replicas have applied.
    pub merges: u64,
    /// Snapshots that it has installed.
    pub snapshots: u64,
    /// Replicas that it has removed.
    pub removals: u64,
    /// Checkpoints of its rows.
    pub checkpoints: u64,
    /// Timestamps that it has handed out.
    pub timestamps: u64,
    /// Requests that have waited for a lock.
    pub lock_waits: u64,
    /// Deadlocks that it has reported.
    pub deadlocks: u64,
    /// Rows that it has removed as a leader, because they had expired or were before the safe point.
    pub collected: u64,
}
