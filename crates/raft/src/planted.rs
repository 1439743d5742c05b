//! Planted bugs: known bugs of other systems, built in on purpose to see whether the tests find them.
//!
//! A test that never fails proves little. Each bug in `docs/internals/planted-bugs.md` therefore has a number, a name
//! in the module `bug`, and a place in the code that checks `planted(bug::NAME)` and then breaks one rule. Only one bug
//! is active at a time. The environment (`KONTIKI_PLANTED=13`) or `plant` selects it, and only for the current thread,
//! so simulations of different bugs can run at the same time.
//!
//! Without the cargo feature `planted`, which only tests turn on, the function `planted` always returns false, and the
//! compiler removes the bugs. With the feature, only builds with debug assertions compile.

#[cfg(all(feature = "planted", not(debug_assertions)))]
compile_error!("planted bugs are for test builds only: the feature `planted` needs debug assertions");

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

/// The names of the bugs in this crate. The numbers are those of `docs/internals/planted-bugs.md`.
pub(crate) mod bug {
    pub const VOTE_SENT_BEFORE_DURABLE: u8 = 1;
    pub const CANDIDACY_NOT_WRITTEN: u8 = 2;
    pub const ONLY_LOG_LENGTH_COMPARED: u8 = 3;
    pub const VOTE_LOST_IN_RESTART: u8 = 4;
    pub const REFUSAL_COUNTS_AS_VOTE: u8 = 5;
    pub const PRE_VOTE_COUNTS_AS_VOTE: u8 = 6;
    pub const LATE_VOTE_COUNTS: u8 = 7;
    pub const LEARNERS_COUNT: u8 = 8;
    pub const OLD_HALF_IGNORED: u8 = 9;
    pub const SILENT_LEADER_PROTECTED: u8 = 10;
    pub const TRANSFER_TO_INCOMPLETE_LOG: u8 = 11;
    #[cfg(feature = "planted")]
    pub const TRANSFER_OUTLIVES_LEADERSHIP: u8 = 12;
    pub const EARLIER_TERM_COMMITTED_BY_COUNTING: u8 = 13;
    pub const UNVERIFIED_ENTRIES_COMMITTED: u8 = 14;
    pub const SHORT_REQUEST_TRUNCATES: u8 = 15;
    pub const REFUSAL_COUNTS_AS_PROGRESS: u8 = 16;
    pub const UNVERIFIED_ENTRIES_ACKNOWLEDGED: u8 = 17;
    pub const LATE_ACKNOWLEDGEMENT_COUNTS: u8 = 18;
    pub const FORMER_SESSION_COUNTS: u8 = 19;
    pub const LATE_HEARTBEAT_ACKNOWLEDGED: u8 = 20;
    pub const LEADER_COUNTS_BEFORE_DURABLE: u8 = 21;
    pub const SOLE_VOTER_COUNTS_BEFORE_DURABLE: u8 = 22;
    pub const COMPACTED_TERM_WRONG: u8 = 23;
    pub const LATE_WRITE_COVERS_REPLACED_ENTRIES: u8 = 24;
    pub const MATCH_INDEX_FALLS: u8 = 25;
    pub const CONTRADICTED_LOG_KEPT: u8 = 26;
    pub const SNAPSHOT_MEMBERSHIP_IGNORED: u8 = 27;
    pub const SNAPSHOT_HAS_FIRST_MEMBERSHIP: u8 = 29;
    pub const MEMBERSHIP_CHANGED_TOO_EARLY: u8 = 34;
    pub const ELECTION_BY_COMMITTED_MEMBERSHIP: u8 = 35;
    pub const JOINT_LEFT_ONLY_BY_ITS_AUTHOR: u8 = 36;
    pub const REMOVED_LEADER_COUNTS_ITSELF: u8 = 37;
    pub const ATTRIBUTE_MAKES_VOTER: u8 = 38;
    pub const READ_BEFORE_OWN_TERM: u8 = 39;
    pub const READS_ANSWERED_AFTER_LEADERSHIP: u8 = 41;
    pub const LEASE_COUNTED_FROM_ANSWER: u8 = 42;
    pub const TIMEOUTS_NOT_RANDOM: u8 = 66;
    pub const LOGS_NOT_COMPARED: u8 = 67;
    pub const WRITES_COUNT_BEFORE_DURABLE: u8 = 68;
    pub const LEARNERS_CONFIRM_READS: u8 = 69;
    pub const LEADER_WITHOUT_QUORUM_STAYS: u8 = 76;
    pub const STRANGER_HEARD: u8 = 80;
    pub const HALF_IS_ENOUGH: u8 = 95;
    pub const REPLY_OF_ANY_DISK_COUNTS: u8 = 200;
    pub const ANY_READ_REQUEST_CONFIRMS: u8 = 201;
    pub const TRANSFER_SKIPS_LOG_COMPARISON: u8 = 202;
    pub const LEASE_SURVIVES_TRANSFER: u8 = 203;
    pub const PAUSE_IGNORED: u8 = 204;
    pub const PROMISE_LOST_IN_RESTART: u8 = 205;
    pub const LEASE_ONE_TICK_TOO_LONG: u8 = 206;
    pub const PROMISE_COUNTS_BEFORE_DURABLE: u8 = 207;
    pub const QUIET_WITH_PENDING_READS: u8 = 208;
    pub const PULL_REPLACES_WITHIN_TERM: u8 = 209;
    pub const OLDER_LOG_PULLED: u8 = 210;
    pub const PULLED_CONFIGURATIONS_IGNORED: u8 = 211;
    pub const PROMISE_NOT_RENEWED_BY_CONFIGURATION: u8 = 212;
    pub const VOTE_FOR_ANOTHER_DISK_COUNTS: u8 = 213;
}
