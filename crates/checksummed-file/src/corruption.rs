//! Corruption in the state file: its location and kind.
//!
//! Only data that was read successfully and is wrong counts as corruption. After a read error, the data may still be
//! intact: the error may be transient, and several members may share the failing storage. A read error must therefore
//! never make a member discard its state.

use std::fmt;
use std::io;

/// A block of the state file that is corrupt, or that the disk could not read. redb passes it on inside an
/// [`io::Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("block {block} of the state file (offset {offset}) {kind}")]
#[doc(alias = "corruption")]
pub struct BlockDamage {
    /// The number of the 4 KiB block that redb asked for; 0 for its header.
    pub block: u64,
    /// Where in the file the corruption was found.
    pub offset: u64,
    /// What is wrong.
    pub kind: DamageKind,
}

/// What is wrong with a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "corruption")]
pub enum DamageKind {
    /// The block does not match its checksum: either the block or the checksum is corrupt, was not written, or was
    /// written to the wrong location.
    Checksum,
    /// It was never written, or the write was lost.
    Unwritten,
    /// The disk failed to read the block twice. This is an I/O error, not corruption: see [`BlockDamage::is_damage`].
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
            DamageKind::Length => "specifies a length greater than the actual file size: the file is truncated",
        })
    }
}

impl BlockDamage {
    /// True if data is known to be lost. A block that the disk could not read may be readable later.
    #[must_use]
    #[doc(alias = "is_corruption")]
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

/// The corruption that an error of redb carries, if any.
pub fn damage_in(error: &io::Error) -> Option<BlockDamage> {
    error.get_ref()?.downcast_ref().copied()
}
