//! Where backups are kept: a [`place`] is a folder or S3-compatible storage. [`time`] reads and writes their times,
//! and [`flags`] has what both stores can be told about them.
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs, rustdoc::private_intra_doc_links)]

pub mod flags;
pub mod place;
pub mod time;
