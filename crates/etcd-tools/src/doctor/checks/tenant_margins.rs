//! Tenants that are close to their quota, or whose backups are overdue. The thresholds are those of the alert rules.

use std::collections::BTreeSet;

use kontiki_cli::doctor::finding::{Finding, Found};

use super::case::Case;
use crate::doctor::look::metrics::{Metrics, label};

const NEARLY_FULL: f64 = 0.8;
/// Seconds that a backup may take, beyond two intervals.
const GRACE: f64 = 600.0;

/// Checks the metrics of tenants, which name only the ten worst of each member.
pub fn check(case: &Case<'_>, found: &mut Found) {
    let members = || case.cluster.visits.iter().filter_map(|visit| visit.metrics.as_ref().ok()).map(|it| &it.after);
    if members().any(|metrics| metrics.sum("kontiki_tenants", "").is_some_and(|tenants| tenants > 0.0)) {
        found.gap(
            "keys and load of tenants",
            "the checks of keys, history, leases, watches and load cover only the default tenant. For another \
             tenant, run `kontiki doctor --tenant NAME`",
        );
    }
    let mut add = |id, names: BTreeSet<&str>, what: &str, advice: &str| {
        if !names.is_empty() {
            let what = format!("these tenants {what}: {}", Vec::from_iter(names).join(", "));
            found.add(Finding::new(id, what, advice).run([case.command("tenant list", "")]));
        }
    };
    add(
        "tenant-nearly-full",
        members().flat_map(nearly_full).collect(),
        "have used more than 80% of their quota",
        "compact the tenants' history, delete keys, or raise the quota with `kontiki tenant set NAME --quota`",
    );
    add(
        "tenant-backup-old",
        members().flat_map(overdue).collect(),
        "have changes that have waited for a backup for more than two backup intervals",
        "run `kontiki tenant show NAME`, and check the log of the tenant's leader",
    );
}

/// Tenants that are already full have their own finding.
fn nearly_full(metrics: &Metrics) -> Vec<&str> {
    let is_nearly_full = |(labels, size): &(&str, f64)| {
        let quota = metrics.sum("kontiki_tenant_quota_bytes", labels).unwrap_or(0.0);
        quota > 0.0 && *size > NEARLY_FULL * quota && metrics.sum("kontiki_tenant_full", labels).is_none()
    };
    let samples = metrics.samples("kontiki_tenant_size_bytes").filter(is_nearly_full);
    samples.filter_map(|(labels, _)| label(labels, "tenant")).collect()
}

fn overdue(metrics: &Metrics) -> Vec<&str> {
    let allowed = 2.0 * metrics.sum("kontiki_backup_interval_seconds", "").unwrap_or(0.0) + GRACE;
    let samples = metrics.samples("kontiki_tenant_backup_lag_seconds").filter(|(_, lag)| *lag > allowed);
    samples.filter_map(|(labels, _)| label(labels, "tenant")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tenants_beyond_the_thresholds_are_named() {
        let mut text = "kontiki_backup_interval_seconds 100\nkontiki_tenant_full{tenant=\"full\"} 1\n".to_owned();
        for (name, size, quota, lag) in
            [("a", 81, 100, 800), ("ab", 80, 100, 801), ("free", 9, 0, 0), ("full", 9, 9, 0)]
        {
            for (metric, value) in [("size_bytes", size), ("quota_bytes", quota), ("backup_lag_seconds", lag)] {
                text += &format!("kontiki_tenant_{metric}{{tenant=\"{name}\"}} {value}\n");
            }
        }
        let metrics = Metrics { text };
        assert_eq!(nearly_full(&metrics), ["a"]);
        assert_eq!(overdue(&metrics), ["ab"]);
    }
}
