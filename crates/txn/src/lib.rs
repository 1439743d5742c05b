//! The rules of transactions over versions and locks: Percolator's protocol, in the form that TiKV's clients expect.
//!
//! Nothing here reads a clock, waits or writes. [`read`] and [`write`](write()) look at a [`Snapshot`] of the rows, and
//! return a [`Reply`] and the [`Change`]s to apply. [`find_garbage`] finds keys with versions that nobody can read.
//!
//! The caller has four duties:
//!
//! - Two writes with a common [key](Write::keys) do not run at the same time, and the changes of each take effect at once.
//! - [`Bounds::newest_read`] covers every earlier read of values or locks, and every [`Write::reads_at`]. While a write
//!   that [chooses its commit](Write::chooses_commit) is under way, reads of its keys wait.
//! - The safe point that it passes is never before one with which these rows were collected.
//! - If a request should wait for a lock, the caller repeats it when the lock is gone, and looks for deadlocks.

mod batch;
mod census;
mod changes;
pub mod key;
mod memory;
mod record;
mod reply;
mod request;
mod rules;
mod snapshot;
mod timestamp;
mod values;
mod versions;

pub use census::Census;
pub use changes::{KeyChange, resolved_by_bounded_locks, resolved_by_locks};
pub use memory::Memory;
pub use record::{check_row, holder_of, is_deletion, key_of_put};
pub use reply::{Acquired, ConflictReason, KeyError, Kind, LockInfo, Pair, Reply, Secondaries, Status, Version, Wait};
pub use request::{
    Acquire, Bounds, CheckStatus, Guard, Isolation, Mutation, MutationKind, Prewrite, Read, View, Write,
};
pub use rules::COMMIT_DELAY_MS_MAX;
pub use rules::{Outcome, find_garbage, read, write};
pub use snapshot::{Change, Column, Fault, Rows, Snapshot};
pub use timestamp::Timestamp;

/// Compiles the example of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
