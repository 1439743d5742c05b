//! Planted bugs: known bugs of other systems, built in on purpose to see whether the tests find them.
//!
//! A test that never fails proves little. Each bug in `crates/sim/tests/planted-bugs.md` therefore has a number, a name
//! in the module `bug`, and a place in the code that checks `planted(bug::NAME)` and then breaks one rule. Only one bug
//! is active at a time. The environment (`KONTIKI_PLANTED=13`) or `plant` selects it, and only for the current thread,
//! so simulations of different bugs can run at the same time.
//!
//! Without the cargo feature `planted`, which only tests turn on, the function `planted` always returns false, and the
//! compiler removes the bugs. With the feature, only builds with debug assertions compile.

#[cfg(all(feature = "planted", not(debug_assertions)))]
compile_error!("the `planted` feature injects bugs for testing, so it requires a build with debug assertions");

/// Whether this bug is active. In this build, no bug is.
#[cfg(not(feature = "planted"))]
#[must_use]
#[inline]
pub const fn planted(_bug: u8) -> bool {
    false
}

#[cfg(feature = "planted")]
mod switch {
    use std::cell::Cell;

    thread_local! {
        /// Zero means no bug.
        static PLANTED: Cell<u8> = Cell::new(from_environment());
    }

    fn from_environment() -> u8 {
        std::env::var("KONTIKI_PLANTED").map_or(0, |number| number.parse().expect("KONTIKI_PLANTED is a bug's number"))
    }

    /// Whether this bug is active on this thread.
    #[must_use]
    pub fn planted(bug: u8) -> bool {
        PLANTED.get() == bug
    }

    /// Activates this bug on this thread, in place of any other; zero activates none.
    pub fn plant(bug: u8) {
        PLANTED.set(bug);
    }
}

#[cfg(feature = "planted")]
pub use switch::{plant, planted};

/// The planted bugs of this crate. `cargo xtask reference` copies their doc comments to
/// `crates/sim/tests/planted-bugs.md`.
pub(crate) mod bug {
    /// A member sends its vote before the vote is durable. After a crash, it votes again in the same term.
    ///
    /// Caught by `election_vote_waits_for_disk` and `random_runs`.
    pub const VOTE_SENT_BEFORE_DURABLE: u8 = 1;

    /// A candidate requests votes before its new term and its own vote are durable. After a crash, it takes part in
    /// that term again.
    ///
    /// Caught by `election_vote_waits_for_disk` and `random_runs`.
    pub const CANDIDACY_NOT_WRITTEN: u8 = 2;

    /// The up-to-date check of an election compares only the lengths of the logs, not their last terms.
    ///
    /// Caught by `election_longer_log_of_an_older_term_loses` and `random_runs`.
    pub const ONLY_LOG_LENGTH_COMPARED: u8 = 3;

    /// After a restart, a member remembers its term but not its vote.
    ///
    /// Caught by `election_vote_survives_restart` and `random_runs`.
    pub const VOTE_LOST_IN_RESTART: u8 = 4;

    /// A rejection that carries a newer term counts as a vote in the term of the request.
    ///
    /// Caught by `election_mixed_pre_vote` and `random_runs`.
    pub const REFUSAL_COUNTS_AS_VOTE: u8 = 5;

    /// A pre-vote response counts as a vote.
    ///
    /// Caught by `election_pre_vote_answer_is_no_vote` and `random_runs`.
    pub const PRE_VOTE_COUNTS_AS_VOTE: u8 = 6;

    /// A vote from an earlier term counts in the current term.
    ///
    /// Caught by `election_late_answers_start_nothing`.
    pub const LATE_VOTE_COUNTS: u8 = 7;

    /// Learners count towards the quorum, both in elections and for commits.
    ///
    /// Caught by `reads_learners_do_not_confirm` and `random_runs`.
    pub const LEARNERS_COUNT: u8 = 8;

    /// In a joint configuration, a majority of the new voters alone is a quorum.
    ///
    /// Caught by `joint_check_quorum_by_halves` and `random_runs`.
    pub const OLD_HALF_IGNORED: u8 = 9;

    /// A member that has heard from a leader in its term never votes for another candidate, however long the leader has
    /// been silent.
    ///
    /// Caught by `election_check_quorum` and `random_runs`.
    pub const SILENT_LEADER_PROTECTED: u8 = 10;

    /// The target of a leadership transfer starts an election before its log has caught up.
    ///
    /// Caught by `transfer_of_leadership` and `random_runs`.
    pub const TRANSFER_TO_INCOMPLETE_LOG: u8 = 11;

    /// A pending leadership transfer survives when the leader steps down and is elected again, so the leader rejects
    /// all proposals. The core creates the `Leader` state afresh in each term, so the bug keeps the transfer elsewhere.
    ///
    /// Caught by `transfer_ends_with_the_term` and `random_runs`.
    #[cfg(feature = "planted")]
    pub const TRANSFER_OUTLIVES_LEADERSHIP: u8 = 12;

