//! Counts and times of the calls, by method.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crate::shared::method::Method;

/// The upper bounds of the buckets for the time of a call.
pub(crate) const BUCKETS: [Duration; 12] = [
    Duration::from_micros(100),
    Duration::from_micros(250),
    Duration::from_micros(500),
    Duration::from_millis(1),
    Duration::from_micros(2500),
    Duration::from_millis(5),
    Duration::from_millis(10),
    Duration::from_millis(25),
    Duration::from_millis(100),
    Duration::from_millis(250),
    Duration::from_secs(1),
    Duration::from_secs(5),
];

/// The counters of all methods. Each request in a stream counts as one call.
pub(crate) struct Calls(Vec<Counters>);

#[derive(Default)]
struct Counters {
    /// The last bucket has no upper bound.
    buckets: [AtomicU64; BUCKETS.len() + 1],
    failed: AtomicU64,
    micros: AtomicU64,
}

/// The finished calls of one method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MethodCalls {
    /// The gRPC service, such as `tikvpb.Tikv`.
    pub(crate) service: &'static str,
    /// The method, such as `RawGet`.
    pub(crate) method: &'static str,
    /// Calls that have ended with an error of gRPC or of a region. A conflict of transactions is no failure.
    pub(crate) failed: u64,
    /// The time of all calls together.
    pub(crate) time: Duration,
    /// For each of [`BUCKETS`], the number of calls that fit into it and no earlier one. The last are the longer calls.
    pub(crate) buckets: [u64; BUCKETS.len() + 1],
}

impl Default for Calls {
    fn default() -> Calls {
        Calls(Method::ALL.iter().map(|_| Counters::default()).collect())
    }
}

impl Calls {
    /// Counts a finished call.
    pub(crate) fn record(&self, method: Method, time: Duration, failed: bool) {
        let counters = &self.0[method as usize];
        counters.buckets[BUCKETS.partition_point(|bound| *bound < time)].fetch_add(1, Relaxed);
        counters.micros.fetch_add(time.as_micros() as u64, Relaxed);
        if failed {
            counters.failed.fetch_add(1, Relaxed);
        }
    }

    /// The methods that have been called, always in the same order.
    pub(crate) fn snapshot(&self) -> Vec<MethodCalls> {
        let all = Method::ALL.iter().zip(&self.0).map(|(method, counters)| {
            let (service, method) = method.names();
            MethodCalls {
                service,
                method,
                failed: counters.failed.load(Relaxed),
                time: Duration::from_micros(counters.micros.load(Relaxed)),
                buckets: counters.buckets.each_ref().map(|count| count.load(Relaxed)),
            }
        });
        all.filter(|calls| calls.buckets.iter().any(|count| *count > 0)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_in_the_first_bucket_that_is_long_enough() {
        let calls = Calls::default();
        calls.record(Method::RawGet, Duration::from_micros(250), false);
        calls.record(Method::RawGet, Duration::from_secs(6), true);
        let [get] = &calls.snapshot()[..] else { panic!("one method was called") };
        assert_eq!((get.service, get.method, get.failed), ("tikvpb.Tikv", "RawGet", 1));
        assert_eq!(get.time, Duration::from_micros(6_000_250));
        assert_eq!(get.buckets, [0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
    }
}
