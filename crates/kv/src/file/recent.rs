//! A cache of large values that were read recently. Without it, each list of keys with such values would look them up,
//! read them from the log and check them again.
//!
//! A value is compared with its checksum when it is read, and a version never changes. So a value is found by its
//! version's place in history and never becomes stale. The cache uses the memory that redb leaves free: if values are
//! large, the state file is small, and redb cannot cache more pages than the file has.
//!
//! When the cache is full, most new values are not stored, and the others replace values that are chosen at random.
//! Clients often list everything, page after page. If the oldest value were replaced, the next page would always have
//! just been removed.

use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use kontiki_sync::{Mutex, MutexGuard};

use crate::rows::large_value::SMALL_BYTES_MAX;
use crate::rows::place::ChangePosition;

/// The cache has this many parts, each with its own lock.
const PARTS: usize = 16;
/// Memory that a value takes in addition to its bytes.
const OVERHEAD: usize = 128;
/// If there is no room, one new value in this many replaces others.
const ADMITTED: usize = 4;

/// The values, by the place of their version.
#[derive(Default)]
pub(crate) struct RecentValues {
    parts: [Mutex<Part>; PARTS],
    /// The highest number of bytes in each part.
    part_bytes_max: AtomicUsize,
}

#[derive(Default)]
struct Part {
    values: Vec<(ChangePosition, Bytes)>,
    /// The position of each value in `values`. It is only used for lookups, so the order of the map has no effect.
    at: HashMap<ChangePosition, usize>,
    bytes: usize,
    /// The state of the pseudo-random numbers that choose values.
    chance: usize,
}

impl fmt::Debug for RecentValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecentValues").field("part_bytes_max", &self.part_bytes_max).finish_non_exhaustive()
    }
}

impl RecentValues {
    fn part(&self, place: ChangePosition) -> MutexGuard<'_, Part> {
        let part = (place.0 as usize).wrapping_add(place.1 as usize) % PARTS;
        self.parts[part].lock()
    }

    /// Sets the highest number of bytes from now on.
    pub(crate) fn limit(&self, bytes: usize) {
        let part_bytes = bytes / PARTS;
        if self.part_bytes_max.swap(part_bytes, Ordering::Relaxed) > part_bytes {
            for part in &self.parts {
                part.lock().make_room(part_bytes);
            }
        }
    }

    /// The value of the version at a place, if it is cached.
    pub(crate) fn get(&self, place: ChangePosition) -> Option<Bytes> {
        let part = self.part(place);
        let at = part.at.get(&place)?;
        Some(part.values[*at].1.clone())
    }

    /// Stores the value of the version at a place if it is large. The value must own its memory: a slice would keep all
    /// of the memory that it is part of.
    pub(crate) fn add(&self, place: ChangePosition, value: &Bytes) {
        let (cost, bytes_max) = (value.len() + OVERHEAD, self.part_bytes_max.load(Ordering::Relaxed));
        if value.len() <= SMALL_BYTES_MAX || cost > bytes_max {
            return;
        }
        let mut part = self.part(place);
        if part.at.contains_key(&place) {
            return; // another thread has read it at the same time
        }
        if part.bytes + cost > bytes_max {
            if !part.draw().is_multiple_of(ADMITTED) {
                return;
            }
            part.make_room(bytes_max - cost);
        }
        let at = part.values.len();
        part.at.insert(place, at);
        part.values.push((place, value.clone()));
        part.bytes += cost;
    }
}

impl Part {
    /// The next pseudo-random number. The sequence is the same in each run.
    fn draw(&mut self) -> usize {
        self.chance = self.chance.wrapping_mul(0x5851_f42d).wrapping_add(0x1405_7b7f);
        self.chance >> 8
    }

    /// Removes values until at most `bytes_max` bytes are left.
    fn make_room(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max {
            let at = self.draw() % self.values.len();
            let (place, value) = self.values.swap_remove(at);
            self.at.remove(&place);
            if let Some((moved, _)) = self.values.get(at) {
                self.at.insert(*moved, at);
            }
            self.bytes -= value.len() + OVERHEAD;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(n: i64) -> Bytes {
        format!("the value that was written at revision {n}").into()
    }

    fn here(recent: &RecentValues) -> usize {
        let found = (0..10_000).filter_map(|n| Some((n, recent.get((n, 1))?)));
        found.inspect(|(n, found)| assert_eq!(found, &value(*n))).count()
    }

    fn held(recent: &RecentValues) -> usize {
        recent.parts.iter().map(|part| part.lock().bytes).sum()
    }

    #[test]
    fn it_stores_as_much_as_it_may() {
        let recent = RecentValues::default();
        recent.add((1, 1), &value(1));
        assert_eq!(here(&recent), 0, "nothing is allowed yet");
        recent.limit(100_000);
        (0..10_000).for_each(|n| recent.add((n, 1), &value(n)));
        recent.add((10_000, 1), &Bytes::from_static(b"small"));
        recent.add((10_000, 1), &Bytes::from(vec![0; 50_000]));
        assert_eq!(recent.get((10_000, 1)), None, "too small, and too large");
        let (count, bytes) = (here(&recent), held(&recent));
        assert!((500..=600).contains(&count) && (90_000..=100_000).contains(&bytes), "{count} values, {bytes} bytes");
        recent.limit(10_000);
        assert!(held(&recent) <= 10_000 && here(&recent) > 0);
        recent.limit(0);
        assert_eq!((held(&recent), here(&recent)), (0, 0));
    }

    #[test]
    fn repeated_scans_find_a_part_of_the_values() {
        let recent = RecentValues::default();
        recent.limit(100_000);
        let mut found = 0;
        for n in (0..1_000).cycle().take(10_000) {
            found += usize::from(recent.get((n, 1)).is_some());
            recent.add((n, 1), &value(n));
        }
        assert!(found > 4_000, "half of the values fit, and {found} of 10,000 were found");
    }
}
