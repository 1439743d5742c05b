//! The members of a group and their parts, and how one configuration follows another (dissertation §4).

use std::error::Error;
use std::fmt;
use std::sync::Arc;

use crate::planted::{bug, planted};
use crate::types::{Incarnation, Index, NodeId};

/// The members of a group, and the settings that they share. Configurations are entries of the log.
///
/// A configuration with an `outgoing` half is *joint*. All decisions then need a majority of `voters` and a majority of
/// `outgoing` (§4.3).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Configuration {
    /// The voters; in a joint configuration, the new ones. Sorted, without duplicates.
    pub voters: Vec<NodeId>,
    /// The old voters of a joint configuration, otherwise empty. Sorted, without duplicates.
    pub outgoing: Vec<NodeId>,
    /// Members that receive the log but do not vote (§4.2.1). Sorted, and none of them is in `voters`. A learner that
    /// is also in `outgoing` still votes until the joint configuration ends.
    pub learners: Vec<NodeId>,
    /// Details about single members, sorted by identity. Members with only default values are left out.
    pub attributes: Vec<(NodeId, Attributes)>,
    /// The terms of reads by lease (§6.4.1), if the group has agreed on them.
    pub lease: Option<Lease>,
}

/// Details about a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Attributes {
    /// The disk of the member, recorded when the member first answered. Messages from a replica with another disk do
    /// not count.
    pub incarnation: Option<Incarnation>,
    /// Among members that could lead, the one with the highest priority should. A member with priority 0 leads only
    /// after an explicit transfer.
    pub priority: u8,
    /// A learner that becomes a voter as soon as it has caught up.
    pub promote: bool,
}

impl Attributes {
    /// The default priority.
    pub const PRIORITY: u8 = 100;
}

impl Default for Attributes {
    fn default() -> Attributes {
        Attributes { incarnation: None, priority: Attributes::PRIORITY, promote: false }
    }
}

/// The terms of a lease, with which a leader can serve reads without asking its followers (§6.4.1).
///
/// A replica that hears from a leader votes for nobody else for `ticks` ticks of its own clock. If a quorum has
/// answered a leader, it may serve reads for that time, counted from when it asked, minus the possible difference
/// between clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Lease {
    /// The length of the promise in ticks, at least 3.
    pub ticks: u32,
    /// How much slower the slowest clock of the group may be than the fastest one, in thousandths. Must be below 1,000.
    pub drift_permille: u32,
}

impl Lease {
    /// For how many ticks a leader may serve reads after the tick in which it asked. This is less than the length of
    /// the promise by the possible difference between clocks and by two more ticks: the first tick of a follower may
    /// come at once, and the leader does not know how long ago its own last tick was.
    #[must_use]
    pub fn usable_ticks(&self) -> u64 {
        let certain = u64::from(self.ticks.saturating_sub(1)) * u64::from(1000_u32.saturating_sub(self.drift_permille));
        (certain / 1000).saturating_sub(1)
    }
}

/// A single change of the membership. Several of them can be made in one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum MemberChange {
    /// Adds a new member that votes from the start. It may not have any entries yet, and must not lose its disk until
    /// that is recorded. Adding it as a learner first avoids both problems.
    AddVoter(NodeId),
    /// Adds a new member that receives the log but does not vote.
    AddLearner {
        /// The new member.
        id: NodeId,
        /// Whether it becomes a voter as soon as it has caught up.
        promote: bool,
    },
    /// Makes a voter of a learner that has caught up.
    Promote(NodeId),
    /// Makes a learner of a voter.
    Demote(NodeId),
    /// Removes a member.
    Remove(NodeId),
    /// Sets [`Attributes::priority`].
    SetPriority(NodeId, u8),
    /// Sets [`Configuration::lease`].
    SetLease(Option<Lease>),
}

