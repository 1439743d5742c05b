//! The tests of this crate, in one program, because each program is linked with all that it uses.
#![allow(clippy::unwrap_used)]

mod corpus;
#[path = "../../../testing/effort.rs"]
mod effort;
mod naive;
mod simulated;
mod support;
