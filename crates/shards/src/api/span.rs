//! Spans of keys.

use bytes::Bytes;
use kontiki_txn::key;
use serde::{Deserialize, Serialize};

/// The keys from `start` up to `end`, which is not included. An empty `end` means no limit, so the default is all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// The lowest key.
    pub start: Bytes,
    /// The key after the highest one.
    pub end: Bytes,
}

impl Span {
    /// The keys from `start` up to `end`.
    pub fn new(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Span {
        Span { start: start.into(), end: end.into() }
    }

    /// True if the key is in the span.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.start[..] <= *key && self.ends_after(key)
    }

    /// True if the key is before the end.
    #[must_use]
    pub fn ends_after(&self, key: &[u8]) -> bool {
        self.end.is_empty() || *key < self.end[..]
    }

    /// True if no key is in the span.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.ends_after(&self.start)
    }

    /// The keys that are in both spans. `None` if there are none.
    #[must_use]
    pub fn intersect(&self, other: &Span) -> Option<Span> {
        let end = if self.end.is_empty() || !other.ends_after(&self.end) { &other.end } else { &self.end };
        let both = Span { start: (&self.start).max(&other.start).clone(), end: end.clone() };
        (!both.is_empty()).then_some(both)
    }

    /// True if each bound is empty or an [encoded](kontiki_txn::key) key.
    #[must_use]
    pub fn is_encoded(&self) -> bool {
        [&self.start, &self.end].iter().all(|bound| bound.is_empty() || matches!(key::decode(bound), Some((_, []))))
    }

    /// The span of the same keys in their [encoded](kontiki_txn::key) form.
    #[must_use]
    pub fn encoded(&self) -> Span {
        let encode = |bound: &Bytes| if bound.is_empty() { Bytes::new() } else { key::encode(bound).into() };
        Span { start: encode(&self.start), end: encode(&self.end) }
    }
}
