//! Which page of the manual says what to do about a finding. There is one table for each product.
//!
//! The findings of a sharded cluster have no IDs, and travel between stores and to the console as two texts. Their
//! advice therefore ends with the page: [`attach`] puts it there, and [`split`] separates it for display.

/// Precedes the path of a page, wherever one is shown.
pub const LABEL: &str = "Runbook: ";

/// The kind of cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Product {
    /// The etcd store.
    #[default]
    Etcd,
    /// The sharded store.
    Sharded,
}

impl Product {
    /// The IDs of the product's findings, each with its page.
    #[must_use]
    pub fn runbooks(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Product::Etcd => etcd::FINDINGS,
            Product::Sharded => sharded::FINDINGS,
        }
    }

    /// The page for the finding with this ID.
    #[must_use]
    pub fn runbook(self, id: &str) -> Option<&'static str> {
        self.runbooks().iter().find(|(known, _)| *known == id).map(|(_, page)| *page)
    }

    /// What the product calls one of its servers.
    pub(crate) fn noun(self) -> &'static str {
        match self {
            Product::Etcd => "member",
            Product::Sharded => "store",
        }
    }
}

/// Advice that ends with its page.
#[must_use]
pub fn attach(advice: &str, page: &str) -> String {
    format!("{advice} {LABEL}{page}")
}

/// The advice without its page, and the page if [`attach`] has added one.
#[must_use]
pub fn split(advice: &str) -> (&str, Option<&str>) {
    match advice.rsplit_once(LABEL) {
        Some((text, page)) if page.starts_with("docs/") && !page.contains(' ') => (text.trim_end(), Some(page)),
        _ => (advice, None),
    }
}

/// The pages of the etcd store. Its console has a copy of the rows that it needs, in `runbooks.js`.
pub mod etcd {
    /// The runbook for a cluster that has lost its quorum.
    pub const QUORUM_LOST: &str = "docs/etcd/runbooks/quorum-lost.md";

