//! Raw keys, and the errors that lead a client to the right store.

use bytes::Bytes;
use kontiki_shards::{
    Checksum, Column, Error, KeyspaceChange, Operation, REQUEST_BYTES_MAX, RangeId, Raw, RawPut, Request, Response,
    Row, Settings, Space, Span, Steer, StoreId, Target,
};
use kontiki_txn::{Mutation, Prewrite, Read, Write};

use crate::support::{Cluster, key, settings, target, until};

fn plain(raw: Raw) -> Operation {
    Operation::Raw(Space::Plain, raw)
}

#[tokio::test]
async fn values_expire_and_are_then_deleted() {
    let cluster = Cluster::start(1, settings()).await;
    let put = |key: &'static str, ttl| RawPut { key: key.into(), value: "56789".into(), ttl };
    cluster.at(b"", plain(Raw::Put(vec![put("1234", None), put("soon", Some(2))]))).await.unwrap();
    assert!(matches!(cluster.at(b"", plain(Raw::Ttl("soon".into()))).await, Ok(Response::Ttl(Some(1 | 2)))));
    assert_eq!(cluster.at(b"", plain(Raw::Ttl("1234".into()))).await, Ok(Response::Ttl(Some(0))));
    until("the row is gone", async || cluster.stores.store(StoreId(1)).rows(RangeId::FIRST).unwrap().len() == 1).await;
    assert_eq!(cluster.raw.get("soon").await, Ok(None));
    // The check value of CRC-64/XZ is that of "123456789".
    let sum = Checksum { crc: 0x995d_c9bb_df19_39fa, pairs: 1, bytes: 9 };
    assert_eq!(cluster.at(b"", plain(Raw::Checksum(vec![Span::default()]))).await, Ok(Response::Checksum(sum)));
}

#[tokio::test]
async fn a_client_with_old_knowledge_is_told_where_to_go() {
    let cluster = Cluster::start(3, settings()).await;
    cluster.administer(Steer::Balance(false)).await.unwrap();
    let whole = cluster.ranges().await.remove(0);
    cluster.split(key(5)).await;
    let parts = cluster.ranges().await;
    let leader = parts[0].leader.unwrap();
    let other = cluster.stores.ids().into_iter().find(|store| *store != leader).unwrap();
    let get = async |store, target, number| {
        cluster.stores.store(store).call(Request::Range(target, plain(Raw::Get(vec![key(number)])))).await
    };
    let (left, range) = (target(&parts[0]), RangeId::FIRST);
    let current = parts.iter().map(|part| part.descriptor.clone()).collect();
    assert_eq!(get(leader, target(&whole), 1).await, Err(Error::EpochNotMatch { current }));
    assert_eq!(get(other, left, 1).await, Err(Error::NotLeader { range, leader: Some(leader) }));
    assert!(matches!(get(leader, left, 7).await, Err(Error::KeyNotInRange { .. })));
    let elsewhere = Target { store: Some(other), ..left };
    assert_eq!(get(leader, elsewhere, 1).await, Err(Error::StoreNotMatch { asked: other, actual: leader }));
    for range in [RangeId::PLACEMENT, RangeId(999_999)] {
        assert_eq!(get(leader, Target { range, ..left }, 1).await, Err(Error::RangeNotFound { range }));
    }
    cluster.raw.put(key(1), "fresh").await.unwrap();
    assert_eq!(cluster.raw.clone().with_any_replica(true).get(key(1)).await, Ok(Some("fresh".into())));
}

