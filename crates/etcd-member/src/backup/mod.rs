//! Backups in a folder or in S3-compatible storage, and the changes between them. `docs/etcd/backups.md` describes
//! them for operators, and `docs/internals/formats/backups.md` the files. The commands are in the crate `etcd-tools`.
//!
//! - A [`place`](kontiki_backups::place) stores files. The [`shelf`] of a history is its part of a place, and the [`names`] of the files tell
//!   all that is needed to decide what to do next.
//! - [`save`] writes and verifies a backup, [`retention`] removes old ones, and [`plan`] finds the files for a restore.
//! - In a member, [`tail`] and [`notes`] keep the newest changes in memory, [`recorder`] writes them as [`segment`]s,
//!   and [`schedule`] takes the backups. [`tenants`] takes those of the other tenants. [`service`] starts and stops them.
//! - [`lineage`] finds a member's shelf, and the files that it has [`inherited`] from an earlier version. A [`claim`]
//!   keeps copies of the cluster out of it, and [`keys`] those who cannot open its files.

mod claim;
mod inherited;
pub mod keys;
mod lineage;
pub mod names;
pub mod notes;
pub mod plan;
mod recorder;
pub mod retention;
pub mod save;
mod schedule;
pub mod segment;
pub mod service;
pub mod settings;
mod shared;
pub mod shelf;
mod tail;
pub mod tenants;
