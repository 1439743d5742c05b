//! Backups of the etcd store, and the change log between them. `docs/etcd/backups.md` describes them for operators, and
//! `docs/internals/formats/backups.md` the files. The commands are in the crate `etcd-tools`.
//!
//! - The [`repository`] of a lineage is its part of a backup destination. The [`names`] of the files tell all that is
//!   needed to decide what to do next.
//! - [`save`] writes and verifies a backup, and [`retention`] removes old ones. For a restore, [`lineages`] lists the
//!   files, [`plan`] chooses among them, and
//!   [`replay`] reads the changes from them.
//! - In a member, [`tail`] and [`notes`] keep the newest changes in memory, [`recorder`] writes them as [`segment`]s, and
//!   [`schedule`] takes the backups. [`tenants`] does the same for the other tenants, and saves their settings.
//!   [`service`] starts and stops them.
//! - [`lineage`] finds a member's repository, and [`past`] where its files end. [`keys`] keeps out those who cannot open them.
//! - [`legacy`] deals with the files and the members of earlier releases.
//!
//! [`standby`] keeps a second store up to date instead of a destination, and switches over to it.
//!
//! All of it gets time, random numbers and threads from a [`Host`](kontiki_backups::Host).
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs, rustdoc::private_intra_doc_links)]

mod bug;
mod duties;
mod error;
pub mod keys;
mod legacy;
mod lineage;
pub mod lineages;
pub mod names;
pub mod notes;
mod past;
pub mod plan;
mod progress;
mod recorder;
pub mod replay;
pub mod repository;
pub mod retention;
pub mod save;
mod schedule;
pub mod segment;
pub mod service;
mod shared;
pub mod standby;
mod tail;
pub mod tenants;

pub use error::BackupError;
