//! The stream `BatchCommands`.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_tikv_api::kvrpcpb::*;
use kontiki_tikv_api::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use prost::Message;
use prost::encoding::{decode_key, message};
use tokio::sync::mpsc::UnboundedSender;
use tonic::{Code, Streaming};

use crate::raw::{get, put};
use crate::served::{FIRST, Served, Wire};
use crate::transactions::{lock, locked};

const RAW_GET: u32 = 13;
const RAW_PUT: u32 = 15;

fn command(field: u32, request: &impl Message) -> Bytes {
    let mut bytes = Vec::new();
    message::encode(field, request, &mut bytes);
    bytes.into()
}

fn content<A: Message + Default>(field: u32, mut command: &[u8]) -> A {
    assert_eq!(decode_key(&mut command).unwrap().0, field);
    A::decode_length_delimited(command).unwrap()
}

struct Batches(UnboundedSender<BatchCommandsRequest>, Streaming<BatchCommandsResponse>);

impl Batches {
    async fn open(wire: &Wire) -> Batches {
        let (requests, responses) = wire.stream("/tikvpb.Tikv/BatchCommands").await;
        Batches(requests, responses)
    }

    fn send(&self, first_id: u64, requests: Vec<Bytes>) {
        let request_ids = (first_id..).take(requests.len()).collect();
        self.0.send(BatchCommandsRequest { requests, request_ids }).unwrap();
    }

    /// So many responses by their IDs, and the number of messages in which they came.
    async fn receive(&mut self, count: usize) -> (BTreeMap<u64, Bytes>, usize) {
        let (mut responses, mut messages) = (BTreeMap::new(), 0);
        while responses.len() < count {
            let message = self.1.message().await.unwrap().unwrap();
            assert_eq!(message.request_ids.len(), message.responses.len());
            responses.extend(message.request_ids.into_iter().zip(message.responses));
            messages += 1;
        }
        (responses, messages)
    }
}

/// Sends one command on a new stream, and returns the response.
pub async fn one(wire: &Wire, field: u32, request: impl Message) -> Bytes {
    let mut batches = Batches::open(wire).await;
    batches.send(5, vec![command(field, &request)]);
    batches.receive(1).await.0[&5].clone()
}

