//! The engine's tests from outside. They are one program, because each further one would compile and link the engine's
//! generic code again.
#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

mod background;
mod checkpoints;
mod disks;
#[path = "../../../testing/effort.rs"]
mod effort;
mod full_disks;
mod lockstep;
mod many_groups;
mod membership;
mod membership_faults;
mod quiescence;
mod refusals;
mod repair;
mod repair_faults;
mod requests;
mod snapshots;
mod support;
mod threads;
mod two_members;
mod virtual_hour;
