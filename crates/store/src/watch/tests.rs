//! Tests of watches and progress, step by step, with a state machine that only the test controls.
#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_kv::{Command, KeyRange, Kv, Options, PutRequest};
use kontiki_world::RealClock;
use redb::backends::InMemoryBackend;

use super::*;
use crate::link::Link;

mod limits;
mod model;

/// A state, its watches, and one client.
struct World {
    kv: Kv,
    link: Arc<Link>,
    stream: WatchStream,
}

impl World {
    fn new() -> World {
        let kv = Kv::open(InMemoryBackend::new(), Options::default()).unwrap();
        let link = Arc::new(Link::new(kv.reader(), 1, Hub::new(kv.revision(), WatchBounds::default()), Arc::default()));
        let failed = OnError(Arc::new(|_| ()));
        let stream = link.watch_stream(Arc::new(RealClock::default()), Duration::from_secs(600), failed);
        World { kv, link, stream }
    }

    /// Puts a key and publishes the event.
    fn put(&mut self) {
        self.apply(&Command::Put(PutRequest { key: Bytes::from_static(b"k"), ..PutRequest::default() }));
    }

    fn apply(&mut self, command: &Command) {
        let index = self.kv.applied().0 + 1;
        let outcome = self.kv.batch().apply(index, 1, command).unwrap();
        self.link.hub.publish(outcome.revision, outcome.events);
        self.link.hub.wake();
    }

    fn watch(&mut self, start_revision: i64) {
        let range = KeyRange { key: Bytes::from_static(b"k"), range_end: Bytes::new() };
        self.stream.create(WatchCreate { range, start_revision, ..WatchCreate::default() });
    }

    /// Asks for progress and reads until it arrives. Returns the revisions of the events, and that of the progress.
    async fn until_progress(&mut self) -> (Vec<i64>, i64) {
        self.stream.request_progress();
        let mut seen = Vec::new();
        loop {
            let response = tokio::time::timeout(Duration::from_secs(20), self.stream.next()).await.unwrap();
            match response.kind {
                WatchKind::Events(events) => seen.extend(events.iter().map(|event| event.kv.mod_revision)),
                WatchKind::Progress => return (seen, response.revision),
                _ => {}
            }
        }
    }
}

#[tokio::test]
async fn progress_comes_behind_the_events_of_a_watch_that_lags() {
    let mut world = World::new();
    (0..5).for_each(|_| world.put());
    world.watch(2);
    assert_eq!(world.until_progress().await, ((2..=6).collect(), 6));
    (0..2).for_each(|_| world.put()); // published, and not distributed
    assert_eq!(world.until_progress().await, (vec![7, 8], 8));
}

#[tokio::test]
async fn progress_is_reported_if_the_queue_has_just_overflowed() {
    let mut world = World::new();
    world.watch(0);
    (0..30).for_each(|_| world.put());
    assert_eq!(world.until_progress().await, ((2..=31).collect(), 31));
}

#[tokio::test]
async fn a_watch_from_the_future_is_told_nothing_before() {
    let mut world = World::new();
    world.watch(5);
    (0..6).for_each(|_| world.put());
    assert_eq!(world.until_progress().await, (vec![5, 6, 7], 7));
}

#[tokio::test]
async fn a_watch_that_compaction_has_ended_can_still_be_cancelled() {
    let mut world = World::new();
    (0..5).for_each(|_| world.put());
    world.apply(&Command::Compact { revision: 4 });
    world.watch(2);
    assert_eq!(world.stream.next().await.kind, WatchKind::Created);
    assert_eq!(world.stream.next().await.kind, WatchKind::Canceled { compact_revision: 4 });
    world.stream.cancel(0);
    let told = world.stream.try_next().unwrap();
    assert_eq!((told.watch_id, told.revision, told.kind), (0, 6, WatchKind::Canceled { compact_revision: 0 }));
    world.stream.cancel(0);
    assert_eq!(world.stream.try_next(), None, "once is enough");
}

