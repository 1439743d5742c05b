//! A group's [history](kontiki_history), by which a member refuses a snapshot that lacks its committed commands (decision 53).
//!
//! Such a snapshot comes from a majority that was started on older copies of its data directories. The timelines of a history
//! have nothing to do with a typed group's [timeline](crate::timeline).

use kontiki_history::{History, Place};
use kontiki_raft::Index;

use crate::entry::Request;

/// The feature level that the entries, checkpoints and records with a history need.
pub const LEVEL: u32 = 1;
/// A node with several groups keeps only this many timelines of each, because it may have 100,000 groups.
pub const TIMELINES_OF_SEVERAL_GROUPS: usize = 128;

/// The history of a state.
#[derive(Debug, Default)]
pub struct Ancestry {
    pub history: History,
    /// Whether a durable state machine has a record with all timelines. Its mark says where the last one ends.
    pub is_stored: bool,
}

impl Ancestry {
    pub fn record(&mut self, index: Index, begins: Option<u64>) {
        self.history.record(index.0, begins);
        self.is_stored &= begins.is_none();
    }
}

/// The timeline that an entry begins.
pub fn begun_by(request: Request<'_>) -> Option<u64> {
    if let Request::BeginTimeline(timeline) = request { Some(timeline) } else { None }
}

/// The place after an entry.
pub fn place_after(before: Option<Place>, index: Index, request: Option<Request<'_>>) -> Option<Place> {
    Place::after(before, index.0, request.and_then(begun_by))
}
