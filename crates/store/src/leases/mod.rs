//! When leases end.
//!
//! The table of leases is in the replicated state. Time is measured only by the leader. Its [`LeaseClock`] decides
//! which leases have ended, a limited number at a time (`pace.rs`). [`Renewals`] are sent to it in batches.
//!
//! # Why no lease ends early
//!
//! A client is told at time *t* that its lease has the full time *T*, by a grant or a renewal. The lease then ends no
//! earlier than *t + T*:
//!
//! 1. **The leader stays the same.** It notes *t + T* and proposes the end of the lease only after that. Clocks are
//!    assumed to run at the same speed, as in etcd.
//! 2. **The leader changes, and no remaining time is recorded.** The new leader counts *T* and one election timeout
//!    from its election. The old one answers renewals only if a quorum has confirmed it within half an election
//!    timeout, so *t* is at most that long after the election. A renewal at the new leader never shortens that time.
//! 3. **A remaining time was recorded before *t*.** From the moment when a leader proposes such a record, it answers no
//!    renewal of that lease. It first proposes to withdraw the record, and answers when exactly that proposal is
//!    applied. Every later leader has that entry, and applies it before its clock starts.
//! 4. **A remaining time is recorded after *t*.** It is rounded up, and a new leader counts it from its own election.
//!    A leader that has received no renewal for an inherited lease records the time that it inherited, less the seconds
//!    for which it has served. Its successor is elected at least that much later and adds an election timeout again,
//!    so the lease ends no earlier than if the successor had won the earlier election.
//! 5. **An old entry arrives late.** Entries that a leader left in the logs of others are applied before the next
//!    leader's clock starts. What a leader's clock proposes is appended at once by that leader or dropped; no other
//!    leader ever appends it.
//! 6. **The ID is used again.** A client may revoke a lease and grant a new one with the same ID while a record or an
//!    end of the first one is under way. Both carry the index up to which the leader had applied the log. They do not
//!    count for a lease that was granted after that index.

mod answer;
mod clock;
mod pace;
mod renewals;
#[cfg(test)]
mod tests;

pub use answer::LeaseAnswer;
pub use clock::LeaseClock;
pub use pace::RENEWALS_PER_CALL;
pub use renewals::{Renewal, Renewals};
