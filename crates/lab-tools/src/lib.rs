//! The commands for trying, measuring and testing. Each public module is one command. [`processes`] starts the clusters that
//! they need on this machine.
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs, rustdoc::private_intra_doc_links)]

pub mod bench;
#[cfg(any(feature = "console", feature = "playground"))]
mod browser;
pub mod demo;
#[cfg(feature = "playground")]
pub mod playground;
mod processes;
pub mod sim;
