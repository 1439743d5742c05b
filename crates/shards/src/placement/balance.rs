//! Decides where replicas and leaders should be. Missing replicas come first, then even shares of data, then of leaders.

use std::collections::BTreeMap;

use crate::api::{Plan, RangeId, RangeInfo, StoreId};
use crate::placement::table::Globals;

/// Limit for the replicas that one store receives at the same time.
const ARRIVING_MAX: u64 = 8;
/// Limit for the changes of leaders that one round plans.
const HAND_OVERS_MAX: usize = 500;
/// A leader weighs as much as so many requests in a second.
const LEADER_WEIGHT: u64 = 500;
/// Stores may differ by this part of their weight.
const TOLERANCE: u64 = 10;

/// What a store is good for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fitness {
    /// It is dead or removed.
    Lost,
    /// It is being drained, or is over its quota. Its replicas work, but should move.
    Leaving,
    /// It is silent, but may come back. It keeps its replicas, and gets no new ones.
    Silent,
    /// It is nearly full. It keeps its replicas, and gets no new ones.
    Tight,
    /// It takes new replicas.
    Fit,
}

/// What a store has, or will have when all plans are carried out.
#[derive(Default)]
struct Share {
    data: u64,
    leading: u64,
    arriving: u64,
}

struct Round<'r> {
    fitness: &'r BTreeMap<StoreId, Fitness>,
    /// Stores that must lead nothing.
    wrong_clocks: &'r [StoreId],
    shares: BTreeMap<StoreId, Share>,
    /// What an empty replica weighs.
    replica_weight: u64,
    plans: BTreeMap<RangeId, (u64, Plan)>,
}

/// The plans that should be changed now.
pub fn plans(
    ranges: &[RangeInfo],
    globals: &Globals,
    fitness: &BTreeMap<StoreId, Fitness>,
    wrong_clocks: &[StoreId],
    range_bytes: u64,
) -> Vec<(RangeId, u64, Plan)> {
    let shares = fitness.keys().map(|id| (*id, Share::default())).collect();
    let mut round =
        Round { fitness, wrong_clocks, shares, replica_weight: (range_bytes / 4).max(1), plans: BTreeMap::new() };
    let (ranges, replicas) = (ranges.iter(), globals.replicas as usize);
    ranges.clone().for_each(|range| round.count(range));
    // Ranges that are closest to losing their quorum are repaired first.
    let mut urgent: Vec<&RangeInfo> = ranges.clone().collect();
    urgent.sort_by_cached_key(|range| {
        range.descriptor.voters.iter().filter(|id| round.of(**id) != Fitness::Lost).count()
    });
    urgent.into_iter().for_each(|range| round.repair(range, replicas));
    if globals.balancing {
        let settled = ranges.filter(|range| range.plan == Plan::default() && !range.descriptor.frozen);
        settled.clone().for_each(|range| round.spread_data(range));
        settled.for_each(|range| round.spread_leaders(range));
    }
    round.plans.into_iter().map(|(id, (members, plan))| (id, members, plan)).collect()
}

/// The voters that placement itself should have.
pub fn placement_voters(present: &[StoreId], fitness: &BTreeMap<StoreId, Fitness>, replicas: u64) -> Vec<StoreId> {
    let wanted = replicas.max(3) as usize;
    let of = |id: &StoreId| fitness.get(id).copied().unwrap_or(Fitness::Lost);
    let others = fitness.keys().filter(|id| !present.contains(id) && of(id) >= Fitness::Tight);
    let mut voters: Vec<StoreId> = present.iter().chain(others).copied().collect();
    voters.sort_by_key(|id| std::cmp::Reverse(of(id).min(Fitness::Silent)));
    voters.truncate(wanted);
    // A store that leaves is kept only as long as the ranges need it, too.
    while voters.len() > replicas as usize && voters.last().is_some_and(|id| of(id) <= Fitness::Leaving) {
        voters.pop();
    }
    voters.sort_unstable();
    voters
}