#[tokio::test]
async fn only_a_store_that_reaches_placement_says_that_a_keyspace_is_deleted() {
    let mut cluster = Cluster::start(3, settings()).await;
    let created = cluster.administer(Steer::CreateKeyspace("shop".to_owned())).await;
    let Ok(Response::Number(id)) = created else { panic!("{created:?}") };
    let id = u32::try_from(id).unwrap();
    let grace = std::time::Duration::from_secs(3_600);
    until("it is deleted", async || cluster.client.change_keyspace(id, KeyspaceChange::Delete(grace)).await.is_ok())
        .await;
    let key = Bytes::from([b"r", &id.to_be_bytes()[1..], b"key"].concat());
    let request = Request::Range(Target::default(), Operation::Raw(Space::Encoded, Raw::Get(vec![key])));
    let get = async |cluster: &Cluster| cluster.stores.store(StoreId(1)).call(request.clone()).await;
    until("it is refused", async || matches!(get(&cluster).await, Err(Error::Invalid(_)))).await;

    cluster.stores.stop(StoreId(2)).await;
    cluster.stores.stop(StoreId(3)).await;
    let is_unsure = |error| matches!(error, Error::Unavailable(text) if text.contains("still deleted"));
    until("it may have been undeleted", async || get(&cluster).await.is_err_and(is_unsure)).await;
}

#[tokio::test]
async fn a_full_store_takes_deletions_and_then_writes_again() {
    let cluster = Cluster::start(1, Settings { quota_bytes: Some(100_000), ..settings() }).await;
    let too_large = cluster.raw.put("large", vec![0; REQUEST_BYTES_MAX]).await;
    assert!(matches!(too_large, Err(Error::TooLarge { .. })), "{too_large:?}");
    cluster.raw.put("large", vec![0; 200_000]).await.unwrap();
    assert_eq!(cluster.raw.put("more", "data").await, Err(Error::Full { store: StoreId(1) }));
    assert_eq!(cluster.raw.get("large").await.unwrap().as_ref().map(Bytes::len), Some(200_000));
    cluster.raw.delete("large").await.unwrap();
    until("there is room", async || cluster.raw.put("more", "data").await.is_ok()).await;
}

#[tokio::test]
async fn requests_that_would_fill_the_memory_or_meet_strange_rows_fail_alone() {
    let cluster = Cluster::start(1, settings()).await;
    cluster.raw.put("large", vec![0; 1 << 20]).await.unwrap();
    let again_and_again = cluster.at(b"", plain(Raw::Get(vec!["large".into(); 300]))).await;
    assert!(matches!(again_and_again, Err(Error::Invalid(text)) if text.contains("smaller requests")));
    let twice = cluster.at(b"", plain(Raw::Checksum(vec![Span::new("b", ""), Span::new("a", "c")]))).await;
    assert!(matches!(twice, Err(Error::Invalid(text)) if text.contains("overlap")));
    let many =
        cluster.at(b"", Operation::Read(Read::Get { keys: vec!["a".into(); 300_000], view: Default::default() })).await;
    assert!(matches!(many, Err(Error::Invalid(text)) if text.contains("300000 keys")));
    let mutations = (0..100).map(|number| Mutation { key: key(number), ..Mutation::default() }).collect();
    let prewrite = Prewrite { mutations, primary: vec![1; 1 << 20].into(), ..Prewrite::default() };
    assert!(matches!(cluster.at(b"", Operation::Write(Write::Prewrite(prewrite))).await, Err(Error::TooLarge { .. })));

    let (plain_key, stamp) = (kontiki_txn::key::encode(b"k"), [255; 8]);
    let row = |column, rest: &[u8], value: &[u8]| Row {
        column,
        key: [&plain_key, rest].concat().into(),
        value: value.to_vec().into(),
    };
    for strange in [
        row(Column::Lock, &[], &[255; 3]),
        row(Column::Write, &stamp, &[255; 3]),
        row(Column::Data, &stamp[1..], b"value"),
        row(Column::Encoded, &stamp, b"\0value"),
        row(Column::Plain, &[], &[7]),
    ] {
        let refused = cluster.at(b"", Operation::Ingest(vec![strange])).await;
        assert!(matches!(refused, Err(Error::Invalid(text)) if text.contains("invalid encoding")));
    }
    cluster.at(b"", Operation::Ingest(vec![row(Column::Data, &stamp, b"value")])).await.unwrap();
    // Writes that were worked out before the rows were destroyed have the old version, and do not count.
    let before = cluster.ranges().await.remove(0).descriptor.epoch.version;
    cluster.at(b"", Operation::Destroy(Span::default())).await.unwrap();
    assert_eq!(cluster.stores.store(StoreId(1)).replicas()[0].descriptor.epoch.version, before + 1);
}
