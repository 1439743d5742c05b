//! Decides for each key which surviving replica has its newest state.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kontiki_code_size::{ColdSort, CollectTree};

use super::{Patience, Survey, Survivor};
use crate::api::{Descriptor, RangeId, Span, StoreId};
use crate::bug::{self, planted};

/// A replica, and where it is.
#[derive(Clone, Copy)]
pub struct Located<'s> {
    pub store: StoreId,
    pub replica: &'s Survivor,
    /// False if its descriptor may lag behind its log.
    pub is_applied: bool,
}

/// What the surviving replicas of one range show together.
#[derive(Clone, Copy)]
pub struct Group<'s> {
    /// The replica with the newest log. It has every entry that any of them has applied.
    pub newest: Located<'s>,
    /// The replica that has applied the latest bounds.
    pub furthest: &'s Survivor,
    pub quorum: Quorum,
    /// True if the voters in the applied descriptor have a quorum too. After a replica is forced, that takes a moment.
    pub has_applied_quorum: bool,
}

/// Whether a range can elect a leader.
///
/// It is not enough that its voters have survived. A store that was down may have the only replica of a range that has long been
/// merged or moved, and the voters that this replica knows have removed theirs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quorum {
    /// A majority of the voters has a replica.
    Present,
    /// A majority will have one when this store has applied the split of this range.
    AfterSplit(StoreId, RangeId),
    /// A majority will have one if corrupt replicas are repaired, and missing ones get their snapshots. That may never happen.
    Expected,
    Lost,
}

impl Group<'_> {
    pub fn descriptor(&self) -> &Descriptor {
        &self.furthest.descriptor
    }

    pub fn has_quorum(&self) -> bool {
        self.quorum != Quorum::Lost
    }

    /// True if the range is at work with several replicas, so that no recovery can have forced it. Its keys are certainly its own,
    /// whatever versions a forced range has reached meanwhile.
    fn is_healthy(&self) -> bool {
        let is_replicated = self.newest.replica.voters[0].len() > 1;
        self.quorum == Quorum::Present && is_replicated && self.newest.is_applied && !self.descriptor().frozen
    }
}

fn is_majority(voters: &[StoreId], counts: impl Fn(StoreId) -> bool) -> bool {
    voters.is_empty() || 2 * voters.iter().filter(|id| counts(**id)).count() > voters.len()
}

/// True if the stores that count are a majority of the newest voters, and during a membership change also of the former ones.
pub fn is_quorum(replica: &Survivor, counts: impl Fn(StoreId) -> bool) -> bool {
    replica.voters.iter().all(|voters| is_majority(voters, &counts))
}

fn replicas(surveys: &[Survey]) -> Vec<Located<'_>> {
    let mut all = Vec::new();
    for survey in surveys {
        let unapplied: BTreeSet<RangeId> = survey.unapplied.iter().copied().collect_set();
        for replica in &survey.replicas {
            all.push(Located { store: survey.store, replica, is_applied: !unapplied.contains(&replica.descriptor.id) });
        }
    }
    all
}

/// The ranges of which a replica has survived, including placement.
pub fn groups<'s>(surveys: &'s [Survey], lost: &BTreeSet<StoreId>, patience: Patience) -> BTreeMap<RangeId, Group<'s>> {
    let mut holders: BTreeSet<(RangeId, StoreId)> = BTreeSet::new();
    let mut expected: BTreeSet<(RangeId, StoreId)> = BTreeSet::new();
    for survey in surveys {
        holders.extend(survey.replicas.iter().map(|replica| (replica.descriptor.id, survey.store)));
        // A store creates the replicas that its own copy of the table assigns to it.
        let assigned =
            survey.table.iter().map(|range| &range.descriptor).filter(|range| range.voters.contains(&survey.store));
        let awaited = assigned.map(|range| range.id).chain(survey.corrupt.iter().copied());
        expected.extend(awaited.map(|range| (range, survey.store)));
    }
    let mut groups = without_quorums(surveys);
    for (id, group) in &mut groups {
        let holds = |store| holders.contains(&(*id, store));
        let will_hold = |store| holds(store) || expected.contains(&(*id, store));
        if is_quorum(group.newest.replica, holds) {
            group.quorum = Quorum::Present;
        } else if patience == Patience::Waits && is_quorum(group.newest.replica, will_hold) {
            group.quorum = Quorum::Expected;
        }
        group.has_applied_quorum = is_majority(&group.newest.replica.descriptor.voters, holds);
    }

    let mut awaiting_splits = Vec::new();
    for (id, group) in groups.iter().filter(|(id, group)| !group.has_quorum() && **id != RangeId::PLACEMENT) {
        let replica = group.newest.replica;
        // The search for parents takes long, and most ranges without a quorum have simply lost their stores.
        if !is_quorum(replica, |store| !lost.contains(&store)) {
            continue;
        }
        let lacking = surveys.iter().filter(|survey| !holders.contains(&(*id, survey.store)));
        let parents: BTreeMap<StoreId, RangeId> = lacking
            .filter(|survey| replica.voters.iter().flatten().any(|voter| *voter == survey.store))
            .filter_map(|survey| Some((survey.store, parent_before_split(survey, group.descriptor(), &groups)?)))
            .collect_map();
        if is_quorum(replica, |store| holders.contains(&(*id, store)) || parents.contains_key(&store)) {
            awaiting_splits.extend(parents.first_key_value().map(|(store, parent)| (*id, *store, *parent)));
        }
    }
    for (id, store, parent) in awaiting_splits {
        groups.entry(id).and_modify(|group| group.quorum = Quorum::AfterSplit(store, parent));
    }
    groups
}

