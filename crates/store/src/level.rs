//! The store's part in its cluster's [feature level](kontiki_engine::level).

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use kontiki_engine::level::{LevelOptions, LevelPolicy, LevelRecord, LevelTooLow, Levels};
use kontiki_raft::NodeId;
use kontiki_world::Disk;

use crate::data_dir::Identity;

/// The flag with which an operator holds the level.
pub const HOLD_FLAG: &str = "--hold-feature-level";

/// A feature whose log entries some releases cannot apply.
///
/// Some releases without levels have these features too, but they do not say so. A cluster that already uses a feature
/// therefore keeps it at level 0, and only the first use needs level 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// The entry that creates the directory of tenants.
    Tenants,
    /// The entry that raises a tenant's fence, and restrictions of a tenant's certificates.
    Fences,
    /// The entries of a standby.
    Standby,
    /// The request with which a member sets its leader priority.
    Priorities,
}

impl Feature {
    /// The level that the feature needs.
    #[must_use]
    pub fn level(self) -> u32 {
        match self {
            Feature::Tenants | Feature::Fences | Feature::Standby | Feature::Priorities => 1,
        }
    }

    pub(crate) fn refusal(self, error: &LevelTooLow, name: &dyn Fn(NodeId) -> String) -> String {
        let action = match self {
            Feature::Tenants => "create the first tenant",
            Feature::Fences => "delete or replace a tenant, or restrict access to it",
            Feature::Standby => "set up a standby",
            Feature::Priorities => "apply --leader-priority",
        };
        error.explain(action, name, HOLD_FLAG)
    }
}

/// Opens the level of a member, which keeps its record in the identity file at `path`.
pub(crate) fn open(identity: &Identity, disk: Arc<dyn Disk>, path: PathBuf, policy: LevelPolicy, boot: u64) -> Levels {
    // Nothing else changes the identity once the engine runs.
    let saved = identity.clone();
    let save = move |level: &LevelRecord| {
        Identity { level: level.clone(), ..saved.clone() }.write(&*disk, &path).map_err(io::Error::other)
    };
    Levels::new(NodeId(identity.member_id), LevelOptions::new(policy, identity.level.clone(), Box::new(save), boot))
}
