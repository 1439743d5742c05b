//! Writes backups and the change log.
//!
//! - [`make`] makes one backup, for which [`layers`] saves each range, and [`retention`] removes old ones.
//! - [`recorder`] saves the changes in between, along one [`timeline`].
//! - [`branch`] keeps the files of a cluster apart from those of its copies, and [`legacy`] does what earlier releases expect.
//! - [`service`] does all that in a running store. The stores give each other [`orders`], and check with [`agreement`] that they
//!   use the same destination and keys.
//! - [`duties`] tells the cluster's health whether the work is on schedule, and what can be restored.

mod agreement;
pub mod branch;
mod duties;
mod layers;
mod legacy;
pub mod make;
pub mod orders;
mod recorder;
mod retention;
pub mod service;
mod timeline;
