//! Watches. Each watch receives its events in order and exactly once, and slow clients cannot use more than a limited
//! amount of memory.
//!
//! The state machine publishes the events of each revision to the [`Hub`]. A task of the hub puts them into the queues
//! of the *synced* watches that they are for. A watch is *unsynced* if it starts in the past or if its client is too
//! slow. Its stream then reads pages of the history, which all unsynced watches share, until nothing is missing, and
//! makes the watch synced again.
//!
//! One lock of the hub orders joining, distribution and progress. So a watch misses no event and gets none twice, and
//! progress is never reported before the events.

mod bounds;
mod event;
mod history;
mod hub;
mod index;
mod intervals;
mod queue;
mod retained;
mod span;
mod stream;
#[cfg(test)]
mod tests;

use kontiki_kv::{Event, EventKind, KeyRange};

pub use bounds::{WatchBacklog, WatchBounds};
pub use event::SharedEvent;
pub use hub::Hub;
pub(crate) use retained::Retained;
use span::Span;
pub(crate) use stream::OnError;
pub use stream::WatchStream;

/// A request to create a watch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchCreate {
    /// The keys to watch. An empty key means the first one, as in etcd.
    pub range: KeyRange,
    /// The first revision to report. Zero means the next one.
    pub start_revision: i64,
    /// Reports the revision if there was no event for a long time.
    pub progress_notify: bool,
    /// Leaves out puts.
    pub no_put: bool,
    /// Leaves out deletions.
    pub no_delete: bool,
    /// Reports previous values.
    pub prev_kv: bool,
    /// The watch's ID in its stream. Zero chooses one.
    pub watch_id: i64,
}

/// A response for the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchResponse {
    /// The watch. −1 means the whole stream.
    pub watch_id: i64,
    /// The revision in the response's header.
    pub revision: i64,
    /// True if the watch has asked for previous values. Otherwise they must not be sent.
    pub prev_kv: bool,
    /// What has happened.
    pub kind: WatchKind,
}

/// Kinds of [`WatchResponse`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchKind {
    /// The watch was created.
    Created,
    /// The watch was not created, for this reason.
    Rejected(String),
    /// Events, in order. All events of a revision are in the same response.
    Events(Vec<SharedEvent>),
    /// All events up to the revision in the header were sent.
    Progress,
    /// The watch has ended, because the client has cancelled it or because its next events are compacted.
    Canceled {
        /// The oldest revision that can still be read, if the reason is compaction. Otherwise zero.
        compact_revision: i64,
    },
}

/// A watch reads a revision with more events than this on a thread that may block.
pub const LARGE_REVISION_EVENTS: u32 = 65_536;

/// Which events a watch receives.
#[derive(Clone, Debug)]
pub(crate) struct WatchFilter {
    pub span: Span,
    pub no_put: bool,
    pub no_delete: bool,
    pub prev_kv: bool,
}

impl WatchFilter {
    pub fn wants(&self, event: &Event) -> bool {
        self.wants_kind(event.kind) && self.span.contains(&event.kv.key)
    }

    pub fn wants_kind(&self, kind: EventKind) -> bool {
        match kind {
            EventKind::Put => !self.no_put,
            EventKind::Delete => !self.no_delete,
        }
    }
}
