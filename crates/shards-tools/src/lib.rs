//! The commands of the sharded store: [`store`] runs one store, and [`ranges`] operates a cluster.
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs, rustdoc::private_intra_doc_links)]

pub mod ranges;
pub mod store;
