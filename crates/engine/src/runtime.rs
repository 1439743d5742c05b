//! Runs an engine with real threads. The inbox is also used by the simulator.

pub(crate) mod inbox;
#[cfg(unix)]
mod sender;
pub(crate) mod stop;
#[cfg(unix)]
pub(crate) mod threads;
pub(crate) mod timings;
