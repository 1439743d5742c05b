//! The client with three real stores in this process.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join;
use kontiki_shards::*;
use kontiki_txn::{KeyError, key};
use kontiki_world::{Random, RealClock};

use crate::bank::{audit, transfer};
use crate::model::all_options;

async fn start() -> (tempfile::TempDir, LocalCluster, Client) {
    let dir = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(dir.path(), 3, LocalCluster::quick_settings()).await.unwrap();
    let client = Client::new(cluster.service(), Arc::new(RealClock::default()));
    (dir, cluster, client)
}

async fn split(client: &Client, bound: impl Into<Bytes>) {
    let bound = bound.into();
    client.at_key(&bound, |_| Operation::Split(vec![bound.clone()])).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfers_go_on_through_splits_and_the_loss_of_a_store() {
    let (_dir, mut cluster, client) = start().await;
    let (progress, mut done) = tokio::sync::mpsc::unbounded_channel();
    let mut workers = Vec::new();
    for (worker, options) in all_options().enumerate() {
        let (client, progress) = (client.clone(), progress.clone());
        workers.push(tokio::spawn(async move {
            for round in 0..8 {
                let (mut random, receipt) = (Random::new(worker as u64 * 8 + round), format!("{worker}/{round}"));
                let body =
                    async move |transaction: &mut Transaction| transfer(transaction, &mut random, &receipt).await;
                progress.send(client.run(options, body).await.unwrap()).unwrap();
            }
        }));
    }
    drop(progress);
    let mut count = 0;
    while let Some(receipt) = done.recv().await {
        count += 1;
        match count {
            8 => split(&client, key::encode(b"c")).await,
            16 => split(&client, key::encode(b"e")).await,
            32 => cluster.stop(cluster.ids()[0]).await,
            _ if count % 4 == 1 => assert!(audit(&client).await.unwrap().contains(&receipt.into())),
            _ => {}
        }
    }
    for worker in workers {
        worker.await.unwrap();
    }
    assert_eq!(audit(&client).await.unwrap().len(), 64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_transactions_in_a_deadlock_fails() {
    let (_dir, _cluster, client) = start().await;
    split(&client, key::encode(b"m")).await;
    let options = TxnOptions { pessimistic: true, ..TxnOptions::default() };
    let (mut first, mut second) = (client.begin(options).await.unwrap(), client.begin(options).await.unwrap());
    first.put("a", "first").await.unwrap();
    second.put("z", "second").await.unwrap();
    let finish = async |mut transaction: Transaction, key, value| match transaction.put(key, value).await {
        Ok(()) => transaction.commit().await,
        Err(error) => transaction.rollback().await.and(Err(error)),
    };
    let (winner, error) = match join(finish(first, "z", "first"), finish(second, "a", "second")).await {
        (Ok(_), Err(error)) => ("first", error),
        (Err(error), Ok(_)) => ("second", error),
        other => panic!("{other:?}"),
    };
    assert!(matches!(&error, TxnError::Key(error) if matches!(**error, KeyError::Deadlock { .. })), "{error}");
    for key in ["a", "z"] {
        assert_eq!(client.latest(key).await, Ok(Some(winner.into())));
    }
    assert_eq!(client.locks(Span::default(), 9).await, Ok(vec![]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raw_keys_are_scanned_and_deleted_over_bounds_of_both_forms() {
    let (_dir, _cluster, client) = start().await;
    split(&client, "b").await;
    split(&client, key::encode(b"d")).await;
    let in_keyspace = client.clone().with_keyspace(7).unwrap().raw(Space::Encoded);
    for raw in [in_keyspace, client.raw(Space::Encoded), client.raw(Space::Plain).with_any_replica(true)] {
        for key in ["a", "b", "c", "d", "e"] {
            raw.put(key, "1").await.unwrap();
        }
        assert_eq!(raw.swap("a", None, "2").await, Ok((false, Some("1".into()))));
        assert_eq!(raw.swap("a", Some("1".into()), "2").await, Ok((true, Some("1".into()))));
        assert_eq!(raw.get("a").await, Ok(Some("2".into())));
        let keys = async |limit| -> Vec<Bytes> {
            raw.scan(Span::default(), limit).await.unwrap().into_iter().map(|(key, _)| key).collect()
        };
        assert_eq!(keys(4).await, ["a", "b", "c", "d"]);
        raw.delete_span(Span::new("aa", "e")).await.unwrap();
        assert_eq!(keys(9).await, ["a", "e"]);
        raw.delete("a").await.unwrap();
        raw.delete("e").await.unwrap();
        assert_eq!(keys(9).await, [""; 0]);
    }
}