    /// A leader commits an entry from an earlier term by counting its replicas (Figure 3.7 of the Raft dissertation).
    ///
    /// Caught by `figure_3_7_entries_of_earlier_terms` and `random_runs`.
    pub const EARLIER_TERM_COMMITTED_BY_COUNTING: u8 = 13;

    /// A follower advances its commit index to the end of its log, instead of the last entry known to match the
    /// leader's.
    ///
    /// Caught by `figure_3_2_state_machine_safety`, `commit_stops_at_what_is_verified` and `random_runs`.
    pub const UNVERIFIED_ENTRIES_COMMITTED: u8 = 14;

    /// An append request without new entries truncates the entries that follow it.
    ///
    /// Caught by `commit_stops_at_what_is_verified` and `random_runs`.
    pub const SHORT_REQUEST_TRUNCATES: u8 = 15;

    /// A rejected append counts as progress: the leader treats the follower's hint as a matching index.
    ///
    /// Caught by `replication_stale_refusals` and `random_runs`.
    pub const REFUSAL_COUNTS_AS_PROGRESS: u8 = 16;

    /// A follower acknowledges its whole log instead of the entries that the request covered.
    ///
    /// Caught by `replication_acknowledges_what_was_covered` and `random_runs`.
    pub const UNVERIFIED_ENTRIES_ACKNOWLEDGED: u8 = 17;

    /// An acknowledgement from an earlier term counts, although another leader has since replaced the entries.
    ///
    /// Caught by `replication_acknowledgement_of_a_former_term`.
    pub const LATE_ACKNOWLEDGEMENT_COUNTS: u8 = 18;

    /// An acknowledgement counts although its sender has since been removed and added again.
    ///
    /// Caught by `session_acknowledgement_of_a_former_membership`.
    pub const FORMER_SESSION_COUNTS: u8 = 19;

    /// A follower responds to heartbeats without comparing terms, so a deposed leader keeps its quorum. All messages
    /// take the same path in the core, so the bug reproduces the outcome of this race.
    ///
    /// Caught by `reads_late_answer_confirms_nothing` and `random_runs`.
    pub const LATE_HEARTBEAT_ACKNOWLEDGED: u8 = 20;

    /// A leader counts its own entries towards the quorum before they are durable.
    ///
    /// Caught by `commit_without_the_leaders_disk` and `random_runs`.
    pub const LEADER_COUNTS_BEFORE_DURABLE: u8 = 21;

    /// The sole voter of a group commits entries before they are durable.
    ///
    /// Caught by `sole_voter` and `random_runs`.
    pub const SOLE_VOTER_COUNTS_BEFORE_DURABLE: u8 = 22;

    /// Log compaction records the last compacted entry with the term of the following entry.
    ///
    /// Caught by `random_runs`.
    pub const COMPACTED_TERM_WRONG: u8 = 23;

    /// A write that completes late marks entries as durable although they have been replaced in the meantime.
    ///
    /// Caught by `a_late_completion_does_not_vouch_for_what_replaced_its_entries` and `random_runs`.
    pub const LATE_WRITE_COVERS_REPLACED_ENTRIES: u8 = 24;

    /// A delayed response lowers a follower's match index.
    ///
    /// Caught by `every_pace_meets_every_event`, `replication_restarted_follower_learns_commit` and `random_runs`.
    pub const MATCH_INDEX_FALLS: u8 = 25;

    /// A follower keeps its log after it receives a snapshot that conflicts with the log.
    ///
    /// Caught by `snapshot_sets_the_configuration` and `random_runs`.
    pub const CONTRADICTED_LOG_KEPT: u8 = 26;

    /// A follower keeps its old membership after it installs a snapshot.
    ///
    /// Caught by `snapshot_sets_the_configuration` and `random_runs`.
    pub const SNAPSHOT_MEMBERSHIP_IGNORED: u8 = 27;

    /// A snapshot contains the membership from the start of the log instead of the membership at the snapshot's index.
    ///
    /// Caught by `a_wiped_member_does_not_return_under_its_old_identity`.
    pub const SNAPSHOT_HAS_FIRST_MEMBERSHIP: u8 = 29;

    /// A leader changes the membership before it has committed an entry in its own term.
    ///
    /// Caught by `membership_waits_for_own_term` and `random_runs`.
    pub const MEMBERSHIP_CHANGED_TOO_EARLY: u8 = 34;

    /// A configuration takes effect for commits when it is appended, but for elections only when it is committed.
    ///
    /// Caught by `membership_in_force_from_append` and `random_runs`.
    pub const ELECTION_BY_COMMITTED_MEMBERSHIP: u8 = 35;

    /// A leader leaves a joint configuration only if it started the membership change itself.
    ///
    /// Caught by `joint_left_by_the_next_leader` and `random_runs`.
    pub const JOINT_LEFT_ONLY_BY_ITS_AUTHOR: u8 = 36;

    /// A leader that is being removed still counts itself as a voter.
    ///
    /// Caught by `membership_leader_removes_itself` and `random_runs`.
    pub const REMOVED_LEADER_COUNTS_ITSELF: u8 = 37;

