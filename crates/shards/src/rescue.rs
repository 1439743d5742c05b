//! Puts a cluster back into service when ranges, or placement, have lost their majority for good.
//!
//! An operator's command takes a [`Survey`] of all stores that are left, and asks [`plan`] what to do. It carries out these
//! steps and begins again, until none is left. So it can be interrupted at any point.
//!
//! 1. In each range without a majority, the replica with the newest log goes on alone. It then applies all of its log, which
//!    may bring new ranges to light.
//! 2. The ranges that are left may be from different times, and then they overlap or leave gaps. Of two that have a key, the one
//!    with the higher version is the newer and keeps it. Gaps become empty ranges.
//! 3. Placement goes on alone, if it must. It comes last, because it would remove replicas that its table does not know.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::api::{Descriptor, RangeId, RangeInfo, Span, StoreId};

/// Placement may have forgotten IDs that it has given to stores. They are far fewer than this.
pub(crate) const IDS_SKIPPED: u64 = 1 << 24;

/// What a store has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Survey {
    /// The store.
    pub store: StoreId,
    /// Its replicas that have a state and are not damaged, including that of placement.
    pub replicas: Vec<Survivor>,
    /// The ranges as its copy of placement has them.
    pub table: Vec<RangeInfo>,
    /// The next ID of that copy.
    pub next_id: u64,
}

/// A replica on a store that is left.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Survivor {
    /// Its range, as far as it has applied its log.
    pub descriptor: Descriptor,
    /// The range that it expects at its end.
    pub next: Option<RangeId>,
    /// Term and index of the last entry in its log.
    pub last: (u64, u64),
    /// The newest voters that it knows, and during a change also the former ones. Each list needs its majority.
    pub voters: [Vec<StoreId>; 2],
}

/// What one store is to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the fields are those of a range")]
pub enum Step {
    /// Its replica becomes the only member of the range. What the others have committed after this entry is lost.
    GoOnAlone { range: RangeId, last: u64 },
    /// The leader changes the end of a range, and raises its version.
    Fit { range: RangeId, end: Bytes, next: Option<RangeId>, version: u64 },
    /// An empty range takes the place of keys of which no replica is left.
    Create { range: RangeId, span: Span, next: Option<RangeId>, version: u64 },
    /// Placement gives out no ID below this one any more.
    SkipIds(u64),
}

/// What is to be done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Plan {
    /// The stages above. Only the first one that has steps may be carried out. The later ones are a forecast.
    pub stages: [Vec<(StoreId, Step)>; 3],
    /// False while ranges are still on their way to the state that the plan expects of them.
    pub is_settled: bool,
}

/// The steps for the stores of `surveys`, if those in `lost` never return.
#[must_use]
pub fn plan(surveys: &[Survey], lost: &BTreeSet<StoreId>) -> Plan {
    let mut newest: BTreeMap<RangeId, (StoreId, &Survivor)> = BTreeMap::new();
    for (store, replica) in surveys.iter().flat_map(|survey| survey.replicas.iter().map(|it| (survey.store, it))) {
        let best = newest.entry(replica.descriptor.id).or_insert((store, replica));
        let rank = |replica: &Survivor| (replica.last, replica.descriptor.epoch);
        if rank(replica) > rank(best.1) {
            *best = (store, replica);
        }
    }
    let has_majority = |voters: &Vec<StoreId>| {
        voters.is_empty() || 2 * voters.iter().filter(|id| lost.contains(id)).count() < voters.len()
    };
    let alone = |(store, replica): &(StoreId, &Survivor)| {
        let step = Step::GoOnAlone { range: replica.descriptor.id, last: replica.last.1 };
        (!replica.voters.iter().all(has_majority)).then_some((*store, step))
    };
    let placement = newest.remove(&RangeId::PLACEMENT);
    let owners = owners(newest.values().copied().collect());
    let tables = || surveys.iter().flat_map(|survey| &survey.table).map(|range| &range.descriptor);
    let described = || tables().chain(newest.values().map(|(_, replica)| &replica.descriptor));
    let version = described().map(|range| range.epoch.version).max().unwrap_or(0) + 1;
    let used = described().map(|range| range.id.0 + 1).max().unwrap_or(0);
    let first_id = surveys.iter().map(|survey| survey.next_id).max().unwrap_or(0).max(used) + IDS_SKIPPED;

    // Each gap becomes a range at once, so that the range before it can name it.
    let (mut parts, mut covered) = (Vec::new(), Some(Bytes::new()));
    let new_id = |parts: &Vec<_>| RangeId(first_id + parts.len() as u64);
    for (start, (end, owner)) in &owners {
        if let Some(gap) = covered.filter(|covered| covered < start) {
            parts.push((new_id(&parts), Span::new(gap, start.clone()), None));
        }
        parts.push((owner.1.descriptor.id, Span::new(start.clone(), end.clone()), Some(*owner)));
        covered = Some(end.clone()).filter(|end| !end.is_empty());
    }
    if let Some(gap) = covered {
        parts.push((new_id(&parts), Span::new(gap, ""), None));
    }
    let mut fitting = Vec::new();
    for (place, (range, span, owner)) in parts.iter().cloned().enumerate() {
        let next = parts.get(place + 1).map(|(id, ..)| *id);
        let Some((store, replica)) = owner else {
            fitting.extend(
                surveys
                    .get(place % surveys.len().max(1))
                    .map(|it| (it.store, Step::Create { range, span, next, version })),
            );
            continue;
        };
        let own = &replica.descriptor;
        // A table takes no report that is older than what it has, and would have the replica removed.
        let is_newer = |known: &Descriptor| match known.id == own.id {
            true => (known.epoch, known.frozen) > (own.epoch, own.frozen),
            false => known.epoch.version >= own.epoch.version && overlap(&known.span, &span),
        };
        // A frozen range takes no command. Its merge goes on by itself.
        if !own.frozen && (own.span != span || replica.next != next || tables().any(is_newer)) {
            fitting.push((store, Step::Fit { range, end: span.end, next, version }));
        }
    }
    let last = placement.as_ref().and_then(alone).or_else(|| {
        let (store, _) = placement?;
        surveys.iter().all(|survey| survey.next_id < used).then_some((store, Step::SkipIds(used)))
    });
    let is_applied = |replica: &Survivor| has_majority(&replica.descriptor.voters);
    Plan {
        is_settled: owners.values().all(|(_, owner)| is_applied(owner.1)),
        stages: [owners.values().filter_map(|(_, owner)| alone(owner)).collect(), fitting, last.into_iter().collect()],
    }
}