    pub(super) const FINDINGS: &[(&str, &str)] = &[
        ("alarm-corrupt", "docs/etcd/runbooks/data-corruption.md"),
        ("alarm-nospace", "docs/etcd/runbooks/disk-full.md"),
        ("backup-behind", "docs/etcd/runbooks/backup-failing.md"),
        ("backup-failing", "docs/etcd/runbooks/backup-failing.md"),
        ("backup-old", "docs/etcd/runbooks/backup-failing.md"),
        ("cannot-check", "docs/etcd/doctor.md"),
        ("certificate-expired", "docs/etcd/runbooks/expired-certificates.md"),
        ("certificate-expiring", "docs/etcd/runbooks/expired-certificates.md"),
        ("certificate-not-yet-valid", "docs/etcd/runbooks/clock-skew.md"),
        ("certificate-unreadable", "docs/etcd/tls.md"),
        ("clock-skew", "docs/etcd/runbooks/clock-skew.md"),
        ("clusters-differ", "docs/etcd/bootstrap.md"),
        ("config-invalid", "docs/reference/configuration.md"),
        ("cutover-fence", "docs/etcd/standby.md"),
        ("damage-repaired", "docs/etcd/runbooks/data-corruption.md"),
        ("data-dir-unusable", "docs/etcd/doctor.md"),
        ("disk-full", "docs/etcd/runbooks/disk-full.md"),
        ("disk-space-low", "docs/etcd/runbooks/disk-full.md"),
        ("disk-stalled", "docs/etcd/runbooks/slow-disk.md"),
        ("duty-overdue", "docs/etcd/runbooks/duty-overdue.md"),
        ("even-voters", "docs/etcd/add-member.md"),
        ("fragmented", "docs/etcd/compaction.md"),
        ("history-not-compacted", "docs/etcd/compaction.md"),
        ("hot-key", "docs/etcd/runbooks/hot-key.md"),
        ("large-key", "docs/reference/limits.md"),
        ("leader-changes", "docs/etcd/runbooks/slow-disk.md"),
        ("leaders-differ", "docs/etcd/doctor.md"),
        ("learner", "docs/etcd/add-member.md"),
        ("many-watches", "docs/etcd/runbooks/watch-storm.md"),
        ("member-cut-off", "docs/etcd/runbooks/member-down.md"),
        ("member-down", "docs/etcd/runbooks/member-down.md"),
        ("member-error", "docs/etcd/runbooks.md"),
        ("member-lagging", "docs/etcd/runbooks/slow-disk.md"),
        ("member-never-started", "docs/etcd/add-member.md"),
        ("network-file-system", "docs/etcd/move-data-directory.md"),
        ("no-leader", QUORUM_LOST),
        ("no-quorum", QUORUM_LOST),
        ("no-tls", "docs/etcd/tls.md"),
        ("memory-low", "docs/etcd/hardware.md"),
        ("open-access", "docs/etcd/access-control.md"),
        ("open-files-low", "docs/etcd/hardware.md"),
        ("open-files-nearly-used", "docs/etcd/hardware.md"),
        ("peer-link-down", "docs/etcd/runbooks/member-down.md"),
        ("quorum-at-risk", "docs/etcd/runbooks/member-down.md"),
        ("quota-nearly-full", "docs/etcd/runbooks/disk-full.md"),
        ("slow-disk", "docs/etcd/runbooks/slow-disk.md"),
        ("slow-member", "docs/etcd/hardware.md"),
        ("slow-network", "docs/etcd/hardware.md"),
        ("slow-watchers", "docs/etcd/runbooks/watch-storm.md"),
        ("standby", "docs/etcd/standby.md"),
        ("tenant-backup-failing", "docs/etcd/runbooks/backup-failing.md"),
        ("tenant-backup-old", "docs/etcd/runbooks/backup-failing.md"),
        ("tenant-full", "docs/etcd/tenants.md"),
        ("tenant-limited", "docs/etcd/tenants.md"),
        ("tenant-nearly-full", "docs/etcd/tenants.md"),
        ("tenants-moving", "docs/etcd/tenants/maintain.md"),
        ("tenants-not-isolated", "docs/etcd/tenants/isolate.md"),
        ("two-histories", "docs/etcd/runbooks/split-brain.md"),
        ("unreachable", "docs/etcd/runbooks/member-down.md"),
        ("unsafe-mount-option", "docs/etcd/hardware.md"),
        ("versions-differ", "docs/etcd/upgrade.md"),
        ("volatile-file-system", "docs/etcd/move-data-directory.md"),
        ("watch-storm", "docs/etcd/runbooks/watch-storm.md"),
    ];
}

/// The pages of the sharded store.
#[allow(missing_docs, reason = "each constant is named after its page")]
pub mod sharded {
    pub const BACKUP_FAILING: &str = "docs/sharded/runbooks/backup-failing.md";
    pub const CLOCK_SKEW: &str = "docs/sharded/runbooks/clock-skew.md";
    pub const DATA_CORRUPTION: &str = "docs/sharded/runbooks/data-corruption.md";
    pub const DISK_LOST: &str = "docs/sharded/runbooks/disk-lost.md";
    pub const DUTY_OVERDUE: &str = "docs/sharded/runbooks/duty-overdue.md";
    pub const QUORUM_LOST: &str = "docs/sharded/runbooks/quorum-lost.md";
    pub const STORE_DOWN: &str = "docs/sharded/runbooks/store-down.md";
    pub const STORE_FULL: &str = "docs/sharded/runbooks/store-full.md";
    pub const STUCK_TRANSACTION: &str = "docs/sharded/runbooks/stuck-transaction.md";
    pub const WRONG_CLUSTER: &str = "docs/sharded/runbooks/wrong-cluster.md";