    /// Changing an attribute of a learner promotes the learner to a voter.
    ///
    /// Caught by `changes_that_do_not_fit_are_refused`.
    pub const ATTRIBUTE_MAKES_VOTER: u8 = 38;

    /// A leader serves reads before it has committed an entry in its own term.
    ///
    /// Caught by `reads_wait_for_own_term` and `random_runs`.
    pub const READ_BEFORE_OWN_TERM: u8 = 39;

    /// A leader that steps down serves the reads that were still waiting for a quorum.
    ///
    /// Caught by `reads_end_with_leadership` and `random_runs`.
    pub const READS_ANSWERED_AFTER_LEADERSHIP: u8 = 41;

    /// The leader lease starts when the heartbeat responses arrive instead of when the heartbeats were sent.
    ///
    /// Caught by `lease_counts_from_the_sending`.
    pub const LEASE_COUNTED_FROM_ANSWER: u8 = 42;

    /// Election timeouts are not randomized, so all members start their elections at the same time.
    ///
    /// Caught by `election_split_vote` and `election_silent_leader`.
    pub const TIMEOUTS_NOT_RANDOM: u8 = 66;

    /// Members vote for any candidate, however outdated its log is.
    ///
    /// Caught by `election_longer_log_of_an_older_term_loses` and `figure_3_6_follower_logs`.
    pub const LOGS_NOT_COMPARED: u8 = 67;

    /// Every write counts as durable as soon as it is issued.
    ///
    /// Caught by `term_and_vote_rest_on_their_own_write` and `status_says_why_no_leader`.
    pub const WRITES_COUNT_BEFORE_DURABLE: u8 = 68;

    /// Learners count towards the heartbeat quorum that confirms a read.
    ///
    /// Caught by `reads_learners_do_not_confirm`.
    pub const LEARNERS_CONFIRM_READS: u8 = 69;

    /// A leader that cannot reach a quorum does not step down.
    ///
    /// Caught by `election_check_quorum`.
    pub const LEADER_WITHOUT_QUORUM_STAYS: u8 = 76;

    /// Messages from a new incarnation of a member (one with a wiped disk) are accepted as if the member still had its
    /// data.
    ///
    /// Caught by `incarnation_wiped_disk`.
    pub const STRANGER_HEARD: u8 = 80;

    /// Half of the voters count as a majority.
    ///
    /// Caught by `a_majority_is_what_its_definition_says`.
    pub const HALF_IS_ENOUGH: u8 = 95;

    /// A leader counts acknowledgements from another incarnation than the one that first responded in the replication
    /// session.
    pub const REPLY_OF_ANY_DISK_COUNTS: u8 = 200;

    /// A read request from any member confirms the leader, even if the two members are not a quorum.
    pub const ANY_READ_REQUEST_CONFIRMS: u8 = 201;

    /// Voters skip the up-to-date check for the target of a leadership transfer.
    pub const TRANSFER_SKIPS_LOG_COMPARISON: u8 = 202;

    /// A leader uses its lease again after an aborted transfer, although it has told the target to start an election.
    pub const LEASE_SURVIVES_TRANSFER: u8 = 203;

    /// A leader ignores the notification that its process was paused.
    pub const PAUSE_IGNORED: u8 = 204;

    /// When a follower restarts, it forgets its lease promise (not to vote for another candidate).
    pub const PROMISE_LOST_IN_RESTART: u8 = 205;

    /// A leader uses its lease for one tick too long.
    pub const LEASE_ONE_TICK_TOO_LONG: u8 = 206;

    /// A follower's lease promise counts before the configuration that enables the lease is durable on the follower.
    pub const PROMISE_COUNTS_BEFORE_DURABLE: u8 = 207;

    /// A leader can hibernate while reads are waiting for a round of heartbeats.
    pub const QUIET_WITH_PENDING_READS: u8 = 208;

    /// Pulled entries replace acknowledged entries without a new term.
    pub const PULL_REPLACES_WITHIN_TERM: u8 = 209;

    /// A delayed response to a pull replaces a more up-to-date log.
    pub const OLDER_LOG_PULLED: u8 = 210;

    /// Configuration changes in pulled entries do not take effect.
    pub const PULLED_CONFIGURATIONS_IGNORED: u8 = 211;

    /// A follower acknowledges the configuration that enables the lease without renewing its promise, so a delayed
    /// response from before its restart counts.
    pub const PROMISE_NOT_RENEWED_BY_CONFIGURATION: u8 = 212;

    /// The previous incarnation of a member that was removed and added again counts votes that were granted to the new
    /// incarnation.
    pub const VOTE_FOR_ANOTHER_DISK_COUNTS: u8 = 213;

    /// A leader's reads ignore the entries that it has announced as durable, although a follower may have committed them.
    pub const READ_IGNORES_ANNOUNCEMENT: u8 = 214;

    /// A follower commits an entry that is on its leader's disk, but not yet on its own.
    pub const FOLLOWER_COMMITS_BEFORE_DURABLE: u8 = 215;

    /// A follower commits an entry that it shares with its leader, although the two are not a quorum.
    pub const FOLLOWER_COMMITS_WITHOUT_QUORUM: u8 = 216;
}
