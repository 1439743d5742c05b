//! The operator: changes the membership step by step, transfers leadership, and replaces lost disks.
//!
//! The operator knows the state of the whole cluster, but does only what the documentation allows. It never removes so
//! many disks that acknowledged data is lost.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_engine::Event;
use kontiki_raft::{Attributes, Configuration, GroupId, Incarnation, Lease, MemberChange, NodeId};

use super::{Cluster, Scheduled};
use crate::observation::{End, Violation};
use crate::random::incarnation;
use crate::script::{MemberOrder, Target};
use crate::subject::Subject;

/// Minimum and maximum time between two checks, in milliseconds.
const LOOKS_AFTER_MS: (u64, u64) = (20, 500);
/// After this time the operator asks the same leader again.
const ASKS_AGAIN: Duration = Duration::from_secs(3);
/// After this time it gives up an order.
const ORDER_TIMEOUT: Duration = Duration::from_secs(90);
/// The priority of a member that should lead.
const PREFERRED: u8 = 2 * Attributes::PRIORITY;
/// The assumed difference between clocks if leaders answer reads by a lease. It is more than any drift in a script.
const LEASE_DRIFT_PERMILLE: u32 = 50;

/// The orders that the operator has to carry out.
#[derive(Debug, Default)]
pub(super) struct Operator {
    orders: Vec<Order>,
    asked: u64,
    looks: bool,
}

#[derive(Clone, Debug)]
struct Order {
    what: MemberOrder,
    id: NodeId,
    since: Duration,
    /// For each group, when the operator last asked for a change, and which leader.
    asked: BTreeMap<GroupId, (Duration, NodeId)>,
    /// For a replacement: true if the member has been removed and has a new disk.
    renewed: bool,
}

/// The next step of an order.
enum Step {
    Done,
    Wait,
    Ask(Vec<MemberChange>),
    Renew,
}

impl<S: Subject> Cluster<S> {
    pub(super) fn order(&mut self, what: MemberOrder) {
        let target = match what {
            MemberOrder::Add(target)
            | MemberOrder::AddLearner(target)
            | MemberOrder::Promote(target)
            | MemberOrder::Demote(target)
            | MemberOrder::Remove(target)
            | MemberOrder::Replace(target)
            | MemberOrder::Swap(target)
            | MemberOrder::Prefer(target) => target,
            MemberOrder::ReadLease(_) => Target::Member(1),
        };
        let Some(id) = self.resolve(target) else { return };
        self.counts.add("member-order", 1);
        let since = self.now;
        self.operator.orders.push(Order { what, id, since, asked: BTreeMap::new(), renewed: false });
    }

    /// Cancels all orders.
    pub(crate) fn stop_orders(&mut self) {
        self.operator.orders.clear();
    }

    /// Checks the progress of the first order.
    pub(super) fn operate(&mut self) -> Result<(), Violation> {
        self.operator.looks = false;
        let Some(mut order) = self.operator.orders.first().cloned() else { return Ok(()) };
        let done = self.now - order.since > ORDER_TIMEOUT || self.pursue(&mut order)?;
        if done {
            self.operator.orders.remove(0);
            if let Some(next) = self.operator.orders.first_mut() {
                next.since = self.now;
            }
        } else {
            self.operator.orders[0] = order;
        }
        if !self.operator.looks {
            self.operator.looks = true;
            let (least, most) = LOOKS_AFTER_MS;
            let wait = Duration::from_millis(least + self.random.below(most - least));
            self.schedule(self.now + wait, Scheduled::Operator);
        }
        Ok(())
    }

    /// Carries out the next step of an order. True if the order is complete.
    fn pursue(&mut self, order: &mut Order) -> Result<bool, Violation> {
        // The member gets its new disk when all groups are ready for that.
        let (mut done, mut ready, mut busy) = (true, false, false);
        for group in self.subject.groups() {
            let Some((leader, configuration)) = self.settled_configuration(group) else { return Ok(false) };
            match self.step_of(order, group, &configuration) {
                Step::Done => {}
                Step::Wait => done = false,
                Step::Renew => ready = true,
                Step::Ask(changes) => {
                    (done, busy) = (false, true);
                    let asked = order.asked.get(&group);
                    if asked.is_none_or(|(at, whom)| self.now - *at > ASKS_AGAIN || *whom != leader) {
                        order.asked.insert(group, (self.now, leader));
                        self.ask(leader, group, changes);
                    }
                }
            }
        }
        if ready && !busy {
            order.renewed = true;
            self.renew(order.id)?;
        }
        Ok(done && !ready)
    }

