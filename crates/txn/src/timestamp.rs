//! Timestamps, which order all transactions.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A moment in the order of transactions: milliseconds since 1970, followed by a counter of 18 bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Bits of the counter.
    pub const LOGICAL_BITS: u32 = 18;
    /// Earlier than every transaction.
    pub const ZERO: Timestamp = Timestamp(0);
    /// Later than every transaction. A read at this timestamp returns the latest committed value.
    pub const MAX: Timestamp = Timestamp(u64::MAX);

    /// The first timestamp of a millisecond.
    #[must_use]
    pub const fn of_millis(millis: u64) -> Timestamp {
        Timestamp(millis.saturating_mul(1 << Timestamp::LOGICAL_BITS))
    }

    /// Milliseconds since 1970.
    #[must_use]
    pub const fn physical(self) -> u64 {
        self.0 >> Timestamp::LOGICAL_BITS
    }

    /// The counter within the millisecond.
    #[must_use]
    pub const fn logical(self) -> u64 {
        self.0 & ((1 << Timestamp::LOGICAL_BITS) - 1)
    }

    /// The timestamp that follows this one.
    #[must_use]
    pub const fn next(self) -> Timestamp {
        Timestamp(self.0.saturating_add(1))
    }

    /// True if a lock that lives for `ttl` milliseconds from this timestamp has expired at `now`. At
    /// [`Timestamp::MAX`], every lock has.
    #[must_use]
    pub const fn has_expired(self, ttl: u64, now: Timestamp) -> bool {
        now.0 == Timestamp::MAX.0 || self.physical().saturating_add(ttl) < now.physical()
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
