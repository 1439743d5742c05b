//! Damage in the state file: where it is, and of what kind.
//!
//! Only data that was read and is wrong is damage. If the disk does not read, the data may still be intact: the error
//! may be temporary, and several members may share the storage that has it. So none of them may give up its state for
//! it.

use std::fmt;
use std::io;

/// A block of the state file that does not have the bytes that were written to it, or that the disk could not read.
/// redb passes it on inside an [`io::Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("block {block} of the state file, at byte {offset}, {kind}")]
pub struct BlockDamage {
    /// The number of the 4 KiB block that redb asked for; 0 for its header.
    pub block: u64,
    /// Where in the file the damage was found.
    pub offset: u64,
    /// What is wrong.
    pub kind: DamageKind,
}

/// What is wrong with a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageKind {
    /// Its bytes do not match its checksum: one of the two is damaged, was not written, or belongs to another place.
    Checksum,
    /// It was never written, or the write was lost.
    Unwritten,
    /// The disk could not read it, in two attempts. An error of the disk, not damage: see [`BlockDamage::is_damage`].
    Unreadable,
    /// The file ends before this block.
    Missing,
    /// Neither copy of the header is intact.
    Header,
    /// The copies of the header belong to different files.
    Stranger,
    /// The file is shorter than its header requires.
    Length,
}

impl fmt::Display for DamageKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DamageKind::Checksum => "does not match its checksum",
            DamageKind::Unwritten => "was never written, or the write was lost",
            DamageKind::Unreadable => "could not be read from disk",
            DamageKind::Missing => "lies beyond the end of the file",
            DamageKind::Header => "has no intact copy of the header",
            DamageKind::Stranger => "belongs to a different file",
            DamageKind::Length => "is the header of a longer file: the file is truncated",
        })
    }
}

impl BlockDamage {
    /// True if data is known to be lost. A block that the disk could not read may be readable later.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self.kind {
            DamageKind::Checksum
            | DamageKind::Unwritten
            | DamageKind::Missing
            | DamageKind::Header
            | DamageKind::Stranger
            | DamageKind::Length => true,
            DamageKind::Unreadable => false,
        }
    }
}

impl From<BlockDamage> for io::Error {
    fn from(damage: BlockDamage) -> io::Error {
        let kind = if damage.is_damage() { io::ErrorKind::InvalidData } else { io::ErrorKind::Other };
        io::Error::new(kind, damage)
    }
}

/// The damage that an error of redb carries, if any.
pub fn damage_in(error: &io::Error) -> Option<BlockDamage> {
    error.get_ref()?.downcast_ref().copied()
}
