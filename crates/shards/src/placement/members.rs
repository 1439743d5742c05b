//! The next step from the members that a group has towards those that it should have.
//!
//! A leader asks for this step again and again, and does not look at refusals. So nothing has to be remembered when the
//! leader changes.

use kontiki_raft::{Configuration, MemberChange, NodeId};

use crate::api::StoreId;

/// What the leader of a group does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Change(Vec<MemberChange>),
    HandOver(NodeId),
}

/// The members that a group should have.
pub struct Wanted<'w> {
    pub voters: &'w [StoreId],
    /// Those that should be members even if they do not vote.
    pub learners: &'w [StoreId],
    pub leader: Option<StoreId>,
}

/// The next step for the leader `own`. `None` if there is nothing to do now.
pub fn step(
    present: &Configuration,
    wanted: &Wanted<'_>,
    own: StoreId,
    is_up: impl Fn(StoreId) -> bool,
) -> Option<Step> {
    if present.is_joint() {
        return None; // the core ends it by itself
    }
    let (node, store) = (|id: &StoreId| NodeId(id.0), |id: &NodeId| StoreId(id.0));
    let should_vote = |id: &NodeId| wanted.voters.contains(&store(id));
    let should_stay = |id: &NodeId| should_vote(id) || wanted.learners.contains(&store(id));
    let missing = wanted.voters.iter().chain(wanted.learners).map(node).find(|id| !present.is_member(*id));
    let needless = present.learners.iter().copied().find(|id| !should_stay(id));
    let add = missing.map(|id| MemberChange::AddLearner { id, promote: false });
    if let Some(change) = add.or(needless.map(MemberChange::Remove)) {
        return Some(Step::Change(vec![change]));
    }
    let promotion = present.learners.iter().find(|id| should_vote(id) && is_up(store(id)));
    // Those that are down go first, and the leader last.
    let surplus =
        present.voters.iter().filter(|id| !should_vote(id)).min_by_key(|id| (is_up(store(id)), store(id) == own));
    let is_fit = |id: &NodeId| present.is_voter(*id) && should_vote(id) && store(id) != own && is_up(store(id));
    let chosen = wanted.leader.as_ref().map(node).filter(is_fit);
    // Clients of a leader that removes itself would not learn what has become of their last writes.
    let successor = || surplus.filter(|id| store(id) == own).and(present.voters.iter().copied().find(is_fit));
    if let Some(to) = chosen.or_else(successor) {
        return Some(Step::HandOver(to));
    }
    let may_shrink = present.voters.len() + usize::from(promotion.is_some()) > wanted.voters.len();
    // Once a group has lost its quorum by its own change, it cannot take that change back.
    let keeps_quorum = |gone: &NodeId| {
        let left = || present.voters.iter().chain(promotion).filter(|id| *id != gone);
        2 * left().filter(|id| is_up(store(id))).count() > left().count()
    };
    let surplus = surplus.filter(|id| may_shrink && store(id) != own && keeps_quorum(id));
    let surplus = surplus.map(|id| if should_stay(id) { MemberChange::Demote(*id) } else { MemberChange::Remove(*id) });
    let changes: Vec<_> = promotion.map(|id| MemberChange::Promote(*id)).into_iter().chain(surplus).collect();
    (!changes.is_empty()).then_some(Step::Change(changes))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn stores(set: u64) -> Vec<StoreId> {
        (1..=5).filter(|id| set >> (id - 1) & 1 == 1).map(StoreId).collect()
    }

    #[test]
    fn no_step_leaves_a_group_without_a_quorum_of_stores_that_are_up() {
        let sets = || (1..32).map(stores);
        for (from, up) in sets().flat_map(|from| sets().map(move |up| (from.clone(), up))) {
            let has_quorum = |members: &Configuration| {
                2 * members.voters.iter().filter(|id| up.contains(&StoreId(id.0))).count() > members.voters.len()
            };
            let first = Configuration::of(from.iter().map(|id| NodeId(id.0)));
            let Some(first_leader) = from.iter().find(|id| up.contains(id) && has_quorum(&first)) else { continue };
            for to in sets() {
                let (mut present, mut leader) = (first.clone(), *first_leader);
                for _ in 0..20 {
                    match step(&present, &Wanted { voters: &to, learners: &[], leader: None }, leader, |id| {
                        up.contains(&id)
                    }) {
                        Some(Step::Change(changes)) => present = present.changed(&changes).unwrap().left(),
                        Some(Step::HandOver(next)) => leader = StoreId(next.0),
                        None => break,
                    }
                    assert!(has_quorum(&present), "from {from:?} to {to:?}, with {up:?} up");
                }
            }
        }
    }

    #[test]
    fn every_set_of_voters_becomes_every_other_without_ever_being_too_small() {
        for (from, to) in (1..32).flat_map(|from| (1..32).map(move |to| (stores(from), stores(to)))) {
            let (mut present, mut leader) = (Configuration::of(from.iter().map(|id| NodeId(id.0))), from[0]);
            let wanted = Wanted { voters: &to, learners: &[], leader: None };
            for _ in 0..20 {
                match step(&present, &wanted, leader, |_| true) {
                    Some(Step::Change(changes)) => present = present.changed(&changes).unwrap().left(),
                    Some(Step::HandOver(next)) => leader = StoreId(next.0),
                    None => break,
                }
                assert!(present.is_voter(NodeId(leader.0)) && present.voters.len() >= from.len().min(to.len()));
            }
            assert_eq!(present, Configuration::of(to.iter().map(|id| NodeId(id.0))), "from {from:?}");
        }
    }
}
