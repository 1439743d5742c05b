//! Tests of whole members in one thread: what clients and operators see, with limits from both sides.
#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

pub(crate) mod cluster;
mod downgrade;
mod leaders;
mod leases;
mod members;
mod proposals;
mod snapshots;
mod start;
mod status;
mod upkeep;
mod users;
mod way_back;
