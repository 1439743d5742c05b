//! Keys without transactions.

use bytes::Bytes;
use kontiki_tikv_api::kvrpcpb::*;

use crate::served::{Served, Wire};

pub fn put(context: &Option<Context>, key: impl Into<Bytes>, value: impl Into<Bytes>) -> RawPutRequest {
    RawPutRequest { context: context.clone(), key: key.into(), value: value.into(), ..Default::default() }
}

pub fn get(context: &Option<Context>, key: impl Into<Bytes>) -> RawGetRequest {
    RawGetRequest { context: context.clone(), key: key.into(), ..Default::default() }
}

/// The pairs as `key=value`, with spaces between them.
pub fn shown(pairs: &[KvPair]) -> String {
    let pair = |pair: &KvPair| format!("{}={}", pair.key.escape_ascii(), pair.value.escape_ascii());
    pairs.iter().map(pair).collect::<Vec<_>>().join(" ")
}

/// Sets each letter to its capital.
async fn put_letters(wire: &Wire, letters: &str, ttls: Vec<u64>) -> RawBatchPutResponse {
    let pair = |letter: u8| KvPair { key: vec![letter].into(), value: vec![letter - 32].into(), ..Default::default() };
    let (context, pairs) = (wire.context("").await, letters.bytes().map(pair).collect());
    wire.kv("RawBatchPut", RawBatchPutRequest { context, pairs, ttls, ..Default::default() }).await
}

async fn scan(wire: &Wire, start: &'static str, end: &'static str, limit: u32, reverse: bool) -> String {
    let (context, start_key, end_key) = (wire.context("").await, start.into(), end.into());
    let request = RawScanRequest { context, start_key, end_key, limit, reverse, ..Default::default() };
    shown(&wire.kv::<RawScanResponse>("RawScan", request).await.kvs)
}

#[tokio::test]
async fn keys_are_written_scanned_and_deleted() {
    let Served { wire, .. } = &Served::start(1).await;
    let context = wire.context("").await;
    assert_eq!(put_letters(wire, "abcdef", vec![]).await, Default::default());
    assert_eq!(scan(wire, "b", "e", 9, false).await, "b=B c=C d=D");
    assert_eq!(scan(wire, "e", "b", 9, true).await, "d=D c=C b=B");
    assert_eq!(scan(wire, "", "", 2, true).await, "f=F e=E");

    let range = |start: &'static str, end: &'static str| KeyRange { start_key: start.into(), end_key: end.into() };
    let ranges = vec![range("a", ""), range("b", "e"), range("f", "")];
    let request =
        RawBatchScanRequest { context: context.clone(), ranges, each_limit: 2, key_only: true, ..Default::default() };
    assert_eq!(shown(&wire.kv::<RawBatchScanResponse>("RawBatchScan", request).await.kvs), "a= b= c= f=");
    let request = RawChecksumRequest { context: context.clone(), algorithm: 0, ranges: vec![range("b", "e")] };
    let sum: RawChecksumResponse = wire.kv("RawChecksum", request).await;
    assert_eq!((sum.total_kvs, sum.total_bytes), (3, 6));

    let request = RawDeleteRequest { context: context.clone(), key: "a".into(), cf: "default".into() };
    assert_eq!(wire.kv::<RawDeleteResponse>("RawDelete", request).await, Default::default());
    let request = RawBatchDeleteRequest { context: context.clone(), keys: vec!["b".into()], cf: String::new() };
    assert_eq!(wire.kv::<RawBatchDeleteResponse>("RawBatchDelete", request).await, Default::default());
    let request = RawDeleteRangeRequest { context: context.clone(), start_key: "e".into(), ..Default::default() };
    assert_eq!(wire.kv::<RawDeleteRangeResponse>("RawDeleteRange", request).await, Default::default());
    let keys = ["a", "b", "c", "d", "e"].map(Bytes::from).into();
    let found: RawBatchGetResponse =
        wire.kv("RawBatchGet", RawBatchGetRequest { context, keys, cf: String::new() }).await;
    assert_eq!(shown(&found.pairs), "c=C d=D");
}

#[tokio::test]
async fn an_empty_value_differs_from_none() {
    let Served { wire, .. } = &Served::start(1).await;
    let context = wire.context("").await;
    let swap = async |previous_not_exist, value: &'static str| {
        let (context, key, value) = (context.clone(), "key".into(), value.into());
        let request = RawCasRequest { context, key, value, previous_not_exist, ..Default::default() };
        let response: RawCasResponse = wire.kv("RawCompareAndSwap", request).await;
        (response.succeed, response.previous_not_exist)
    };
    assert!(wire.kv::<RawGetResponse>("RawGet", get(&context, "key")).await.not_found);
    assert_eq!(swap(false, "wrong").await, (false, true));
    assert_eq!(swap(true, "").await, (true, true));
    assert_eq!(wire.kv::<RawGetResponse>("RawGet", get(&context, "key")).await, Default::default());
    assert_eq!(swap(true, "wrong").await, (false, false));
    assert_eq!(swap(false, "new").await, (true, false));
    assert_eq!(wire.kv::<RawGetResponse>("RawGet", get(&context, "key")).await.value, "new");
}

