//! The bits of the mode of a file.

/// Mode bit: the group may write.
pub(super) const GROUP_WRITES: u32 = 0o020;
/// Mode bit: everybody may write.
pub(super) const OTHERS_WRITE: u32 = 0o002;
/// Mode bits: any permission for users outside the group.
pub(super) const OTHERS: u32 = 0o007;
/// Mode bits: any permission for anybody but the owner.
pub(super) const GROUP_AND_OTHERS: u32 = 0o077;
/// Mode bit of a directory that many users share on purpose, such as `/tmp` (the sticky bit).
pub(super) const SHARED: u32 = 0o1000;
/// The permission bits of a mode.
pub(super) const MODE: u32 = 0o7777;
