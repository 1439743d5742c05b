//! Decides where replicas and leaders should be. Missing replicas come first, then the spread over zones, racks and
//! hosts, then even shares of data, then of leaders.

use std::collections::BTreeMap;

use kontiki_code_size::{ColdSort, CollectTree};

use crate::api::{Plan, Policy, RangeId, RangeInfo, StoreId};
use crate::placement::spread::Locations;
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

impl Share {
    fn is_busy(&self) -> bool {
        self.arriving >= ARRIVING_MAX
    }
}

struct Round<'r> {
    fitness: &'r BTreeMap<StoreId, Fitness>,
    /// Stores that must lead nothing.
    wrong_clocks: &'r [StoreId],
    policy: &'r Policy,
    locations: Locations,
    shares: BTreeMap<StoreId, Share>,
    /// What an empty replica weighs.
    replica_weight: u64,
    plans: BTreeMap<RangeId, (u64, Plan)>,
}

/// The plans that should be changed now.
pub fn plans(
    ranges: &[RangeInfo],
    (globals, policy): (&Globals, &Policy),
    fitness: &BTreeMap<StoreId, Fitness>,
    wrong_clocks: &[StoreId],
    range_bytes: u64,
) -> Vec<(RangeId, u64, Plan)> {
    let shares = fitness.keys().map(|id| (*id, Share::default())).collect_map();
    let (locations, replica_weight) = (Locations::of(policy), (range_bytes / 4).max(1));
    let mut round = Round { fitness, wrong_clocks, policy, locations, shares, replica_weight, plans: BTreeMap::new() };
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
        settled.clone().for_each(|range| round.spread_apart(range));
        settled.clone().for_each(|range| round.spread_data(range));
        settled.for_each(|range| round.spread_leaders(range));
    }
    round.plans.into_iter().map(|(id, (members, plan))| (id, members, plan)).collect()
}