#[tokio::test]
async fn the_id_of_a_watch_that_compaction_has_ended_can_be_used_again() {
    let mut world = World::new();
    (0..5).for_each(|_| world.put());
    world.apply(&Command::Compact { revision: 4 });
    let create = |start_revision| WatchCreate { start_revision, watch_id: 7, ..WatchCreate::default() };
    world.stream.create(create(2));
    assert_eq!(world.stream.next().await.kind, WatchKind::Created);
    assert_eq!(world.stream.next().await.kind, WatchKind::Canceled { compact_revision: 4 });
    world.stream.create(create(0));
    world.stream.cancel(7);
    world.stream.cancel(7);
    let told: Vec<_> = std::iter::from_fn(|| world.stream.try_next()).map(|told| told.kind).collect();
    assert_eq!(told, [WatchKind::Created, WatchKind::Canceled { compact_revision: 0 }]);
}

/// A client that never cancels such watches does not need the responses, which would fill the memory.
#[tokio::test]
async fn only_so_many_watches_that_compaction_has_ended_are_remembered() {
    let mut world = World::new();
    (0..3).for_each(|_| world.put());
    world.apply(&Command::Compact { revision: 3 });
    for _ in 0..=10_000 {
        world.watch(1);
        assert_eq!(world.stream.next().await.kind, WatchKind::Created);
        assert_eq!(world.stream.next().await.kind, WatchKind::Canceled { compact_revision: 3 });
    }
    for (id, known) in [(0, false), (1, true), (10_000, true)] {
        world.stream.cancel(id);
        assert_eq!(world.stream.try_next().is_some(), known, "{id}");
    }
}

#[tokio::test]
async fn a_stream_carries_so_many_watches_and_says_so() {
    let mut world = World::new();
    for _ in 0..10_000 {
        world.watch(0);
    }
    world.watch(0);
    for place in 0..=10_000 {
        let response = world.stream.try_next().unwrap();
        match response.kind {
            WatchKind::Created => assert!(place < 10_000),
            WatchKind::Rejected(reason) => {
                assert_eq!((place, response.watch_id), (10_000, -1));
                assert_eq!(reason, "kontiki: a watch stream can carry at most 10000 watches; open another stream");
            }
            other => panic!("{other:?}"),
        }
    }
    world.stream.cancel(7);
    world.watch(0);
    let kinds = [world.stream.try_next().unwrap().kind, world.stream.try_next().unwrap().kind];
    assert_eq!(kinds, [WatchKind::Canceled { compact_revision: 0 }, WatchKind::Created]);
}

#[tokio::test]
async fn who_joins_need_not_wait_for_all_that_is_to_be_distributed() {
    let mut world = World::new();
    (0..30).for_each(|_| world.watch(0));
    (0..10).for_each(|_| world.put()); // 300 answers, a few in each turn
    let link = world.link.clone();
    let hub = tokio::spawn(async move { link.hub.run(&RealClock::default()).await });
    tokio::task::yield_now().await; // one turn of the hub
    world.watch(0);
    let created = std::iter::from_fn(|| world.stream.try_next()).filter(|told| told.kind == WatchKind::Created);
    assert_eq!(created.count(), 31);
    assert!(world.until_progress().await.0.len() < 300, "it joined in the middle");
    hub.abort();
}

#[tokio::test]
async fn events_behind_a_progress_are_not_joined_to_those_before_it() {
    let mut world = World::new();
    world.watch(0);
    world.put();
    world.stream.request_progress();
    world.put();
    world.link.hub.progress(u64::MAX, |_, _| ()); // distributes
    let told = std::iter::from_fn(|| world.stream.try_next()).filter_map(|response| match response.kind {
        WatchKind::Events(events) => events.last().map(|event| event.kv.mod_revision),
        WatchKind::Progress => Some(response.revision),
        _ => None,
    });
    assert_eq!(told.collect::<Vec<_>>(), [2, 2, 3], "what is told never goes back");
}

#[tokio::test]
async fn an_owner_that_reads_the_history_gets_each_revision_once() {
    let mut world = World::new();
    (0..5).for_each(|_| world.put());
    world.watch(2);
    assert_eq!(world.stream.next().await.kind, WatchKind::Created);
    let seen = kontiki_sync::Mutex::new(Vec::new());
    world.stream.request_progress();
    let response = world.stream.next_or_read(|reader, first| {
        reader.visit_events(first..=first + 1, usize::MAX, 4, |event| seen.lock().push(event.kv.mod_revision))
    });
    assert_eq!(response.await.kind, WatchKind::Progress);
    assert_eq!(*seen.lock(), [2, 3, 4, 5, 6]);
    world.put();
    assert_eq!(world.until_progress().await, (vec![7], 7));
}

