//! What the clients of the sharded store measure.

use serde::Serialize;

/// How fast so many clients commit pessimistic transactions on one key.
#[derive(Debug, Serialize)]
pub struct HotKey {
    pub clients: usize,
    pub commits_per_second: f64,
    /// The fewest and the most commits of a client.
    pub fewest: u64,
    pub most: u64,
}

/// How fast so many clients commit keys of their own, and how many changes the feed has got meanwhile.
#[derive(Debug, Serialize)]
pub struct FeedCost {
    pub clients: usize,
    pub commits_per_second: f64,
    pub commits_per_second_with_feed: f64,
    pub changes_per_second: f64,
}

/// How fast so many clients get timestamps, `at_once` in each request.
#[derive(Debug, Serialize)]
pub struct Timestamps {
    pub clients: usize,
    pub at_once: u32,
    pub requests_per_second: f64,
    pub per_second: f64,
}

/// How fast one client reads rows in order, `page` in each request.
#[derive(Debug, Serialize)]
pub struct Scan {
    pub rows: u64,
    pub value_bytes: usize,
    pub page: usize,
    pub rows_per_second: f64,
}

/// How long the writes of one client took.
#[derive(Debug, Serialize)]
pub struct Waits {
    pub splits: u64,
    #[serde(flatten)]
    pub all: Quantiles,
    /// Only the writes that were the first in a new range.
    pub first_in_range: Option<Quantiles>,
}

/// The times of so many writes.
#[derive(Debug, Serialize)]
pub struct Quantiles {
    pub writes: usize,
    pub median_ms: f64,
    pub p99_ms: f64,
    pub longest_ms: f64,
}

/// How long many splits took.
#[derive(Debug, Serialize)]
pub struct Splits {
    pub count: usize,
    pub at_once: usize,
    pub clients: usize,
    /// Until the last one was acknowledged.
    pub seconds: f64,
    /// Until placement knew every new range with a leader.
    pub seconds_until_known: f64,
    /// Of each store afterwards.
    pub resident_bytes: Vec<u64>,
}
