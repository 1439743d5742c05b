//! The keys of a watch.

use std::cmp::Ordering;
use std::sync::Arc;

use kontiki_kv::KeyRange;

/// One key or a range. It has its own copy of the bytes, because those of a request would keep the whole request in
/// memory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    pub start: Arc<[u8]>,
    pub end: End,
}

/// The end of a span.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// It contains only its first key.
    Only,
    /// It ends before this key.
    Before(Arc<[u8]>),
    /// It has no end.
    Open,
}

impl Span {
    /// Converts a range by etcd's rules.
    pub fn of(range: &KeyRange) -> Span {
        let end = match range.range_end.as_ref() {
            [] => End::Only,
            [0] => End::Open,
            end => End::Before(end.into()),
        };
        Span { start: range.key.as_ref().into(), end }
    }

    /// The same keys in etcd's form.
    pub fn range(&self) -> KeyRange {
        let end: &[u8] = match &self.end {
            End::Only => &[],
            End::Before(end) => end,
            End::Open => &[0],
        };
        KeyRange { key: self.start.to_vec().into(), range_end: end.to_vec().into() }
    }

    /// True if it contains this key.
    pub fn contains(&self, key: &[u8]) -> bool {
        match self.end {
            End::Only => *key == *self.start,
            End::Before(_) | End::Open => *key >= *self.start && self.end.is_beyond(key),
        }
    }
}

impl End {
    /// True if a key, which is not before the start, is before the end.
    pub fn is_beyond(&self, key: &[u8]) -> bool {
        match self {
            End::Only => false,
            End::Before(end) => *key < **end,
            End::Open => true,
        }
    }
}

impl PartialOrd for End {
    fn partial_cmp(&self, other: &End) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// An end that is further is greater.
impl Ord for End {
    fn cmp(&self, other: &End) -> Ordering {
        match (self, other) {
            (End::Only, End::Only) | (End::Open, End::Open) => Ordering::Equal,
            (End::Only, _) | (_, End::Open) => Ordering::Less,
            (_, End::Only) | (End::Open, _) => Ordering::Greater,
            (End::Before(one), End::Before(other)) => one.cmp(other),
        }
    }
}