/// A range of which a store has a replica from before `child` was split off, if that replica is going to catch up.
fn parent_before_split(survey: &Survey, child: &Descriptor, groups: &BTreeMap<RangeId, Group<'_>>) -> Option<RangeId> {
    let is_parent = |own: &&Descriptor| {
        let Some(group) = groups.get(&own.id).filter(|_| own.id != RangeId::PLACEMENT) else { return false };
        let is_before_split = own.epoch.version < child.epoch.version && own.span.intersect(&child.span).is_some();
        let is_behind = own.epoch.version < group.descriptor().epoch.version;
        is_before_split && is_behind && group.has_quorum() && group.newest.replica.voters[0].contains(&survey.store)
    };
    survey.replicas.iter().map(|replica| &replica.descriptor).find(is_parent).map(|parent| parent.id)
}

fn without_quorums<'s>(surveys: &'s [Survey]) -> BTreeMap<RangeId, Group<'s>> {
    // Of equal logs a voter's is better: if a learner is forced, more of the former voters are left to compete with it.
    let log_rank = |located: &Located<'_>| {
        let is_voter = located.replica.voters[0].contains(&located.store);
        (located.replica.last, is_voter, located.is_applied, located.replica.descriptor.epoch)
    };
    let bounds_rank = |replica: &Survivor| (replica.descriptor.epoch.version, replica.descriptor.frozen);
    let mut groups: BTreeMap<RangeId, Group<'s>> = BTreeMap::new();
    for located in replicas(surveys) {
        let first =
            Group { newest: located, furthest: located.replica, quorum: Quorum::Lost, has_applied_quorum: false };
        let group = groups.entry(located.replica.descriptor.id).or_insert(first);
        if log_rank(&located) > log_rank(&group.newest) {
            group.newest = located;
        }
        if bounds_rank(located.replica) > bounds_rank(group.furthest) {
            group.furthest = located.replica;
        }
    }
    groups
}

/// The claim of a range, or of an outdated replica, to the keys within its bounds.
#[derive(Clone, Copy)]
pub struct Claim<'s> {
    pub store: StoreId,
    pub descriptor: &'s Descriptor,
    /// `None` for a replica that has missed a split or a merge of its range.
    pub group: Option<Group<'s>>,
    last: (u64, u64),
}

/// Some keys, and the best claim to them. `None` if no replica has them.
pub struct Part<'s> {
    pub span: Span,
    pub claim: Option<Claim<'s>>,
}

/// Divides all keys among the claims, in order.
pub fn divide<'s>(surveys: &'s [Survey], groups: &BTreeMap<RangeId, Group<'s>>) -> Vec<Part<'s>> {
    let mut claims: Vec<Claim<'s>> = Vec::new();
    for group in groups.values() {
        let Located { store, replica, .. } = group.newest;
        claims.push(Claim { store, descriptor: &group.furthest.descriptor, group: Some(*group), last: replica.last });
    }
    for Located { store, replica, .. } in replicas(surveys) {
        let descriptor = &replica.descriptor;
        let is_outdated = |group: &Group<'_>| descriptor.epoch.version < group.descriptor().epoch.version;
        if groups.get(&descriptor.id).is_some_and(is_outdated) && !planted(bug::OUTDATED_REPLICAS_IGNORED) {
            claims.push(Claim { store, descriptor, group: None, last: replica.last });
        }
    }
    // Of two descriptors that have had the same key, the one with the higher version is the newer.
    let rank = |claim: &Claim<'_>| {
        let is_healthy = claim.group.is_some_and(|group| group.is_healthy());
        (is_healthy, claim.descriptor.epoch.version, claim.last)
    };
    claims.cold_sort_by_key(|claim| std::cmp::Reverse(rank(claim)));

    let mut free = FreeKeys::all();
    let mut parts = Vec::new();
    for claim in claims {
        parts.extend(free.take(&claim.descriptor.span).into_iter().map(|span| Part { span, claim: Some(claim) }));
    }
    parts.extend(free.take(&Span::default()).into_iter().map(|span| Part { span, claim: None }));
    parts.cold_sort_by(|one, other| one.span.start.cmp(&other.span.start));
    parts
}

/// The keys that no claim has taken yet: disjoint spans, as their ends by their starts.
struct FreeKeys(BTreeMap<Bytes, Bytes>);

impl FreeKeys {
    fn all() -> FreeKeys {
        FreeKeys(BTreeMap::from([(Bytes::new(), Bytes::new())]))
    }

    /// Removes the free keys of a span, and returns them.
    fn take(&mut self, wanted: &Span) -> Vec<Span> {
        let first = self.0.range(..=wanted.start.clone()).next_back().map_or(&wanted.start, |(start, _)| start);
        let nearby = self.0.range(first.clone()..).take_while(|(start, _)| wanted.ends_after(start));
        let nearby: Vec<Span> = nearby.map(|(start, end)| Span::new(start.clone(), end.clone())).collect();
        let mut taken = Vec::new();
        for free in nearby {
            let Some(common) = free.intersect(wanted) else { continue };
            self.0.remove(&free.start);
            if free.start < common.start {
                self.0.insert(free.start, common.start.clone());
            }
            if common.end != free.end {
                self.0.insert(common.end.clone(), free.end);
            }
            taken.push(common);
        }
        taken
    }
}
