//! Puts a cluster back into service when ranges, or placement, have lost their quorum for good.
//!
//! An operator's command takes a [`Survey`] of all surviving stores, and asks [`plan`] what to do. It carries out these steps and
//! begins again, until none is left. So it can be interrupted at any point.
//!
//! 1. In each range without a quorum, the replica with the newest log is forced to continue alone. It then applies all of its log,
//!    which may bring new ranges to light. It serves nothing yet, because its bounds may be outdated. Its other replicas are
//!    removed if they could still elect a leader.
//! 2. The surviving replicas may be from different times, and then they overlap or leave gaps. Each key goes to the replica with
//!    its newest state. A range gives up the keys that it does not get. Keys that only an outdated replica has are copied into a
//!    new range, and gaps become empty ranges.
//! 3. Placement is forced, if it must be. It comes last, because it would remove replicas that its table does not know.

mod claims;
mod planner;
mod returned;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use kontiki_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::api::{Descriptor, RangeId, RangeInfo, Span, StoreId};

pub use planner::{plan, plan_with};
#[doc(hidden)]
pub use returned::take_rivals;

/// Placement may have forgotten IDs that it has given to stores. They are far fewer than this.
pub(crate) const IDS_SKIPPED: u64 = 1 << 24;
/// Clients may have cached versions of a range that only the lost stores knew. They are far fewer than this. If one came to mean
/// other bounds, a scan would skip keys without an error.
pub(crate) const VERSIONS_SKIPPED: u64 = 1 << 16;

/// What a store has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Survey {
    /// The store.
    pub store: StoreId,
    /// Its replicas that have a state and are not damaged, including that of placement.
    pub replicas: Vec<Survivor>,
    /// The ranges as its copy of placement has them.
    pub table: Vec<RangeInfo>,
    /// The next ID of that copy.
    pub next_id: u64,
    /// The replicas that have entries in their logs which they cannot apply without a leader. Their descriptors may be outdated.
    pub unapplied: Vec<RangeId>,
    /// The latest timestamp that the store has seen since it started.
    pub newest_timestamp: Timestamp,
    /// The ID of the last [`Step::Note`] since it started, or zero.
    pub noted_id: u64,
    /// The ranges whose replica here is corrupt, and is waiting for a repair.
    pub corrupt: Vec<RangeId>,
    /// The ranges that were forced here since the last [`Step::Finish`].
    pub forced: Vec<(RangeId, Forced)>,
}

/// The state in which a replica was forced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Forced {
    /// The version of its range.
    pub version: u64,
    /// The index of the last entry in its log.
    pub last: u64,
}

impl Forced {
    /// False while a range with this version has yet to skip the versions that it may have had at the lost stores.
    pub(crate) fn is_fitted_at(self, version: u64) -> bool {
        version > self.version + VERSIONS_SKIPPED
    }
}

/// A replica on a store that is left.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Survivor {
    /// Its range, as far as it has applied its log.
    pub descriptor: Descriptor,
    /// The range that it expects at its end.
    pub next: Option<RangeId>,
    /// Term and index of the last entry in its log.
    pub last: (u64, u64),
    /// The newest voters that it knows, and during a change also the former ones. Each list needs its majority.
    pub voters: [Vec<StoreId>; 2],
}

/// What one store is to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the fields are those of a range")]
pub enum Step {
    /// Its replica becomes the only member of the range. What the others have committed after this entry is lost.
    GoOnAlone { range: RangeId, last: u64 },
    /// The leader changes the end of a range, and raises its version.
    Fit { range: RangeId, end: Bytes, next: Option<RangeId>, version: u64 },
    /// An empty range takes the place of keys of which no replica is left.
    Create { range: RangeId, span: Span, next: Option<RangeId>, version: u64 },
    /// Placement gives out no ID below this one any more.
    SkipIds(u64),
    /// A new range gets these keys from the store's outdated replica of `source`. Later writes to them are lost.
    Salvage { range: RangeId, span: Span, next: Option<RangeId>, version: u64, source: RangeId },
    /// The store removes its replica of a range, because other replicas have all its keys and it could compete with them.
    Discard(RangeId),
    /// An idle range that has its quorum elects a leader.
    Wake(RangeId),
    /// Once placement is forced at this store, it gives out only later timestamps, and no ID below this one.
    Note { timestamp: Timestamp, id: u64 },
    /// Placement records a [`Discontinuity`](crate::Discontinuity). If it has its quorum, this must precede every step that can
    /// lose data. Otherwise it does so itself when it is forced.
    RecordDiscontinuity,
    /// The store forgets which ranges were forced there, because nothing is left to do for them.
    Finish,
}

/// What becomes of a range that would have a quorum if its corrupt or missing replicas at the surviving stores were restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Patience {
    /// The plan waits for these replicas.
    Waits,
    /// The range is forced.
    Exhausted,
}

/// What is to be done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Plan {
    /// The stages above. Only the first one that has steps may be carried out. The later ones are a forecast.
    pub stages: [Vec<(StoreId, Step)>; 3],
    /// False while ranges are still on their way to the state that the plan expects of them.
    pub is_settled: bool,
    /// Frozen ranges that need no step, each with a store that has it. The range before may have absorbed one of them in the
    /// entries that are lost, so its keys can lose writes although it has its quorum.
    pub outdated: Vec<(StoreId, Descriptor)>,
}
