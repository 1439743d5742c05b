//! Tenants that have reached their limits, or whose backups fail. Those that a member cannot serve are among its errors.

use std::collections::BTreeSet;

use kontiki_cli::doctor::finding::{Finding, Found};

use super::case::Case;
use crate::doctor::look::metrics::label;

const DELAYED: &str = "kontiki_tenant_delayed_requests_total";
const SETTINGS_FAILING: &str = "kontiki_tenants_settings_backup_failing";

/// Checks the metrics of tenants, which name only the ten worst of each member.
pub fn check(case: &Case<'_>, found: &mut Found) {
    let [mut full, mut limited, mut unsaved] = [(); 3].map(|()| BTreeSet::new());
    for visit in &case.cluster.visits {
        let Ok(observed) = &visit.metrics else { continue };
        let names =
            |metric| observed.after.samples(metric).filter_map(|(labels, _)| Some((labels, label(labels, "tenant")?)));
        full.extend(names("kontiki_tenant_full").map(|(_, name)| name));
        unsaved.extend(names("kontiki_tenant_backup_failing").map(|(_, name)| name));
        limited.extend(names(DELAYED).filter(|(labels, _)| visit.rate(DELAYED, labels) > 0.0).map(|(_, name)| name));
    }
    let mut metrics = case.cluster.visits.iter().filter_map(|visit| visit.metrics.as_ref().ok());
    if metrics.any(|observed| observed.after.sum(SETTINGS_FAILING, "").is_some_and(|value| value > 0.0)) {
        found.add(Finding::new(
            "tenant-backup-failing",
            "the settings of the tenants cannot be backed up, so a restore would use an outdated list of tenants",
            "search the members' logs for `cannot back up the settings`, and check that the members can write to \
             `tenant-settings` at the backup destination",
        ));
    }
    let full_advice = "compact the tenants' history, delete keys, or raise the quota with `kontiki tenant set NAME \
                       --quota`. The tenants then accept writes again automatically";
    let limited_advice =
        "find out why the clients are sending so many requests, or raise the rate limits with `kontiki tenant set`";
    for (id, names, what, advice) in [
        ("tenant-full", full, "have reached their quota and are rejecting writes", full_advice),
        ("tenant-backup-failing", unsaved, "cannot be backed up", "run `kontiki tenant show NAME` to see the reason"),
        ("tenant-limited", limited, "are being rate-limited", limited_advice),
    ] {
        if !names.is_empty() {
            let what = format!("these tenants {what}: {}", Vec::from_iter(names).join(", "));
            found.add(Finding::new(id, what, advice).run([case.command("tenant list", "")]));
        }
    }
}
