//! Transactions beside other work: reads without a timestamp, services that need old versions, and raw keys.

use std::time::Duration;

use kontiki_shards::{Backup, Operation, Placement, Request, Response, Settings, Span, StoreId, TxnOptions};
use kontiki_txn::{Mutation, Prewrite, Write};

use crate::support::{Cluster, key, settings, target, until};

async fn put(cluster: &Cluster, key: &[u8], value: &[u8]) {
    cluster.client.run(TxnOptions::default(), async |txn| txn.put(key, value).await).await.unwrap();
}

#[tokio::test]
async fn a_read_of_the_latest_value_waits_for_a_commit_that_has_its_timestamp() {
    let cluster = Cluster::start(1, settings()).await;
    let (store, range) = (cluster.stores.store(StoreId(1)), target(&cluster.ranges().await[0]));
    let commit = |start, value: &'static str| {
        let mutations = vec![Mutation { key: "key".into(), value: value.into(), ..Mutation::default() }];
        let prewrite = Prewrite { mutations, start, one_phase: true, ..Prewrite::default() };
        store.call(Request::Range(range, Operation::Write(Write::Prewrite(prewrite))))
    };
    commit(cluster.client.timestamp().await.unwrap(), "old").await.unwrap();
    let start = cluster.client.timestamp().await.unwrap();
    // A backup stops the next commit between the choice of its timestamp and the log.
    store.call(Request::Backup(Backup::Hold(1))).await.unwrap();
    let release = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        store.call(Request::Backup(Backup::End(1))).await
    };
    let (_, latest, _) = tokio::join!(biased; commit(start, "new"), cluster.client.latest("key"), release);
    assert_eq!(latest.unwrap().unwrap(), "new");
}

#[tokio::test]
async fn the_safe_point_never_passes_a_service_that_was_told_that_it_holds() {
    let cluster = Cluster::start(1, settings()).await;
    let store = cluster.stores.store(StoreId(1));
    // The service comes a little later in each round, so that it meets each step of the collector.
    for steps in 0..12 {
        let (needed, now) = (cluster.client.timestamp().await.unwrap(), cluster.client.timestamp().await.unwrap());
        let service = async {
            for _ in 0..steps {
                cluster.client.timestamp().await.unwrap();
            }
            store.hold_safe_point("export".into(), needed, 600).await.unwrap().lowest().safe_point <= needed
        };
        let (holds, raised) = tokio::join!(service, store.call(Request::Placement(Placement::RaiseSafePoint(now))));
        let state = store.safe_points().await.unwrap();
        assert_eq!(raised, Ok(Response::Timestamp(state.collected)));
        assert_eq!(state.holds.len(), usize::from(holds));
        assert!(!holds || (state.collected, state.announced) == (needed, needed), "{needed}: {state:?}");
        store.hold_safe_point("export".into(), needed, 0).await.unwrap();
    }
    let Ok(Response::Settings(_, left)) = store.call(Request::Placement(Placement::Settings(Span::default()))).await
    else {
        panic!()
    };
    assert_eq!(left.len(), 1, "only the last announcement stays: {left:?}");
}

#[tokio::test]
async fn beside_transactions_plain_keys_are_split_at_encoded_bounds() {
    let cluster = Cluster::start(1, Settings { range_bytes: 8 << 10, ..settings() }).await;
    put(&cluster, b"a", b"value").await;
    // This range has only plain keys, but the clients of transactions pass through it too.
    cluster.split(kontiki_txn::key::encode(b"b").into()).await;
    cluster.fill(0..300).await;
    until("the ranges are small", async || {
        let ranges = cluster.ranges().await;
        ranges.len() >= 5 && ranges.iter().all(|range| range.bytes <= 8 << 10)
    })
    .await;
    let ranges = cluster.ranges().await;
    assert!(ranges.iter().all(|range| range.descriptor.span.is_encoded()), "{ranges:?}");
    cluster.assert_has(0..300).await;
}

#[tokio::test]
async fn a_stray_transaction_does_not_keep_a_cluster_of_plain_keys_from_splitting() {
    let cluster = Cluster::start(1, Settings { range_bytes: 8 << 10, ..settings() }).await;
    cluster.split("b".into()).await;
    put(&cluster, b"a", b"value").await;
    for number in 0..20 {
        cluster.raw.put([b"the same beginning ", &key(number)[..]].concat(), [0; 1000]).await.unwrap();
    }
    until("they are split", async || cluster.ranges().await.len() > 2).await;
}