/// The voters that placement itself should have.
pub fn placement_voters(
    present: &[StoreId],
    fitness: &BTreeMap<StoreId, Fitness>,
    replicas: u64,
    locations: &Locations,
) -> Vec<StoreId> {
    let wanted = replicas.max(3) as usize;
    let of = |id: &StoreId| fitness.get(id).copied().unwrap_or(Fitness::Lost);
    let others = fitness.keys().filter(|id| !present.contains(id) && of(id) >= Fitness::Tight);
    let mut voters: Vec<StoreId> = present.iter().chain(others).copied().collect();
    voters.cold_sort_by_key(|id| std::cmp::Reverse(of(id).min(Fitness::Silent)));
    voters.truncate(wanted);
    // A store that leaves is kept only as long as the ranges need it, too.
    while voters.len() > replicas as usize && voters.last().is_some_and(|id| of(id) <= Fitness::Leaving) {
        voters.pop();
    }
    // Each exchange lowers the crowding, so this ends. A silent voter keeps its place, because it may come back.
    loop {
        let works = |id: &StoreId| of(id) >= Fitness::Tight;
        let others = || fitness.keys().copied().filter(|id| works(id) && !voters.contains(id));
        let exchanges =
            (0..voters.len()).filter(|at| works(&voters[*at])).flat_map(|at| others().map(move |to| (at, to)));
        let judged = exchanges
            .map(|(at, to)| (locations.change(&voters, voters[at], to), present.contains(&voters[at]), at, to));
        let Some((_, _, at, to)) = judged.min().filter(|(change, ..)| *change < [0; 3]) else { break };
        voters[at] = to;
    }
    voters.cold_sort();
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

    fn data(&self, store: StoreId) -> u64 {
        self.shares.get(&store).map_or(0, |share| share.data)
    }

    /// The stores that could take another replica, now or after those that are arriving.
    fn takers(&self, taken: &[StoreId]) -> impl Iterator<Item = (StoreId, &Share)> {
        let stores = self.shares.iter().map(|(id, share)| (*id, share));
        stores.filter(|(id, _)| self.of(*id) == Fitness::Fit && !taken.contains(id))
    }

    /// The emptiest of the stores that are farthest from `staying`. If these are busy, the range waits for them: elsewhere the
    /// replica would have to move again, and the group could lose its majority with one zone until then.
    fn destination(&self, taken: &[StoreId], staying: &[StoreId]) -> Option<StoreId> {
        let rank =
            |(id, share): &(StoreId, &Share)| (self.locations.crowding(*id, staying), share.is_busy(), share.data);
        self.takers(taken).min_by_key(rank).filter(|(_, share)| !share.is_busy()).map(|(id, _)| id)
    }

    fn plan(&mut self, range: &RangeInfo, plan: Plan) {
        self.plans.insert(range.descriptor.id, (range.descriptor.epoch.members, plan));
    }

    fn plan_voters(&mut self, range: &RangeInfo, mut voters: Vec<StoreId>) {
        let (weight, present) = (self.weight(range), &range.descriptor.voters);
        voters.cold_sort();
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
        let mut good: Vec<StoreId> = present.iter().copied().filter(is_good).collect();
        while good.len() < replicas
            && self.has_quorum(range)
            && let Some(new) = self.destination(&voters, &good)
        {
            voters.push(new);
            good.push(new);
        }
        while voters.len() > replicas {
            let burden =
                |id: &StoreId| (std::cmp::Reverse(self.of(*id)), self.locations.crowding(*id, &voters), self.data(*id));
            let worst = voters.iter().copied().max_by_key(burden);
            voters.retain(|id| Some(*id) != worst);
        }
        if voters.len() != present.len() || voters.iter().any(|id| !present.contains(id)) {
            self.plan_voters(range, voters);
        }
    }

    fn is_untouched(&self, range: &RangeInfo) -> bool {
        !self.plans.contains_key(&range.descriptor.id)
    }

    fn may_move(&self, range: &RangeInfo) -> bool {
        self.is_untouched(range) && range.descriptor.voters.iter().all(|id| self.of(*id) >= Fitness::Tight)
    }

    fn plan_move(&mut self, range: &RangeInfo, from: StoreId, to: StoreId) {
        self.plan_voters(range, range.descriptor.voters.iter().map(|id| if *id == from { to } else { *id }).collect());
    }

    /// Moves a replica away from the others, if a zone, rack or host has more of them than necessary.
    fn spread_apart(&mut self, range: &RangeInfo) {
        let (present, locations) = (&range.descriptor.voters, &self.locations);
        if locations.are_unknown() || !self.may_move(range) {
            return;
        }
        let crowded = present.iter().copied().filter(|id| locations.crowding(*id, present) != [0; 3]);
        let moves = crowded.flat_map(|from| self.takers(present).map(move |(to, share)| (from, to, share)));
        let best = moves.min_by_key(|(from, to, share)| {
            (locations.change(present, *from, *to), share.is_busy(), share.data, std::cmp::Reverse(self.data(*from)))
        });
        if let Some((from, to, share)) = best
            && locations.change(present, from, to) < [0; 3]
            && !share.is_busy()
        {
            self.plan_move(range, from, to);
        }
    }

    /// Moves a replica to an emptier store, but never closer to the others. So this does not undo `spread_apart`, and both end.
    fn spread_data(&mut self, range: &RangeInfo) {
        let (present, weight) = (&range.descriptor.voters, self.weight(range));
        if !self.may_move(range) {
            return;
        }
        let mut sources = present.clone();
        sources.cold_sort_by_key(|id| self.data(*id));
        let found = sources.into_iter().rev().find_map(|from| {
            let data = self.data(from);
            let emptier =
                self.takers(present).filter(|(_, to)| !to.is_busy() && is_worth_moving(weight, data, to.data));
            let apart = emptier.filter(|(to, _)| self.locations.change(present, from, *to) <= [0; 3]);
            apart.min_by_key(|(_, share)| share.data).map(|(to, _)| (from, to))
        });
        if let Some((from, to)) = found {
            self.plan_move(range, from, to);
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
        let rank = |id: &StoreId| self.policy.leader_rank(*id);
        let Some(to) = fit.min_by_key(|id| (rank(id), leading(id))).copied().filter(|to| *to != from) else { return };
        let weight = range.load + LEADER_WEIGHT;
        let is_more_even = rank(&to) == rank(&from) && is_worth_moving(weight, leading(&from), leading(&to));
        if self.of(from) == Fitness::Leaving || rank(&to) < rank(&from) || is_more_even {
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
            let plans = plans(
                &table.ranges.all().cloned().collect::<Vec<_>>(),
                (&table.globals, &Policy::default()),
                &fitness,
                &[],
                1 << 20,
            );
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
            placement_voters(&present, &fitness, 3, &Locations::default())
                .into_iter()
                .map(|id| id.0)
                .collect::<Vec<_>>()
        };
        assert_eq!(voters(&[1], &[Fit, Silent, Fit]), [1, 3]);
        assert_eq!(voters(&[1, 2, 3], &[Fit, Silent, Fit, Fit]), [1, 2, 3]);
        assert_eq!(voters(&[1, 2, 3], &[Leaving, Lost, Fit, Fit]), [1, 3, 4]);
    }
}
