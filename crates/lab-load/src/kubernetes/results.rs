//! What a run has measured.

use crate::etcd::tally::{Latencies, latencies};

/// The latencies and counts of a run.
#[derive(Clone, Debug)]
pub struct Results {
    /// All successful writes, including the heartbeats.
    pub writes: Latencies,
    pub heartbeats: Latencies,
    pub list_pages: Latencies,
    pub counts: Latencies,
    /// From sending a put until a watch has delivered it.
    pub watch_lag: Latencies,
    pub compactions: u64,
    /// Successful writes to watched keys, and the events that have arrived.
    pub events_expected: u64,
    pub events_received: u64,
    /// Heartbeats and pod replacements that were due, but had not begun when the run ended.
    pub not_sent: u64,
    pub errors: u64,
    pub first_error: Option<String>,
}

impl Default for Results {
    fn default() -> Results {
        Results {
            writes: latencies(),
            heartbeats: latencies(),
            list_pages: latencies(),
            counts: latencies(),
            watch_lag: latencies(),
            compactions: 0,
            events_expected: 0,
            events_received: 0,
            not_sent: 0,
            errors: 0,
            first_error: None,
        }
    }
}
