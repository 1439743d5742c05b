//! What the doctor finds. The IDs are part of its output and never change.

use kontiki_health::{Product, runbooks};
use serde::Serialize;

use self::Severity::{Critical, Notice, Warning};

/// How urgent a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Clients fail now, or data is in danger.
    Critical,
    /// Clients are slowed down, or will fail if nothing is done.
    Warning,
    /// It can wait until the morning.
    Notice,
}

/// All kinds of findings, the most urgent first. A cause is in front of what follows from it.
pub const KINDS: &[(&str, Severity)] = &[
    ("certificate-expired", Critical),
    ("certificate-not-yet-valid", Critical),
    ("disk-full", Critical),
    ("disk-stalled", Critical),
    ("no-quorum", Critical),
    ("no-leader", Critical),
    ("unreachable", Critical),
    ("writes-fail", Critical),
    ("clusters-differ", Critical),
    ("two-histories", Critical),
    ("alarm-corrupt", Critical),
    ("cutover-fence", Critical),
    ("alarm-nospace", Critical),
    ("member-error", Critical),
    ("member-down", Critical),
    ("member-cut-off", Critical),
    ("open-files-nearly-used", Critical),
    ("volatile-file-system", Critical),
    ("unsafe-mount-option", Critical),
    ("config-invalid", Warning),
    ("certificate-unreadable", Warning),
    ("cannot-check", Warning),
    ("data-dir-unusable", Warning),
    ("member-never-started", Warning),
    ("quorum-at-risk", Warning),
    ("cluster-problem", Warning),
    ("disk-space-low", Warning),
    ("quota-nearly-full", Warning),
    ("tenant-full", Warning),
    ("tenant-nearly-full", Warning),
    ("open-access", Warning),
    ("no-tls", Warning),
    ("tenants-not-isolated", Warning),
    ("certificate-expiring", Warning),
    ("duty-overdue", Warning),
    ("backup-old", Warning),
    ("backup-failing", Warning),
    ("backup-behind", Warning),
    ("tenant-backup-failing", Warning),
    ("tenant-backup-old", Warning),
    ("tenants-moving", Warning),
    ("peer-link-down", Warning),
    ("slow-disk", Warning),
    ("slow-network", Warning),
    ("slow-member", Warning),
    ("member-lagging", Warning),
    ("leader-changes", Warning),
    ("clock-skew", Warning),
    ("tenant-limited", Warning),
    ("watch-storm", Warning),
    ("slow-watchers", Warning),
    ("hot-key", Warning),
    ("history-not-compacted", Warning),
    ("memory-low", Warning),
    ("open-files-low", Warning),
    ("network-file-system", Warning),
    ("damage-repaired", Warning),
    ("large-key", Notice),
    ("many-watches", Notice),
    ("fragmented", Notice),
    ("versions-differ", Notice),
    ("even-voters", Notice),
    ("learner", Notice),
    ("standby", Notice),
    ("leaders-differ", Notice),
    ("cluster-note", Notice),
];

/// Something that is wrong, and what to do about it.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    pub id: &'static str,
    pub severity: Severity,
    pub what: String,
    pub advice: String,
    /// Lines for a shell, in the order of the advice.
    pub commands: Vec<String>,
    /// The page of the manual that says what to do. Only the text output shows it.
    #[serde(skip)]
    pub runbook: Option<String>,
}

impl Finding {
    /// A finding of one of the [`KINDS`]. If the advice ends with a page, that page becomes the runbook.
    pub fn new(id: &'static str, what: impl Into<String>, advice: impl Into<String>) -> Finding {
        let advice: String = advice.into();
        let (text, page) = runbooks::split(&advice);
        Finding {
            id,
            severity: KINDS[rank(id)].1,
            what: what.into(),
            advice: text.to_owned(),
            commands: Vec::new(),
            runbook: page.map(str::to_owned),
        }
    }

    /// The same finding with these commands.
    pub fn run(mut self, commands: impl IntoIterator<Item = String>) -> Finding {
        self.commands.extend(commands);
        self
    }
}

/// The position of a kind in [`KINDS`].
pub fn rank(id: &str) -> usize {
    KINDS.iter().position(|(known, _)| *known == id).expect("every finding has a kind of the table")
}

/// Something that could not be checked.
#[derive(Clone, Debug, Serialize)]
pub struct Gap {
    pub check: String,
    pub why: String,
}

/// A member in the report.
#[derive(Clone, Debug, Serialize)]
pub struct MemberLine {
    pub name: String,
    pub id: String,
    pub role: &'static str,
    /// The program and its version, if the member responds.
    pub program: Option<String>,
    pub endpoint: Option<String>,
}

/// The result of all checks.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Found {
    /// What was examined, in a sentence each.
    pub examined: Vec<String>,
    pub members: Vec<MemberLine>,
    /// The most urgent ones are first.
    pub findings: Vec<Finding>,
    pub not_checked: Vec<Gap>,
    /// Number of findings that `--ignore` has removed.
    pub ignored: usize,
}

impl Found {
    /// Adds a finding.
    pub fn add(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    /// Removes the kinds of findings that are not wanted, sorts the others, and gives each its runbook.
    pub fn conclude(&mut self, product: Product, ignored: &[String]) {
        let all = self.findings.len();
        self.findings.retain(|finding| !ignored.iter().any(|id| id == finding.id));
        self.ignored = all - self.findings.len();
        self.findings.sort_by_key(|finding| rank(finding.id));
        for finding in self.findings.iter_mut().filter(|finding| finding.runbook.is_none()) {
            finding.runbook = product.runbook(finding.id).map(str::to_owned);
        }
    }

    /// Notes that something could not be checked.
    pub fn gap(&mut self, check: impl Into<String>, why: impl Into<String>) {
        self.not_checked.push(Gap { check: check.into(), why: why.into() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_are_sorted_and_in_the_manual() {
        assert!(KINDS.is_sorted_by_key(|(_, severity)| *severity));
        let manual = include_str!("../../../../docs/etcd/doctor.md");
        for (position, (id, _)) in KINDS.iter().enumerate() {
            assert_eq!(rank(id), position, "{id} is there twice");
            assert!(manual.contains(&format!("`{id}`")), "docs/etcd/doctor.md does not explain {id}");
        }
    }

    #[test]
    fn every_kind_has_a_runbook() {
        let only_sharded = ["writes-fail", "cluster-problem", "cluster-note"];
        for (id, _) in KINDS {
            let product = if only_sharded.contains(id) { Product::Sharded } else { Product::Etcd };
            assert!(product.runbook(id).is_some(), "{id} has no runbook");
        }
        for (id, _) in Product::Etcd.runbooks().iter().chain(Product::Sharded.runbooks()) {
            assert!(KINDS.iter().any(|(known, _)| known == id), "{id} is not a kind of finding");
        }
    }

    #[test]
    fn the_checks_of_both_products_have_a_sharded_runbook() {
        let sources = concat!(include_str!("disks.rs"), include_str!("certificates.rs"));
        for (id, _) in KINDS.iter().filter(|(id, _)| sources.contains(&format!("\"{id}\""))) {
            assert!(Product::Sharded.runbook(id).is_some(), "{id} has no runbook");
        }
    }
}
