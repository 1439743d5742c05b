//! The metrics of the tenants: totals, and the few that stand out. A series for each would be too many.

use std::cmp::Reverse;

use kontiki_store::tenants::{Host, Replica, State};

use super::text::Text;

/// Number of tenants that are named.
const NAMED: usize = 10;

pub(super) fn write(text: &mut Text, host: &Host) {
    let figures = host.figures();
    for (name, value) in [
        ("kontiki_tenants", figures.serving),
        ("kontiki_tenants_deleted", figures.deleted),
        ("kontiki_tenants_open", figures.open),
        ("kontiki_tenants_led", figures.led),
        ("kontiki_tenants_leaderless", figures.leaderless),
        ("kontiki_tenants_troubled", figures.troubled),
        ("kontiki_tenants_full", figures.full),
        ("kontiki_tenants_moving", figures.moving),
        ("kontiki_tenants_size_bytes", figures.bytes),
        ("kontiki_tenants_log_bytes", figures.log_bytes),
        ("kontiki_tenants_memory_bytes", figures.memory_bytes),
        ("kontiki_tenants_memory_budget_bytes", figures.memory_bytes_max),
        ("kontiki_tenants_requests_total", figures.requests),
    ] {
        text.value(name, value);
    }
    let served = host.records().into_iter().filter(|record| record.state == State::Serving);
    let mut all: Vec<_> = served.map(|record| (host.replica(record.id), record)).collect();
    let mut top = |name: &str, figure: fn(&Replica) -> u64| {
        all.sort_by_key(|(replica, _)| Reverse(figure(replica)));
        text.family(name);
        for (replica, record) in all.iter().take(NAMED).filter(|(replica, _)| figure(replica) > 0) {
            text.sample(name, &[("tenant", &record.name)], figure(replica));
        }
    };
    top("kontiki_tenant_recent_requests", |replica| replica.recent_requests);
    top("kontiki_tenant_delayed_requests_total", |replica| replica.delayed);
    top("kontiki_tenant_full", |replica| replica.is_full.into());
    top("kontiki_tenant_backup_failing", |replica| replica.backup_trouble.is_some().into());
    top("kontiki_tenant_size_bytes", |replica| replica.bytes);
}
