//! What transactions read, and when they conflict.

use bytes::Bytes;
use kontiki_shards::*;
use kontiki_txn::{KeyError, Timestamp, Write};

use crate::model::{Model, all_options};

const OPTIMISTIC: TxnOptions =
    TxnOptions { pessimistic: false, one_phase: false, async_commit: false, any_replica: false, at: None };
const PESSIMISTIC: TxnOptions = TxnOptions { pessimistic: true, ..OPTIMISTIC };

async fn set(client: &Client, key: &str, value: &str) -> Timestamp {
    let mut transaction = client.begin(OPTIMISTIC).await.unwrap();
    transaction.put(key, value).await.unwrap();
    transaction.commit().await.unwrap()
}

fn keys(pairs: Result<Vec<(Bytes, Bytes)>, TxnError>) -> Vec<Bytes> {
    pairs.unwrap().into_iter().map(|(key, _)| key).collect()
}

#[test]
fn each_protocol_needs_only_its_own_writes() {
    for options in all_options().filter(|options| !options.pessimistic) {
        let model = Model::new(&[]);
        model.time.run(async {
            let mut transaction = model.client().begin(options).await.unwrap();
            transaction.put("a", "1").await.unwrap();
            transaction.put("b", "1").await.unwrap();
            let (_, unlock) = transaction.commit_early().await.unwrap();
            assert_eq!(model.state().writes.len(), if options.one_phase || options.async_commit { 1 } else { 2 });
            unlock.await;
        });
        let state = model.state();
        assert_eq!((state.writes.len(), state.locks()), (if options.one_phase { 1 } else { 2 }, 0));
    }
}

#[test]
fn a_large_transaction_is_written_and_scanned_in_parts_while_ranges_change() {
    let model = Model::new(&["0300"]);
    let (client, names) = (model.client(), (0..1000).map(|number| format!("{number:04}")).collect::<Vec<_>>());
    model.time.run(async {
        assert_eq!(client.latest("0500").await, Ok(None));
        let mut transaction =
            client.begin(TxnOptions { one_phase: true, async_commit: true, ..OPTIMISTIC }).await.unwrap();
        for name in &names {
            transaction.put(name, [0; 4000]).await.unwrap();
        }
        ["0400", "0401", "0900"].into_iter().for_each(|key| model.state().split_or_merge(key));
        transaction.commit().await.unwrap();
        model.state().split_or_merge("0300");
        assert_eq!(client.ranges(Span::default()).await.unwrap().len(), 4);

        let mut transaction = client.begin(OPTIMISTIC).await.unwrap();
        assert_eq!(keys(transaction.scan(Span::default(), u32::MAX).await), names);
        transaction.delete("0399").await.unwrap();
        transaction.put("0400+", "own").await.unwrap();
        assert_eq!(keys(transaction.scan(Span::new("0398", "0402"), 9).await), ["0398", "0400", "0400+", "0401"]);
        assert_eq!(keys(transaction.scan(Span::new("0399", ""), 1).await), ["0400"]);
        assert_eq!(keys(transaction.scan(Span::new("0402", "0398"), 9).await), [""; 0]);
        assert_eq!((transaction.get("0399").await, transaction.get("0400+").await), (Ok(None), Ok(Some("own".into()))));
    });
    for write in &model.state().writes {
        assert!(!matches!(write, Write::Prewrite(request) if write.chooses_commit() || request.mutations.len() > 262));
    }
}

#[test]
fn an_optimistic_transaction_fails_if_what_it_read_for_an_update_has_changed() {
    let model = Model::new(&["m"]);
    let client = model.client();
    model.time.run(async {
        let mut transaction = client.begin(OPTIMISTIC).await.unwrap();
        assert_eq!(transaction.get_for_update("z").await, Ok(None));
        transaction.put("a", "1").await.unwrap();
        set(&client, "z", "other").await;
        assert!(transaction.commit().await.unwrap_err().is_conflict());
        assert_eq!(model.state().locks(), 0);
        assert_eq!(client.latest("a").await, Ok(None));
    });
}

