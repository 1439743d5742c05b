//! Finds the synced watches for an event.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kontiki_code_size::CollectTree;
use kontiki_kv::Event;
use kontiki_raft::planted::planted;

use super::WatchFilter;
use super::intervals::Intervals;
use super::queue::Queue;
use super::span::End;
use crate::bug;

/// Identifies a watch by its stream's number and its ID in the stream.
pub type WatchName = (u64, i64);

/// A synced watch.
#[derive(Clone, Debug)]
pub struct Synced {
    pub filter: WatchFilter,
    /// The watch does not receive events before this revision.
    pub from: i64,
    pub queue: Arc<Queue>,
}

/// All synced watches.
#[derive(Debug, Default)]
pub struct Index {
    watches: BTreeMap<WatchName, Arc<Synced>>,
    /// Watches of a single key. The order of the map never matters.
    keys: HashMap<Arc<[u8]>, Group>,
    /// Watches of a range.
    ranges: Intervals<Group>,
    /// How many watches need previous values.
    showing_previous: Arc<AtomicUsize>,
}

/// Watches of the same key or range. Usually there is only one, which needs no map.
#[derive(Debug)]
enum Group {
    One(WatchName, Arc<Synced>),
    Many(BTreeMap<WatchName, Arc<Synced>>),
}

impl Group {
    fn add(&mut self, name: WatchName, watch: Arc<Synced>) {
        match self {
            Group::One(first, other) => {
                *self = Group::Many([(*first, Arc::clone(other)), (name, watch)].into_iter().collect_map());
            }
            Group::Many(watches) => drop(watches.insert(name, watch)),
        }
    }

    /// True if none is left.
    fn remove(&mut self, name: WatchName) -> bool {
        match self {
            Group::One(..) => true,
            Group::Many(watches) => {
                watches.remove(&name);
                watches.is_empty()
            }
        }
    }

    fn each(&self, mut tell: impl FnMut(WatchName, &Synced)) {
        match self {
            Group::One(name, watch) => tell(*name, watch),
            Group::Many(watches) => watches.iter().for_each(|(name, watch)| tell(*name, watch)),
        }
    }
}

impl Index {
    /// A counter of the watches that need previous values, for callers without access to the index.
    pub fn showing_previous(&self) -> Arc<AtomicUsize> {
        Arc::clone(&self.showing_previous)
    }

    pub fn insert(&mut self, name: WatchName, watch: Synced) {
        let watch = Arc::new(watch);
        let before = self.watches.insert(name, Arc::clone(&watch));
        assert!(before.is_none(), "a watch joins once");
        self.showing_previous.fetch_add(usize::from(watch.filter.prev_kv), Ordering::SeqCst);
        let span = watch.filter.span.clone();
        let group = match span.end {
            End::Only => self.keys.get_mut(&span.start),
            End::Before(_) | End::Open => self.ranges.get_mut(&span),
        };
        match (group, &span.end) {
            (Some(group), _) => group.add(name, watch),
            (None, End::Only) => drop(self.keys.insert(span.start, Group::One(name, watch))),
            (None, End::Before(_) | End::Open) => self.ranges.insert(span, Group::One(name, watch)),
        }
    }

    pub fn remove(&mut self, name: WatchName) -> Option<Arc<Synced>> {
        let watch = self.watches.remove(&name)?;
        self.showing_previous.fetch_sub(usize::from(watch.filter.prev_kv), Ordering::SeqCst);
        let span = &watch.filter.span;
        match span.end {
            End::Only => {
                if self.keys.get_mut(&span.start).is_some_and(|group| group.remove(name)) {
                    self.keys.remove(&span.start);
                }
            }
            End::Before(_) | End::Open => {
                if self.ranges.get_mut(span).is_some_and(|group| group.remove(name)) {
                    self.ranges.remove(span);
                }
            }
        }
        Some(watch)
    }

    pub fn remove_stream(&mut self, stream: u64) {
        let names: Vec<WatchName> =
            self.watches.range((stream, i64::MIN)..=(stream, i64::MAX)).map(|(n, _)| *n).collect();
        for name in names {
            self.remove(name);
        }
    }

    pub fn get(&self, name: WatchName) -> Option<&Synced> {
        self.watches.get(&name).map(|watch| &**watch)
    }

    pub fn of_stream(&self, stream: u64) -> impl Iterator<Item = (i64, &Synced)> {
        self.watches.range((stream, i64::MIN)..=(stream, i64::MAX)).map(|((_, id), watch)| (*id, &**watch))
    }

    pub fn names(&self) -> Vec<WatchName> {
        self.watches.keys().copied().collect()
    }

    /// Calls `tell` for each watch that an event is for.
    pub fn matching(&self, event: &Event, mut tell: impl FnMut(WatchName, &Synced)) {
        let mut wanted = |name, watch: &Synced| {
            if (event.kv.mod_revision >= watch.from || planted(bug::FUTURE_WATCH_RECEIVES_EARLIER_EVENTS))
                && watch.filter.wants(event)
            {
                tell(name, watch);
            }
        };
        if let Some(group) = self.keys.get(&event.kv.key[..]) {
            group.each(&mut wanted);
        }
        self.ranges.around(&event.kv.key, |group| group.each(&mut wanted));
    }
}