    fn step_of(&self, order: &Order, group: GroupId, configuration: &Configuration) -> Step {
        let id = order.id;
        let (member, voter) = (configuration.is_member(id), configuration.is_voter(id));
        let learner = |promote| MemberChange::AddLearner { id, promote };
        let ask = |change| Step::Ask(vec![change]);
        match order.what {
            MemberOrder::Add(_) if voter => Step::Done,
            MemberOrder::AddLearner(_) if member => Step::Done,
            MemberOrder::Add(_) if member => Step::Wait,
            MemberOrder::Add(_) if !self.can_vote(id, configuration) => Step::Done,
            MemberOrder::Add(_) | MemberOrder::AddLearner(_) if !order.renewed => Step::Renew,
            MemberOrder::Add(_) => ask(learner(true)),
            MemberOrder::AddLearner(_) => ask(learner(false)),
            MemberOrder::Promote(_) if member && !voter && self.can_vote(id, configuration) => {
                ask(MemberChange::Promote(id))
            }
            MemberOrder::Demote(_) if voter && self.can_do_without(id, configuration) => ask(MemberChange::Demote(id)),
            MemberOrder::Promote(_) | MemberOrder::Demote(_) => Step::Done,
            MemberOrder::Remove(_) | MemberOrder::Replace(_) if member && !order.renewed => {
                if self.can_do_without(id, configuration) { ask(MemberChange::Remove(id)) } else { Step::Done }
            }
            MemberOrder::Remove(_) => Step::Done,
            MemberOrder::Replace(_) if !order.renewed => Step::Renew,
            MemberOrder::Replace(_) if voter => Step::Done,
            MemberOrder::Replace(_) if member && configuration.attributes(id).promote => Step::Wait,
            MemberOrder::Replace(_) if member => Step::Done,
            // The member returns without a vote if it would leave too few undamaged voters.
            MemberOrder::Replace(_) => ask(learner(self.can_vote(id, configuration))),
            MemberOrder::Swap(_) if voter => self.swap(id, configuration).map_or(Step::Done, Step::Ask),
            MemberOrder::Swap(_) => Step::Done,
            MemberOrder::Prefer(_) if order.asked.contains_key(&group) || !member => Step::Done,
            MemberOrder::Prefer(_) => {
                let preferred = configuration.attributes(id).priority > Attributes::PRIORITY;
                ask(MemberChange::SetPriority(id, if preferred { Attributes::PRIORITY } else { PREFERRED }))
            }
            MemberOrder::ReadLease(ticks) => {
                let lease = Lease { ticks, drift_permille: LEASE_DRIFT_PERMILLE };
                if configuration.lease == Some(lease) { Step::Done } else { ask(MemberChange::SetLease(Some(lease))) }
            }
        }
    }

    /// Demotes a voter and promotes a learner in one step, or demotes a second voter. `None` if too few undamaged
    /// voters would remain.
    fn swap(&self, id: NodeId, configuration: &Configuration) -> Option<Vec<MemberChange>> {
        let others = || configuration.voters.iter().copied().filter(move |voter| *voter != id);
        let learner = configuration.learners.first().copied();
        let (change, left): (MemberChange, Vec<NodeId>) = match (learner, others().next()) {
            (Some(learner), _) => (MemberChange::Promote(learner), others().chain([learner]).collect()),
            (None, Some(second)) => (MemberChange::Demote(second), others().skip(1).collect()),
            (None, None) => return None,
        };
        let enough = left.len() >= 2 && self.are_sound(left, configuration);
        enough.then(|| vec![MemberChange::Demote(id), change])
    }

    /// True if enough undamaged voters remain without this one.
    fn can_do_without(&self, id: NodeId, configuration: &Configuration) -> bool {
        let left: Vec<NodeId> = configuration.voters.iter().copied().filter(|voter| *voter != id).collect();
        left.is_empty() || self.are_sound(left, configuration)
    }

