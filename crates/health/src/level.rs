//! The feature level of a cluster and the releases of its members, as both stores report them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// What one member knows about its cluster's feature level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LevelReport {
    /// The level whose features the cluster may use.
    pub level: u32,
    /// The highest level that the reporting member supports.
    pub supported_level: u32,
    /// The level that a binary must support. It exceeds `level` while the level is rising.
    pub required_level: u32,
    /// True if the members can return to a release that lacks the newest level.
    pub rollback_possible: bool,
    /// The releases that the level admits, such as `0.1.4 or later`.
    pub runs_on: String,
    /// What the operator must do for the level to rise.
    pub steps_to_raise: Vec<String>,
    /// All members.
    pub members: Vec<MemberRelease>,
}

/// The release of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MemberRelease {
    /// Its ID, as the store's commands print it.
    pub id: String,
    /// Its name.
    pub name: String,
    /// `None` if the member has not announced its release.
    pub release: Option<String>,
    /// The highest level that it supports: 0 for a release without levels, and `None` if it has not been reached.
    pub supported_level: Option<u32>,
    /// True if the member keeps the level from rising.
    pub holds_level: bool,
}

impl MemberRelease {
    /// The release for people.
    #[must_use]
    pub fn describe(&self) -> &str {
        match (&self.release, self.supported_level) {
            (Some(release), _) => release,
            (None, Some(_)) => "0.1.3 or earlier",
            (None, None) => "unknown",
        }
    }
}

impl LevelReport {
    /// Chooses the most cautious of several members' reports, and among those the most complete one.
    pub fn choose<'r>(reports: impl Iterator<Item = &'r LevelReport>) -> Option<LevelReport> {
        let known = |report: &LevelReport| report.members.iter().filter(|it| it.supported_level.is_some()).count();
        reports.max_by_key(|report| (report.level, report.required_level, known(report))).cloned()
    }

    /// The member with this ID.
    #[must_use]
    pub fn member(&self, id: &str) -> Option<&MemberRelease> {
        self.members.iter().find(|member| member.id == id)
    }

    /// True if some member holds the level.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.members.iter().any(|member| member.holds_level)
    }

    /// The summary and the members' releases, in sentences.
    #[must_use]
    pub fn describe(&self) -> String {
        let mut releases: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for member in &self.members {
            releases.entry(member.describe()).or_default().push(&member.name);
        }
        let releases: Vec<String> = match releases.len() {
            1 => releases.keys().map(|release| (*release).to_owned()).collect(),
            _ => releases.iter().map(|(release, names)| format!("{release} on {}", names.join(", "))).collect(),
        };
        format!("Release: {}. {}", releases.join("; "), self.summary())
    }

    /// The level and its consequences, in whole sentences.
    #[must_use]
    pub fn summary(&self) -> String {
        let held = if self.is_held() { " (held)" } else { "" };
        let mut text = format!("Feature level {}{held}. ", self.level);
        text += &match self.rollback_possible {
            true => "A rollback to the previous release is possible.".to_owned(),
            false => {
                format!("The cluster needs Kontiki {}, so no rollback to an earlier release is possible.", self.runs_on)
            }
        };
        if !self.steps_to_raise.is_empty() {
            text += &format!(" To reach level {}, {}.", self.supported_level, self.steps_to_raise.join("; "));
        }
        text
    }
}