    pub const ADD_REMOVE_STORES: &str = "docs/sharded/add-remove-stores.md";
    pub const BOOTSTRAP: &str = "docs/sharded/bootstrap.md";
    pub const CLIENTS: &str = "docs/sharded/clients.md";
    pub const COMMANDS: &str = "docs/sharded/commands.md";
    pub const GARBAGE_COLLECTION: &str = "docs/sharded/garbage-collection.md";
    pub const RENEW_CERTIFICATES: &str = "docs/sharded/renew-certificates.md";
    pub const RESTORE: &str = "docs/sharded/restore.md";
    pub const ZONES: &str = "docs/sharded/zones.md";

    /// The doctor's IDs. A finding whose advice names a page keeps that more specific page.
    pub(super) const FINDINGS: &[(&str, &str)] = &[
        ("cannot-check", "docs/sharded/runbooks.md"),
        ("certificate-expired", "docs/sharded/renew-certificates.md"),
        ("certificate-expiring", "docs/sharded/renew-certificates.md"),
        ("certificate-not-yet-valid", CLOCK_SKEW),
        ("certificate-unreadable", "docs/sharded/tls.md"),
        ("cluster-note", "docs/sharded/operate.md"),
        ("cluster-problem", "docs/sharded/runbooks.md"),
        ("config-invalid", "docs/reference/configuration.md"),
        ("data-dir-unusable", DISK_LOST),
        ("disk-full", STORE_FULL),
        ("disk-space-low", STORE_FULL),
        ("disk-stalled", DISK_LOST),
        ("network-file-system", "docs/sharded/move-data-directory.md"),
        ("no-tls", "docs/sharded/tls.md"),
        ("memory-low", "docs/sharded/hardware.md"),
        ("open-access", "docs/sharded/access.md"),
        ("open-files-low", "docs/sharded/hardware.md"),
        ("slow-disk", "docs/sharded/hardware.md"),
        ("unreachable", STORE_DOWN),
        ("unsafe-mount-option", "docs/sharded/hardware.md"),
        ("volatile-file-system", "docs/sharded/move-data-directory.md"),
        ("writes-fail", "docs/sharded/runbooks.md"),
    ];
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const ALERTS: [&str; 2] =
        [include_str!("../../../dashboards/alerts.yaml"), include_str!("../../../dashboards/sharded-alerts.yaml")];

    /// The quoted paths in a text.
    fn pages(text: &str) -> Vec<&str> {
        text.split('"').filter(|part| part.starts_with("docs/") && part.ends_with(".md")).collect()
    }

    #[test]
    fn every_page_exists() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        for text in [include_str!("runbooks.rs"), ALERTS[0], ALERTS[1]] {
            let mut missing = pages(text);
            assert!(!missing.is_empty());
            missing.retain(|page| !root.join(page).is_file());
            assert!(missing.is_empty(), "the manual lacks {missing:?}");
        }
    }

    #[test]
    fn every_alert_has_a_runbook() {
        for alert in ALERTS.iter().flat_map(|rules| rules.split("- alert: ").skip(1)) {
            assert!(alert.contains("\n          runbook: \"docs/"), "{alert}");
        }
    }

    #[test]
    fn each_product_has_its_own_page_for_a_finding() {
        assert_eq!(Product::Etcd.runbook("disk-full"), Some("docs/etcd/runbooks/disk-full.md"));
        assert_eq!(Product::Sharded.runbook("disk-full"), Some(sharded::STORE_FULL));
        assert_eq!(Product::Sharded.runbook("watch-storm"), None);
    }

    #[test]
    fn an_attached_page_can_be_separated() {
        let advice = attach("Start the store.", sharded::STORE_DOWN);
        assert_eq!(split(&advice), ("Start the store.", Some(sharded::STORE_DOWN)));
        for plain in ["Start the store.", "Runbook: ask the owner."] {
            assert_eq!(split(plain), (plain, None));
        }
    }
}
