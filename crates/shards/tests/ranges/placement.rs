//! What placement hands out and keeps.

use std::time::Duration;

use kontiki_shards::{Decision, Error, Placement, Request, Response, Scope, Span, Steer, StoreId};
use kontiki_txn::Timestamp;

use crate::support::{Cluster, settings, until};

#[tokio::test]
async fn timestamps_grow_over_restarts_of_every_store() {
    let mut cluster = Cluster::start(3, settings()).await;
    // They are a day ahead of the clocks, as after a restore from a machine whose clock was wrong.
    let mut newest = Timestamp::of_millis(cluster.client.timestamp().await.unwrap().physical() + 86_400_000);
    cluster
        .administer(Steer::Restore { timestamp: newest, safe_point: Timestamp::ZERO, keyspaces: Vec::new() })
        .await
        .unwrap();
    for store in cluster.stores.ids() {
        for _ in 0..6 {
            let next = cluster.client.timestamp().await.unwrap();
            assert!(next > newest, "{next} after {newest}");
            newest = next;
        }
        cluster.stores.restart(store).await.unwrap();
    }
    assert!(cluster.client.timestamp().await.unwrap() > newest);
}

#[tokio::test]
async fn settings_and_keyspaces_are_kept_and_wrong_orders_are_explained() {
    let mut cluster = Cluster::start(1, settings()).await;
    let ask = async |cluster: &Cluster, request| cluster.client.call(Request::Placement(request)).await;
    ask(&cluster, Placement::PutSetting("a".into(), "1".into())).await.unwrap();
    ask(&cluster, Placement::PutSetting("b".into(), "2".into())).await.unwrap();
    ask(&cluster, Placement::DeleteSettings(Span::new("a", "b"))).await.unwrap();
    for _ in 0..2 {
        assert_eq!(cluster.administer(Steer::CreateKeyspace("files".to_owned())).await, Ok(Response::Number(1)));
        cluster.stores.restart(StoreId(1)).await.unwrap();
    }
    let Ok(Response::Settings(4, settings)) = ask(&cluster, Placement::Settings(Span::default())).await else {
        panic!()
    };
    assert_eq!(
        settings.iter().map(|setting| (&setting.key[..], setting.modified)).collect::<Vec<_>>(),
        [(&b"b"[..], 3)]
    );

    for (order, words) in [
        (Request::Steer(Steer::Drain(StoreId(1))), "last serving store"),
        (Request::Steer(Steer::Drain(StoreId(7))), "no store 7"),
        (Request::Steer(Steer::Replicas(0)), "between 1 and 9"),
        (Request::Steer(Steer::CreateKeyspace(String::new())), "1 to 255"),
        (Request::Placement(Placement::Timestamps(0)), "the count must be between 1 and"),
        (Request::Placement(Placement::RaiseSafePoint(Timestamp::MAX)), "in the future"),
    ] {
        let refusal = cluster.client.call(order).await;
        assert!(matches!(&refusal, Err(Error::Invalid(text)) if text.contains(words)), "{refusal:?}");
    }
}

#[tokio::test]
async fn no_retention_period_ends_by_a_clock_that_nothing_has_confirmed() {
    let mut cluster = Cluster::start(1, settings()).await;
    cluster.client.decide(&Decision::Keep(0, Some(Duration::from_millis(1)))).await.unwrap();
    let collect = async |cluster: &Cluster| {
        let now = cluster.client.timestamp().await.unwrap();
        let store = cluster.stores.store(StoreId(1));
        store.announce_safe_point_in(Scope::Keyspace(0), now).await.unwrap()
    };
    until("a new store collects", async || collect(&cluster).await > Timestamp::ZERO).await;

    cluster.stores.stop(StoreId(1)).await;
    let stopped = Timestamp::of_millis(kontiki_world::time_of_day_ms());
    cluster.stores.restart(StoreId(1)).await.unwrap();
    let is_later = async || kontiki_world::time_of_day_ms() > stopped.physical() + 100;
    until("the period has passed by the clock", is_later).await;
    until("the store has a time", async || cluster.stores.store(StoreId(1)).time_of_day_ms().is_some()).await;
    assert!(collect(&cluster).await < stopped);
}