    /// True if there are enough undamaged voters together with this one.
    fn can_vote(&self, id: NodeId, configuration: &Configuration) -> bool {
        let with = configuration.voters.iter().copied().chain([id]).collect();
        self.are_sound(with, configuration)
    }

    /// True if the disks of most of these voters are never damaged, even after all learners that are to become voters
    /// have been promoted.
    fn are_sound(&self, mut voters: Vec<NodeId>, configuration: &Configuration) -> bool {
        let is_sound = |voter: &NodeId| !self.plan.damageable.contains(&voter.0);
        let to_vote = |learner: &NodeId| configuration.attributes(*learner).promote && !voters.contains(learner);
        let coming: Vec<NodeId> = configuration.learners.iter().copied().filter(to_vote).collect();
        voters.extend(coming.into_iter().filter(|learner| !is_sound(learner)));
        let sound = voters.iter().filter(|voter| is_sound(voter)).count();
        2 * sound > voters.len()
    }

    /// True if enough undamaged voters remain to vote for the removal of this one.
    fn can_replace(&self, id: NodeId, configuration: &Configuration) -> bool {
        let voters = &configuration.voters;
        let sound = voters.iter().filter(|voter| **voter != id && !self.plan.damageable.contains(&voter.0)).count();
        2 * sound > voters.len()
    }

    /// The leader and the configuration of a group, if the configuration is committed and not joint.
    pub(super) fn settled_configuration(&self, group: GroupId) -> Option<(NodeId, Configuration)> {
        let leader = self.leader(group)?;
        let status = self.engine(leader)?.node(group)?.status();
        let settled = status.configuration_index <= status.commit_index && !status.configuration.is_joint();
        settled.then(|| (leader, (*status.configuration).clone()))
    }

    fn ask(&mut self, leader: NodeId, group: GroupId, changes: Vec<MemberChange>) {
        self.operator.asked += 1;
        let id = self.operator.asked;
        self.counts.add("member-change", 1);
        self.trace.say(self.now, Some(leader.0), "operator", &format!("{group} {changes:?}"));
        if let Some(process) = self.place_of(leader).and_then(|place| self.members[place].process.as_ref()) {
            process.inbox.post(Event::ChangeMembership { group, id, changes });
        }
    }

    /// Gives an empty disk to a member outside the group. It then waits until it is added.
    fn renew(&mut self, id: NodeId) -> Result<(), Violation> {
        let Some(place) = self.place_of(id) else { return Ok(()) };
        self.counts.add("new-disk", 1);
        self.end(place, End::Wiped)?;
        self.members[place].waits_to_join = true;
        self.start(place)
    }

    /// True if a member may lose its disk: the others can replace it, and know the identity of the lost disk.
    #[must_use]
    pub fn can_wipe(&self, id: NodeId) -> bool {
        let Some(place) = self.place_of(id) else { return false };
        let incarnation = self.incarnation(place);
        self.subject.groups().into_iter().all(|group| {
            self.settled_configuration(group).is_some_and(|(_, configuration)| {
                configuration.attributes(id).incarnation == Some(incarnation) && self.can_replace(id, &configuration)
            })
        })
    }

    /// Destroys the disk of a member, if that is allowed.
    pub(super) fn wipe(&mut self, place: usize) -> Result<(), Violation> {
        let id = self.members[place].id;
        if !self.subject.loses_disk(id).unwrap_or_else(|| self.can_wipe(id)) {
            return Ok(());
        }
        self.counts.add("wipe", 1);
        self.end(place, End::Wiped)
    }

    /// The identity of a member's current disk.
    pub(super) fn incarnation(&self, place: usize) -> Incarnation {
        let member = &self.members[place];
        incarnation(self.plan.seed, member.id, member.disks)
    }

    /// Asks the leaders of all groups to transfer their leadership.
    pub(super) fn transfer(&mut self, target: Target) {
        let Some(to) = self.resolve(target) else { return };
        for group in self.subject.groups() {
            let Some(place) = self.leader(group).and_then(|leader| self.place_of(leader)) else { continue };
            let to = Some(to).filter(|to| *to != self.members[place].id);
            self.counts.add("transfer", 1);
            if let Some(process) = &self.members[place].process {
                process.inbox.post(Event::Transfer(group, to));
            }
        }
    }
}
