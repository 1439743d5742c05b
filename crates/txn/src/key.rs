//! Keys in the form in which they are stored, and in which ranges are divided.
//!
//! An encoded key consists of groups of eight bytes, each followed by a marker: 255 minus the number of zeros with which
//! the group was filled. The last group has at least one. Encoded keys have the order of the keys, and none is a prefix of
//! another, so a timestamp can follow. TiKV's clients use the same form to find the range of a key.

const GROUP: usize = 8;
const FULL: u8 = 0xff;

/// Encodes a key.
#[must_use]
pub fn encode(key: &[u8]) -> Vec<u8> {
    // There is room for a timestamp.
    let mut encoded = Vec::with_capacity((key.len() / GROUP + 1) * (GROUP + 1) + 8);
    let (groups, rest) = key.as_chunks::<GROUP>();
    for group in groups {
        encoded.extend_from_slice(group);
        encoded.push(FULL);
    }
    let padding = GROUP - rest.len();
    encoded.extend_from_slice(rest);
    encoded.extend_from_slice(&[0; GROUP][..padding]);
    encoded.push(FULL - padding as u8);
    encoded
}

/// Decodes the key at the beginning of `bytes`, and also returns what follows it. `None` if there is no valid one.
#[must_use]
pub fn decode(mut bytes: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut key = Vec::with_capacity(bytes.len());
    loop {
        let ([group @ .., marker], rest) = bytes.split_first_chunk::<{ GROUP + 1 }>()?;
        let (used, padding) = group.split_at(GROUP.checked_sub(usize::from(FULL - marker))?);
        key.extend_from_slice(used);
        if !padding.is_empty() {
            return padding.iter().all(|byte| *byte == 0).then_some((key, rest));
        }
        bytes = rest;
    }
}
