//! The two copies of the header. It has the salt of the file and redb's first block, which redb overwrites in place.
//! The copies are written in turn, so one of them is always intact.

use redb::StorageBackend;

use crate::corruption::DamageKind;
use crate::layout::{BLOCK, BLOCK_LEN};

/// The first bytes of redb's first block, once it is complete.
const USED: &[u8] = b"redb";
/// The first bytes of a state file.
const MAGIC: [u8; 8] = *b"KontStat";
/// The format of the file, as described in `docs/internals/formats/state.md`.
pub const FORMAT: u32 = 3;
/// Bytes before redb's block.
const OWN: usize = 44;
/// The highest number of bytes of redb's first block that are stored. redb uses 320.
pub(crate) const CONTENT_MAX: usize = BLOCK - OWN;

/// The content of the header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    /// Distinguishes files.
    pub salt: u64,
    /// Counts how often the header was written.
    pub sequence: u64,
    /// The lowest number of blocks in the file, as redb counts them. The file is made shorter only after a header that
    /// allows it is durable.
    pub blocks: u64,
    /// redb's first block, without the zeros at its end.
    pub content: Vec<u8>,
}

/// The state of one copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HeaderCopy {
    /// Only zeros: it was never written.
    Blank,
    /// Its checksum does not match.
    Damaged,
    /// The disk could not read it, in two attempts.
    Unreadable,
    /// It has the format of an older or a newer version.
    Foreign(u32),
    /// It is intact.
    Whole(Header),
}

impl HeaderCopy {
    /// True if the copy is intact and redb has completed its header.
    pub(crate) fn is_used(&self) -> bool {
        matches!(self, HeaderCopy::Whole(header) if header.content.starts_with(USED))
    }
}

/// What both copies together mean.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    /// The newest intact copy: its number and its content.
    Used(usize, Header),
    /// redb never completed its header, so nothing was ever stored: the first opening was interrupted.
    Unused,
    /// Neither copy is intact.
    Neither,
}

impl Header {
    /// Encodes a copy of the header.
    pub(crate) fn encode(&self, slot: usize) -> Box<[u8; BLOCK]> {
        let mut block = Box::new([0; BLOCK]);
        block[..8].copy_from_slice(&MAGIC);
        block[8..12].copy_from_slice(&FORMAT.to_be_bytes());
        block[16..24].copy_from_slice(&self.salt.to_be_bytes());
        block[24..32].copy_from_slice(&self.sequence.to_be_bytes());
        block[32..40].copy_from_slice(&self.blocks.to_be_bytes());
        block[40..44].copy_from_slice(&(self.content.len() as u32).to_be_bytes());
        block[OWN..OWN + self.content.len()].copy_from_slice(&self.content);
        let checksum = checksum(slot, &block[..]);
        block[12..16].copy_from_slice(&checksum.to_be_bytes());
        block
    }

    /// Decodes a copy of the header.
    pub(crate) fn decode(slot: usize, block: &[u8; BLOCK]) -> HeaderCopy {
        if block.iter().all(|&byte| byte == 0) {
            return HeaderCopy::Blank;
        }
        if block.starts_with(USED) {
            return HeaderCopy::Foreign(1); // redb's own header, from the format without checksums
        }
        let word = |at: usize| u32::from_be_bytes([block[at], block[at + 1], block[at + 2], block[at + 3]]);
        let long = |at: usize| u64::from(word(at)) << 32 | u64::from(word(at + 4));
        let length = word(40) as usize;
        if block[..8] != MAGIC || word(12) != checksum(slot, &block[..]) {
            return HeaderCopy::Damaged;
        }
        if word(8) != FORMAT {
            return HeaderCopy::Foreign(word(8));
        }
        match block[OWN..].get(..length) {
            Some(content) => {
                let (salt, sequence, blocks) = (long(16), long(24), long(32));
                HeaderCopy::Whole(Header { salt, sequence, blocks, content: content.to_vec() })
            }
            None => HeaderCopy::Damaged,
        }
    }
}

/// Decides which copy is used. If one cannot be read, the other may replace it. But that is no reason to start a new
/// file, and it is not damage.
pub(crate) fn choose(copies: &[HeaderCopy; 2]) -> Result<Choice, DamageKind> {
    if !copies.iter().any(HeaderCopy::is_used) {
        return match copies {
            [HeaderCopy::Unreadable, _] | [_, HeaderCopy::Unreadable] => Err(DamageKind::Unreadable),
            // The salts may differ, because two first openings may have been interrupted.
            [HeaderCopy::Whole(_), _] | [_, HeaderCopy::Whole(_)] => Ok(Choice::Unused),
            [_, _] => Ok(Choice::Neither),
        };
    }
    match copies {
        [HeaderCopy::Whole(first), HeaderCopy::Whole(second)] if first.salt != second.salt => Err(DamageKind::Stranger),
        [HeaderCopy::Whole(first), HeaderCopy::Whole(second)] if first.sequence < second.sequence => {
            Ok(Choice::Used(1, second.clone()))
        }
        [HeaderCopy::Whole(first), _] => Ok(Choice::Used(0, first.clone())),
        [_, HeaderCopy::Whole(second)] => Ok(Choice::Used(1, second.clone())),
        [_, _] => Ok(Choice::Neither),
    }
}

