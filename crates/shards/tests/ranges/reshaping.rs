//! Splits, merges and moves.

use std::time::Duration;

use kontiki_shards::{Error, Operation, RangeId, Settings, Span, Steer, StoreId};

use crate::support::{Cluster, key, settings, until};

#[tokio::test]
async fn ranges_split_when_they_grow_and_merge_when_they_are_empty() {
    let small = Settings { range_bytes: 8 << 10, merge_after: Duration::from_millis(200), ..settings() };
    let cluster = Cluster::start(3, small).await;
    cluster.fill(0..500).await;
    until("all ranges are small", async || {
        let ranges = cluster.ranges().await;
        ranges.len() >= 6 && ranges.iter().all(|range| range.bytes <= 8 << 10)
    })
    .await;
    cluster.assert_has(0..500).await;
    cluster.raw.delete_span(Span::new(key(2), key(498))).await.unwrap();
    until("one range is left", async || cluster.ranges().await.len() == 1).await;
    cluster.assert_has([0, 1, 498, 499].into_iter()).await;
    let stores = cluster.stores.ids().into_iter().map(|store| cluster.stores.store(store));
    until("the merged replicas are gone", async || stores.clone().all(|store| store.replicas().len() == 1)).await;
}

#[tokio::test]
async fn ranges_do_not_merge_across_the_end_of_a_keyspace() {
    let cluster = Cluster::start(1, Settings { merge_after: Duration::from_millis(200), ..settings() }).await;
    let end = cluster.status().await.keyspaces[0].raw_end();
    for bound in [end.clone(), "a".into(), "z".into()] {
        cluster.split(bound).await;
    }
    until("the other bounds are gone", async || {
        cluster.ranges().await.iter().map(|range| &range.descriptor.span.start[..]).eq([&[][..], &end[..]])
    })
    .await;
}

#[tokio::test]
async fn a_range_with_many_requests_is_split_between_them() {
    let cluster = Cluster::start(1, Settings { range_load: 100, ..settings() }).await;
    until("it is split", async || {
        futures_util::future::join_all((0..199).map(|number| cluster.raw.get(key(number)))).await;
        cluster.ranges().await.len() > 1
    })
    .await;
    let bound = cluster.ranges().await.remove(1).descriptor.span.start;
    assert!(key(0) < bound && bound < key(199), "{bound:?}");
}

#[tokio::test]
async fn a_replica_returns_to_a_store_that_has_had_it_also_over_restarts() {
    let mut cluster = Cluster::start(4, settings()).await;
    cluster.administer(Steer::Balance(false)).await.unwrap();
    until("nothing moves", async || cluster.status().await.moving == 0).await;
    let range = cluster.ranges().await.remove(0).descriptor;
    let (mut from, mut to) =
        (range.voters[0], cluster.stores.ids().into_iter().find(|store| !range.has(*store)).unwrap());
    for round in 0..3 {
        cluster.fill(round * 20..round * 20 + 20).await;
        // A move is given up if the replica that was at its target before has answered the leader. Then it is ordered again.
        until("it has moved", async || {
            if cluster.status().await.moving == 0 {
                drop(cluster.administer(Steer::Move { range: range.id, from, to }).await);
            }
            cluster.stores.store(from).replicas().is_empty()
        })
        .await;
        cluster.stores.restart(to).await.unwrap();
        until("it leads", async || {
            drop(cluster.administer(Steer::Lead(range.id, to)).await);
            cluster.stores.store(to).replicas().iter().any(|replica| replica.leads)
        })
        .await;
        cluster.assert_has(0..round * 20 + 20).await;
        (from, to) = (to, from);
    }
}

#[tokio::test]
async fn ranges_that_no_checkpoint_has_yet_are_there_after_a_restart() {
    // Reports are so rare that no checkpoint is made in the meantime.
    let mut cluster = Cluster::start(1, Settings::default()).await;
    for number in [10, 20, 30] {
        cluster.fill(number - 10..number).await;
        cluster.split(key(number - 5)).await;
    }
    cluster.at(&key(15), Operation::Merge).await.unwrap();
    cluster.fill(30..40).await;
    cluster.stores.restart(StoreId(1)).await.unwrap();
    cluster.assert_has(0..40).await;
    until("the merge is done", async || cluster.ranges().await.len() == 3).await;
    assert!(
        matches!(cluster.at(b"", Operation::Merge).await, Err(Error::Invalid(text)) if text.contains("is the first range"))
    );
}

#[tokio::test]
async fn the_replicas_of_a_dead_store_are_replaced() {
    let mut cluster = Cluster::start(4, Settings { dead_after: Duration::from_millis(500), ..settings() }).await;
    cluster.fill(0..60).await;
    cluster.at(b"", Operation::Split((1..6).map(|part| key(part * 10)).collect())).await.unwrap();
    let dead = StoreId(1);
    assert!(
        matches!(cluster.administer(Steer::Remove(dead)).await, Err(Error::Invalid(text)) if text.contains("drain"))
    );
    cluster.stores.stop(dead).await;
    until("nothing is left on it", async || {
        let status = cluster.status().await;
        status.stores[0].replicas == 0
            && status.under_replicated == 0
            && !status.placement.descriptor.voters.contains(&dead)
    })
    .await;
    cluster.administer(Steer::Drain(dead)).await.unwrap();
    cluster.administer(Steer::Remove(dead)).await.unwrap();
    cluster.stores.stop(StoreId(2)).await;
    cluster.assert_has(0..60).await;
}

#[tokio::test]
async fn a_range_that_was_split_right_after_its_snapshot_is_there_after_a_restart() {
    // Reports are so rare that no checkpoint is made in the meantime.
    let rare = Settings { report_interval: Duration::from_millis(300), ..settings() };
    let (mut cluster, range, first, second) = (Cluster::start(1, rare).await, RangeId::FIRST, StoreId(1), StoreId(2));
    cluster.administer(Steer::Balance(false)).await.unwrap();
    cluster.administer(Steer::Replicas(1)).await.unwrap();
    cluster.fill(0..20).await;
    cluster.stores.add().await.unwrap();
    until("it may move", async || cluster.administer(Steer::Move { range, from: first, to: second }).await.is_ok())
        .await;
    until("it has moved", async || cluster.stores.store(first).replicas().is_empty()).await;
    cluster.split(key(10)).await;
    cluster.fill(20..25).await;
    cluster.stores.restart(second).await.unwrap();
    cluster.assert_has(0..25).await;
}
