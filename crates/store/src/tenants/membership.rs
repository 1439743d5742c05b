//! Gives the group of every tenant the members of the cluster. The operator changes only the default tenant's, and each leader then
//! changes its own groups, one step at a time.
//!
//! The cluster refuses the connections of a member as soon as it is removed. So before that, every group must have a quorum
//! without it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kontiki_kv::{Command, PutRequest, Reply};
use kontiki_raft::{Configuration, GroupId, MemberChange, NodeId};
use kontiki_world::before;

use super::error::TenantError;
use super::host::Host;
use super::slot::Slot;
use crate::catalog::{Key, Record};
use crate::data_dir::Identity;
use crate::mailbox::Request;

/// The time between two looks at the groups, and the same while some of them change.
const LOOK_EVERY: Duration = Duration::from_secs(1);
const LOOK_SOON: Duration = Duration::from_millis(50);
/// Most groups of one leader that are being changed at a time. Each may need a snapshot.
const CHANGING_MAX: usize = 64;
/// If the operator does not remove a member in this many seconds, it gets its votes back.
const LEAVING_SECONDS: i64 = 600;

/// Re-replication is overdue if no group completes its membership change in this time.
const STALLED_AFTER: Duration = Duration::from_secs(600);

/// The members of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// The configuration of the default tenant.
    pub configuration: Arc<Configuration>,
    /// Former members. Their IDs are never used again.
    pub removed: BTreeSet<u64>,
}

impl Roster {
    /// Makes all other voters of the cluster voters of a group that is being restored, in one step. If they were promoted as they
    /// catch up, a slow member would leave the tenant with two voters, and the loss of either would end its quorum for ever.
    fn restored_voters(&self, group: &Configuration, leaving: &BTreeSet<u64>) -> Vec<MemberChange> {
        if group.members().len() > 1 {
            return Vec::new();
        }
        let is_missing = |id: &&NodeId| !group.is_member(**id) && !leaving.contains(&id.0);
        self.configuration.voters.iter().filter(is_missing).copied().map(MemberChange::AddVoter).collect()
    }

    /// Whether a group that is being restored may have proposed `member` as a voter without having applied that yet. It
    /// depends on its new voters from the proposal on. A restore whose client has gone stays unfinished for a day, so
    /// this must be false once the voters are added.
    fn may_be_adding(&self, applied: &Configuration, member: NodeId) -> bool {
        let is_alone = applied.members().len() <= 1;
        applied.is_joint() || is_alone && self.configuration.is_voter(member) && !applied.is_voter(member)
    }

    /// The next change of a group's members, if one is needed. A stale roster does no harm: it only repeats a change later.
    fn next_change(&self, group: &Configuration, leaving: &BTreeSet<u64>) -> Option<MemberChange> {
        let cluster = &self.configuration;
        if let Some(id) = group.members().into_iter().find(|id| self.removed.contains(&id.0)) {
            return Some(MemberChange::Remove(id));
        }
        let should_vote = |id: NodeId| cluster.voters.contains(&id) && !leaving.contains(&id.0);
        // Its disk is known once it has started.
        let is_missing = |id: &NodeId| !group.is_member(*id) && cluster.attributes(*id).incarnation.is_some();
        if let Some(id) = cluster.members().into_iter().find(is_missing) {
            return Some(MemberChange::AddLearner { id, promote: should_vote(id) });
        }
        let change_of_votes = match group.learners.iter().find(|id| should_vote(**id)) {
            Some(id) => (!group.attributes(*id).promote).then_some(MemberChange::Promote(*id)),
            // Only after all that stay have their votes, so that the data never has fewer copies than it must.
            None => group.voters.iter().find(|id| leaving.contains(&id.0)).map(|id| MemberChange::Demote(*id)),
        };
        change_of_votes.or_else(|| {
            let priority = |id: NodeId| cluster.attributes(id).priority;
            let differs = |id: &NodeId| cluster.is_member(*id) && group.attributes(*id).priority != priority(*id);
            group.members().into_iter().find(differs).map(|id| MemberChange::SetPriority(id, priority(id)))
        })
    }
}

/// True if `--force-new-cluster` has been given since this configuration was made: nothing else changes the incarnation of a member
/// that keeps its data. It must be the last one in the group's log. One that is only applied may be long outdated.
/// `former` has the members that were [left behind](super::former_members).
pub(super) fn is_from_before_force(configuration: &Configuration, own: &Identity, former: &BTreeSet<u64>) -> bool {
    match configuration.attributes(NodeId(own.member_id)).incarnation {
        Some(known) => known != own.incarnation,
        None => !former.is_empty() && configuration.members().iter().any(|id| former.contains(&id.0)),
    }
}

