//! What a client remembers about ranges and their leaders.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::api::{Descriptor, StoreId};

/// A range, and the store to ask.
#[derive(Clone, Debug)]
pub(super) struct Route {
    pub range: Arc<Descriptor>,
    pub leader: Option<StoreId>,
}

impl Route {
    /// The store to try after this one has failed.
    pub fn after(&self, failed: Option<StoreId>) -> Option<StoreId> {
        let voters = &self.range.voters;
        voters.iter().find(|voter| Some(**voter) > failed).or(voters.first()).copied()
    }
}

/// Ranges that do not overlap, by their lowest key.
#[derive(Debug, Default)]
pub(super) struct Cache(BTreeMap<Bytes, Route>);

impl Cache {
    pub fn find(&self, key: &[u8]) -> Option<&Route> {
        let (_, route) = self.0.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?;
        route.range.span.contains(key).then_some(route)
    }

    /// Replaces the ranges that overlap with this one, unless one of them is newer.
    pub fn insert(&mut self, route: Route) {
        let span = &route.range.span;
        let first = self.find(&span.start).map_or(&span.start, |known| &known.range.span.start).clone();
        let overlapping = || self.0.range(first.clone()..).take_while(|(start, _)| span.ends_after(start));
        if overlapping().any(|(_, known)| known.range.epoch.version > route.range.epoch.version) {
            return;
        }
        for start in overlapping().map(|(start, _)| start.clone()).collect::<Vec<_>>() {
            self.0.remove(&start);
        }
        self.0.insert(span.start.clone(), route);
    }

    pub fn set_leader(&mut self, range: &Descriptor, leader: Option<StoreId>) {
        if let Some(known) = self.0.get_mut(&range.span.start).filter(|known| known.range.id == range.id) {
            known.leader = leader;
        }
    }

    /// Forgets a range, unless a newer description has replaced it.
    pub fn forget(&mut self, range: &Descriptor) {
        if self.0.get(&range.span.start).is_some_and(|known| known.range.epoch.version <= range.epoch.version) {
            self.0.remove(&range.span.start);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{Epoch, RangeId, Span};

    fn route(id: u64, start: &'static str, end: &'static str, version: u64) -> Route {
        let (span, epoch) = (Span::new(start, end), Epoch { version, members: 0 });
        Route { range: Arc::new(Descriptor { id: RangeId(id), span, epoch, ..Descriptor::default() }), leader: None }
    }

    fn owners(cache: &Cache) -> [Option<u64>; 3] {
        [b"a", b"m", b"z"].map(|key| cache.find(key).map(|route| route.range.id.0))
    }

    #[test]
    fn a_newer_range_replaces_all_that_it_overlaps_and_an_older_one_nothing() {
        let mut cache = Cache::default();
        cache.insert(route(2, "", "", 1));
        cache.insert(route(3, "m", "t", 2));
        assert_eq!(owners(&cache), [None, Some(3), None]);
        cache.insert(route(2, "", "", 1));
        cache.insert(route(4, "t", "", 2));
        assert_eq!(owners(&cache), [None, Some(3), Some(4)]);
        cache.insert(route(2, "", "t", 3));
        cache.forget(&route(2, "", "", 1).range);
        assert_eq!(owners(&cache), [Some(2), Some(2), Some(4)]);
    }
}
