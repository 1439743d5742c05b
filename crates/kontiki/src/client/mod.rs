//! Talks to a cluster: finds and connects to its endpoints, logs in, and makes calls with time limits. `ctl`, `import`, `bench`
//! and the discovery of members are built on it.
//!
//! - [`Context`] tries the endpoints in turn and makes calls over a [`Connection`], which [`dial`] and [`secure`] open;
//! - [`trouble`] explains why an endpoint cannot be used, after a [`probe`] of its port, and [`failure`] turns an error into a
//!   message and an exit code;
//! - [`settings`] has the flags, which are also read from [`variables`]; commands call them by different [`names`];
//! - [`keys`] are ranges of keys, [`changes`] are watches that survive a lost member, a [`session`] keeps a lease alive.

pub mod changes;
mod connection;
mod context;
mod dial;
pub mod endpoints;
pub mod failure;
pub mod goflags;
pub mod keys;
pub mod names;
pub mod password;
pub mod probe;
mod secure;
pub mod session;
pub mod settings;
pub mod trouble;
pub mod variables;

pub use connection::{Connection, Link, stale};
pub use context::Context;
pub use dial::Address;
