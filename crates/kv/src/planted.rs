//! Planted bugs: the same switch as `kontiki_raft::planted`. Only tests turn on the cargo feature `planted`; without it,
//! `planted` is the constant `false`.

#[cfg(feature = "planted")]
pub use kontiki_checksummed_file::planted::plant;
pub use kontiki_checksummed_file::planted::planted;

/// The planted bugs of this crate. `cargo xtask reference` copies their doc comments to
/// `crates/sim/tests/planted-bugs.md`.
pub(crate) mod bug {
    /// A snapshot omits the leases. Keys remain attached to leases that the receiver does not have, so the receiver
    /// rejects commands that the other members apply.
    ///
    /// Caught by `a_snapshot_creates_an_equal_store` and `few_keys_with_long_histories`.
    pub const LEASES_MISSING_IN_SNAPSHOT: u8 = 33;

    /// A checkpoint records the applied index at the time it is written, but contains only the state at the time it
    /// began. The entries in between are lost.
    ///
    /// Caught by `a_crash_loses_exactly_what_was_applied_after_the_last_checkpoint` and `few_keys_with_long_histories`.
    #[cfg(feature = "planted")]
    pub const CHECKPOINT_CLAIMS_LATER_ENTRIES: u8 = 53;

    // Described in `kontiki-engine`.
    pub const LAST_ENTRY_APPLIED_AGAIN: u8 = 54;

    /// Compaction also removes the tombstones at the compacted revision, although a watch can still start there.
    ///
    /// Caught by `many_keys_in_blocks` and `a_file_is_rewritten_while_commands_go_on`.
    pub const COMPACTED_DELETIONS_REMOVED: u8 = 58;

    /// Transactions can read a compacted revision until the member's own checkpoint includes the compaction, so members
    /// return different results.
    ///
    /// Caught by `a_transaction_with_a_refused_operation_changes_nothing` and `few_keys_with_long_histories`.
    pub const COMPACTION_TAKEN_FROM_CHECKPOINT: u8 = 59;

    /// A snapshot omits users and roles, so a member that starts from it has none. The simulator cannot find this bug,
    /// because simulated clients do not authenticate.
    ///
    /// Caught by `users_and_tokens_survive_checkpoints_crashes_and_snapshots`.
    pub const USERS_MISSING_IN_SNAPSHOT: u8 = 60;

    /// A checkpoint refers to retained segments whose hard links are not durable yet.
    ///
    /// Caught by `values_in_the_log_are_not_copied`.
    pub const KEPT_SEGMENTS_NOT_SYNCED: u8 = 65;

    /// Defragmentation does not copy a key's head again after a checkpoint has changed it, so the new file shows an old
    /// version of the key.
    ///
    /// Caught by `a_copy_follows_the_checkpoints_between_its_steps`.
    pub const REWRITE_MISSES_CHANGED_HEADS: u8 = 179;
}
