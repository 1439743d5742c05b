//! The blocking locks of all products. They differ from those of the standard library in three ways:
//!
//! - **They are never poisoned.** A panic stops the process or the node, and other threads need the lock only to finish.
//! - **Debug builds of this workspace check the lock order** and detect re-entry (`order.rs`). Release builds pay nothing.
//! - **With `--cfg kontiki_shuttle`, Shuttle schedules them,** so tests can explore the interleavings of production code.
//!   Such code also takes [`thread`] and [`atomic`] from this crate.

mod condvar;
mod mutex;
#[cfg_attr(any(not(debug_assertions), kontiki_shuttle), path = "unchecked.rs")]
mod order;
mod rw_lock;

#[cfg(not(kontiki_shuttle))]
use std as backend;

pub use backend::sync::atomic;
pub use backend::thread;
pub use condvar::Condvar;
pub use mutex::{Mutex, MutexGuard};
pub use rw_lock::{RwLock, RwLockReadGuard, RwLockWriteGuard};
#[cfg(kontiki_shuttle)]
use shuttle as backend;

/// Runs a scenario under many seeded thread schedules, and panics with the schedule if one panics or deadlocks.
///
/// Timed waits never expire here, so a missed wakeup is reported as a deadlock.
#[cfg(kontiki_shuttle)]
pub fn explore(schedules: usize, scenario: fn()) {
    let mut config = shuttle::Config::new();
    config.stack_size = 1 << 20; // unoptimized code needs more than the default
    config.silence_warnings = true; // Shuttle treats all atomics as sequentially consistent, and says so in every run
    shuttle::Runner::new(shuttle::scheduler::RandomScheduler::new_from_seed(0, schedules), config).run(scenario);
}