#[test]
fn a_pessimistic_transaction_keeps_its_locks_while_it_makes_calls() {
    let model = Model::new(&[]);
    let client = model.client();
    model.time.run(async {
        let mut first = client.begin(PESSIMISTIC).await.unwrap();
        let mut second = client.begin(PESSIMISTIC).await.unwrap();
        first.put("a", "first").await.unwrap();
        let slow = async {
            for _ in 0..10 {
                model.time.sleep(1000).await;
                first.get("a").await.unwrap();
            }
            first.commit().await.unwrap();
        };
        let ((), waited) = futures_util::future::join(slow, second.get_for_update("a")).await;
        assert_eq!((waited, second.get("a").await), (Ok(Some("first".into())), Ok(None)));

        // The second one is silent now, so it loses its lock.
        second.put("a", "second").await.unwrap();
        set(&client, "a", "third").await;
        assert!(second.commit().await.unwrap_err().is_conflict());
        assert_eq!(client.latest("a").await, Ok(Some("third".into())));
    });
}

#[test]
fn force_and_garbage_collection_end_a_living_transaction() {
    let model = Model::new(&["m"]);
    let client = model.client();
    model.time.run(async {
        let old = set(&client, "k", "old").await;
        let mut stuck = client.begin(PESSIMISTIC).await.unwrap();
        stuck.put("a", "1").await.unwrap();
        stuck.put("z", "1").await.unwrap();
        let locks = client.locks(Span::default(), 9).await.unwrap();
        assert_eq!((locks.len(), client.resolve(&locks, false).await), (2, Ok(false)));
        assert_eq!(client.resolve(&locks[1..], true).await, Ok(true));
        assert!(stuck.commit().await.unwrap_err().is_conflict());

        set(&client, "k", "new").await;
        let mut past = client.begin(TxnOptions { at: Some(old), any_replica: true, ..OPTIMISTIC }).await.unwrap();
        assert_eq!(past.get("k").await, Ok(Some("old".into())));
        client.begin(PESSIMISTIC).await.unwrap().put("z", "2").await.unwrap();
        let now = client.timestamp().await.unwrap();
        assert_eq!((client.collect_garbage(now).await, model.state().locks()), (Ok(now), 0));
        assert_eq!(past.get("k").await, Err(KeyError::TooOld { at: old, safe_point: now }.into()));
    });
}

#[test]
fn keyspaces_are_apart() {
    let model = Model::new(&[]);
    let [first, second] = [255, 256].map(|id| model.client().with_keyspace(id).unwrap());
    model.time.run(async {
        set(&first, "a", "first").await;
        set(&second, "", "second").await;
        assert_eq!(keys(first.begin(OPTIMISTIC).await.unwrap().scan(Span::default(), 9).await), ["a"]);
        assert_eq!(model.client().latest(b"x\0\x01\0").await, Ok(Some("second".into())));
    });
}

#[test]
fn wrong_arguments_are_refused_at_once() {
    let model = Model::new(&[]);
    let client = model.client();
    let invalid = |result| matches!(result, Err(TxnError::Store(Error::Invalid(_) | Error::TooLarge { .. })));
    assert!(client.clone().with_keyspace(1 << 24).is_err());
    model.time.run(async {
        let mut transaction = client.begin(OPTIMISTIC).await.unwrap();
        assert!(invalid(transaction.put([0; KEY_BYTES_MAX + 1], "").await));
        assert!(invalid(transaction.put("a", vec![0; REQUEST_BYTES_MAX]).await));
        let at = |at| client.begin(TxnOptions { at: Some(at), ..OPTIMISTIC });
        assert!(invalid(at(transaction.start()).await.unwrap().delete("a").await));
        assert!(invalid(at(Timestamp::MAX).await.map(drop)));
        assert!(invalid(client.collect_garbage(Timestamp::MAX).await.map(drop)));
        assert_eq!(Ok(transaction.start()), transaction.commit().await);
    });
    assert_eq!(model.state().writes, []);
}
