//! The permissions of a role as two sorted lists of ranges, one for reading and one for writing. The ranges in a list
//! neither overlap nor touch. A user refers to the lists of its roles, because copies would take memory in proportion to
//! users times permissions.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;

use crate::request::{KeyRange, Permission};

/// Keys from `start` on, up to but without `end`. Without an end, all following keys.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Interval {
    start: Bytes,
    end: Option<Bytes>,
}

/// Compares two ends. None is the last.
fn compare_ends(left: Option<&[u8]>, right: Option<&[u8]>) -> Ordering {
    match (left, right) {
        (None, None) => Ordering::Equal,
        (None, Some(_)) => Ordering::Greater,
        (Some(_), None) => Ordering::Less,
        (Some(left), Some(right)) => left.cmp(right),
    }
}

impl Interval {
    fn of(range: &KeyRange) -> Interval {
        let end = match &range.range_end[..] {
            [] => Some([&range.key[..], &[0]].concat().into()), // the next key after this one
            [0] => None,
            _ => Some(range.range_end.clone()),
        };
        Interval { start: range.key.clone(), end }
    }
}

/// A union of ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct IntervalSet(Vec<Interval>);

impl IntervalSet {
    fn of<'r>(ranges: impl Iterator<Item = &'r KeyRange>) -> IntervalSet {
        IntervalSet::joining(ranges.map(Interval::of).collect())
    }

    fn joining(mut intervals: Vec<Interval>) -> IntervalSet {
        intervals.sort_by(|left, right| left.start.cmp(&right.start));
        let mut union: Vec<Interval> = Vec::with_capacity(intervals.len());
        for next in intervals {
            match union.last_mut() {
                Some(last) if last.end.as_ref().is_none_or(|end| next.start <= *end) => {
                    if compare_ends(next.end.as_deref(), last.end.as_deref()) == Ordering::Greater {
                        last.end = next.end;
                    }
                }
                _ => union.push(next),
            }
        }
        IntervalSet(union)
    }

    /// The ranges that overlap an interval.
    fn overlapping(&self, wanted: &Interval) -> &[Interval] {
        let first = self.0.partition_point(|interval| interval.end.as_ref().is_some_and(|end| *end <= wanted.start));
        let rest = &self.0[first..];
        &rest[..rest.partition_point(|interval| wanted.end.as_ref().is_none_or(|end| interval.start < *end))]
    }

    /// Only the last range that starts at or before a key can contain it.
    fn contains(&self, range: &KeyRange) -> bool {
        let behind = self.0.partition_point(|interval| interval.start <= range.key);
        let Some(interval) = behind.checked_sub(1).map(|at| &self.0[at]) else { return false };
        let Some(end) = &interval.end else { return true };
        if range.key >= *end {
            return false;
        }
        match &range.range_end[..] {
            [] => true,
            [0] => false,
            range_end => range_end <= &end[..],
        }
    }
}

/// What one role allows.
#[derive(Debug, PartialEq, Eq)]
struct Allowed {
    read: IntervalSet,
    write: IntervalSet,
}

/// What a user may read and write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grants(Vec<Arc<Allowed>>);

impl Grants {
    /// The union of some permissions.
    #[must_use]
    pub fn of<'p>(permissions: impl Iterator<Item = &'p Permission> + Clone) -> Grants {
        let read = permissions.clone().filter(|permission| permission.kind.reads());
        let write = permissions.filter(|permission| permission.kind.writes());
        let allowed = Allowed {
            read: IntervalSet::of(read.map(|permission| &permission.range)),
            write: IntervalSet::of(write.map(|permission| &permission.range)),
        };
        if allowed.read.0.is_empty() && allowed.write.0.is_empty() {
            return Grants::default();
        }
        Grants(vec![Arc::new(allowed)])
    }

    /// The union of other grants, which shares their ranges.
    pub(super) fn union<'g>(parts: impl Iterator<Item = &'g Grants>) -> Grants {
        Grants(parts.flat_map(|part| &part.0).cloned().collect())
    }

    /// True if every key of a range may be read.
    #[must_use]
    pub fn may_read(&self, range: &KeyRange) -> bool {
        self.cover(range, |allowed| &allowed.read)
    }

    /// True if every key of a range may be written.
    #[must_use]
    pub fn may_write(&self, range: &KeyRange) -> bool {
        self.cover(range, |allowed| &allowed.write)
    }

    fn cover(&self, range: &KeyRange, set: fn(&Allowed) -> &IntervalSet) -> bool {
        if self.0.iter().any(|allowed| set(allowed).contains(range)) {
            return true;
        }
        if self.0.len() < 2 || range.range_end.is_empty() {
            return false;
        }
        // Several roles may cover the range together.
        let wanted = Interval::of(range);
        let pieces = self.0.iter().flat_map(|allowed| set(allowed).overlapping(&wanted));
        IntervalSet::joining(pieces.cloned().collect()).contains(range)
    }

    /// True if a key may be read.
    #[must_use]
    pub fn may_read_key(&self, key: &Bytes) -> bool {
        self.may_read(&one(key))
    }

    /// True if a key may be written.
    #[must_use]
    pub fn may_write_key(&self, key: &Bytes) -> bool {
        self.may_write(&one(key))
    }
}

fn one(key: &Bytes) -> KeyRange {
    KeyRange { key: key.clone(), range_end: Bytes::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::PermissionKind;

    #[test]
    fn roles_decide_as_the_union_of_their_permissions_does() {
        let ends = ["", "\0", "a", "b", "b\0", "c", "d"];
        let ranges =
            ends[2..].iter().flat_map(|key| ends.map(|end| KeyRange { key: (*key).into(), range_end: end.into() }));
        let ranges: Vec<KeyRange> = ranges.collect();
        let sensible = ranges.iter().filter(|range| range.range_end[..] <= [0][..] || range.key < range.range_end);
        let permissions: Vec<Permission> =
            sensible.map(|range| Permission { kind: PermissionKind::Read, range: range.clone() }).collect();
        for first in permissions.windows(2) {
            for second in &permissions {
                let roles = [Grants::of(first.iter()), Grants::of([second].into_iter())];
                let shared = Grants::union(roles.iter());
                assert!(Arc::ptr_eq(&shared.0[0], &roles[0].0[0]));
                let copied = Grants::of(first.iter().chain([second]));
                for range in &ranges {
                    assert_eq!(shared.may_read(range), copied.may_read(range), "{first:?} {second:?} {range:?}");
                    assert!(!shared.may_write(range));
                }
            }
        }
    }
}