/// Reads a copy, in at most two attempts.
pub(crate) fn read_copy(raw: &dyn StorageBackend, len: u64, slot: usize) -> HeaderCopy {
    let mut block = Box::new([0; BLOCK]);
    let offset = slot as u64 * BLOCK_LEN;
    if len < offset + BLOCK_LEN {
        return HeaderCopy::Blank;
    }
    match raw.read(offset, &mut block[..]).or_else(|_| raw.read(offset, &mut block[..])) {
        Ok(()) => Header::decode(slot, &block),
        Err(_) => HeaderCopy::Unreadable,
    }
}

/// The checksum of the whole block except the checksum itself. It includes the number of the copy.
fn checksum(slot: usize, block: &[u8]) -> u32 {
    let sum = crc32c::crc32c_append(crc32c::crc32c(&[slot as u8]), &block[..12]);
    crc32c::crc32c_append(sum, &block[16..])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn header() -> Header {
        Header { salt: 7, sequence: 9, blocks: 3, content: b"redb and more".to_vec() }
    }

    #[test]
    fn a_copy_decodes_only_at_its_own_place() {
        let block = header().encode(1);
        assert_eq!(Header::decode(1, &block), HeaderCopy::Whole(header()));
        assert_eq!(Header::decode(0, &block), HeaderCopy::Damaged);
        assert_eq!(Header::decode(0, &[0; BLOCK]), HeaderCopy::Blank);
    }

    #[test]
    fn any_changed_bit_is_found() {
        let whole = header().encode(0);
        for bit in 0..8 * BLOCK {
            let mut block = whole.clone();
            block[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Header::decode(0, &block), HeaderCopy::Damaged, "bit {bit}");
        }
    }

    #[test]
    fn other_formats_are_not_damage() {
        let mut old = [0; BLOCK];
        old[..4].copy_from_slice(b"redb");
        assert_eq!(Header::decode(0, &old), HeaderCopy::Foreign(1));
        let mut later = header().encode(0);
        later[8..12].copy_from_slice(&(FORMAT + 1).to_be_bytes());
        let checksum = checksum(0, &later[..]);
        later[12..16].copy_from_slice(&checksum.to_be_bytes());
        assert_eq!(Header::decode(0, &later), HeaderCopy::Foreign(FORMAT + 1));
    }

    #[test]
    fn both_copies_decide_which_one_is_used() {
        let used = |salt, sequence| HeaderCopy::Whole(Header { salt, sequence, ..header() });
        let unused = |salt| HeaderCopy::Whole(Header { salt, content: Vec::new(), ..header() });
        let (newer, older) = (Header { sequence: 5, ..header() }, Header { sequence: 4, ..header() });
        for (copies, expected) in [
            ([used(7, 4), used(7, 5)], Ok(Choice::Used(1, newer.clone()))),
            ([used(7, 5), used(7, 4)], Ok(Choice::Used(0, newer))),
            ([used(7, 4), HeaderCopy::Damaged], Ok(Choice::Used(0, older.clone()))),
            ([HeaderCopy::Unreadable, used(7, 4)], Ok(Choice::Used(1, older))),
            ([used(7, 4), used(8, 5)], Err(DamageKind::Stranger)),
            ([used(7, 4), unused(8)], Err(DamageKind::Stranger)),
            ([unused(7), unused(8)], Ok(Choice::Unused)),
            ([unused(7), HeaderCopy::Damaged], Ok(Choice::Unused)),
            ([HeaderCopy::Blank, unused(7)], Ok(Choice::Unused)),
            ([HeaderCopy::Unreadable, unused(7)], Err(DamageKind::Unreadable)),
            ([HeaderCopy::Damaged, HeaderCopy::Unreadable], Err(DamageKind::Unreadable)),
            ([HeaderCopy::Blank, HeaderCopy::Damaged], Ok(Choice::Neither)),
        ] {
            assert_eq!(choose(&copies), expected, "{copies:?}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_blocks_are_never_accepted(bytes in prop::collection::vec(any::<u8>(), BLOCK), magic: bool) {
            let mut block: Box<[u8; BLOCK]> = bytes.into_boxed_slice().try_into().unwrap();
            if magic {
                block[..8].copy_from_slice(&MAGIC);
                block[8..12].copy_from_slice(&FORMAT.to_be_bytes());
            }
            prop_assert_eq!(Header::decode(0, &block), HeaderCopy::Damaged);
        }
    }
}