impl World {
    /// Revision 9 deletes the keys `k0` to `k6`.
    fn after_a_large_deletion() -> World {
        let mut world = World::new();
        for number in 0..7 {
            world.apply(&Command::Put(PutRequest { key: format!("k{number}").into(), ..PutRequest::default() }));
        }
        let range = KeyRange { key: "k".into(), range_end: "l".into() };
        world.apply(&Command::DeleteRange(kontiki_kv::DeleteRangeRequest { range, prev_kv: false }));
        world
    }

    fn watch_deletion(&mut self, key: &'static str, range_end: &'static str) {
        let range = KeyRange { key: key.into(), range_end: range_end.into() };
        self.stream.create(WatchCreate { range, start_revision: 9, ..WatchCreate::default() });
    }

    /// The next response that has events: its watch, and the revisions of the events.
    async fn next_events(&mut self) -> (i64, Vec<i64>) {
        loop {
            let response = tokio::time::timeout(Duration::from_secs(20), self.stream.next()).await.unwrap();
            if let WatchKind::Events(events) = response.kind {
                return (response.watch_id, events.iter().map(|event| event.kv.mod_revision).collect());
            }
        }
    }
}

#[tokio::test]
async fn narrow_watches_pass_a_large_revision_while_a_wide_one_waits() {
    let mut world = World::after_a_large_deletion();
    world.apply(&Command::Put(PutRequest { key: "x".into(), ..PutRequest::default() }));
    world.watch_deletion("k", "l");
    world.watch_deletion("k3", "");
    world.watch_deletion("x", "");
    let turn = Arc::clone(&world.link.hub.history.large_read).lock_owned().await;
    assert_eq!(world.next_events().await, (1, vec![9]));
    assert_eq!(world.next_events().await, (2, vec![10]));
    drop(turn);
    assert_eq!(world.next_events().await, (0, vec![9; 7]));
}

#[tokio::test]
async fn a_watch_does_not_wait_for_a_part_of_a_large_revision_that_is_in_memory() {
    let mut world = World::after_a_large_deletion();
    world.watch_deletion("k1", "k4");
    world.watch_deletion("k1", "k4");
    assert_eq!(world.next_events().await, (0, vec![9; 3]));
    let _turn = Arc::clone(&world.link.hub.history.large_read).lock_owned().await;
    assert_eq!(world.next_events().await, (1, vec![9; 3]));
}

#[tokio::test]
async fn a_stream_that_is_no_longer_polled_does_not_keep_others_from_a_large_revision() {
    let mut world = World::after_a_large_deletion();
    world.watch_deletion("k", "l");
    assert_eq!(world.stream.next().await.kind, WatchKind::Created);
    let turn = world.link.hub.history.large_read.lock().await;
    let mut stalled = std::pin::pin!(world.stream.next());
    assert!(tokio::time::timeout(Duration::from_millis(30), &mut stalled).await.is_err());
    drop(turn);
    assert!(world.link.hub.history.large_read.try_lock().is_ok());
}

#[tokio::test]
async fn a_compaction_cancels_no_watch_that_the_hub_has_displaced_until_the_retention_ends() {
    for is_expired in [false, true] {
        let mut world = World::new();
        world.watch(0);
        (0..50).for_each(|_| world.put()); // more than the hub keeps
        let retained = world.link.hub.before_compaction(|| world.kv.batch().frozen_history()).unwrap();
        world.apply(&Command::Compact { revision: 51 });
        if is_expired {
            let expiry = retained.expire(Duration::ZERO).unwrap();
            assert_eq!(retained.expire(expiry), None);
            world.stream.request_progress();
            while world.stream.next().await.kind != (WatchKind::Canceled { compact_revision: 51 }) {}
            continue;
        }
        let left = Arc::downgrade(&retained);
        drop(retained);
        assert_eq!(world.until_progress().await, ((2..=51).collect(), 51));
        assert_eq!(left.strong_count(), 0, "the watch has caught up");
    }
}
