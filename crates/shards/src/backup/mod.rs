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

use kontiki_health::duty;
use serde::{Deserialize, Serialize};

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
    /// Zero if it keeps no change log.
    pub changes_interval_ms: u64,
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

/// What the backup service of a store contributes to the cluster's health.
#[derive(Clone, Debug)]
pub struct Report {
    pub backup: duty::Status,
    /// `None` without a change log.
    pub change_log: Option<duty::Status>,
    /// Only the store that runs the schedule has this, and only while it can list the destination.
    pub inventory: Option<Inventory>,
}

/// What the backup destination holds. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inventory {
    pub destination: String,
    pub interval_ms: u64,
    pub count: u64,
    pub latest_ms: Option<u64>,
    /// The most recent periods that can be restored, the earliest first.
    pub restorable: Vec<Period>,
}

/// Every moment of it can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    pub from_ms: u64,
    pub to_ms: u64,
}

/// The parts of the work that can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Backups,
    Changes,
    Removal,
    /// The check that all stores reach the same destination.
    Sharing,
    /// The check that no copy of the cluster writes to the destination.
    OtherWriter,
}
