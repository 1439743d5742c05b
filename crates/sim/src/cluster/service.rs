//! Records when a group was able to work: its leader and a quorum were running, their disks and the links between them
//! had no faults, and no transfer of leadership was in progress. If something takes too long at such times, the members
//! themselves are the cause.
//!
//! Also records when the leader had committed entries that it had not applied yet. While too much data waits for a slow
//! disk, it applies none and ends no leases.

use std::ops::Range;
use std::time::Duration;

use kontiki_raft::{GroupId, NodeId};

use super::Cluster;
use crate::quorum::is_quorum;
use crate::subject::Subject;

/// Time between two checks.
const LOOKS_EVERY: Duration = Duration::from_millis(10);

impl<S: Subject> Cluster<S> {
    /// Checks whether groups are able to work, if a check is due.
    pub(super) fn check_service(&mut self) {
        let (before, now) = (self.service.looked, self.now);
        if now < before + LOOKS_EVERY || !self.subject.needs_periods() {
            return;
        }
        for group in self.subject.groups() {
            let (serves, behind) = (self.can_serve(group), self.is_leader_behind(group));
            self.service.out_of_service.note(group, !serves, before, now);
            self.service.leader_behind.note(group, behind, before, now);
        }
        self.service.looked = now;
    }

    /// The times at which a group was not able to work so far, in order.
    #[must_use]
    pub fn out_of_service(&self, group: GroupId) -> Vec<Range<Duration>> {
        self.service.out_of_service.of(group)
    }

    /// The times at which the leader of a group had not applied every committed entry so far, in order.
    #[must_use]
    pub fn leader_behind(&self, group: GroupId) -> Vec<Range<Duration>> {
        self.service.leader_behind.of(group)
    }

    fn is_leader_behind(&self, group: GroupId) -> bool {
        let node = self.leader(group).and_then(|leader| self.engine(leader)?.node(group));
        node.is_some_and(|node| node.applied() < node.commit_index())
    }

    fn can_serve(&self, group: GroupId) -> bool {
        let Some(leader) = self.leader(group).filter(|leader| self.is_fit(group, *leader)) else { return false };
        let Some(node) = self.engine(leader).and_then(|engine| engine.node(group)) else { return false };
        let follows: Vec<NodeId> = node
            .peers()
            .filter(|peer| peer.caught_up && self.is_fit(group, peer.id))
            .map(|peer| peer.id)
            .filter(|id| self.network.is_sound(self.now, leader, *id) && self.network.is_sound(self.now, *id, leader))
            .chain([leader])
            .collect();
        !node.hands_over() && is_quorum(node.configuration(), |voter| follows.contains(&voter))
    }

    /// True if a member runs, is not paused, has a core for this group, and its disk has no fault.
    fn is_fit(&self, group: GroupId, id: NodeId) -> bool {
        let Some(member) = self.place_of(id).map(|place| &self.members[place]) else { return false };
        let health = &member.health;
        let sound = !health.hangs && !health.syncs_fail && health.slower == 1 && health.full.is_none();
        sound && member.process.as_ref().is_some_and(|process| !process.paused && process.engine.node(group).is_some())
    }
}
