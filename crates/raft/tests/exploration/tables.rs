//! Numbers for members, parcels and histories. Each of them is stored only once, however many states it belongs to.
//!
//! So the state of the whole group needs only a few numbers, and turns that were computed before can be looked up. The
//! maps are never iterated, so their order does not matter.

use std::collections::HashMap;
use std::fmt::{Debug, Write};
use std::hash::{BuildHasherDefault, Hash, Hasher};
use std::ops::Index;

use super::projection::{self, Fingerprint, Renaming};

/// Uses the lower half of a fingerprint as the hash.
#[derive(Default)]
pub struct AsItIs(u64);

impl Hasher for AsItIs {
    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("only fingerprints are hashed so");
    }

    #[allow(clippy::cast_possible_truncation, reason = "the low bits of a hash choose a place")]
    #[inline]
    fn write_u128(&mut self, fingerprint: u128) {
        self.0 = fingerprint as u64;
    }
}

pub type ByFingerprint = BuildHasherDefault<AsItIs>;

/// Multiplies numbers. Nobody chooses the keys here in order to slow the test down.
#[derive(Default)]
pub struct Multiplied(u64);

impl Hasher for Multiplied {
    #[inline]
    fn finish(&self) -> u64 {
        self.0 ^ self.0 >> 32
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    #[inline]
    fn write_u8(&mut self, number: u8) {
        self.write_u64(u64::from(number));
    }

    #[inline]
    fn write_u32(&mut self, number: u32) {
        self.write_u64(u64::from(number));
    }

    #[inline]
    fn write_u64(&mut self, number: u64) {
        self.0 = (self.0.rotate_left(23) ^ number).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    }

    #[inline]
    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    #[inline]
    fn write_isize(&mut self, number: isize) {
        self.write_u64(number.unsigned_abs() as u64);
    }
}

pub type Quickly = BuildHasherDefault<Multiplied>;

/// Collects the bytes that `Hash` produces, so that they can be reduced to 128 bits instead of 64.
#[derive(Default)]
struct HashedBytes(Vec<u8>);

impl Hasher for HashedBytes {
    fn finish(&self) -> u64 {
        unreachable!("the bytes are hashed by the table");
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }
}

/// All values of one kind.
pub struct Table<T> {
    symmetry: Vec<Renaming>,
    values: Vec<T>,
    /// For each value, its fingerprint under each renaming.
    fingerprints: Vec<Fingerprint>,
    by_fingerprint: HashMap<Fingerprint, u32, ByFingerprint>,
    /// The numbers of values by the hash of all their fields. Most events lead to a value that is known already, and its
    /// fingerprints take much longer to compute than this hash.
    by_hash: HashMap<Fingerprint, u32, ByFingerprint>,
    bytes: HashedBytes,
    text: String,
}

impl<T: Debug + Hash> Table<T> {
    pub fn new(symmetry: &[Renaming]) -> Table<T> {
        Table {
            symmetry: symmetry.to_vec(),
            values: Vec::new(),
            fingerprints: Vec::new(),
            by_fingerprint: HashMap::default(),
            by_hash: HashMap::default(),
            bytes: HashedBytes::default(),
            text: String::new(),
        }
    }

    /// The number of a value. A new value gets the next one.
    pub fn number(&mut self, value: T) -> u32 {
        self.bytes.0.clear();
        value.hash(&mut self.bytes);
        let hash = projection::of_bytes(&self.bytes.0);
        if let Some(number) = self.by_hash.get(&hash) {
            return *number;
        }
        self.text.clear();
        write!(self.text, "{value:?}").expect("a text takes everything");
        let fingerprints = projection::fingerprints(&self.text, &self.symmetry);
        let next = u32::try_from(self.values.len()).expect("fewer than 2^32 parts");
        let number = *self.by_fingerprint.entry(fingerprints[0]).or_insert(next);
        if number == next {
            self.values.push(value);
            self.fingerprints.extend(fingerprints);
        }
        self.by_hash.insert(hash, number);
        number
    }

    /// The fingerprint of a value under the renaming with this position.
    #[inline]
    pub fn fingerprint(&self, number: u32, renaming: usize) -> Fingerprint {
        self.fingerprints[number as usize * self.symmetry.len() + renaming]
    }

    pub fn len(&self) -> usize {
        self.values.len()
    }
}

impl<T> Index<u32> for Table<T> {
    type Output = T;

    #[inline]
    fn index(&self, number: u32) -> &T {
        &self.values[number as usize]
    }
}
