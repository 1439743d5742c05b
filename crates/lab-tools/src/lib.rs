//! The commands for trying and testing. Each public module is one command.
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs, rustdoc::private_intra_doc_links)]

pub mod demo;
#[cfg(feature = "playground")]
pub mod playground;
pub mod sim;
