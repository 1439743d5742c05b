//! The regular backups of a sharded store in a folder or in S3 (`docs/sharded/backups.md`).
//!
//! - [`shelf`] names the files of one cluster, and [`retention`] removes old ones;
//! - [`make`] makes one backup, for which [`layers`] saves each range;
//! - [`recorder`] saves the changes in between;
//! - [`service`] does all that in a running store.
//!
//! Errors are texts for people, as those of a place are.

pub mod layers;
pub mod make;
mod recorder;
pub mod retention;
pub mod service;
pub mod shelf;
