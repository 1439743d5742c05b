//! The ranges as their replicas have described them.
//!
//! Reports come late and in any order. But the start of a range never changes, and of two ranges that have had the same key,
//! the later one has the higher version. So if a report with a higher version has the start of another range, that range was
//! merged away. This is the only reason for which a range leaves the table.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;

use crate::api::{Plan, RangeId, RangeInfo, Span};

/// All ranges. They never overlap, but for a moment there can be gaps between them.
#[derive(Default)]
pub struct Ranges {
    by_id: BTreeMap<RangeId, RangeInfo>,
    by_start: BTreeMap<Bytes, RangeId>,
}

impl Ranges {
    pub fn get(&self, id: RangeId) -> Option<&RangeInfo> {
        self.by_id.get(&id)
    }

    pub fn all(&self) -> impl ExactSizeIterator<Item = &RangeInfo> + Clone {
        self.by_id.values()
    }

    /// The ranges with higher IDs than this one, in order.
    pub fn after(&self, id: RangeId) -> impl Iterator<Item = &RangeInfo> {
        self.by_id.range((Excluded(id), Unbounded)).map(|(_, range)| range)
    }

    /// The range that has a key.
    pub fn at(&self, key: &[u8]) -> Option<&RangeInfo> {
        let (_, id) = self.by_start.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        self.get(*id).filter(|range| range.descriptor.span.ends_after(key))
    }

    /// The range that has the keys just before `end`, or the last one if that is empty.
    pub fn before(&self, end: &[u8]) -> Option<&RangeInfo> {
        let upper = if end.is_empty() { Unbounded } else { Excluded(end) };
        let (_, id) = self.by_start.range::<[u8], _>((Unbounded, upper)).next_back()?;
        let reaches = |own: &Bytes| own.is_empty() || !end.is_empty() && *end <= own[..];
        self.get(*id).filter(|range| reaches(&range.descriptor.span.end))
    }

    /// The ranges that have keys of a span, in order.
    pub fn within<'r>(&'r self, span: &'r Span) -> impl Iterator<Item = &'r RangeInfo> {
        let later = self.by_start.range::<[u8], _>((Excluded(&span.start[..]), Unbounded));
        let later = later.take_while(|(start, _)| span.ends_after(start)).filter_map(|(_, id)| self.get(*id));
        self.at(&span.start).into_iter().chain(later)
    }

    /// True if no key of a span lies in a gap.
    pub fn covers(&self, span: &Span) -> bool {
        let mut next = &span.start;
        for range in self.within(span) {
            let own = &range.descriptor.span;
            if !own.contains(next) {
                return false;
            }
            if own.end.is_empty() || !span.ends_after(&own.end) {
                return true;
            }
            next = &own.end;
        }
        false
    }

    pub fn insert(&mut self, range: RangeInfo) {
        self.by_start.insert(range.descriptor.span.start.clone(), range.descriptor.id);
        self.by_id.insert(range.descriptor.id, range);
    }

    /// True if a report has something that is not known, or not known to be outdated.
    pub fn accepts(&self, report: &RangeInfo) -> bool {
        let new = &report.descriptor;
        let is_newer = |known: &RangeInfo| match known.descriptor.id == new.id {
            true => (known.descriptor.epoch, known.descriptor.frozen) > (new.epoch, new.frozen),
            false => known.descriptor.epoch.version >= new.epoch.version,
        };
        !self.within(&new.span).chain(self.get(new.id)).any(is_newer)
    }

