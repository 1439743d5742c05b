//! Runs an engine with real threads. The inbox is also used by the simulator.

pub(crate) mod inbox;
#[cfg_attr(not(unix), allow(dead_code, reason = "only the threads send, but the inbox asks about them"))]
mod sender;
pub(crate) mod stop;
#[cfg(unix)]
pub(crate) mod threads;
pub(crate) mod timings;
