//! The client: against a model of a cluster, where time and faults are under control, and against real stores.
#![allow(clippy::unwrap_used)]

mod bank;
mod commits;
mod model;
#[cfg(unix)]
mod stores;
mod time;
mod transactions;