fn overlap(one: &Span, other: &Span) -> bool {
    one.ends_after(&other.start) && other.ends_after(&one.start)
}

/// The ranges that go on, by their start, each with the end of the keys that it keeps.
fn owners(mut replicas: Vec<(StoreId, &Survivor)>) -> BTreeMap<Bytes, (Bytes, (StoreId, &Survivor))> {
    replicas.sort_by_key(|(_, replica)| std::cmp::Reverse(replica.descriptor.epoch.version));
    let mut owners: BTreeMap<Bytes, (Bytes, _)> = BTreeMap::new();
    for owner in replicas {
        let span = &owner.1.descriptor.span;
        let before = owners.range(..=span.start.clone()).next_back();
        // If a newer range has its start, it was merged into that one.
        if before.is_none_or(|(_, (end, _))| !end.is_empty() && *end <= span.start) {
            let taken = owners.range(span.start.clone()..).next().map(|(start, _)| start);
            let end = taken.filter(|start| span.ends_after(start)).unwrap_or(&span.end).clone();
            owners.insert(span.start.clone(), (end, owner));
        }
    }
    owners
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Epoch;

    fn replica(id: u64, keys: [&'static str; 2], version: u64, next: u64, voters: &[u64], last: u64) -> Survivor {
        let voters: Vec<_> = voters.iter().copied().map(StoreId).collect();
        let (span, epoch) = (Span::new(keys[0], keys[1]), Epoch { version, members: 1 });
        let descriptor = Descriptor { id: RangeId(id), span, epoch, voters: voters.clone(), ..Descriptor::default() };
        Survivor {
            descriptor,
            next: (next > 0).then_some(RangeId(next)),
            last: (1, last),
            voters: [voters, Vec::new()],
        }
    }

    fn stages(stores: &[&[Survivor]]) -> [Vec<(StoreId, Step)>; 3] {
        let survey = |(id, replicas): (u64, &&[Survivor])| Survey {
            store: StoreId(id),
            replicas: replicas.to_vec(),
            table: Vec::new(),
            next_id: 100,
        };
        plan(&(1..).zip(stores).map(survey).collect::<Vec<_>>(), &[7, 8, 9].map(StoreId).into()).stages
    }

    #[test]
    fn only_a_range_without_a_majority_goes_on_alone_and_at_its_newest_replica() {
        let (kept, five) = (replica(2, ["", "m"], 2, 3, &[1, 2, 7], 5), [1, 2, 7, 8, 9]);
        let found = stages(&[
            &[kept.clone(), replica(3, ["m", ""], 2, 0, &five, 5)],
            &[kept, replica(3, ["m", ""], 2, 0, &five, 6)],
        ]);
        assert_eq!(found, [vec![(StoreId(2), Step::GoOnAlone { range: RangeId(3), last: 6 })], vec![], vec![]]);
    }

    #[test]
    fn a_replica_that_has_missed_splits_gives_way_and_a_gap_becomes_a_range() {
        let found = stages(&[&[replica(2, ["", ""], 1, 0, &[1], 5)], &[replica(3, ["g", "p"], 3, 4, &[2], 5)]]);
        let new = RangeId(100 + IDS_SKIPPED + 2);
        let expected = [
            (StoreId(1), Step::Fit { range: RangeId(2), end: "g".into(), next: Some(RangeId(3)), version: 4 }),
            (StoreId(2), Step::Fit { range: RangeId(3), end: "p".into(), next: Some(new), version: 4 }),
            (StoreId(1), Step::Create { range: new, span: Span::new("p", ""), next: None, version: 4 }),
        ];
        assert_eq!(found[1], expected);
    }

    #[test]
    fn a_range_that_was_merged_away_stays_down() {
        let found = stages(&[&[replica(2, ["", ""], 3, 0, &[1], 5)], &[replica(3, ["m", ""], 2, 0, &[2, 7, 8], 5)]]);
        assert!(found.iter().all(Vec::is_empty), "{found:?}");
    }
}