    /// Takes a report, and notes which ranges it changes.
    pub fn report(&mut self, mut report: RangeInfo, changed: &mut BTreeSet<RangeId>) {
        if !self.accepts(&report) {
            return;
        }
        let (id, span) = (report.descriptor.id, report.descriptor.span.clone());
        let others = self.within(&span).map(|range| range.descriptor.id).filter(|other| *other != id);
        for other in others.collect::<Vec<_>>() {
            let Some(outdated) = self.by_id.get_mut(&other).map(|range| &mut range.descriptor.span) else { continue };
            if outdated.start < span.start {
                outdated.end = span.start.clone();
            } else {
                self.by_start.remove(&outdated.start);
                self.by_id.remove(&other);
            }
            changed.insert(other);
        }
        report.plan = Plan::default();
        if let Some(known) = self.get(id) {
            report.plan = known.plan.clone();
            if report.leader.is_none() || report.term < known.term {
                (report.leader, report.term, report.load) = (known.leader, known.term, known.load);
            }
        }
        report.leader.take_if(|leader| !report.descriptor.has(*leader));
        drop_what_is_done(&mut report);
        self.insert(report);
        changed.insert(id);
    }

    /// Sets the plan of a range. False if its members have changed since the plan was made.
    pub fn plan(&mut self, id: RangeId, members: u64, plan: Plan) -> bool {
        let range = self.by_id.get_mut(&id).filter(|range| range.descriptor.epoch.members == members);
        let Some(range) = range.filter(|_| plan.voters.as_ref().is_none_or(|voters| !voters.is_empty())) else {
            return false;
        };
        range.plan = plan;
        drop_what_is_done(range);
        true
    }
}

fn drop_what_is_done(range: &mut RangeInfo) {
    let RangeInfo { descriptor, leader, plan, .. } = range;
    plan.voters.take_if(|voters| *voters == descriptor.voters && descriptor.learners.is_empty());
    let voters = plan.voters.as_ref().unwrap_or(&descriptor.voters);
    plan.leader.take_if(|wanted| Some(*wanted) == *leader || !voters.contains(wanted));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{Descriptor, Epoch};

    fn range(id: u64, start: &'static str, end: &'static str, version: u64) -> RangeInfo {
        let (id, span, epoch) = (RangeId(id), Span::new(start, end), Epoch { version, members: 1 });
        RangeInfo { descriptor: Descriptor { id, span, epoch, ..Descriptor::default() }, ..RangeInfo::default() }
    }

    #[test]
    fn a_span_with_a_gap_is_not_covered() {
        let mut ranges = Ranges::default();
        for known in [range(2, "b", "g", 2), range(3, "g", "k", 2), range(4, "p", "", 2)] {
            ranges.insert(known);
        }
        for (start, end) in [("b", "k"), ("c", "d"), ("p", ""), ("q", "z")] {
            assert!(ranges.covers(&Span::new(start, end)), "{start} to {end}");
        }
        for (start, end) in [("", "c"), ("c", "l"), ("c", ""), ("k", "p"), ("l", "z")] {
            assert!(!ranges.covers(&Span::new(start, end)), "{start} to {end}");
        }
    }

    #[test]
    fn reports_lead_to_the_same_table_in_every_order() {
        // Range 2 splits off 3, which splits off 4. Then 2 takes 3 back, and splits off 5 at the same key.
        let history = [
            range(2, "", "", 1),
            range(2, "", "g", 2),
            range(3, "g", "", 2),
            range(3, "g", "p", 3),
            range(4, "p", "", 3),
            range(2, "", "p", 4),
            range(2, "", "g", 5),
            range(5, "g", "p", 5),
        ];
        let mut random = kontiki_world::Random::new(1);
        for _ in 0..2_000 {
            let (mut ranges, mut left) = (Ranges::default(), history.to_vec());
            while !left.is_empty() {
                let report = left.swap_remove(random.below(left.len() as u64) as usize);
                let had = [2, 4, 5].map(|id| ranges.get(RangeId(id)).is_some());
                ranges.report(report, &mut BTreeSet::new());
                let has = [2, 4, 5].map(|id| ranges.get(RangeId(id)).is_some());
                assert!(had.iter().zip(has).all(|(had, has)| has || !had), "a range that lives never leaves");
            }
            assert!(ranges.within(&Span::default()).eq([6, 7, 4].map(|at| &history[at])));
            assert_eq!([&b"g"[..], b"h", b""].map(|end| ranges.before(end)), [6, 7, 4].map(|at| history.get(at)));
        }
    }
}
