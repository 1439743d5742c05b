//! Counts what occurs most, in bounded memory, and only while somebody asks for it.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::atomic::{AtomicBool, Ordering};

use kontiki_code_size::ColdSort;
use kontiki_sync::Mutex;

/// Number of samples that can be taken at the same time.
const SAMPLES_MAX: usize = 4;
/// A count is too low by at most the total divided by this number. A ranking has up to twice as many counters.
const COUNTERS: usize = 512;

/// The heaviest items of a stream (Misra and Gries, "Finding repeated elements", 1982, with weights).
#[derive(Debug)]
pub struct Ranking<K> {
    /// The weight of all items.
    pub total: u64,
    counts: HashMap<K, u64>,
}

impl<K> Default for Ranking<K> {
    fn default() -> Ranking<K> {
        Ranking { total: 0, counts: HashMap::new() }
    }
}

impl<K: Clone + Hash + Ord> Ranking<K> {
    /// Counts an item.
    pub fn add(&mut self, key: &K, weight: u64) {
        self.total += weight;
        if let Some(count) = self.counts.get_mut(key) {
            *count += weight;
            return;
        }
        self.counts.insert(key.clone(), weight);
        if self.counts.len() < 2 * COUNTERS {
            return;
        }
        // Subtracting the median frees half of the counters, so this is rare. At least as many lose the full amount, which
        // bounds the error.
        let mut counts: Vec<u64> = self.counts.values().copied().collect();
        counts.cold_sort_by(u64::cmp);
        let median = counts[COUNTERS];
        self.counts.retain(|_, count| {
            *count = count.saturating_sub(median);
            *count > 0
        });
    }

    /// The count of an item, or zero if it is too light.
    pub fn get(&self, key: &K) -> u64 {
        self.counts.get(key).copied().unwrap_or(0)
    }

    /// The heaviest items with their counts, the highest first.
    pub fn top(&self, most: usize) -> Vec<(K, u64)> {
        let mut top: Vec<(&K, &u64)> = self.counts.iter().collect();
        top.cold_sort_by(|a, b| b.1.cmp(a.1).then_with(|| a.0.cmp(b.0)));
        top.into_iter().take(most).map(|(key, count)| (key.clone(), *count)).collect()
    }
}

/// The samples that are being taken. Without any, counting costs one load of a flag.
#[derive(Debug)]
pub struct Sampler<T> {
    is_active: AtomicBool,
    samples: Mutex<[Option<T>; SAMPLES_MAX]>,
}

impl<T> Default for Sampler<T> {
    fn default() -> Sampler<T> {
        Sampler { is_active: AtomicBool::new(false), samples: Mutex::default() }
    }
}

impl<T> Sampler<T> {
    /// Whether any sample is being taken.
    pub fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    /// Calls `count` for each running sample.
    pub fn count(&self, count: impl FnMut(&mut T)) {
        if self.is_active() {
            self.samples.lock().iter_mut().flatten().for_each(count);
        }
    }

    /// Begins to count. None if too many samples are being taken.
    pub fn begin(&self, empty: T) -> Option<Sample<'_, T>> {
        let mut samples = self.samples.lock();
        let slot = samples.iter().position(Option::is_none)?;
        samples[slot] = Some(empty);
        self.is_active.store(true, Ordering::Relaxed);
        Some(Sample { sampler: self, slot: Some(slot) })
    }

    fn end(&self, slot: usize) -> T {
        let mut samples = self.samples.lock();
        let counted = samples[slot].take().expect("only its sample empties a slot");
        self.is_active.store(samples.iter().any(Option::is_some), Ordering::Relaxed);
        counted
    }
}

/// A running sample. Counting ends when it is dropped.
#[derive(Debug)]
pub struct Sample<'a, T> {
    sampler: &'a Sampler<T>,
    /// `None` once it has ended, because another sample may have the slot then.
    slot: Option<usize>,
}

impl<T> Sample<'_, T> {
    /// Ends the sample and returns what was counted.
    pub fn finish(mut self) -> T {
        self.sampler.end(self.slot.take().expect("a sample ends once"))
    }
}

impl<T> Drop for Sample<'_, T> {
    fn drop(&mut self) {
        if let Some(slot) = self.slot {
            self.sampler.end(slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frequent_key_is_found_among_many_rare_ones() {
        let mut ranking = Ranking::default();
        for number in 1..=20_000_u32 {
            ranking.add(&number, 1);
            if number % 10 == 0 {
                ranking.add(&0, 1);
            }
            assert!(ranking.counts.len() < 2 * COUNTERS);
        }
        assert_eq!(ranking.total, 22_000);
        let (key, count) = ranking.top(1).remove(0);
        assert!(key == 0 && (1_950..=2_000).contains(&count), "{key:?} {count}");
    }

    #[test]
    fn only_running_samples_count() {
        let sampler = Sampler::default();
        sampler.count(|count| *count += 1);
        let mut samples: Vec<_> = std::iter::from_fn(|| sampler.begin(0)).collect();
        assert_eq!(samples.len(), SAMPLES_MAX);
        sampler.count(|count| *count += 10);
        assert_eq!(samples.remove(0).finish(), 10);
        assert!(sampler.is_active());
        drop(samples);
        assert!(!sampler.is_active());
    }
}