#[tokio::test]
async fn more_requests_than_may_be_open_are_all_answered_in_few_messages() {
    let Served { wire, .. } = &Served::start(1).await;
    let (context, mut batches) = (wire.context("").await, Batches::open(wire).await);
    batches.send(0, (0..100).map(|id| command(RAW_PUT, &put(&context, id.to_string(), id.to_string()))).collect());
    for response in batches.receive(100).await.0.values() {
        assert_eq!(content::<RawPutResponse>(RAW_PUT, response), Default::default());
    }
    batches.send(0, (0..5000).map(|id| command(RAW_GET, &get(&context, (id % 100).to_string()))).collect());
    let (responses, messages) = batches.receive(5000).await;
    assert!(messages < 500, "{messages} messages");
    for (id, response) in responses {
        assert_eq!(content::<RawGetResponse>(RAW_GET, &response).value, (id % 100).to_string());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_busy_connection_on_several_workers_gets_every_small_and_large_response() {
    let Served { wire, .. } = &Served::start(1).await;
    let context = wire.context("").await;
    let mut batches = Batches::open(wire).await;
    let value = |id: u64| id.to_string().repeat(if id.is_multiple_of(25) { 20_000 } else { 1 });
    batches.send(0, (0..100).map(|id| command(RAW_PUT, &put(&context, id.to_string(), value(id)))).collect());
    batches.receive(100).await;
    batches.send(0, (0..5000).map(|id| command(RAW_GET, &get(&context, (id % 100).to_string()))).collect());
    for (id, response) in batches.receive(5000).await.0 {
        let response: RawGetResponse = content(RAW_GET, &response);
        assert!(response.value == value(id % 100), "{id}: {:?}", response.region_error);
    }
    let singles = (0..100).map(|id| wire.kv("RawGet", get(&context, id.to_string())));
    let responses: Vec<RawGetResponse> = futures_util::future::join_all(singles).await;
    assert!(responses.into_iter().map(|response| response.value).eq((0..100).map(value)));
}

#[tokio::test]
async fn responses_wait_for_a_client_that_reads_late() {
    let Served { wire, .. } = &Served::start(1).await;
    let (context, mut batches) = (wire.context("").await, Batches::open(wire).await);
    wire.kv::<RawPutResponse>("RawPut", put(&context, "long", vec![7; 500_000])).await;
    batches.send(0, vec![command(RAW_GET, &get(&context, "long")); 20]);
    batches.send(20, vec![command(RAW_PUT, &put(&context, "last", "done"))]);
    let is_done = async || !wire.kv::<RawGetResponse>("RawGet", get(&context, "last")).await.not_found;
    crate::served::until(async || is_done().await.then_some(())).await;
    let (responses, _) = batches.receive(21).await;
    assert!((0..20).all(|id| content::<RawGetResponse>(RAW_GET, &responses[&id]).value.len() == 500_000));
}

#[tokio::test]
async fn a_waiting_request_holds_up_no_other_and_is_answered_before_a_stop() {
    let mut served = Served::start(1).await;
    let wire = &served.wire;
    locked(wire, &["key"]).await;
    let (waiting, mut batches) = (lock(wire, "key", wire.timestamp().await, 500).await, Batches::open(wire).await);
    batches.send(1, vec![command(23, &waiting), command(RAW_GET, &get(&waiting.context, "key"))]);
    assert_eq!(batches.receive(1).await.0.into_keys().collect::<Vec<_>>(), [2]);
    served.servers.remove(&FIRST).unwrap().stop().await;
    assert!(content::<PessimisticLockResponse>(23, &batches.receive(1).await.0[&1]).errors[0].locked.is_some());
    assert_eq!(batches.1.message().await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn a_bad_command_fails_alone() {
    let Served { wire, .. } = &Served::start(1).await;
    let mut batches = Batches::open(wire).await;
    let garbage = Bytes::from_static(b"\x6a\x01\xff");
    batches.send(0, vec![garbage, command(37, &()), Bytes::new(), "\u{ff}".into(), command(255, &9_u64)]);
    let (responses, _) = batches.receive(5).await;
    let text = |field, id| content::<RawGetResponse>(field, &responses[&id]).region_error.unwrap().message;
    assert!(text(RAW_GET, 0).contains("malformed"));
    assert!(text(37, 1).contains("does not support command 37"));
    assert_eq!([&responses[&2], &responses[&3]], ["", ""]);
    assert_eq!(content::<u64>(255, &responses[&4]), 9);

    batches.send(0, vec![command(39, &GetHealthFeedbackRequest::default())]);
    assert_eq!(batches.1.message().await.unwrap().unwrap().health_feedback.unwrap().store_id, FIRST.0);
    batches.0.send(BatchCommandsRequest { requests: vec![], request_ids: vec![1] }).unwrap();
    assert_eq!(
        batches.1.message().await.unwrap_err().message(),
        "the batch must have one ID per request (requests: 0, IDs: 1)"
    );
}

#[tokio::test]
async fn a_batch_may_be_larger_than_any_request() {
    let Served { wire, .. } = &Served::start(1).await;
    let (context, mut batches) = (wire.context("").await, Batches::open(wire).await);
    batches.send(0, (0..20).map(|id| command(RAW_PUT, &put(&context, id.to_string(), vec![0; 1 << 20]))).collect());
    for response in batches.receive(20).await.0.values() {
        assert_eq!(content::<RawPutResponse>(RAW_PUT, response), Default::default());
    }
}

#[tokio::test]
async fn reads_beyond_the_room_of_a_connection_wait_and_none_fails() {
    let Served { wire, .. } = &Served::start(1).await;
    let (context, mut batches) = (wire.context("").await, Batches::open(wire).await);
    wire.kv::<RawPutResponse>("RawPut", put(&context, "long", vec![7; 1 << 20])).await;
    batches.send(0, vec![command(RAW_GET, &get(&context, "long")); 600]);
    for _ in 0..600 {
        let (responses, _) = batches.receive(1).await;
        assert!(responses.values().all(|it| content::<RawGetResponse>(RAW_GET, it).value.len() == 1 << 20));
    }
}

#[tokio::test]
async fn a_store_forwards_calls_to_another_store_and_nowhere_else() {
    let served = Served::start(2).await;
    let (context, first) = (served.wire.context("").await, served.cluster.client_url(FIRST));
    let second = Wire::to(served.cluster.client_url(kontiki_shards::StoreId(2)));
    let (through, store) = (second.forwarding(first), context.as_ref().unwrap().peer.as_ref().map(|it| it.store_id));
    assert_eq!(store.unwrap_or(1), 1, "the only range stays with its first leader");
    assert!(second.kv::<RawPutResponse>("RawPut", put(&context, "k", "v")).await.region_error.is_some());
    assert_eq!(through.kv::<RawPutResponse>("RawPut", put(&context, "k", vec![1; 5 << 20])).await, Default::default());
    let read = one(&through, RAW_GET, get(&context, "k")).await;
    assert_eq!(content::<RawGetResponse>(RAW_GET, &read).value.len(), 5 << 20);
    let unknown = through.call::<RawGetResponse>("/tikvpb.Tikv/Nothing", get(&context, "k")).await;
    assert_eq!(unknown.unwrap_err().code(), Code::Unimplemented);

    let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let elsewhere = second.forwarding(&other.local_addr().unwrap().to_string());
    let refused = elsewhere.call::<RawGetResponse>("/tikvpb.Tikv/RawGet", get(&context, "k")).await.unwrap_err();
    assert!(refused.message().contains("no store in this cluster"), "{refused}");
}
