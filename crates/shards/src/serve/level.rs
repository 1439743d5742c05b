//! The cluster's [feature level](kontiki_engine::level), for status pages and for the features that depend on it.

use kontiki_engine::level::{SUPPORTED_LEVEL, releases_supporting};
use kontiki_health::level::{LevelReport, MemberRelease};
use kontiki_raft::NodeId;

use crate::api::Error;
use crate::serve::core::Core;

/// The flag with which an operator holds the level.
const HOLD_FLAG: &str = "--hold-feature-level";

/// A feature that a store of some release would stop at or ignore.
#[derive(Clone, Copy, Debug)]
pub enum Feature {
    KeyspaceDeletion,
    KeyspaceGc,
}

fn store_name(id: NodeId) -> String {
    format!("store {}", id.0)
}

impl Core {
    /// Waits briefly for the level that a feature needs.
    pub async fn require(&self, feature: Feature) -> Result<(), Error> {
        let (level, action) = match feature {
            Feature::KeyspaceDeletion => (1, "delete a keyspace"),
            Feature::KeyspaceGc => (1, "change a keyspace's garbage collection"),
        };
        let reached = self.levels.require(level, &*self.clock, 2 * self.settings.election_timeout()).await;
        reached.map_err(|error| {
            let refusal = error.explain(action, &store_name, HOLD_FLAG);
            if error.needs_operator() { Error::Invalid(refusal) } else { Error::Unavailable(refusal) }
        })
    }

    pub fn level_report(&self) -> LevelReport {
        let status = self.levels.status();
        let members = status.members.iter().map(|member| MemberRelease {
            id: member.id.0.to_string(),
            name: store_name(member.id),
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
            steps_to_raise: status.steps_to(SUPPORTED_LEVEL, &store_name, HOLD_FLAG),
            members: members.collect(),
        }
    }
}
