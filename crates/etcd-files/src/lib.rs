//! etcd's files, versions 3.4 to 3.7. `docs/internals/formats/etcd-files.md` describes them.
//!
//! - [`Database`] reads a bbolt file, which is `member/snap/db` or a snapshot, and [`DatabaseWriter`] writes one.
//!   [`schema`] has what etcd keeps in it.
//! - [`Log`] reads the write-ahead log, and [`Members`] follows who belongs to the cluster.
//! - [`Directory`] puts these together for the data directory of a stopped member.
//!
//! This crate does not know what requests do: it returns the entries that the database lacks, and the caller applies
//! them.

// On Windows, `kontiki-world` reports the one error that explains what to do.
#![cfg(unix)]

mod bolt;
mod directory;
mod error;
mod log;
mod members;
pub mod schema;
mod snap;

pub use bolt::{Database, DatabaseWriter};
pub use directory::Directory;
pub use error::Error;
pub use log::{Entry, Log};
pub use members::{Member, Members};

/// Compiles the example of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
