//! The services that hold the safe point of garbage collection back.

use kontiki_shards::{Hold, Setting, Span};
use kontiki_txn::Timestamp;

/// The keys of all entries.
#[must_use]
pub fn span() -> Span {
    Hold::span()
}

/// The highest safe point up to `wanted` that these entries allow at the timestamp `now`.
#[must_use]
pub fn allowed(entries: &[Setting], wanted: Timestamp, now: Timestamp) -> Timestamp {
    let holds = entries.iter().filter_map(Hold::read).filter(|hold| hold.blocks(wanted, now));
    holds.map(|hold| hold.safe_point).fold(wanted, Timestamp::min)
}
