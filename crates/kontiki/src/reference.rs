//! Generates `docs/reference/` and `crates/sim/tests/planted-bugs.md` from the code.
//!
//! Each page has a test that compares the page in the repository with what the code yields. `cargo xtask reference`
//! runs the same tests and makes them write the pages instead. The prose of a page is in `reference/templates/`, where
//! `{{NAME}}` marks a generated part.

mod alerts;
mod commands;
mod configuration;
mod coverage;
mod limits;
pub mod markdown;
mod metrics;
mod options;
pub mod page;
mod planted_bugs;
mod repeats;
mod routes;
mod server;
mod source;
