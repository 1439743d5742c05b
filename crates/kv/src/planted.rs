//! Planted bugs: the same switch as `kontiki_raft::planted`. Only tests turn on the cargo feature `planted`; without it,
//! `planted` is the constant `false`.

#[cfg(feature = "planted")]
pub use kontiki_checksummed_file::planted::plant;
pub use kontiki_checksummed_file::planted::planted;

/// The bugs that can be planted in this crate, with their numbers in `docs/internals/planted-bugs.md`.
pub(crate) mod bug {
    pub const LEASES_MISSING_IN_SNAPSHOT: u8 = 33;
    #[cfg(feature = "planted")]
    pub const CHECKPOINT_CLAIMS_LATER_ENTRIES: u8 = 53;
    pub const LAST_ENTRY_APPLIED_AGAIN: u8 = 54;
    pub const COMPACTED_DELETIONS_REMOVED: u8 = 58;
    pub const COMPACTION_TAKEN_FROM_CHECKPOINT: u8 = 59;
    pub const USERS_MISSING_IN_SNAPSHOT: u8 = 60;
    pub const KEPT_SEGMENTS_NOT_SYNCED: u8 = 65;
}
