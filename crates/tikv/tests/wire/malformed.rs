//! Requests that no library would send.

use std::io::Write;

use bytes::Bytes;
use h2::SendStream;
use h2::client::{ResponseFuture, SendRequest};
use kontiki_shards::{Error, Response};
use kontiki_tikv_api::kvrpcpb::RawGetResponse;
use prost::Message;
use tonic::{Code, Status};

use crate::raw::{get, put};
use crate::served::{Served, until};

const RAW_PUT: &str = "/tikvpb.Tikv/RawPut";

pub async fn connect(address: &str) -> SendRequest<Bytes> {
    let (sender, connection) =
        h2::client::handshake(tokio::net::TcpStream::connect(address).await.unwrap()).await.unwrap();
    tokio::spawn(connection);
    sender
}

pub fn frame(compressed: u8, message: &[u8]) -> Vec<u8> {
    [&[compressed][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

fn gzip(message: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(message).unwrap();
    encoder.finish().unwrap()
}

/// Sends these bytes as the whole stream, and returns the status and the bytes of the response.
async fn send(sender: &mut SendRequest<Bytes>, path: &str, encoding: &str, bytes: Vec<u8>) -> (Status, Vec<u8>) {
    let (response, mut body) = begin(sender, path, ("grpc-encoding", encoding));
    body.send_data(bytes.into(), true).unwrap();
    outcome(response).await
}

/// Begins a call with one further header.
pub fn begin(sender: &mut SendRequest<Bytes>, path: &str, header: (&str, &str)) -> (ResponseFuture, SendStream<Bytes>) {
    let request = http::Request::post(format!("http://store{path}")).header("content-type", "application/grpc");
    sender.send_request(request.header(header.0, header.1).body(()).unwrap(), false).unwrap()
}

/// The status and the bytes of a response.
pub async fn outcome(response: ResponseFuture) -> (Status, Vec<u8>) {
    let (head, mut body) = response.await.unwrap().into_parts();
    if let Some(status) = Status::from_header_map(&head.headers) {
        return (status, Vec::new());
    }
    let mut received = Vec::new();
    while let Some(data) = body.data().await {
        received.extend_from_slice(&data.unwrap());
    }
    (Status::from_header_map(&body.trailers().await.unwrap().unwrap()).unwrap(), received)
}

#[tokio::test]
async fn each_mistake_gets_its_own_error_and_the_connection_goes_on() {
    let served = Served::start(1).await;
    let (mut sender, context) = (connect(served.address()).await, served.wire.context("").await);
    let good = put(&context, "key", "value").encode_to_vec();
    // Gzip allows several parts in a row, so this is quick to make.
    let bomb = gzip(&[0; 1 << 16]).repeat(257);
    for (path, encoding, bytes, code, words) in [
        (RAW_PUT, "identity", frame(0, b"\xff\xff"), Code::InvalidArgument, "malformed"),
        (RAW_PUT, "identity", Vec::new(), Code::InvalidArgument, "exactly one"),
        (RAW_PUT, "identity", frame(0, &good).repeat(2), Code::InvalidArgument, "exactly one"),
        (RAW_PUT, "identity", frame(0, &good)[..9].to_vec(), Code::InvalidArgument, "in the middle"),
        (RAW_PUT, "identity", vec![0, 255, 255, 255, 255], Code::OutOfRange, "4294967295 bytes"),
        (RAW_PUT, "identity", frame(1, &gzip(&good)), Code::InvalidArgument, "not gzip"),
        (RAW_PUT, "gzip", frame(1, &good), Code::InvalidArgument, "not valid gzip"),
        (RAW_PUT, "gzip", frame(1, &bomb), Code::OutOfRange, "smaller requests"),
        (RAW_PUT, "snappy", frame(1, &good), Code::Unimplemented, "use gzip"),
        ("/tikvpb.Tikv/Coprocessor", "identity", frame(0, &[]), Code::Unimplemented, "/tikvpb.Tikv/Coprocessor"),
        ("/tikvpb.Tikv/BatchCommands", "identity", frame(0, b"\xff"), Code::InvalidArgument, "malformed"),
        ("/tikvpb.Tikv/BatchCommands", "identity", vec![0, 32, 0, 0, 0], Code::OutOfRange, "smaller requests"),
        ("/pdpb.PD/Tso", "identity", frame(0, b"\x10\xff\xff\xff\xff\x0f"), Code::InvalidArgument, "131072"),
        ("/pdpb.PD/Tso", "identity", Vec::new(), Code::Ok, ""),
    ] {
        let (status, _) = send(&mut sender, path, encoding, bytes).await;
        assert!(status.code() == code && status.message().contains(words), "{status:?} is not about {words:?}");
    }
    assert!(served.wire.kv::<RawGetResponse>("RawGet", get(&context, "key")).await.not_found);
    assert_eq!(send(&mut sender, RAW_PUT, "gzip", frame(1, &gzip(&good))).await.0.code(), Code::Ok);
    assert_eq!(served.wire.kv::<RawGetResponse>("RawGet", get(&context, "key")).await.value, "value");
}

/// The HTTP/2 library ends connections that it suspects of an attack with small frames.
#[tokio::test]
async fn thousands_of_tiny_requests_in_frames_of_their_own_are_answered() {
    let served = Served::start(1).await;
    let request = http::Request::post("http://store/pdpb.PD/Tso").header("content-type", "application/grpc");
    let (response, mut body) = connect(served.address()).await.send_request(request.body(()).unwrap(), false).unwrap();
    for last in (1..=10_000).map(|number| number == 10_000) {
        body.send_data(frame(0, b"\x10\x01").into(), last).unwrap();
    }
    let mut responses = response.await.unwrap().into_body();
    while let Some(data) = responses.data().await {
        responses.flow_control().release_capacity(data.unwrap().len()).unwrap();
    }
    assert_eq!(responses.trailers().await.unwrap().unwrap()["grpc-status"], "0");
}

#[tokio::test]
async fn our_own_call_refuses_what_it_cannot_read() {
    let served = Served::start(1).await;
    let mut sender = connect(served.address()).await;
    for message in [&b""[..], b"\x02\0\0\x05", b"\x01\0\0\x7f", b"\x01\0\0\0\x02\x01\0\0\0\0\0\xff\xff\xff\xff\x0f"] {
        let (_, response) = send(&mut sender, "/kontiki.Shards/Call", "identity", frame(0, message)).await;
        let result: Result<Response, Error> = postcard::from_bytes(&response[5..]).unwrap();
        assert!(matches!(&result, Err(Error::Invalid(text)) if text.contains("same release")), "{result:?}");
    }
}

/// Fields that are missing, zero or extreme must end in a response, and leave the store working.
#[tokio::test]
async fn no_method_for_a_region_fails_on_empty_or_extreme_fields() {
    let served = Served::start(1).await;
    let (mut sender, context) = (connect(served.address()).await, served.wire.context("").await);
    let methods = "RawGet RawBatchGet RawPut RawBatchPut RawDelete RawBatchDelete RawDeleteRange RawScan RawBatchScan \
        RawGetKeyTTL RawCompareAndSwap RawChecksum KvGet KvBatchGet KvScan KvScanLock MvccGetByKey KvPrewrite KvCommit \
        KvBatchRollback KvCleanup KvPessimisticLock KVPessimisticRollback KvTxnHeartBeat KvCheckTxnStatus \
        KvCheckSecondaryLocks KvResolveLock KvGC KvDeleteRange UnsafeDestroyRange SplitRegion";
    let only_context = get(&context, "").encode_to_vec();
    for method in methods.split_whitespace() {
        for field in 1..=9 {
            let mut message = only_context.clone();
            if field > 1 {
                prost::encoding::uint64::encode(field, &u64::MAX, &mut message);
            }
            let (status, _) =
                send(&mut sender, &format!("/tikvpb.Tikv/{method}"), "identity", frame(0, &message)).await;
            assert!(matches!(status.code(), Code::Ok | Code::InvalidArgument), "{method}, field {field}: {status:?}");
        }
    }
    // KvDeleteRange has changed the epoch.
    let read = async || served.wire.kv::<RawGetResponse>("RawGet", get(&served.wire.context("").await, "key")).await;
    until(async || read().await.not_found.then_some(())).await;
}
