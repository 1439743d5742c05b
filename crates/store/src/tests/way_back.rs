//! A store whose standby is an etcd retains history for it, and lets a cutover throttle its writes.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_kv::standby::{Action, Peer, Report, Request, Response, Role, StandbyCommand};

use super::cluster::{Cluster, poll, put};
use crate::{Store, StoreError};

const EPOCH: u64 = 7;

async fn apply(cluster: &mut Cluster, store: &Store, action: Action) {
    let epoch = store.reader().standby().map_or(0, |record| record.epoch);
    let response = cluster.run(store.serve_standby(Request::Apply(StandbyCommand { epoch, action }))).await;
    assert_eq!(response, Ok(Response::Apply(Ok(()))));
}

/// A store at revision 11.
async fn source_of_etcd() -> (Cluster, Store) {
    let mut cluster = Cluster::of(1).await;
    let store = cluster.store(1);
    for _ in 0..10 {
        cluster.run(store.propose(put("k", "v"))).await.unwrap();
    }
    let peer = Peer { cluster_id: 1, endpoints: String::new(), is_import: false };
    let begin = Action::Begin { role: Role::SourceOfEtcd, peer, prefix: "".into(), revision: 11, next_epoch: 1 };
    apply(&mut cluster, &store, begin).await;
    (cluster, store)
}

fn report_of(store: &Store, standby_revision: i64) -> Report {
    Report { at_ms: store.0.environment.clock.time_of_day_ms(), standby_revision, ..Report::default() }
}

#[tokio::test]
async fn a_compaction_stops_at_the_revision_of_the_etcd() {
    let (mut cluster, store) = source_of_etcd().await;
    for (standby_revision, compacted) in [(4, 4), (4, 4), (6, 6), (11, 9)] {
        apply(&mut cluster, &store, Action::Report(report_of(&store, standby_revision))).await;
        cluster.run(store.compact(9, true)).await.unwrap();
        assert_eq!(store.reader().compacted(), compacted);
    }
}

#[tokio::test]
async fn history_is_not_retained_for_a_silent_follower_or_in_a_store_that_is_nearly_full() {
    let (mut cluster, store) = source_of_etcd().await;
    let report = report_of(&store, 4);
    apply(&mut cluster, &store, Action::Report(Report { at_ms: report.at_ms - 3_600_000, ..report })).await;
    assert_eq!(cluster.run(store.compaction_limit(9)).await, Ok(None));

    apply(&mut cluster, &store, Action::Report(report_of(&store, 4))).await;
    assert_eq!(cluster.run(store.compaction_limit(9)).await, Ok(Some(4)));
    store.0.quota.store(i64::try_from(store.0.link.counters.state_bytes.load(Relaxed)).unwrap() + 1, Relaxed);
    assert_eq!(cluster.run(store.compaction_limit(9)).await, Ok(None));
}

#[tokio::test]
async fn writes_wait_at_the_limit_of_a_cutover_until_it_rises_or_lapses() {
    let (mut cluster, store) = source_of_etcd().await;
    apply(&mut cluster, &store, Action::BeginCutover { next_epoch: EPOCH }).await;
    let limit = |source_revision| Action::Report(Report { follower: EPOCH, source_revision, ..report_of(&store, 4) });
    apply(&mut cluster, &store, limit(11)).await;
    let mut write = Box::pin(store.propose(put("k", "v")));
    for _ in 0..5 {
        assert!(poll(&mut write).is_pending());
        cluster.pass(Duration::from_millis(100)).await;
    }
    assert_eq!(store.reader().revision(), 11);

    apply(&mut cluster, &store, limit(12)).await;
    assert_eq!(cluster.run(write).await.unwrap().revision, 12);
    assert_eq!(cluster.run(store.propose(put("k", "v"))).await, Err(StoreError::TooManyRequests));

    let report = store.reader().standby().unwrap().report.clone();
    apply(&mut cluster, &store, Action::Report(Report { at_ms: report.at_ms - 2_000, ..report })).await;
    cluster.run(store.propose(put("k", "v"))).await.unwrap();
}
