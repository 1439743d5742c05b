//! The hash function of the digest, and how versions are fed to it. Both are part of the format.

use crate::request::KeyValue;
use crate::rows::large_value::SMALL_BYTES_MAX;
use crate::rows::record::Version;

/// An odd number with about half of its bits set. The choice was arbitrary, but it is part of the format.
const FACTOR: u64 = 0x9e6c_63d0_876a_3f6b;

/// The first word of the event of a put.
pub(crate) const PUT: u64 = 1;
/// The first word of the event of a deletion.
pub(crate) const DELETE: u64 = 2;

/// Takes the words of which a digest is computed.
pub(crate) trait DigestInput {
    fn word(&mut self, word: u64);

    fn words<const N: usize>(&mut self, words: [u64; N]) {
        words.into_iter().for_each(|word| self.word(word));
    }

    /// The length is included, so that no byte can move from one string to the next unnoticed.
    fn bytes(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        let (words, rest) = bytes.as_chunks::<8>();
        words.iter().for_each(|&word| self.word(u64::from_le_bytes(word)));
        if !rest.is_empty() {
            let mut last = [0; 8];
            last[..rest.len()].copy_from_slice(rest);
            self.word(u64::from_le_bytes(last));
        }
    }

    fn key_value(&mut self, kv: &KeyValue, value: &[u8]) {
        self.version(&kv.key, value, [kv.create_revision, kv.mod_revision, kv.version, kv.lease]);
    }

    /// `metadata` is the create revision, the mod revision, the version and the lease.
    fn version(&mut self, key: &[u8], value: &[u8], metadata: [i64; 4]) {
        self.bytes(key);
        if value.len() > SMALL_BYTES_MAX {
            self.words([value.len() as u64, u64::from(crc32c::crc32c(value))]);
        } else {
            self.bytes(value);
        }
        self.words(metadata.map(|number| number as u64));
    }
}

/// The digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Digest(u64);

impl Digest {
    /// Continues from a value.
    pub(crate) fn of(value: u64) -> Digest {
        Digest(value)
    }

    pub(crate) fn value(self) -> u64 {
        self.0
    }

    /// Adds the event of a key that is deleted in revision `main`, without building the event.
    pub(crate) fn deletion(&mut self, key: &[u8], main: i64, previous: &Version) {
        self.word(DELETE);
        self.version(key, &[], [0, main, 0, 0]);
        self.version(key, &[], [previous.create_revision, previous.main, previous.version, previous.lease]);
    }
}

impl DigestInput for Digest {
    /// Both steps can be reversed, so a difference is never lost at once. Only later words could hide it, by chance.
    fn word(&mut self, word: u64) {
        let mixed = (self.0 ^ word).wrapping_mul(FACTOR);
        self.0 = (mixed ^ (mixed >> 29)).wrapping_add(FACTOR);
    }
}