/// Why a change of the membership was refused. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ChangeRefusal {
    /// This replica is not the leader. Contains the leader, if it is known.
    NotLeader(Option<NodeId>),
    /// The leader is transferring its leadership.
    Transferring,
    /// The leader has not committed an entry of its term yet (bug M01).
    TooEarly,
    /// The previous change, whose entry has this index, is not finished (bug M02).
    Unfinished(Index),
    /// This is already a member.
    Member(NodeId),
    /// This is not a member.
    NotMember(NodeId),
    /// This is not a learner, so it cannot be promoted.
    NotLearner(NodeId),
    /// This is not a voter, so it cannot be demoted.
    NotVoter(NodeId),
    /// The learner is too far behind. Its vote would delay commits (§4.2.1).
    Behind {
        /// The learner.
        learner: NodeId,
        /// The last index that it has.
        matched: Index,
        /// The last index that the leader has.
        last: Index,
    },
    /// The disk of the learner is not recorded yet: it has not answered, or the record is not committed. Its vote would
    /// not be safe, because nobody would notice if it lost its disk (bug M28).
    Unbound(NodeId),
    /// There would be no voter left.
    NoVoter,
    /// These terms make no lease: less than 3 ticks, or clocks that may stand still.
    BadLease(Lease),
    /// The change would change nothing.
    Nothing,
}

impl fmt::Display for ChangeRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ChangeRefusal::NotLeader(None) => {
                write!(f, "this member is not the leader, and no leader is known; retry later")
            }
            ChangeRefusal::NotLeader(Some(leader)) => write!(f, "this member is not the leader; retry on {leader}"),
            ChangeRefusal::Transferring => write!(f, "a leadership transfer is in progress; retry on the new leader"),
            ChangeRefusal::TooEarly => {
                write!(f, "the leader has not committed an entry in its term yet; retry shortly")
            }
            ChangeRefusal::Unfinished(index) => {
                write!(
                    f,
                    "the membership change at index {index} is still in progress; only one change is allowed at a time"
                )
            }
            ChangeRefusal::Member(id) => write!(f, "{id} is already a member"),
            ChangeRefusal::NotMember(id) => write!(f, "{id} is not a member"),
            ChangeRefusal::NotLearner(id) => write!(f, "{id} is not a learner"),
            ChangeRefusal::NotVoter(id) => write!(f, "{id} is not a voter"),
            ChangeRefusal::Behind { learner, matched, last } => {
                write!(
                    f,
                    "learner {learner} has replicated {matched} of {last} entries; promote it when it has caught up"
                )
            }
            ChangeRefusal::Unbound(id) => write!(
                f,
                "the incarnation (disk ID) of learner {id} has not been recorded yet; retry the promotion later"
            ),
            ChangeRefusal::NoVoter => write!(f, "no voter would be left"),
            ChangeRefusal::BadLease(lease) => write!(
                f,
                "a leader lease requires at least 3 ticks and a clock drift below 1000 permille (ticks: {}, drift: {})",
                lease.ticks, lease.drift_permille
            ),
            ChangeRefusal::Nothing => write!(f, "the membership change would have no effect"),
        }
    }
}

impl Error for ChangeRefusal {}

/// Why a replica is not a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Exclusion {
    /// The committed configuration at this index does not contain it.
    Removed {
        /// The index of the configuration.
        at: Index,
    },
    /// The configuration at this index names another disk for this member. The replica has lost its disk, or uses the
    /// identity of another one.
    #[doc(alias("foreign member", "unknown incarnation"))]
    Stranger {
        /// The index of the configuration.
        at: Index,
        /// The disk of the member.
        member: Incarnation,
    },
}

impl Exclusion {
    /// The index of the configuration that excludes the replica.
    #[must_use]
    pub fn at(&self) -> Index {
        match self {
            Exclusion::Removed { at } | Exclusion::Stranger { at, .. } => *at,
        }
    }
}

