//! All metrics: name, type, labels, meaning. `/metrics` and `docs/etcd/compatibility.md` are generated from this table. A
//! family that is never set is shown as zero, so that dashboards and alerts find it; its note gives the reason.

mod debugging;
mod family;
mod server;
mod standby;
mod storage;

use kontiki_rpc_server::metrics::duties::{GAUGES, Gauge};
use kontiki_rpc_server::metrics::level;

pub(crate) use family::HANDLING_BOUNDS;
pub use family::{MetricFamily, MetricKind};

/// All families, in the order of `/metrics`.
pub fn metric_families() -> impl Iterator<Item = &'static MetricFamily> {
    FAMILIES.iter().flat_map(|families| families.iter())
}

/// The family with this name.
pub(crate) fn family(name: &str) -> &'static MetricFamily {
    metric_families().find(|family| family.name == name).expect("every metric that is written has a row")
}

static FAMILIES: &[&[MetricFamily]] = &[
    server::SERVER,
    storage::DISK,
    storage::MVCC,
    storage::NETWORK,
    debugging::DEBUGGING,
    server::GRPC,
    server::PROCESS,
    server::OURS,
    standby::STANDBY,
    &DUTIES,
    &LEVEL,
];

const DUTIES: [MetricFamily; GAUGES.len()] = {
    let [overdue, last_progress, due, expiry] = GAUGES;
    [shared(overdue), shared(last_progress), shared(due), shared(expiry)]
};

const LEVEL: [MetricFamily; level::GAUGES.len()] = {
    let [committed, supported, held, rollback] = level::GAUGES;
    [shared(committed), shared(supported), shared(held), shared(rollback)]
};

/// A gauge that the sharded store has too.
const fn shared(gauge: Gauge) -> MetricFamily {
    family::same(gauge.name, MetricKind::Gauge, gauge.labels, gauge.help)
}
