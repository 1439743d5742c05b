//! A tenant's expensive requests delay neither its neighbors nor its own health checks and lease renewals.

use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use kontiki_api::rpc::compare::{CompareResult, CompareTarget, TargetUnion};
use kontiki_api::rpc::kv_client::KvClient;
use kontiki_api::rpc::lease_client::LeaseClient;
use kontiki_api::rpc::request_op::Request;
use kontiki_api::rpc::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest, RangeRequest, RequestOp,
    TxnRequest,
};
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::{Site, get, lock_request, oldest_key, put};
use crate::support::PATIENCE;

fn put_operation(key: String) -> RequestOp {
    RequestOp { request: Some(Request::RequestPut(PutRequest { key: key.into(), ..PutRequest::default() })) }
}

async fn fill(channel: &Channel, thousands: usize) {
    let write = async |batch: usize| {
        let success = (0..125).map(|key| put_operation(format!("{batch}/{key}"))).collect();
        KvClient::new(channel.clone()).txn(TxnRequest { success, ..TxnRequest::default() }).await.unwrap();
    };
    stream::iter(0..thousands * 8).for_each_concurrent(8, write).await;
}

/// A write that first compares all keys 128 times.
fn expensive_write() -> TxnRequest {
    let compare = Compare {
        key: "\0".into(),
        range_end: "\0".into(),
        result: CompareResult::Greater.into(),
        target: CompareTarget::Version.into(),
        target_union: Some(TargetUnion::Version(0)),
    };
    TxnRequest { compare: vec![compare; 128], success: vec![put_operation("done".to_owned())], failure: Vec::new() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_transaction_blocks_nobody_and_is_charged_in_full() {
    let site = Site::start(1, &["--election-timeout=10000"]).await;
    site.told("tenant create loud --port --cpu-percent 0 --requests-per-second 0");
    site.told("tenant create quiet --port");
    let loud = site.channel("loud", 0);
    let quiet = site.channel("quiet", 0);
    fill(&loud, 60).await;
    put(&quiet, "key", "before").await.unwrap();
    site.told("tenant set loud --cpu-percent 1");

    let mut client = KvClient::new(loud.clone());
    let began = Instant::now();
    let transaction = tokio::spawn(async move { client.txn(expensive_write()).await });
    let mut slowest = Duration::ZERO;
    while !transaction.is_finished() {
        let sent = Instant::now();
        put(&quiet, "key", "meanwhile").await.unwrap();
        // This would block a thread of the runtime if the transaction held the state's lock.
        let stale = RangeRequest { key: "done".into(), serializable: true, ..RangeRequest::default() };
        let mut reader = KvClient::new(loud.clone());
        tokio::spawn(async move { reader.range(stale).await });
        slowest = slowest.max(sent.elapsed());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let took = began.elapsed();
    assert!(transaction.await.unwrap().unwrap().into_inner().succeeded);
    assert!(slowest < took * 2 / 3, "a neighbor's write took {slowest:?}, and the transaction {took:?}");

    // At 1 %, the next range write waits for about a hundred times as long as the transaction took.
    let delete = DeleteRangeRequest { key: "x".into(), range_end: "y".into(), prev_kv: false };
    let mut client = KvClient::new(loud.clone());
    let mut next = tokio::spawn(async move { client.delete_range(delete).await });
    assert!(tokio::time::timeout(Duration::from_secs(3), &mut next).await.is_err());
    assert!(get(&loud, "done").await.unwrap().is_some());
    KvClient::new(loud.clone()).txn(lock_request("first")).await.unwrap();
    assert!(!next.is_finished(), "the lock has waited for the debt of the transaction");
    site.told("tenant set loud --cpu-percent 0");
    tokio::time::timeout(PATIENCE, next).await.unwrap().unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn health_checks_lease_renewals_and_locks_overtake_throttled_lists() {
    let site = Site::start(1, &[]).await;
    site.told("tenant create shop --port --requests-per-second 10 --cpu-percent 0");
    let channel = site.channel("shop", 0);
    let mut leases = LeaseClient::new(channel.clone());
    let id = leases.lease_grant(LeaseGrantRequest { ttl: 600, id: 0 }).await.unwrap().into_inner().id;

    // These take a minute.
    let mut lists = JoinSet::new();
    for _ in 0..600 {
        let mut client = KvClient::new(channel.clone());
        let list = RangeRequest { key: "a".into(), range_end: "z".into(), ..RangeRequest::default() };
        lists.spawn(async move { client.range(list).await });
    }
    for _ in 0..5 {
        lists.join_next().await.unwrap().unwrap().unwrap();
    }

    let mut renewals = leases.lease_keep_alive(stream::iter([LeaseKeepAliveRequest { id }])).await.unwrap();
    assert_eq!(renewals.get_mut().message().await.unwrap().unwrap().ttl, 600);
    get(&channel, "health").await.unwrap();
    KvClient::new(channel.clone()).txn(lock_request("first")).await.unwrap();
    KvClient::new(channel.clone()).range(oldest_key("lock")).await.unwrap();
    while lists.try_join_next().is_some() {}
    assert!(lists.len() > 300, "only {} lists were still waiting", lists.len());
}
