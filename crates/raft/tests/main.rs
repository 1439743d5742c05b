//! The tests of the core from outside. They are one program, because each further one would compile and link the same
//! cluster again.
#![allow(clippy::unwrap_used)]

mod cluster;
#[path = "../../../testing/effort.rs"]
mod effort;
mod exploration;
mod hostile_messages;
mod limits;
mod random_runs;
mod stories;
mod walk;
