//! Members and stores as child processes on this machine, for the demo and the benchmarks.
//!
//! A [`plan`] gives each [`process`] its directory and ports. Their traffic can pass through [`links`], which can be cut.
//! [`stores`] is a whole sharded cluster of them.
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs)]

pub mod error;
pub mod hoards;
pub mod links;
pub mod plan;
pub mod process;
pub mod raw_client;
pub mod stores;
pub mod tenants;
