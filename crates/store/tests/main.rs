//! The tests of this crate, in one program, because each program is linked with all that it uses.
#![allow(clippy::unwrap_used)]

mod cluster;
mod files;
mod first_start;
mod membership;
#[path = "../../transport/tests/common/ports.rs"]
mod ports;
mod support;