impl Round<'_> {
    fn of(&self, store: StoreId) -> Fitness {
        self.fitness.get(&store).copied().unwrap_or(Fitness::Lost)
    }

    fn share(&mut self, store: StoreId) -> &mut Share {
        self.shares.entry(store).or_default()
    }

    fn weight(&self, range: &RangeInfo) -> u64 {
        range.bytes + self.replica_weight
    }

    fn count(&mut self, range: &RangeInfo) {
        let weight = self.weight(range);
        for id in range.plan.voters.as_ref().unwrap_or(&range.descriptor.voters) {
            self.share(*id).data += weight;
            // A move that cannot go on does not keep others waiting.
            let moves = !range.descriptor.voters.contains(id) && self.has_quorum(range);
            self.share(*id).arriving += u64::from(moves);
        }
        if let Some(leader) = range.plan.leader.or(range.leader) {
            self.share(leader).leading += range.load + LEADER_WEIGHT;
        }
    }

    fn has_quorum(&self, range: &RangeInfo) -> bool {
        let voters = &range.descriptor.voters;
        2 * voters.iter().filter(|id| !matches!(self.of(**id), Fitness::Lost | Fitness::Silent)).count() > voters.len()
    }

    /// The emptiest store that can take another replica now.
    fn destination(&self, taken: &[StoreId]) -> Option<StoreId> {
        let is_free = |id: &StoreId, share: &Share| {
            self.of(*id) == Fitness::Fit && !taken.contains(id) && share.arriving < ARRIVING_MAX
        };
        self.shares
            .iter()
            .filter(|(id, share)| is_free(id, share))
            .min_by_key(|(_, share)| share.data)
            .map(|(id, _)| *id)
    }

    fn plan(&mut self, range: &RangeInfo, plan: Plan) {
        self.plans.insert(range.descriptor.id, (range.descriptor.epoch.members, plan));
    }

    fn plan_voters(&mut self, range: &RangeInfo, mut voters: Vec<StoreId>) {
        let (weight, present) = (self.weight(range), &range.descriptor.voters);
        voters.sort_unstable();
        for id in voters.iter().filter(|id| !present.contains(id)) {
            self.share(*id).data += weight;
            self.share(*id).arriving += 1;
        }
        for id in present.iter().filter(|id| !voters.contains(id)) {
            self.share(*id).data = self.share(*id).data.saturating_sub(weight);
        }
        self.plan(range, Plan { voters: Some(voters), leader: None });
    }

    /// Gives up plans that cannot succeed, and gives a range its number of good replicas.
    fn repair(&mut self, range: &RangeInfo, replicas: usize) {
        let present = &range.descriptor.voters;
        let is_hopeless = |id: &StoreId| self.of(*id) < Fitness::Tight;
        if range
            .plan
            .voters
            .iter()
            .flatten()
            .filter(|id| !present.contains(id))
            .chain(&range.plan.leader)
            .any(is_hopeless)
            || range.plan.leader.is_some_and(|leader| self.wrong_clocks.contains(&leader))
        {
            return self.plan(range, Plan::default());
        }
        let is_good = |id: &StoreId| self.of(*id) > Fitness::Leaving;
        if range.plan.voters.is_some() || present.len() == replicas && present.iter().all(is_good) {
            return;
        }
        let mut voters = present.clone();
        while voters.iter().filter(|id| is_good(id)).count() < replicas
            && self.has_quorum(range)
            && let Some(new) = self.destination(&voters)
        {
            voters.push(new);
        }
        let data = |id: &StoreId| self.shares.get(id).map_or(0, |share| share.data);
        voters.sort_by_key(|id| (std::cmp::Reverse(self.of(*id)), data(id)));
        voters.truncate(replicas);
        if voters.len() != present.len() || voters.iter().any(|id| !present.contains(id)) {
            self.plan_voters(range, voters);
        }
    }

    fn is_untouched(&self, range: &RangeInfo) -> bool {
        !self.plans.contains_key(&range.descriptor.id)
    }

    fn spread_data(&mut self, range: &RangeInfo) {
        let present = &range.descriptor.voters;
        if !self.is_untouched(range) || present.iter().any(|id| self.of(*id) < Fitness::Tight) {
            return;
        }
        let data = |id: &StoreId| self.shares.get(id).map_or(0, |share| share.data);
        let (Some(from), Some(to)) = (present.iter().max_by_key(|id| data(id)), self.destination(present)) else {
            return;
        };
        if is_worth_moving(self.weight(range), data(from), data(&to)) {
            self.plan_voters(range, present.iter().map(|id| if id == from { to } else { *id }).collect());
        }
    }

    fn spread_leaders(&mut self, range: &RangeInfo) {
        let Some(from) = range.leader.filter(|_| self.is_untouched(range) && self.plans.len() < HAND_OVERS_MAX) else {
            return;
        };
        let leading = |id: &StoreId| self.shares.get(id).map_or(0, |share| share.leading);
        let fit = range
            .descriptor
            .voters
            .iter()
            .filter(|id| self.of(**id) >= Fitness::Tight && !self.wrong_clocks.contains(id));
        let Some(to) = fit.min_by_key(|id| leading(id)).copied().filter(|to| *to != from) else { return };
        let weight = range.load + LEADER_WEIGHT;
        if self.of(from) == Fitness::Leaving || is_worth_moving(weight, leading(&from), leading(&to)) {
            self.share(from).leading = self.share(from).leading.saturating_sub(weight);
            self.share(to).leading += weight;
            self.plan(range, Plan { voters: None, leader: Some(to) });
        }
    }
}