#[tokio::test]
async fn a_batch_has_one_time_to_live_or_one_for_each_key() {
    let Served { wire, .. } = &Served::start(1).await;
    put_letters(wire, "ab", vec![1000]).await;
    put_letters(wire, "cd", vec![0, 2000]).await;
    assert!(
        put_letters(wire, "efg", vec![1, 2]).await.error.contains("2 TTLs, but the number of key-value pairs is 3")
    );
    for (key, thousands) in [("b", Some(1)), ("c", Some(0)), ("d", Some(2)), ("e", None)] {
        let request = RawGetKeyTtlRequest { context: wire.context("").await, key: key.into(), cf: String::new() };
        let response: RawGetKeyTtlResponse = wire.kv("RawGetKeyTTL", request).await;
        assert_eq!((!response.not_found).then_some((response.ttl + 500) / 1000), thousands, "{key}");
    }
}

#[tokio::test]
async fn the_versions_of_the_api_have_separate_keys() {
    let Served { wire, .. } = &Served::start(1).await;
    let first = wire.context("").await;
    let with = |api_version| first.clone().map(|context| Context { api_version, ..context });
    assert_eq!(wire.kv::<RawPutResponse>("RawPut", put(&first, "r\0\0\0key", "one")).await, Default::default());
    assert_eq!(wire.kv::<RawPutResponse>("RawPut", put(&with(2), "r\0\0\0key", "two")).await, Default::default());
    for (version, value) in [(0, "one"), (1, "one"), (2, "two")] {
        assert_eq!(wire.kv::<RawGetResponse>("RawGet", get(&with(version), "r\0\0\0key")).await.value, value);
    }
    for key in ["x\0\0\0key", "r\0", ""] {
        assert!(wire.kv::<RawPutResponse>("RawPut", put(&with(2), key, "")).await.error.contains("start with `r`"));
    }
    assert!(wire.kv::<RawGetResponse>("RawGet", get(&with(3), "key")).await.error.contains("API version 3"));
}

#[tokio::test]
async fn a_span_without_an_end_stays_in_its_keyspace() {
    let Served { wire, .. } = &Served::start(1).await;
    let context = wire.context("").await.map(|context| Context { api_version: ApiVersion::V2.into(), ..context });
    for key in ["r\0\0\0a", "r\0\0\x01b", "r\0\0\x02c"] {
        assert_eq!(wire.kv::<RawPutResponse>("RawPut", put(&context, key, "")).await, Default::default());
    }
    let scan = async |start: &'static str, end: &'static str, reverse| {
        let (context, start_key, end_key) = (context.clone(), start.into(), end.into());
        let request = RawScanRequest { context, start_key, end_key, limit: 9, reverse, ..Default::default() };
        wire.kv::<RawScanResponse>("RawScan", request).await
    };
    assert_eq!(shown(&scan("r\0\0\x01", "", false).await.kvs), r"r\x00\x00\x01b=");
    assert_eq!(shown(&scan("s", "r\0\0\x01", true).await.kvs), r"r\x00\x00\x01b=");
    assert!(scan("", "", false).await.region_error.unwrap().message.contains("start with `r`"));

    let request =
        RawDeleteRangeRequest { context: context.clone(), start_key: "r\0\0\x01".into(), ..Default::default() };
    assert_eq!(wire.kv::<RawDeleteRangeResponse>("RawDeleteRange", request).await, Default::default());
    assert_eq!(shown(&scan("r\0\0\x01", "", false).await.kvs), "");
    assert_eq!(shown(&scan("r\0\0\x02", "", false).await.kvs), r"r\x00\x00\x02c=");
}

#[tokio::test]
async fn another_column_family_is_an_error_also_where_the_response_has_no_text() {
    let Served { wire, .. } = &Served::start(1).await;
    let (context, cf) = (wire.context("").await, "write".to_owned());
    let response: RawPutResponse =
        wire.kv("RawPut", RawPutRequest { cf: cf.clone(), ..put(&context, "key", "") }).await;
    assert!(response.error.contains("no column family \"write\""));
    let response: RawScanResponse = wire.kv("RawScan", RawScanRequest { context, cf, ..Default::default() }).await;
    let error = response.region_error.unwrap();
    assert!(error.message.contains("no column family") && error.raft_entry_too_large.is_some());
}
