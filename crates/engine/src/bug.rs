//! The planted bugs of this crate. `cargo xtask reference` copies their doc comments to
//! `crates/sim/tests/planted-bugs.md`.

/// A delayed snapshot replaces newer state.
///
/// Caught by `a_connection_that_breaks_at_any_part_costs_little`.
pub(crate) const OLD_SNAPSHOT_INSTALLED: u8 = 28;

/// The log is compacted up to the applied index instead of the last checkpoint.
///
/// Caught by `an_hour_of_crashes_and_cuts_loses_nothing`.
pub(crate) const LOG_CUT_AT_APPLIED: u8 = 30;

/// When two snapshots arrive in succession, work completed for the first counts towards the second, so an incomplete
/// state replaces the current state.
///
/// Caught by `work_of_a_transfer_that_was_given_up_means_nothing`.
pub(crate) const PART_OF_OLD_TRANSFER_COUNTS: u8 = 31;

/// A retried batch of reads reuses the ID of the first attempt, so a delayed response to the first attempt confirms the
/// retry.
///
/// Caught by `a_batch_without_answer_is_asked_for_again`.
pub(crate) const READ_ID_REUSED: u8 = 40;

/// A read is served before the state machine has applied the read index.
///
/// Caught by `one_batch_is_confirmed_while_the_next_gathers`.
pub(crate) const READ_BEFORE_APPLIED: u8 = 43;

// Described in `kontiki-store`.
pub(crate) const FORMER_LEADER_PROPOSES: u8 = 44;

/// After a restart, the last entry of the checkpoint is applied a second time.
///
/// Caught by `an_hour_of_crashes_and_cuts_loses_nothing`, `either_end_may_crash_at_any_time` and
/// `applying_an_entry_twice_panics`.
pub(crate) const LAST_ENTRY_APPLIED_AGAIN: u8 = 54;

/// The queue of proposals that wait for a leader is unbounded.
///
/// Caught by `the_bound_is_in_bytes_and_taking_frees_it`.
pub(crate) const PARKED_WITHOUT_LIMIT: u8 = 63;

/// When forwarded writes need several frames, each frame repeats the writes of the previous frame.
///
/// Caught by `writes_that_need_several_frames_are_forwarded_once`.
pub(crate) const FORWARDED_TWICE: u8 = 70;

/// A partitioned leader keeps renewing leases, although a new leader is already counting down their TTL.
pub(crate) const UNCONFIRMED_LEADER_ANSWERS: u8 = 73;

/// A leader whose disk is full does not transfer its leadership.
///
/// Caught by `a_full_leader_hands_over_to_who_is_there`.
pub(crate) const UNFIT_LEADER_STAYS: u8 = 74;

/// A leader whose disk hangs does not give up its leadership.
///
/// Caught by `a_leader_whose_disk_hangs_is_replaced_within_two_election_timeouts`.
pub(crate) const STALLED_LEADER_STAYS: u8 = 75;

/// A follower that has received part of a snapshot rejects all other snapshots, even if the sender has crashed.
///
/// Caught by `what_a_part_means_to_its_receiver`.
pub(crate) const FIRST_SNAPSHOT_AWAITED: u8 = 81;

/// A process does not tell its peers that it has stopped leading a group, so the group stays quiesced without a leader.
///
/// Caught by `what_was_given_up_is_told_until_it_is_acknowledged`.
pub(crate) const GIVEN_UP_NOT_TOLD: u8 = 82;

/// Quiesced groups are not woken when the process of their leader stops responding.
///
/// Caught by `another_process_is_lost_when_it_is_silent_or_new`.
pub(crate) const SILENCE_WAKES_NOBODY: u8 = 83;

/// Peers do not notice that a process has restarted and lost its leaderships. The simulator cannot find this bug,
/// because simulated connections report every restart, which also wakes the groups.
///
/// Caught by `another_process_is_lost_when_it_is_silent_or_new`.
pub(crate) const NEW_RUN_NOT_NOTICED: u8 = 84;

/// A replica accepts entries and votes from a separately bootstrapped group with the same ID.
pub(crate) const SECOND_FOUNDING_HEARD: u8 = 100;

/// Entries with the same index and term count as equal, although members that started from older copies of their data
/// directories have reused the term.
pub(crate) const PAYLOADS_NOT_COMPARED: u8 = 101;

/// A member that has promised a feature level still sends entries to a peer that has not announced one.
///
/// Caught by `no_member_is_sent_data_above_its_level`.
pub(crate) const SILENT_PEER_ADMITTED: u8 = 180;

/// A member commits a feature level as soon as it has promised it, without waiting for the other members' promises.
///
/// Caught by `no_member_is_sent_data_above_its_level`.
pub(crate) const LEVEL_COMMITTED_WITHOUT_PROMISES: u8 = 181;
