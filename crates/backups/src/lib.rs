//! The parts of backups that do not depend on what is backed up. Both stores build on them.
//!
//! - A [`destination`] stores files: a directory, an S3 bucket, or memory.
//! - The [`scheduler`] decides when to make a backup, [`retention`] which ones have expired, and a [`verification`] collects
//!   what is wrong with them.
//! - [`heads`] keeps the files of diverged clusters out of one directory.
//! - A [`Host`] provides the clock, random numbers and threads. The simulator supplies its own, and so runs this code unchanged.
//! - [`flags`] and [`time`] parse what operators type.
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs, rustdoc::private_intra_doc_links)]

pub mod destination;
pub mod flags;
pub mod heads;
mod host;
pub mod recorded;
pub mod retention;
pub mod scheduler;
pub mod time;
pub mod verification;

pub use host::{Host, Interrupted, RealThreads, Threads};
