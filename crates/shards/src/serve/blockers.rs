//! What a store knows about the transactions whose locks hold back its feeds. `upkeep/blockers.rs` finds that out.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_txn::Timestamp;

/// The transactions whose locks have held back feeds at this store, by their start timestamps.
pub type Blockers = BTreeMap<Timestamp, Blocker>;

/// A transaction with a lock that holds back a feed.
#[derive(Clone, Copy, Debug)]
pub struct Blocker {
    pub first_seen: Duration,
    pub last_seen: Duration,
    /// It commits at this timestamp or later, if at all. Its primary lock guarantees that.
    pub min_commit: Timestamp,
}
