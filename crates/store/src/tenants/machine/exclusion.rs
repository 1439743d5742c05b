//! When a replica reports that it is excluded from its group, and when it stops doing so.

use std::sync::Arc;

use kontiki_raft::{Configuration, Exclusion, NodeId};

use crate::tenants::slot::Replica;

const REMOVED: &str = "the local replica has been removed from the tenant's Raft group";
const OTHER_DIRECTORY: &str = "the tenant's Raft group has recorded a different data directory for this member";

impl Replica {
    pub(super) fn exclude(&mut self, exclusion: Exclusion) {
        let trouble = match exclusion {
            Exclusion::Removed { .. } => REMOVED,
            Exclusion::Stranger { .. } => OTHER_DIRECTORY,
        };
        self.trouble = Some(trouble.to_owned());
    }

    /// Records an applied configuration, and returns the previous one.
    pub(super) fn change_members(&mut self, own: NodeId, configuration: &Arc<Configuration>) -> Arc<Configuration> {
        let before = std::mem::replace(&mut self.configuration, Arc::clone(configuration));
        // A member that is being added can hear from a replica that does not know that yet.
        if configuration.is_member(own) && !before.is_member(own) {
            self.trouble.take_if(|trouble| trouble == REMOVED);
        }
        before
    }
}

#[cfg(test)]
mod tests {
    use kontiki_raft::{Incarnation, Index};

    use super::*;

    /// The trouble of member 3, if it is excluded between these two configurations.
    fn trouble_after(before: &[u64], exclusion: Exclusion, after: &[u64]) -> Option<String> {
        let members = |ids: &[u64]| Arc::new(Configuration::of(ids.iter().copied().map(NodeId)));
        let mut replica = Replica::default();
        replica.change_members(NodeId(3), &members(before));
        replica.exclude(exclusion);
        assert_eq!(replica.change_members(NodeId(3), &members(after)), members(before));
        replica.trouble
    }

    #[test]
    fn a_stale_removal_notice_ends_when_the_member_is_added() {
        assert_eq!(trouble_after(&[1, 2], Exclusion::Removed { at: Index(5) }, &[1, 2, 3]), None);
    }

    #[test]
    fn other_membership_changes_keep_an_exclusion() {
        let removed = Exclusion::Removed { at: Index(5) };
        assert_eq!(trouble_after(&[1, 2], removed, &[1, 2, 4]).unwrap(), REMOVED);
        assert_eq!(trouble_after(&[1, 2, 3], removed, &[1, 3]).unwrap(), REMOVED);
        let other_directory = Exclusion::Stranger { at: Index(5), member: Incarnation(7) };
        assert_eq!(trouble_after(&[1, 2], other_directory, &[1, 2, 3]).unwrap(), OTHER_DIRECTORY);
    }
}
