//! Requests beside [`Request`](crate::Request), which cannot get more variants. [`Feed`](crate::Feed) and the stores send them, so
//! other programs need only pass them on. New variants go at the end.

use bytes::Bytes;
use kontiki_txn::{KeyChange, Timestamp};
use serde::{Deserialize, Serialize};

use crate::api::error::Error;
use crate::api::keyspaces::KeyspaceChange;
use crate::api::range::{Epoch, RangeId, Target};
use crate::api::span::Span;

/// A request to one store. None of them changes a key, so all may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ExtendedRequest {
    /// `Changes` of ranges that the store leads.
    Changes(ChangesRequest),
    /// `Confirmed`: another store believes that it leads these ranges.
    Confirm(Vec<Claim>),
    /// `Bytes`: for the [handler](crate::Store::handle_backups_with) of backups.
    Backup(Bytes),
    /// `Done`: changes the keyspace with this ID. The timestamp orders its deletions and undeletes, so that a request that
    /// arrives late or twice cannot revert a later one.
    ChangeKeyspace(u32, KeyspaceChange, Timestamp),
    /// `Done`. Stores of release 0.1.3 ask this before they change a keyspace.
    SupportsKeyspaceChanges,
}

/// The response to an [`ExtendedRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ExtendedResponse {
    /// One for each part of the request.
    Changes(Vec<Result<Page, Error>>),
    /// For each claim, whether the replica here is in its term, and has its members.
    Confirmed(Vec<bool>),
    /// Bytes that only the handler and its caller understand.
    Bytes(Bytes),
    /// The request has succeeded.
    Done,
}

/// Asks for the next changes of some spans.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangesRequest {
    /// Each span is within its range, in the form of bounds.
    pub(crate) parts: Vec<(Target, Span, Position)>,
    /// Later changes are not wanted.
    pub(crate) until: Timestamp,
    pub(crate) with_previous: bool,
    /// If there is nothing new, wait a moment.
    pub(crate) waits: bool,
}

impl ChangesRequest {
    /// The spans that it reads, in the form of bounds.
    pub fn spans(&self) -> impl Iterator<Item = &Span> {
        self.parts.iter().map(|(_, span, _)| span)
    }
}

/// How far a reader has come in a span. It means the same at every store, and whatever happens to the ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    /// It has all changes up to this timestamp.
    pub resolved: Timestamp,
    /// It also has those up to this timestamp whose rows have this key or a higher one. Rows are read in descending order,
    /// because that is the order of time for the versions of a key.
    pub begun: Option<(Timestamp, Bytes)>,
}

/// The next changes of a span.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    pub(crate) changes: Vec<KeyChange>,
    pub(crate) next: Position,
    /// True if another request would get more at once.
    pub(crate) has_more: bool,
    /// The safe point, if it has passed the reader.
    pub(crate) collected: Option<Timestamp>,
}

/// What the leader of a range tells a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub(crate) range: RangeId,
    pub(crate) term: u64,
    pub(crate) epoch: Epoch,
    /// What an earlier round has found.
    pub(crate) resolved: Option<Resolved>,
}

/// A replica that has applied the entry `index`, and whose bounds have this version, has all changes up to `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Resolved {
    pub version: u64,
    pub index: u64,
    pub at: Timestamp,
}