/// True if two stores are clearly more even after a move, so that it is not undone when the weights change a little.
fn is_worth_moving(weight: u64, from: u64, to: u64) -> bool {
    from.saturating_sub(to) > weight + (weight / 2).max(from / TOLERANCE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{Descriptor, Span};
    use crate::placement::table::Table;

    /// Carries out plans until there are no more, and returns the replicas and leaders of each store.
    fn settle(table: &mut Table, stores: &[Fitness]) -> Vec<(usize, usize)> {
        let fitness: BTreeMap<_, _> = (1..).map(StoreId).zip(stores.iter().copied()).collect();
        for round in 0.. {
            let plans = plans(&table.ranges.all().cloned().collect::<Vec<_>>(), &table.globals, &fitness, &[], 1 << 20);
            assert!(round < 100, "it never ends: {plans:?}");
            if plans.is_empty() {
                break;
            }
            for (id, _, plan) in plans {
                let mut range = table.ranges.get(id).cloned().unwrap_or_default();
                range.descriptor.voters = plan.voters.unwrap_or(range.descriptor.voters);
                let leader = plan.leader.or(range.leader).filter(|id| range.descriptor.has(*id));
                range.leader = leader.or(range.descriptor.voters.first().copied());
                table.ranges.insert(range);
            }
        }
        let count = |is_so: &dyn Fn(&RangeInfo) -> bool| table.ranges.all().filter(|range| is_so(range)).count();
        let share =
            |id: &StoreId| (count(&|range| range.descriptor.has(*id)), count(&|range| range.leader == Some(*id)));
        fitness.keys().map(share).collect()
    }

    #[test]
    fn ranges_spread_over_new_stores_and_leave_only_those_that_are_lost() {
        use Fitness::{Fit, Leaving, Lost, Silent};
        let mut table = Table::default();
        for number in 0..100_u8 {
            let (id, span, voters) =
                (RangeId(number.into()), Span::new(vec![number], vec![number + 1]), vec![StoreId(1)]);
            let descriptor = Descriptor { id, span, voters, ..Descriptor::default() };
            table.ranges.insert(RangeInfo { descriptor, leader: Some(StoreId(1)), ..RangeInfo::default() });
        }
        let even = settle(&mut table, &[Fit; 5]);
        assert!(
            even.iter().all(|(replicas, leaders)| (54..=66).contains(replicas) && (16..=24).contains(leaders)),
            "{even:?}"
        );
        assert_eq!(settle(&mut table, &[Silent, Fit, Fit, Fit, Fit])[0].0, even[0].0);
        let replicas = |shares: Vec<(usize, usize)>| shares.into_iter().map(|share| share.0).collect::<Vec<_>>();
        assert_eq!(replicas(settle(&mut table, &[Lost, Leaving, Fit, Fit, Fit])), [0, 0, 100, 100, 100]);
        let too_few = settle(&mut table, &[Lost, Leaving, Leaving, Fit, Fit]);
        assert_eq!(too_few[2], (100, 0), "it keeps replicas that nobody can take, but does not lead");
    }

    #[test]
    fn placement_keeps_its_voters_until_there_are_better_ones() {
        use Fitness::{Fit, Leaving, Lost, Silent};
        let voters = |present: &[u64], stores: &[Fitness]| {
            let fitness = (1..).map(StoreId).zip(stores.iter().copied()).collect();
            let present: Vec<_> = present.iter().copied().map(StoreId).collect();
            placement_voters(&present, &fitness, 3).into_iter().map(|id| id.0).collect::<Vec<_>>()
        };
        assert_eq!(voters(&[1], &[Fit, Silent, Fit]), [1, 3]);
        assert_eq!(voters(&[1, 2, 3], &[Fit, Silent, Fit, Fit]), [1, 2, 3]);
        assert_eq!(voters(&[1, 2, 3], &[Leaving, Lost, Fit, Fit]), [1, 3, 4]);
    }
}
