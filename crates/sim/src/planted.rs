//! The bugs that can be planted, and the profile with which the simulator finds each of them soonest.
//!
//! `docs/internals/planted-bugs.md` describes the bugs and the other tests that find them.

/// A bug that the simulator should find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Planted {
    /// Its number on the command line and in the list of bugs.
    pub number: u8,
    /// The profile whose seeds find it soonest.
    pub profile: &'static str,
    /// The properties in `SEEN_BY_CLIENTS` that it can violate.
    pub breaks: &'static [&'static str],
}

/// Properties of what clients see. Many different bugs can violate them.
const SEEN_BY_CLIENTS: [&str; 2] = ["leases", "liveness"];

impl Planted {
    /// True if a violation of this property can be caused by this bug.
    #[must_use]
    pub fn may_break(&self, property: &str) -> bool {
        !SEEN_BY_CLIENTS.contains(&property) || self.breaks.contains(&property)
    }
}

/// The bugs that the simulator looks for with seeds, by number. Bug 60 is missing, because it concerns users, and
/// simulated clients have none. The lessons look for 73 to 81. Bug 84 is hidden, because simulated connections report
/// every restart.
pub const PLANTED: &[Planted] = &[
    Planted { number: 1, profile: "default", breaks: &[] },
    Planted { number: 2, profile: "default", breaks: &[] },
    Planted { number: 3, profile: "network", breaks: &[] },
    Planted { number: 4, profile: "default", breaks: &[] },
    Planted { number: 5, profile: "network", breaks: &[] },
    Planted { number: 6, profile: "default", breaks: &[] },
    Planted { number: 7, profile: "network", breaks: &[] },
    Planted { number: 8, profile: "default", breaks: &[] },
    Planted { number: 9, profile: "membership", breaks: &[] },
    Planted { number: 10, profile: "default", breaks: &["liveness"] },
    Planted { number: 11, profile: "network", breaks: &["liveness"] },
    Planted { number: 12, profile: "leaders", breaks: &["liveness"] },
    Planted { number: 13, profile: "network", breaks: &[] },
    Planted { number: 14, profile: "network", breaks: &[] },
    Planted { number: 15, profile: "default", breaks: &[] },
    Planted { number: 16, profile: "network", breaks: &[] },
    Planted { number: 17, profile: "network", breaks: &[] },
    Planted { number: 18, profile: "leaders", breaks: &[] },
    Planted { number: 19, profile: "membership", breaks: &[] },
    Planted { number: 20, profile: "network", breaks: &[] },
    Planted { number: 21, profile: "default", breaks: &[] },
    Planted { number: 22, profile: "crashes", breaks: &[] },
    Planted { number: 23, profile: "default", breaks: &[] },
    Planted { number: 24, profile: "leaders", breaks: &[] },
    Planted { number: 25, profile: "crashes", breaks: &[] },
    Planted { number: 26, profile: "leaders", breaks: &[] },
    Planted { number: 27, profile: "membership", breaks: &[] },
    Planted { number: 28, profile: "default", breaks: &["liveness"] },
    Planted { number: 29, profile: "membership", breaks: &[] },
    Planted { number: 30, profile: "disk", breaks: &[] },
    Planted { number: 31, profile: "default", breaks: &["liveness"] },
    Planted { number: 32, profile: "default", breaks: &[] },
    Planted { number: 33, profile: "default", breaks: &["leases"] },
    Planted { number: 34, profile: "membership", breaks: &[] },
    Planted { number: 35, profile: "membership", breaks: &["liveness"] },
    Planted { number: 36, profile: "membership", breaks: &["liveness"] },
    Planted { number: 37, profile: "membership", breaks: &[] },
    Planted { number: 38, profile: "membership", breaks: &[] },
    Planted { number: 39, profile: "default", breaks: &[] },
    Planted { number: 40, profile: "network", breaks: &["liveness"] },
    Planted { number: 41, profile: "network", breaks: &[] },
    Planted { number: 42, profile: "leaders", breaks: &[] },
    Planted { number: 43, profile: "network", breaks: &[] },
    Planted { number: 44, profile: "default", breaks: &["leases"] },
    Planted { number: 45, profile: "network", breaks: &["leases"] },
    Planted { number: 46, profile: "disk", breaks: &[] },
    Planted { number: 47, profile: "default", breaks: &[] },
    Planted { number: 48, profile: "disk", breaks: &[] },
    Planted { number: 49, profile: "default", breaks: &["liveness"] },
    Planted { number: 50, profile: "disk", breaks: &[] },
    Planted { number: 51, profile: "disk", breaks: &[] },
    Planted { number: 52, profile: "disk", breaks: &[] },
    Planted { number: 53, profile: "crashes", breaks: &[] },
    Planted { number: 54, profile: "crashes", breaks: &[] },
    Planted { number: 55, profile: "default", breaks: &[] },
    Planted { number: 56, profile: "default", breaks: &[] },
    Planted { number: 57, profile: "default", breaks: &[] },
    Planted { number: 58, profile: "default", breaks: &[] },
    Planted { number: 59, profile: "crashes", breaks: &[] },
    Planted { number: 61, profile: "leaders", breaks: &["leases"] },
    Planted { number: 62, profile: "default", breaks: &["liveness"] },
    Planted { number: 63, profile: "storm", breaks: &[] },
    Planted { number: 64, profile: "default", breaks: &[] },
    Planted { number: 65, profile: "crashes", breaks: &[] },
    Planted { number: 66, profile: "leaders", breaks: &["liveness"] },
    Planted { number: 67, profile: "network", breaks: &[] },
    Planted { number: 68, profile: "crashes", breaks: &[] },
    Planted { number: 69, profile: "default", breaks: &[] },
    Planted { number: 70, profile: "default", breaks: &[] },
    Planted { number: 71, profile: "default", breaks: &[] },
    Planted { number: 72, profile: "leaders", breaks: &["leases"] },
    Planted { number: 82, profile: "groups", breaks: &["liveness", "no wake-up is lost"] },
    Planted { number: 83, profile: "groups", breaks: &["liveness", "no wake-up is lost"] },
    Planted { number: 85, profile: "default", breaks: &["Silent connections are closed"] },
    Planted { number: 86, profile: "default", breaks: &["Silent connections are closed"] },
    Planted { number: 87, profile: "shards", breaks: &[] },
    Planted { number: 88, profile: "shards", breaks: &[] },
    Planted { number: 89, profile: "shards", breaks: &[] },
    Planted { number: 90, profile: "shards", breaks: &[] },
    Planted { number: 91, profile: "shards", breaks: &[] },
    Planted { number: 92, profile: "shards", breaks: &[] },
    Planted { number: 93, profile: "shards", breaks: &[] },
    Planted { number: 94, profile: "shards", breaks: &[] },
    Planted { number: 100, profile: "operator", breaks: &[] },
    Planted { number: 101, profile: "operator", breaks: &[] },
    Planted { number: 110, profile: "shards", breaks: &["liveness"] },
    Planted { number: 111, profile: "shards", breaks: &[] },
    Planted { number: 112, profile: "shards", breaks: &[] },
    Planted { number: 120, profile: "shard-mistakes", breaks: &[] },
    Planted { number: 121, profile: "shard-mistakes", breaks: &[] },
    Planted { number: 122, profile: "shard-mistakes", breaks: &[] },
    Planted { number: 123, profile: "shard-mistakes", breaks: &[] },
    Planted { number: 124, profile: "shard-mistakes", breaks: &[] },
    Planted { number: 125, profile: "shard-mistakes", breaks: &[] },
    Planted { number: 126, profile: "shard-mistakes", breaks: &[] },
    Planted { number: 130, profile: "shards", breaks: &[] },
    Planted { number: 131, profile: "shards", breaks: &[] },
    Planted { number: 132, profile: "shards", breaks: &[] },
    Planted { number: 133, profile: "shards", breaks: &[] },
    Planted { number: 140, profile: "shards", breaks: &[] },
    Planted { number: 141, profile: "shards", breaks: &[] },
    Planted { number: 142, profile: "shards", breaks: &[] },
    Planted { number: 143, profile: "shards", breaks: &[] },
    Planted { number: 144, profile: "shards", breaks: &[] },
    Planted { number: 150, profile: "tenants", breaks: &["linearizability"] },
    Planted { number: 151, profile: "tenants", breaks: &[] },
    Planted { number: 152, profile: "tenants", breaks: &[] },
];
