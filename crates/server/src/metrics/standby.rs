//! The metrics of standbys: one series for the store itself, and one for each tenant that takes part in a replication.

use kontiki_kv::standby::{Phase, Role};
use kontiki_store::Store;
use kontiki_store::standby::Summary;
use kontiki_store::tenants::Host;

use super::text::Text;

type Figure = fn(&Summary) -> Option<f64>;

pub(super) fn write(text: &mut Text, store: &Store, tenants: Option<&Host>) {
    let own = store.standby_summary().map(|summary| (String::new(), summary));
    let mut all: Vec<(String, Summary)> = own.into_iter().chain(tenants.into_iter().flat_map(Host::standbys)).collect();
    all.retain(|(_, summary)| !matches!(summary.phase, Phase::Promoted { .. }));

    text.family("kontiki_standby_info");
    for (tenant, summary) in &all {
        let role = if summary.role == Role::Standby { "standby" } else { "source" };
        text.sample("kontiki_standby_info", &[("tenant", tenant), ("role", role), ("phase", summary.phase_name())], 1);
    }
    let figures: [(&str, Figure); 4] = [
        ("kontiki_standby_lag_revisions", |summary| Some(summary.lag_revisions as f64)),
        ("kontiki_standby_lag_seconds", |summary| summary.lag.map(|lag| lag.as_secs_f64())),
        ("kontiki_standby_compared_revision", |summary| summary.comparison.map(|(revision, _)| revision as f64)),
        ("kontiki_standby_diverged", |summary| Some(f64::from(u8::from(summary.has_diverged())))),
    ];
    for (name, figure) in figures {
        text.family(name);
        for (tenant, summary) in &all {
            if let Some(value) = figure(summary) {
                text.sample(name, &[("tenant", tenant)], value);
            }
        }
    }
}
