//! Everything that a store can answer.

use bytes::Bytes;
use kontiki_txn::{Reply, Timestamp, Wait};
use serde::{Deserialize, Serialize};

use crate::api::cluster::{ClusterStatus, Counters};
use crate::api::range::{Column, RangeInfo};

/// The response to a [`Request`](crate::Request).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The request has succeeded.
    Done,
    /// Raw keys and their values.
    Pairs(Vec<(Bytes, Bytes)>),
    /// Seconds until a raw value expires; zero if it never does. `None` if there is no value.
    Ttl(Option<u64>),
    /// A sum over raw keys and values.
    Checksum(Checksum),
    /// The result of a compare-and-swap.
    Swapped {
        /// True if the value was set.
        done: bool,
        /// The value before.
        previous: Option<Bytes>,
    },
    /// The reply to a transaction.
    Txn(Reply),
    /// Ranges.
    Ranges(Vec<RangeInfo>),
    /// A timestamp.
    Timestamp(Timestamp),
    /// A number.
    Number(u64),
    /// The cluster.
    Cluster(Box<ClusterStatus>),
    /// The newest revision of all settings, and some of them.
    Settings(u64, Vec<Setting>),
    /// Rows of a backup.
    Rows(Vec<Row>),
    /// Requests that wait for a lock, each with the milliseconds that it has waited.
    Waits(Vec<(Wait, u64)>),
    /// What a store has done.
    Counters(Box<Counters>),
}

/// A sum over raw keys and values, as TiKV computes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksum {
    /// The exclusive or of the CRC-64/XZ of each key followed by its value.
    pub crc: u64,
    /// Number of pairs.
    pub pairs: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// A row of a range as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// Its table.
    pub column: Column,
    /// Its key, which can be compared with the bounds of ranges.
    pub key: Bytes,
    /// Its content.
    pub value: Bytes,
}

/// A value that a client keeps in placement, with etcd's counters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision that created it.
    pub created: u64,
    /// The revision that last changed it.
    pub modified: u64,
    /// How often it was set.
    pub version: u64,
}
