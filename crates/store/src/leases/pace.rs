//! Limits for the work on leases, so that neither many leases that end together nor a new leader with a million leases
//! delays other requests. The clock has one turn with each tick of the engine, about every ten milliseconds.

use std::time::Duration;

/// Revocations proposed in one turn: about six thousand a second.
pub const REVOKES_PER_TURN: usize = 64;
/// Most revocations that are proposed and not applied yet. If the cluster is too slow, no more are proposed.
pub const REVOKES_IN_FLIGHT: usize = 512;
/// A revocation that is not applied after this time is proposed again.
pub const REVOKE_AGAIN: Duration = Duration::from_secs(5);
/// Leases that are checked in one turn.
pub const LOOKS_PER_TURN: usize = 4_096;
/// Leases that a new leader loads in one turn.
pub const ROWS_PER_TURN: usize = 2_000;
/// Leases in one entry with remaining times.
pub const RECORDS_PER_TURN: usize = 200;
/// The pause between two entries that count down inherited leases: five thousand leases a second. Withdrawals are four
/// times as fast, so renewals do not pile up behind these records.
pub const COUNTDOWN_PAUSE: Duration = Duration::from_millis(40);
/// A withdrawal that is not applied after this time is proposed again at the next renewal.
pub const WITHDRAW_AGAIN: Duration = Duration::from_secs(1);
/// Renewals in one request to the leader.
pub const RENEWALS_PER_CALL: usize = 4_096;