impl Host {
    /// Runs for as long as the host does.
    pub(super) async fn follow_members(self: Arc<Host>) {
        let (mut roster, mut last) = (self.roster.clone(), None);
        loop {
            // Others read the roster under the lock of the catalog.
            let members = roster.borrow_and_update().clone();
            let now = (members, self.catalog().leaving.clone());
            if last.as_ref() != Some(&now) {
                let all: Vec<u64> = self.slots().keys().copied().collect();
                self.site.unsettled.lock().extend(all);
            }
            let (members, leaving) = last.insert(now);
            let pause = if self.change_members(members, leaving) { LOOK_SOON } else { LOOK_EVERY };
            if let Some(Err(_)) = before(&*self.site.environment.clock, self.site.now() + pause, roster.changed()).await
            {
                self.site.sleep(pause).await;
            }
        }
    }

    /// Begins the next step in the groups that this member leads. True if any of them is changing.
    fn change_members(&self, roster: &Roster, leaving: &BTreeSet<u64>) -> bool {
        let (own, unsettled) = (NodeId(self.site.identity.member_id), std::mem::take(&mut *self.site.unsettled.lock()));
        let (mut changing, mut has_asked, mut left) = (0, false, Vec::new());
        let mut has_settled = false;
        for slot in unsettled.into_iter().filter_map(|id| self.slot(id)) {
            let mut shared = slot.shared();
            let (group, leader, promoted) =
                (Arc::clone(&shared.replica.configuration), shared.replica.leader, shared.promoted.take());
            drop(shared);
            if leader != Some(own.0) {
                continue;
            }
            let priority = |id: NodeId| roster.configuration.attributes(id).priority;
            let promoted = promoted.filter(|to| priority(*to) >= priority(own));
            // IDs are random, so a new voter gets its share of the leaderships.
            if let Some(to) = promoted.filter(|_| slot.id.is_multiple_of(group.voters.len() as u64)) {
                self.orders.hand_over(GroupId(slot.id), to);
                has_asked = true;
            }
            let voters = if self.is_restoring(slot.id) { roster.restored_voters(&group, leaving) } else { Vec::new() };
            if !voters.is_empty() {
                slot.post(Request::ChangeMembership { id: 0, changes: voters });
                left.push(slot.id);
                has_asked = true;
                continue;
            }
            let is_copying =
                group.learners.iter().any(|id| group.attributes(*id).promote && !roster.removed.contains(&id.0));
            let change = roster.next_change(&group, leaving);
            has_settled |= !is_copying && change.is_none();
            left.extend((is_copying || change.is_some()).then_some(slot.id));
            match change {
                Some(change) if changing < CHANGING_MAX || matches!(change, MemberChange::Remove(_)) => {
                    slot.post(Request::ChangeMembership { id: 0, changes: vec![change] });
                    changing += 1;
                    has_asked = true;
                }
                Some(_) | None => changing += usize::from(is_copying),
            }
        }
        self.note_moving(left.len(), has_settled);
        self.site.unsettled.lock().extend(left);
        if has_asked {
            self.wake_engine();
        }
        has_asked || changing > 0
    }

    fn note_moving(&self, groups: usize, has_settled: bool) {
        let now = self.site.now();
        if has_settled || groups == 0 {
            self.moving.progressed(now, None);
        }
        if groups > 0 {
            self.moving.expect_by(now + STALLED_AFTER);
            self.moving.failed(format_args!("a membership change is stuck in {groups} of the tenants' Raft groups"));
        }
    }

    /// The voters of the cluster, as the first members of a group.
    pub(super) fn founders(&self) -> Vec<(u64, Option<u64>)> {
        let cluster = Arc::clone(&self.roster.borrow().configuration);
        let catalog = self.catalog();
        let stay = cluster.voters.iter().filter(|id| !catalog.leaving.contains(&id.0));
        stay.map(|id| (id.0, cluster.attributes(*id).incarnation.map(|disk| disk.0))).collect()
    }

