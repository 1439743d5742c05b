//! The four queues of a tenant's calls. A call never waits behind the calls of another lane.

use kontiki_store::tenants::Breadth;

use crate::methods::Method;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Health checks and lease renewals.
    Vital,
    /// Watches, and calls that name single keys.
    Ordinary,
    /// Calls whose only ranges are reads with a small limit, such as locks. Most are cheap, but they may still go through
    /// any number of keys, so they are treated like bulk calls.
    Narrow,
    /// Calls whose cost grows with the tenant's data, such as lists. They begin as ordinary calls, because only the
    /// decoded request shows what it is.
    Bulk,
}

impl Lane {
    pub const COUNT: usize = 4;

    /// The lane for calls that cover a range of keys.
    pub fn of(breadth: Breadth) -> Lane {
        match breadth {
            Breadth::Narrow => Lane::Narrow,
            Breadth::Wide => Lane::Bulk,
        }
    }

    /// True if the lane's calls can take long, and are charged in full.
    pub fn is_long(self) -> bool {
        matches!(self, Lane::Narrow | Lane::Bulk)
    }

    /// The lane in which a gRPC or HTTP request begins.
    pub fn of_path(path: &str) -> Lane {
        let path = path.split('?').next().unwrap_or(path);
        let method = Method::at_path(path).or_else(|| Method::at_gateway(path)).map(|info| info.method);
        let is_vital = match method {
            Some(method) => {
                matches!(method, Method::LeaseKeepAlive | Method::Status | Method::HealthCheck | Method::HealthWatch)
            }
            None => matches!(path.split('/').nth(1), Some("health" | "livez" | "readyz" | "version")),
        };
        if is_vital { Lane::Vital } else { Lane::Ordinary }
    }
}
