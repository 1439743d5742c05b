//! The header `grpc-timeout`. A library would end the call itself at that time, so these tests use none.

use std::time::{Duration, Instant};

use bytes::Bytes;
use h2::client::SendRequest;
use kontiki_tikv_api::kvrpcpb::*;
use prost::Message;
use tonic::Code;

use crate::connections::metrics;
use crate::malformed::{begin, connect, frame, outcome};
use crate::served::Served;
use crate::transactions::{lock, locked, locks, prewrite};

async fn call(sender: &mut SendRequest<Bytes>, method: &str, timeout: &str, request: impl Message) -> Code {
    let (response, mut body) = begin(sender, &format!("/tikvpb.Tikv/{method}"), ("grpc-timeout", timeout));
    body.send_data(frame(0, &request.encode_to_vec()).into(), true).unwrap();
    outcome(response).await.0.code()
}

#[tokio::test]
async fn a_call_that_waits_for_a_lock_ends_at_its_deadline() {
    let served = Served::start(1).await;
    let (wire, mut sender) = (&served.wire, connect(served.address()).await);
    locked(wire, &["a"]).await;
    let waiting = lock(wire, "a", wire.timestamp().await, 5_000).await;
    assert_eq!(call(&mut sender, "KvPessimisticLock", "100m", waiting).await, Code::DeadlineExceeded);
    let waits: GetLockWaitInfoResponse = wire.kv("GetLockWaitInfo", GetLockWaitInfoRequest::default()).await;
    assert_eq!(waits.entries, []);
    let failed = "kontiki_store_calls_failed_total{service=\"tikvpb.Tikv\",method=\"KvPessimisticLock\"} 1\n";
    assert!(metrics(served.address()).await.contains(failed));
    let free = lock(wire, "b", wire.timestamp().await, 5_000).await;
    assert_eq!(call(&mut sender, "KvPessimisticLock", "1M", free).await, Code::Ok);
}

#[tokio::test]
async fn a_stream_ends_at_its_deadline() {
    let served = Served::start(1).await;
    let mut sender = connect(served.address()).await;
    for path in ["/tikvpb.Tikv/BatchCommands", "/pdpb.PD/Tso"] {
        let (response, _open) = begin(&mut sender, path, ("grpc-timeout", "50m"));
        let (status, _) = tokio::time::timeout(Duration::from_secs(30), outcome(response)).await.unwrap();
        assert_eq!(status.code(), Code::DeadlineExceeded, "{path}");
    }
}

/// The first write of the key is being replicated at its deadline, and the others wait for its latches.
#[tokio::test]
async fn writes_that_are_given_up_leave_their_keys_usable() {
    let served = Served::start(1).await;
    let (wire, sender) = (&served.wire, connect(served.address()).await);
    // A write that ends before the timer's next tick succeeds, so a fast disk may need several rounds.
    let (began, mut is_given_up) = (Instant::now(), false);
    while !is_given_up {
        assert!(began.elapsed() < Duration::from_secs(60), "no write is given up at its deadline");
        let mut requests = Vec::new();
        for _ in 0..5 {
            requests.push(prewrite(wire, &["a"], wire.timestamp().await).await);
        }
        let write =
            async |request: &PrewriteRequest| call(&mut sender.clone(), "KvPrewrite", "1n", request.clone()).await;
        // The first write goes alone. Otherwise it is durable before the server has read the others and checks its timers.
        let mut codes = vec![write(&requests[0]).await];
        codes.extend(futures_util::future::join_all(requests[1..].iter().map(write)).await);
        assert!(codes.iter().all(|code| matches!(code, Code::Ok | Code::DeadlineExceeded)), "{codes:?}");
        is_given_up = codes.contains(&Code::DeadlineExceeded);
        for PrewriteRequest { context, start_version, .. } in requests {
            let rollback = BatchRollbackRequest { context, start_version, keys: vec!["a".into()] };
            assert_eq!(wire.kv::<BatchRollbackResponse>("KvBatchRollback", rollback).await, Default::default());
        }
        assert!(locks(wire).await.is_empty());
    }
    locked(wire, &["a"]).await;
}
