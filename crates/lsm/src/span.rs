//! Spans of keys.

use serde::{Deserialize, Serialize};

/// The keys from `start` up to `end`, which is not included.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span {
    /// The first key.
    pub start: Vec<u8>,
    /// The key after the last one.
    pub end: Vec<u8>,
}

impl Span {
    /// The keys from `first` to `last`, including both.
    #[must_use]
    pub fn inclusive(first: &[u8], last: &[u8]) -> Span {
        Span { start: first.to_vec(), end: [last, &[0]].concat() }
    }

    /// True if a key is in both spans.
    #[must_use]
    pub fn overlaps(&self, other: &Span) -> bool {
        (&self.start).max(&other.start) < (&self.end).min(&other.end)
    }

    /// What is left without some other spans, in order.
    pub(crate) fn without(mut self, others: &[Span]) -> Vec<Span> {
        let mut rest = Vec::new();
        for other in united(others) {
            if other.overlaps(&self) {
                rest.push(Span { start: std::mem::replace(&mut self.start, other.end), end: other.start });
            }
        }
        rest.push(self);
        rest.retain(|span| span.start < span.end);
        rest
    }
}

/// The same keys in spans that are sorted, and do not touch each other.
pub(crate) fn united(spans: &[Span]) -> Vec<Span> {
    let mut spans: Vec<Span> = spans.iter().filter(|span| span.start < span.end).cloned().collect();
    spans.sort_unstable();
    spans.dedup_by(|next, kept| {
        let touches = next.start <= kept.end;
        if touches && next.end > kept.end {
            kept.end = std::mem::take(&mut next.end);
        }
        touches
    });
    spans
}
