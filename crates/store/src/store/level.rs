//! The cluster's feature level, for status pages and for the features that depend on it.

use kontiki_engine::level::{LevelStatus, Levels, SUPPORTED_LEVEL, releases_supporting};
use kontiki_health::level::{LevelReport, MemberRelease};
use kontiki_raft::NodeId;

use super::Store;
use crate::level::{Feature, HOLD_FLAG};

impl Store {
    /// This member's view of the cluster's feature level. Tenants share it.
    #[doc(hidden)]
    #[must_use]
    pub fn levels(&self) -> &Levels {
        &self.0.levels
    }

    /// A member's name for a message, or its ID if it has never started.
    pub(crate) fn member_name(&self, id: NodeId) -> String {
        let member = self.members().into_iter().find(|member| member.id == id.0 && !member.name.is_empty());
        member.map_or_else(|| format!("{:x}", id.0), |member| member.name)
    }

    /// Waits briefly for the level that a feature needs. Call this on the default tenant, which knows the members.
    ///
    /// # Errors
    /// If the cluster has not reached that level. The text names the members that keep it from rising.
    #[doc(hidden)]
    pub async fn require(&self, feature: Feature) -> Result<(), String> {
        let parts = &*self.0;
        let reached = parts.levels.require(feature.level(), &*parts.environment.clock, 2 * parts.election_timeout);
        reached.await.map_err(|error| feature.refusal(&error, &|id| self.member_name(id)))
    }

    /// Whether the cluster has timelines. This waits briefly if the level is about to rise, as in a new cluster.
    #[doc(hidden)]
    pub async fn records_history(&self) -> bool {
        let parts = &*self.0;
        let clock = &*parts.environment.clock;
        parts.levels.require(crate::timelines::LEVEL, clock, 2 * parts.election_timeout).await.is_ok()
    }

    /// The feature level and the members' releases, for operators.
    #[doc(hidden)]
    #[must_use]
    pub fn level_report(&self) -> LevelReport {
        let status: LevelStatus = self.0.levels.status();
        let name = |id| self.member_name(id);
        let members = status.members.iter().map(|member| MemberRelease {
            id: format!("{:x}", member.id.0),
            name: name(member.id),
            release: member.release().map(str::to_owned),
            supported_level: member.supported(),
            holds_level: member.is_held(),
        });
        LevelReport {
            level: status.committed.number,
            supported_level: SUPPORTED_LEVEL,
            required_level: status.required(),
            rollback_possible: status.allows_rollback(),
            runs_on: releases_supporting(status.required()),
            steps_to_raise: status.steps_to(SUPPORTED_LEVEL, &name, HOLD_FLAG),
            members: members.collect(),
        }
    }
}
