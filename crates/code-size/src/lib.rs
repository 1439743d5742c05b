//! Alternatives to generic code that is slow to compile. Build time follows the amount of machine code, and the standard
//! library's sort adds about 6 KB for every element type and comparison, also inside `collect` for a B-tree.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// Collects into a B-tree by inserting each item.
pub trait CollectTree: Iterator + Sized {
    /// Like `collect`. The last value of each key wins.
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }

    /// Like `collect`.
    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }
}

impl<I: Iterator> CollectTree for I {}

/// Stable sorts that share one copy of the algorithm. They allocate an index, and make an indirect call per comparison, so
/// they are not for the request path.
pub trait ColdSort<T> {
    /// Like `sort_by`.
    fn cold_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Like `sort_by_key`.
    fn cold_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.cold_sort_by(|one, other| key(one).cmp(&key(other)));
    }

    /// Like `sort`.
    fn cold_sort(&mut self)
    where
        T: Ord,
    {
        self.cold_sort_by(T::cmp);
    }
}

impl<T> ColdSort<T> for [T] {
    fn cold_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let sources = sorted_indexes(self.len(), &mut |one, other| compare(&self[one], &self[other]));
        permute(sources, &mut |one, other| self.swap(one, other));
    }
}

fn sorted_indexes(length: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indexes: Vec<usize> = (0..length).collect();
    indexes.sort_by(|one, other| compare(*one, *other));
    indexes
}

/// Moves the item at `sources[place]` to each `place`, one cycle of the permutation at a time.
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        // The item from `start` travels along the cycle. A finished place becomes its own source.
        let mut place = start;
        loop {
            let source = std::mem::replace(&mut sources[place], place);
            if source == start {
                break;
            }
            swap(place, source);
            place = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_sequence_gives_the_results_of_the_standard_library() {
        for length in 0..=5_u32 {
            for digits in 0..length.pow(length) {
                let keys = (0..length).map(|place| digits / length.pow(place) % length);
                let items: Vec<(u32, u32)> = keys.clone().zip(0..).collect();
                assert_eq!(keys.clone().collect_set(), keys.collect());
                assert_eq!(items.iter().copied().collect_map(), items.iter().copied().collect());

                let (mut ours, mut expected) = (items.clone(), items);
                ours.cold_sort_by_key(|item| item.0);
                expected.sort_by_key(|item| item.0);
                assert_eq!(ours, expected);
            }
        }
    }
}
