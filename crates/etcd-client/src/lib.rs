//! Talks to a cluster: finds and connects to its endpoints, logs in, and makes calls with time limits. `ctl`, `import`, `bench`
//! and the discovery of members are built on it.
//!
//! - [`Context`] tries the endpoints in turn and makes calls over a [`Connection`], which [`dial`] and [`secure`] open;
//! - [`trouble`] explains why an endpoint cannot be used, after a [`probe`] of its port;
//! - [`messages`] turns the fixed texts of servers into types;
//! - [`settings`] has the flags, which are also read from [`variables`]; commands call them by different [`names`];
//! - [`keys`] are ranges of keys, [`changes`] are watches that survive a lost member, a [`session`] keeps a lease alive.
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs, rustdoc::private_intra_doc_links)]

pub mod calls;
pub mod changes;
mod connection;
mod context;
mod dial;
mod dns;
pub mod endpoints;
mod format;
pub mod http;
pub mod keys;
pub mod password;
pub mod probe;
mod secure;
pub mod session;
pub mod settings;
pub mod trouble;
pub mod variables;

pub use connection::{Connection, Link, stale};
pub use context::Context;
pub use dial::{Address, listens};
pub use format::Format;
pub use kontiki_etcd_health::{messages, names};
