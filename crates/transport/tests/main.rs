//! The tests of this crate, in one program, because each program is linked with all that it uses.
#![allow(clippy::unwrap_used)]

#[path = "../../tls/tests/support/authority.rs"]
mod authority;
mod common;
#[path = "../../../testing/effort.rs"]
mod effort;
mod members;
mod reverse;
mod secure;
mod strangers;
