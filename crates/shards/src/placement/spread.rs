//! Measures how close together the replicas of a group are.

use std::collections::BTreeMap;

use kontiki_code_size::CollectTree;

use crate::api::{Level, Policy, StoreId};

/// How many pairs of replicas share a zone, a rack and a host. Less is better, and zones count first. The fewest pairs mean the
/// most even spread: five replicas in three zones have two pairs as 2, 2 and 1, but three as 3, 1 and 1.
pub type Crowding = [usize; 3];

/// The zone, rack and host of each store as numbers, which are quick to compare.
#[derive(Default)]
pub struct Locations(BTreeMap<StoreId, [usize; 3]>);

impl Locations {
    pub fn of(policy: &Policy) -> Locations {
        let mut numbers = BTreeMap::new();
        let mut locate = |store: StoreId| {
            Level::ALL.map(|level| match policy.labels(store).down_to(level) {
                place if place.iter().all(Option::is_none) => 0,
                place => {
                    let next = numbers.len() + 1;
                    *numbers.entry(place).or_insert(next)
                }
            })
        };
        Locations(
            policy.stores.keys().map(|store| (*store, locate(*store))).filter(|(_, at)| *at != [0; 3]).collect_map(),
        )
    }

    /// True if no store has a label, so that all choices are equally crowded.
    pub fn are_unknown(&self) -> bool {
        self.0.is_empty()
    }

    /// The pairs that a store forms with the others of these.
    pub fn crowding(&self, store: StoreId, others: &[StoreId]) -> Crowding {
        let at = |store: &StoreId| self.0.get(store).copied().unwrap_or_default();
        let (own, mut pairs) = (at(&store), [0; 3]);
        for other in others.iter().filter(|other| **other != store).map(at) {
            (0..pairs.len()).for_each(|level| pairs[level] += usize::from(own[level] == other[level]));
        }
        pairs
    }

    /// How the pairs change if the replica at `from` moves to `to`. Below zero is better.
    pub fn change(&self, voters: &[StoreId], from: StoreId, to: StoreId) -> [isize; 3] {
        let (before, after, lost) =
            (self.crowding(from, voters), self.crowding(to, voters), self.crowding(to, &[from]));
        std::array::from_fn(|level| (after[level] - lost[level]).cast_signed() - before[level].cast_signed())
    }
}