impl fmt::Display for Exclusion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Exclusion::Removed { at } => write!(f, "removed by the configuration at {at}"),
            Exclusion::Stranger { at, member } => {
                write!(f, "unknown incarnation: the configuration at {at} records incarnation {member} for this member")
            }
        }
    }
}

impl Error for Exclusion {}

impl Configuration {
    /// A configuration with these voters and without anything else.
    #[must_use]
    pub fn of(voters: impl IntoIterator<Item = NodeId>) -> Configuration {
        let mut voters: Vec<NodeId> = voters.into_iter().collect();
        voters.sort_unstable();
        voters.dedup();
        Configuration { voters, ..Configuration::default() }
    }

    /// Whether this is a joint configuration.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Whether `node` votes in one of the halves (bugs M06, M07).
    #[must_use]
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.outgoing.contains(&node)
    }

    /// Whether `node` receives the log but does not vote.
    #[must_use]
    pub fn is_learner(&self, node: NodeId) -> bool {
        self.learners.contains(&node) && !self.outgoing.contains(&node)
    }

    /// Whether `node` is a voter or a learner.
    #[must_use]
    pub fn is_member(&self, node: NodeId) -> bool {
        self.is_voter(node) || self.learners.contains(&node)
    }

    /// All members, each once, ordered by identity.
    #[must_use]
    pub fn members(&self) -> Vec<NodeId> {
        let mut all: Vec<NodeId> = self.voters.iter().chain(&self.outgoing).chain(&self.learners).copied().collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// The details about a member.
    #[must_use]
    pub fn attributes(&self, node: NodeId) -> Attributes {
        self.attributes
            .binary_search_by_key(&node, |(id, _)| *id)
            .map_or_else(|_| Attributes::default(), |place| self.attributes[place].1)
    }

    /// Sets the details about a member.
    pub fn set_attributes(&mut self, node: NodeId, attributes: Attributes) {
        let place = self.attributes.binary_search_by_key(&node, |(id, _)| *id);
        match (place, attributes == Attributes::default()) {
            (Ok(place), true) => drop(self.attributes.remove(place)),
            (Ok(place), false) => self.attributes[place].1 = attributes,
            (Err(_), true) => {}
            (Err(place), false) => self.attributes.insert(place, (node, attributes)),
        }
    }

    /// Whether the parts of the configuration fit together. If those of a received one do not, it must be ignored.
    #[must_use]
    pub fn is_well_formed(&self) -> bool {
        let sorted = |list: &[NodeId]| list.windows(2).all(|pair| pair[0] < pair[1]);
        let attributed = self.attributes.iter().all(|(id, _)| self.is_member(*id));
        !self.voters.is_empty()
            && [&self.voters, &self.outgoing, &self.learners].into_iter().all(|list| sorted(list))
            && self.learners.iter().all(|id| !self.voters.contains(id))
            && self.attributes.windows(2).all(|pair| pair[0].0 < pair[1].0)
            && attributed
            && self.lease.is_none_or(Lease::is_sound)
    }

    /// Applies `changes` to this configuration, which must not be joint. If they give or take more than one vote, the
    /// result is joint, because a majority before and a majority after could otherwise have no member in common (§4.1,
    /// Figure 4.3).
    ///
    /// # Errors
    /// If a change is not possible, or if all changes together change nothing.
    ///
    /// # Panics
    /// If this configuration is joint. May also panic if it is not [well formed](Self::is_well_formed).
    pub fn changed(&self, changes: &[MemberChange]) -> Result<Configuration, ChangeRefusal> {
        assert!(!self.is_joint(), "a joint configuration must be finished before the next change");
        let mut next = self.clone();
        for change in changes {
            // If a member could be removed and added again in one step, its old votes and acknowledgements would count
            // for its new disk (bug M30).
            if let MemberChange::AddVoter(id) | MemberChange::AddLearner { id, .. } = change
                && self.is_member(*id)
            {
                return Err(ChangeRefusal::Member(*id));
            }
            next.apply(change)?;
        }
        if next.voters.is_empty() {
            return Err(ChangeRefusal::NoVoter);
        }
        if next == *self {
            return Err(ChangeRefusal::Nothing);
        }
        if votes_changed(&self.voters, &next.voters) > 1 {
            next.outgoing.clone_from(&self.voters);
        }
        let members = next.members();
        next.attributes.retain(|(id, _)| members.contains(id));
        assert!(next.is_well_formed(), "the changed configuration is not well formed");
        Ok(next)
    }

    /// The configuration after a joint one: only the new half is left.
    #[must_use]
    pub fn left(&self) -> Configuration {
        let mut next = Configuration { outgoing: Vec::new(), ..self.clone() };
        let members = next.members();
        next.attributes.retain(|(id, _)| members.contains(id));
        next
    }

    fn apply(&mut self, change: &MemberChange) -> Result<(), ChangeRefusal> {
        match *change {
            MemberChange::AddVoter(id) => self.add(id, true, false),
            MemberChange::AddLearner { id, promote } => self.add(id, false, promote),
            MemberChange::Promote(id) => {
                take(&mut self.learners, id).ok_or(ChangeRefusal::NotLearner(id))?;
                insert(&mut self.voters, id);
                self.set_attributes(id, Attributes { promote: false, ..self.attributes(id) });
                Ok(())
            }
            MemberChange::Demote(id) => {
                take(&mut self.voters, id).ok_or(ChangeRefusal::NotVoter(id))?;
                insert(&mut self.learners, id);
                Ok(())
            }
            MemberChange::Remove(id) => {
                let was = take(&mut self.voters, id).or_else(|| take(&mut self.learners, id));
                was.ok_or(ChangeRefusal::NotMember(id))
            }
            MemberChange::SetPriority(id, priority) => {
                self.is_member(id).then_some(()).ok_or(ChangeRefusal::NotMember(id))?;
                if planted(bug::ATTRIBUTE_MAKES_VOTER) && take(&mut self.learners, id).is_some() {
                    insert(&mut self.voters, id);
                }
                self.set_attributes(id, Attributes { priority, ..self.attributes(id) });
                Ok(())
            }
            MemberChange::SetLease(lease) => {
                if let Some(lease) = lease.filter(|lease| !lease.is_sound()) {
                    return Err(ChangeRefusal::BadLease(lease));
                }
                self.lease = lease;
                Ok(())
            }
        }
    }

    fn add(&mut self, id: NodeId, voter: bool, promote: bool) -> Result<(), ChangeRefusal> {
        if self.is_member(id) {
            return Err(ChangeRefusal::Member(id));
        }
        insert(if voter { &mut self.voters } else { &mut self.learners }, id);
        self.set_attributes(id, Attributes { promote, ..Attributes::default() });
        Ok(())
    }
}

impl Lease {
    fn is_sound(self) -> bool {
        self.ticks >= 3 && self.drift_permille < 1000
    }
}

/// The number of voters that only one of the two lists contains.
fn votes_changed(before: &[NodeId], after: &[NodeId]) -> usize {
    let only_in = |one: &[NodeId], other: &[NodeId]| one.iter().filter(|id| !other.contains(id)).count();
    only_in(before, after) + only_in(after, before)
}

fn insert(list: &mut Vec<NodeId>, id: NodeId) {
    if let Err(place) = list.binary_search(&id) {
        list.insert(place, id);
    }
}

fn take(list: &mut Vec<NodeId>, id: NodeId) -> Option<()> {
    list.binary_search(&id).ok().map(|place| _ = list.remove(place))
}

/// A configuration with the index of its entry, or zero if it is the one with which the log began.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Placed {
    pub(crate) index: Index,
    pub(crate) configuration: Arc<Configuration>,
}

#[cfg(test)]
mod tests;
