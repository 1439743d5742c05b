//! What backups consist of, and how they are made and read, apart from files and schedules (`docs/internals/formats/ranges-place.md`).
//!
//! [`Captured`] has all ranges at one moment. A regular backup saves each as a [`Piece`]: the [`Layer`]s of the backup before, and one
//! more with the rows that differ. The change feed leads from there to any later moment.
#![allow(missing_docs)]

mod blocks;
mod capture;
mod contents;
mod keyspaces;
mod layers;
mod manifest;

use std::collections::BTreeMap;

pub use blocks::{Block, BlockReader, BlockWriter, FileError};
pub use capture::{CaptureError, Captured, Head};
pub use contents::{Contents, SkippedValues};
pub use layers::{Digests, LayerWriter};
pub use manifest::{Job, Layer, Manifest, Order, Outcome, Piece, Summary};

/// The service under whose name the change log holds back garbage collection. Its hold shows that there is a change log.
pub const HOLD_SERVICE: &str = "kontiki-backups";

/// The backups of a cluster, as one of its stores sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Zero if the store makes none.
    pub interval_ms: u64,
    /// The time of day of the newest good one, or zero.
    pub last_success_ms: u64,
    pub failures: u64,
    /// The public keys for which it encrypts.
    pub recipients: String,
    /// The time of day up to which the changes are saved, or zero if this store does not save them.
    pub saved_until_ms: u64,
    /// What fails at present, and why.
    pub problems: BTreeMap<Subject, String>,
}

/// The parts of the work that can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Backups,
    Changes,
    Removal,
    /// The check that all stores reach the same destination.
    Sharing,
}
