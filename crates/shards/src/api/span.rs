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

    /// The span of just this key.
    #[must_use]
    pub fn only(key: &[u8]) -> Span {
        Span::new(key.to_vec(), [key, &[0]].concat())
    }

    /// The keys that begin with these bytes.
    #[must_use]
    pub fn with_prefix(prefix: &[u8]) -> Span {
        let mut end = prefix[..prefix.iter().rposition(|byte| *byte < u8::MAX).map_or(0, |last| last + 1)].to_vec();
        end.last_mut().into_iter().for_each(|last| *last += 1);
        Span::new(prefix.to_vec(), end)
    }

    /// True if it has all keys of the other span.
    #[must_use]
    pub fn covers(&self, other: &Span) -> bool {
        self.start <= other.start && (self.end.is_empty() || !other.end.is_empty() && other.end <= self.end)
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
