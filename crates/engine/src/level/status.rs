//! The feature level as operators see it.

use std::fmt;

use kontiki_raft::NodeId;
use kontiki_transport::releases_supporting;

use super::order::Level;

/// The feature level of a cluster, as one member knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LevelStatus {
    /// The level whose features may be used.
    pub committed: Level,
    /// All members, including this one, in the order of their IDs.
    pub members: Vec<MemberLevel>,
}

/// What is known about a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberLevel {
    /// The member.
    pub id: NodeId,
    /// False if the member has been disconnected since it last answered.
    pub is_reachable: bool,
    /// What it supports.
    pub support: Support,
}

/// The levels that a member supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Support {
    /// The member has not been reached.
    Unknown,
    /// The member is connected but does not answer, so it runs a release without levels.
    Silent,
    /// The member's latest answer.
    Announced {
        /// Its release of Kontiki.
        release: String,
        /// The highest level that it supports.
        supported: Level,
        /// The level below which it cannot be rolled back.
        promised: u32,
        /// Whether it holds the level.
        is_held: bool,
    },
}

impl MemberLevel {
    /// The member's release, if it has announced one.
    #[must_use]
    pub fn release(&self) -> Option<&str> {
        match &self.support {
            Support::Announced { release, .. } => Some(release),
            Support::Unknown | Support::Silent => None,
        }
    }

    /// The highest level that the member supports, if that is known.
    #[must_use]
    pub fn supported(&self) -> Option<u32> {
        match &self.support {
            Support::Announced { supported, .. } => Some(supported.number),
            Support::Silent => Some(0),
            Support::Unknown => None,
        }
    }

    /// Whether the member holds the level.
    #[must_use]
    pub fn is_held(&self) -> bool {
        matches!(self.support, Support::Announced { is_held: true, .. })
    }
}

impl LevelStatus {
    /// The level that a binary must support to run on every member.
    #[must_use]
    pub fn required(&self) -> u32 {
        let promised = self.members.iter().filter_map(|member| match member.support {
            Support::Announced { promised, .. } => Some(promised),
            Support::Unknown | Support::Silent => None,
        });
        promised.fold(self.committed.number, u32::max)
    }

    /// Whether every member can be rolled back to a release that lacks the highest level that any of them supports.
    #[must_use]
    pub fn allows_rollback(&self) -> bool {
        self.members.iter().filter_map(MemberLevel::supported).any(|supported| supported > self.required())
    }

    /// Whether some member holds the level.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.members.iter().any(MemberLevel::is_held)
    }

    /// Says what the operator must do for the cluster to reach a level. `name` names a member, and `hold` the setting that
    /// holds the level. Empty if the level has been reached, or will be without help.
    pub fn steps_to(&self, level: u32, name: &dyn Fn(NodeId) -> String, hold: &str) -> Vec<String> {
        if self.committed.number >= level {
            return Vec::new();
        }
        let names = |is_meant: &dyn Fn(&MemberLevel) -> bool| {
            let names: Vec<String> = self.members.iter().filter(|it| is_meant(it)).map(|it| name(it.id)).collect();
            Some(names.join(", ")).filter(|names| !names.is_empty())
        };
        let is_outdated = |member: &MemberLevel| member.supported().is_some_and(|supported| supported < level);
        let outdated = names(&is_outdated);
        let unknown = names(&|member| member.is_reachable && member.support == Support::Unknown);
        let holding = names(&MemberLevel::is_held);
        let unreachable = names(&|member| !member.is_reachable && !is_outdated(member));
        let steps = [
            outdated.map(|names| format!("upgrade {names} to {}", releases_supporting(level))),
            unknown.map(|names| format!("check the release of {names} (no answer yet)")),
            holding.map(|names| format!("restart {names} without {hold}")),
            unreachable.map(|names| format!("start or remove {names} (not responding)")),
        ];
        steps.into_iter().flatten().collect()
    }
}

/// A feature needs a level that the cluster has not committed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LevelTooLow {
    /// The level of the feature.
    pub needed: u32,
    /// The cluster's level.
    pub status: LevelStatus,
}

impl LevelTooLow {
    /// True if the level cannot rise until a member is upgraded or releases its hold.
    #[must_use]
    pub fn needs_operator(&self) -> bool {
        let is_outdated = |member: &MemberLevel| member.supported().is_some_and(|level| level < self.needed);
        self.status.members.iter().any(|member| member.is_reachable && (member.is_held() || is_outdated(member)))
    }

    /// The message for a refused `action`, such as `delete a keyspace`. [`LevelStatus::steps_to`] explains the other arguments.
    pub fn explain(&self, action: &str, name: &dyn Fn(NodeId) -> String, hold: &str) -> String {
        let steps = self.status.steps_to(self.needed, name, hold);
        let advice = if steps.is_empty() {
            "the feature level is about to be raised; try again".to_owned()
        } else {
            steps.join("; ")
        };
        format!(
            "cannot {action}, because that needs feature level {} and the cluster is at level {}: {advice}",
            self.needed, self.status.committed.number
        )
    }
}

impl fmt::Display for LevelTooLow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.explain("use a feature", &|id| format!("member {}", id.0), "the hold"))
    }
}

impl std::error::Error for LevelTooLow {}