    /// Whether one of the disks on which the tenant began is still a member. That is never true after a forced recovery, which
    /// gives the only remaining member a new incarnation.
    pub(super) fn has_founder_of(&self, record: &Record) -> bool {
        let cluster = Arc::clone(&self.roster.borrow().configuration);
        let disk_of = |member: u64| cluster.attributes(NodeId(member)).incarnation.map(|disk| disk.0);
        let own = &self.site.identity;
        // A roster without this member's disk may be from before such a recovery.
        disk_of(own.member_id) == Some(own.incarnation.0)
            && record.founders.iter().any(|(member, disk)| disk.is_some() && disk_of(*member) == *disk)
    }

    /// Returns when every group has a quorum without this member, as far as the replicas here show. Groups that have none take
    /// its vote first. `is_connected` says which members count for a quorum.
    ///
    /// # Errors
    /// If that takes longer than a client would wait. It goes on nevertheless.
    pub async fn prepare_removal(&self, member: u64, is_connected: impl Fn(u64) -> bool) -> Result<(), TenantError> {
        let roster = self.roster.borrow().clone();
        let stays = |id: &&NodeId| id.0 != member && !roster.removed.contains(&id.0) && is_connected(id.0);
        let needs_it = |slot: &&Arc<Slot>| {
            let applied = Arc::clone(&slot.shared().replica.configuration);
            let is_adding = self.is_restoring(slot.id) && roster.may_be_adding(&applied, NodeId(member));
            is_adding || 2 * applied.voters.iter().filter(stays).count() <= applied.voters.len()
        };
        let dependent = || {
            // The catalog must not be locked under the lock of the slots.
            let slots: Vec<Arc<Slot>> = self.slots().values().cloned().collect();
            Vec::from_iter(slots.iter().filter(needs_it).map(|slot| slot.id))
        };
        let deadline = self.site.now() + self.site.template.request_timeout / 2;
        self.catch_up().await?;
        if !dependent().is_empty() && is_connected(member) {
            let directory = self.directory().await?.store;
            let Reply::LeaseGrant { id: lease, .. } = directory.lease_grant(0, LEAVING_SECONDS).await?.reply else {
                unreachable!("a grant is answered with its lease");
            };
            directory
                .propose(Command::Put(PutRequest { key: Key::Leaving(member).bytes(), lease, ..PutRequest::default() }))
                .await?;
        }
        loop {
            let dependent = dependent();
            match dependent.len() {
                0 => return Ok(()),
                _ if self.site.now() < deadline => self.site.sleep(LOOK_SOON).await,
                _ if dependent.iter().all(|id| self.is_stalled_restore(*id)) => {
                    return self.abandon_restores(&dependent).await;
                }
                count => {
                    return Err(TenantError::Invalid(format!(
                        "{count} of the tenants would lose quorum without member {member:x} or are not yet replicated \
                         to the member that received this request. Their data is still being moved: wait until \
                         `kontiki tenant list` shows no tenant as moving, then try again"
                    )));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_raft::{Attributes, Incarnation};

    use super::*;

    #[test]
    fn a_group_that_has_not_recorded_the_member_recognizes_a_force_by_the_former_members() {
        let (name, token, members, logged_urls) = Default::default();
        let incarnation = Incarnation(11);
        let own = Identity {
            cluster_id: 1,
            member_id: 1,
            incarnation,
            name,
            token,
            joined: false,
            members,
            level: Default::default(),
            logged_urls,
        };
        let of = |ids: &[u64]| Configuration::of(ids.iter().copied().map(NodeId));
        let former = BTreeSet::from([2, 3]);
        assert!(is_from_before_force(&of(&[1, 2, 3]), &own, &former));
        assert!(!is_from_before_force(&of(&[1, 4, 5]), &own, &former), "these members were added afterwards");
        let mut recorded = of(&[1, 2]);
        recorded.set_attributes(NodeId(1), Attributes { incarnation: Some(incarnation), ..Attributes::default() });
        assert!(!is_from_before_force(&recorded, &own, &former), "the group has already been forced");
    }

    #[test]
    fn a_restore_holds_up_a_removal_only_until_it_has_its_voters() {
        let of = |ids: &[u64]| Configuration::of(ids.iter().copied().map(NodeId));
        let roster = Roster { configuration: Arc::new(of(&[1, 2, 3])), removed: BTreeSet::new() };
        assert!(roster.may_be_adding(&of(&[1]), NodeId(3)));
        assert!(!roster.may_be_adding(&of(&[1]), NodeId(4)), "a learner of the cluster is not made a voter");
        assert!(!roster.may_be_adding(&of(&[1, 2]), NodeId(3)), "it was demoted or left out, because it is leaving");
    }
}
