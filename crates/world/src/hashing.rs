//! A hash for tables with numbered things, such as the groups of a process.

use std::hash::{BuildHasherDefault, Hasher};

/// For a `HashMap` whose keys are numbers that nobody outside can choose. It is the same in every run.
///
/// Things with consecutive numbers are often used one after the other. Such numbers get neighbouring places in the table, so
/// that the processor finds them in its caches.
pub type NumberHashing = BuildHasherDefault<NumberHasher>;

/// The hasher of [`NumberHashing`].
#[derive(Clone, Copy, Debug, Default)]
pub struct NumberHasher(u64);

/// So many low bits of a number remain.
const KEPT_BITS: u32 = 3;
/// The table compares the highest bits before it looks at a key, so these must differ between neighbours.
const TAG_SHIFT: u32 = 57;
/// 2^64 divided by the golden ratio.
const SPREAD: u128 = 0x9E37_79B9_7F4A_7C15;

#[inline]
fn mix(number: u64) -> u64 {
    let product = u128::from(number) * SPREAD;
    (product >> 64) as u64 ^ product as u64
}

impl Hasher for NumberHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    #[inline]
    fn write_u64(&mut self, number: u64) {
        let low = number & ((1 << KEPT_BITS) - 1);
        self.0 = mix(mix(number >> KEPT_BITS ^ self.0)).wrapping_add(low | low << TAG_SHIFT);
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::hash::BuildHasher;

    use super::*;

    fn place(number: u64) -> u64 {
        NumberHashing::default().hash_one(number) % (1 << 14)
    }

    #[test]
    fn neighbours_stay_together() {
        assert!((1..8).all(|step| place(800 + step) == place(800) + step));
    }

    #[test]
    fn numbers_at_any_distance_spread_over_the_table() {
        for shift in 0..50 {
            let places: BTreeSet<u64> = (0..4_096).map(|number| place(number << shift)).collect();
            assert!(places.len() > 3_400, "{} places for 4,096 numbers that are 2^{shift} apart", places.len());
        }
    }
}
