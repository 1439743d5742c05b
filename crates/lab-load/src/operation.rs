//! The kinds of load.

use clap::ValueEnum;
use serde::Serialize;

/// The operation that clients repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    /// Write a key
    Put,
    /// Read a key (linearizable)
    Get,
    /// Read a key from the member's local state, which may be stale (serializable)
    Sget,
    /// Read --limit keys, starting at a random key (linearizable)
    Range,
    /// Read all keys in pages of --limit keys at a single revision, the way Kubernetes lists objects
    List,
    /// Read a key, then write it in a transaction that succeeds only if the key has not changed (compare-and-swap)
    Cas,
    /// Read or write a key; --reads sets the proportion
    Mixed,
    /// Write keys that are watched by --watchers clients. Latency is the time from a write until a watcher receives it
    Watch,
    /// Grant a lease, attach a key to it, and revoke the lease
    Lease,
    /// Simulate the load of a Kubernetes API server with --nodes nodes: heartbeats, pod churn, events, watches, lists
    /// and compactions. The store must have no keys outside --prefix
    Kubernetes,
    /// Library: run three members with many Raft groups in this process, and measure elections, idle cost and writes
    Groups,
    /// Sharded store: start three stores, and measure memory usage, timestamp allocation, scans and range splits
    Shards,
    /// Sharded store: start five stores, kill and partition them under load, and verify that no data is lost
    ShardFaults,
    /// Tenants: start members, and measure what tenants cost and how well they are isolated
    Tenants,
}

impl Operation {
    /// True if a response contains --limit keys.
    pub fn lists(self) -> bool {
        matches!(self, Operation::Range | Operation::List)
    }

    /// True if the operation only makes sense on keys that exist.
    pub fn needs_keys(self) -> bool {
        match self {
            Operation::Get
            | Operation::Sget
            | Operation::Range
            | Operation::List
            | Operation::Cas
            | Operation::Mixed => true,
            Operation::Put | Operation::Watch | Operation::Lease | Operation::Kubernetes => false,
            Operation::Groups | Operation::Shards | Operation::ShardFaults | Operation::Tenants => false,
        }
    }
}
