//! The health of a cluster: one pure function, [`judge`], from an [`Observation`] to a [`ClusterHealth`].
//!
//! Each product says what it has seen in these terms. The health status names the consequence for clients, and one
//! action that can work in that state. What follows from a cause is not named beside it: members without a leader are
//! no news if the others are down. [`runbooks`] leads from a finding to its page in the manual.
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.

pub mod duty;
mod judge;
pub mod level;
pub mod notice;
mod observation;
pub mod runbooks;
mod size;
mod span;
#[cfg(test)]
mod tests;
mod timestamp;

pub use judge::{ClusterHealth, Remedy, State, judge};
pub use observation::{Condition, Group, Member, Observation, Trouble};
pub use runbooks::Product;
pub use size::{exact_size, size};
pub use span::span;
pub use timestamp::timestamp;
