//! The planted bugs of this crate. `cargo xtask reference` copies their doc comments to
//! `crates/sim/tests/planted-bugs.md`.

/// The directory is not synced after a rename, so a power failure loses a new log segment or a received snapshot.
///
/// Caught by `power_may_go_at_every_change_of_the_disk`, `power_lost_at_every_step_of_a_job` and
/// `a_crash_at_any_step_of_an_installation_leaves_one_of_the_two_states`.
pub(crate) const DIRECTORY_NOT_SYNCED: u8 = 32;

/// A failed sync is retried. The retry succeeds because the kernel has dropped the data that it could not write, so
/// lost data is reported as durable.
///
/// Caught by `a_sync_that_failed_is_not_tried_again` and `a_failed_sync_is_not_repeated`.
pub(crate) const FAILED_SYNC_REPEATED: u8 = 46;

/// A checksum mismatch in the middle of the newest segment is treated as a torn write, so the durable entries after it
/// are discarded.
///
/// Caught by `every_combination_on_bytes`, `one_fault_in_every_block_of_every_file` and
/// `a_member_whose_files_rotted_is_mended_by_the_others`.
pub(crate) const DAMAGE_TAKEN_FOR_TORN_WRITE: u8 = 47;

/// A torn write at the end of the log is accepted as complete, so the last batch contains data that was never written.
///
/// Caught by `every_byte_of_every_write_may_be_the_last` and `every_subset_of_a_writes_sectors_may_be_there`.
pub(crate) const TORN_WRITE_ACCEPTED: u8 = 48;

/// A completed write acknowledges every group that has staged entries since it began, not only the groups in its batch.
///
/// Caught by `one_write_is_in_flight_while_the_next_batch_fills` and `a_disk_may_fill_up_in_every_order`.
pub(crate) const ALL_STAGED_GROUPS_ACKNOWLEDGED: u8 = 49;

/// Checksums do not cover the position of a batch and its sequence number is not checked, so a misdirected write is
/// accepted. The state file cannot have this bug, because it keeps checksums and data in separate blocks.
///
/// Caught by `a_batch_is_of_its_place_and_its_segment`.
pub(crate) const CHECKSUM_WITHOUT_POSITION: u8 = 50;

/// Checksums do not cover the generation of a file and the sequence number of a batch is not checked, so the old
/// contents of a recycled segment are replayed after the new entries.
///
/// Caught by `recycled_segments_do_not_replay` and `segments_without_live_entries_are_reused_and_removed`.
pub(crate) const CHECKSUM_WITHOUT_SALT: u8 = 51;

/// A batch that contains only terms and votes is reported as durable before it is synced, so a power failure loses a
/// vote that was already sent.
///
/// Caught by `a_reported_vote_is_there_twice`.
pub(crate) const VOTE_REPORTED_BEFORE_SYNC: u8 = 52;

/// The log recycles a segment that the state machine retains for the large values in it.
///
/// Caught by `a_segment_with_another_name_is_never_written_to_again`.
pub(crate) const SHARED_SEGMENT_REUSED: u8 = 64;

/// Entries from the read-ahead buffer are used after they have been replaced in the log.
///
/// Caught by `entries_that_were_read_ahead_are_not_used_after_they_were_replaced`.
pub(crate) const READ_AHEAD_OUTLIVES_TRUNCATION: u8 = 71;

/// The tail of the log is not rewritten at startup. If a sync failed earlier, the tail exists only in the page cache,
/// and a power failure loses it.
///
/// Caught by `what_a_failed_sync_left_in_the_cache_is_written_again`.
pub(crate) const LOG_END_NOT_WRITTEN_AGAIN: u8 = 77;

/// The tail of the log is read again before it is rewritten at startup, so a bit that flips during that read is written
/// to disk.
///
/// Caught by `a_bit_that_flips_in_reading_is_not_taken_for_a_torn_write`.
pub(crate) const LOG_END_READ_FOR_WRITING: u8 = 78;

/// The tail of the log is read only once, so a bit that flips during the read looks like a torn write.
///
/// Caught by `a_bit_that_flips_in_reading_is_not_taken_for_a_torn_write`.
pub(crate) const LOG_END_READ_ONCE: u8 = 79;
