//! The loads that `kontiki bench` generates. A slow client would distort the results, so release builds optimize this crate.
//! Arguments, setup and reports are in `kontiki-lab-bench`, which they do not optimize.
//!
//! An `async fn` is compiled in the crate that awaits it. Everything that runs during a measurement therefore returns a boxed
//! future.
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs)]

pub mod etcd;
pub mod groups;
pub mod kubernetes;
mod operation;
pub mod shards;
pub mod tenants;

pub use operation::Operation;
