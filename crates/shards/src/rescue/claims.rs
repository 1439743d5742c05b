//! Decides for each key which surviving replica has its newest state.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Survey, Survivor};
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
    pub has_quorum: bool,
}

impl Group<'_> {
    pub fn descriptor(&self) -> &Descriptor {
        &self.furthest.descriptor
    }

    /// True if the range is at work with several replicas, so that no recovery can have forced it. Its keys are certainly its own,
    /// whatever versions a forced range has reached meanwhile.
    fn is_healthy(&self) -> bool {
        let is_replicated = self.newest.replica.voters[0].len() > 1;
        self.has_quorum && is_replicated && self.newest.is_applied && !self.descriptor().frozen
    }
}

pub fn has_majority(voters: &[StoreId], lost: &BTreeSet<StoreId>) -> bool {
    voters.is_empty() || 2 * voters.iter().filter(|id| lost.contains(id)).count() < voters.len()
}

fn replicas(surveys: &[Survey]) -> Vec<Located<'_>> {
    let mut all = Vec::new();
    for survey in surveys {
        let unapplied: BTreeSet<RangeId> = survey.unapplied.iter().copied().collect();
        for replica in &survey.replicas {
            all.push(Located { store: survey.store, replica, is_applied: !unapplied.contains(&replica.descriptor.id) });
        }
    }
    all
}

/// The ranges of which a replica has survived, including placement.
pub fn groups<'s>(surveys: &'s [Survey], lost: &BTreeSet<StoreId>) -> BTreeMap<RangeId, Group<'s>> {
    let log_rank = |located: &Located<'_>| (located.replica.last, located.is_applied, located.replica.descriptor.epoch);
    let bounds_rank = |replica: &Survivor| (replica.descriptor.epoch.version, replica.descriptor.frozen);
    let mut groups: BTreeMap<RangeId, Group<'s>> = BTreeMap::new();
    for located in replicas(surveys) {
        let first = Group { newest: located, furthest: located.replica, has_quorum: false };
        let group = groups.entry(located.replica.descriptor.id).or_insert(first);
        if log_rank(&located) > log_rank(&group.newest) {
            group.newest = located;
        }
        if bounds_rank(located.replica) > bounds_rank(group.furthest) {
            group.furthest = located.replica;
        }
        group.has_quorum = group.newest.replica.voters.iter().all(|voters| has_majority(voters, lost));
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
    claims.sort_by_key(|claim| std::cmp::Reverse(rank(claim)));

    let mut free = FreeKeys::all();
    let mut parts = Vec::new();
    for claim in claims {
        parts.extend(free.take(&claim.descriptor.span).into_iter().map(|span| Part { span, claim: Some(claim) }));
    }
    parts.extend(free.take(&Span::default()).into_iter().map(|span| Part { span, claim: None }));
    parts.sort_by(|one, other| one.span.start.cmp(&other.span.start));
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
