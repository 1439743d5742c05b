//! Calls as a collector of the test's own receives them, over a real socket. `clients/go/traces` does the same with the
//! messages of OpenTelemetry's own library.

use std::net::SocketAddr;

use bytes::{Buf as _, Bytes, BytesMut};
use h2::RecvStream;
use h2::server::SendResponse;
use http::Response;
use otlp::{ExportRequest, Value};
use prost::Message as _;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::*;

/// For what should happen within milliseconds.
const TIMEOUT: Duration = Duration::from_secs(30);
const CLIENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/// Each batch that a collector got, with the header `authorization`.
type Batches = mpsc::UnboundedReceiver<(ExportRequest, String)>;

/// Takes spans at a port of its own.
async fn collector() -> (SocketAddr, Batches) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (batches, received) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut connection = h2::server::handshake(stream).await.unwrap();
            while let Some(Ok((request, respond))) = connection.accept().await {
                assert_eq!(request.uri().path(), "/opentelemetry.proto.collector.trace.v1.TraceService/Export");
                tokio::spawn(take(request, respond, batches.clone()));
            }
        }
    });
    (address, received)
}

async fn take(
    request: http::Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
    batches: mpsc::UnboundedSender<(ExportRequest, String)>,
) {
    let header = request.headers().get("authorization").map(|value| value.to_str().unwrap().to_owned());
    let mut body = request.into_body();
    let mut message = BytesMut::new();
    while let Some(part) = body.data().await {
        message.extend_from_slice(&part.unwrap());
    }
    message.advance(5); // the prefix of gRPC: not compressed, and the length
    let _ = batches.send((ExportRequest::decode(message).unwrap(), header.unwrap_or_default()));
    let response = Response::builder().header("content-type", "application/grpc").body(()).unwrap();
    let mut stream = respond.send_response(response, false).unwrap();
    stream.send_data(Bytes::from_static(&[0; 5]), false).unwrap();
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", http::HeaderValue::from_static("0"));
    stream.send_trailers(trailers).unwrap();
}

fn traces(address: impl ToString, sampled_per_million: u64, variables: &[(&str, &str)]) -> Collected {
    let settings = TraceSettings {
        address: address.to_string(),
        service_name: "etcd".to_owned(),
        instance_id: "m1".to_owned(),
        sampled_per_million,
    };
    let find = |name: &str| variables.iter().find(|(known, _)| *known == name);
    let environment = Environment::read(|name| find(name).map(|(_, value)| (*value).to_owned()));
    Collected::with(&settings, environment).unwrap()
}

fn headers(traceparent: &'static str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert("traceparent", http::HeaderValue::from_static(traceparent));
    headers
}

fn attributes(attributes: &[KeyValue]) -> Vec<String> {
    let text = |attribute: &KeyValue| match attribute.value.clone().and_then(|value| value.value) {
        Some(Value::Text(text)) => format!("{}={text}", attribute.key),
        Some(Value::Number(number)) => format!("{}={number}", attribute.key),
        None => attribute.key.clone(),
    };
    attributes.iter().map(text).collect()
}

#[tokio::test]
async fn a_call_is_a_span_of_its_clients_trace() {
    let (address, mut batches) = collector().await;
    let variables =
        [("OTEL_EXPORTER_OTLP_HEADERS", "authorization=secret"), ("OTEL_RESOURCE_ATTRIBUTES", "zone=a,service.name=x")];
    let traces = traces(address, 0, &variables);
    traces.begin("/etcdserverpb.KV/Put", &headers(CLIENT)).unwrap().end(Code::Unavailable);
    drop(traces.begin("/etcdserverpb.KV/Range", &headers(CLIENT)).unwrap());
    traces.stop().await;

    let (request, header) = timeout(TIMEOUT, batches.recv()).await.unwrap().unwrap();
    assert_eq!(header, "secret");
    let [process] = &request.resource_spans[..] else { panic!("{request:?}") };
    let known = attributes(&process.resource.as_ref().unwrap().attributes);
    for attribute in ["service.name=etcd", "service.instance.id=m1", "zone=a", "telemetry.sdk.language=rust"] {
        assert!(known.iter().any(|known| known == attribute), "{attribute} is missing: {known:?}");
    }
    assert!(!known.contains(&"service.name=x".to_owned()));
    let [put, range] = &process.scope_spans[0].spans[..] else { panic!("{process:?}") };
    assert_eq!((put.name.as_str(), put.kind), ("etcdserverpb.KV/Put", otlp::SERVER));
    assert_eq!(put.trace_id, 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736_u128.to_be_bytes());
    assert_eq!(put.parent_span_id, 0x00f0_67aa_0ba9_02b7_u64.to_be_bytes());
    assert!(put.span_id.len() == 8 && put.span_id != range.span_id);
    assert!(put.start_time_unix_nano > 1_700_000_000_000_000_000 && put.end_time_unix_nano > put.start_time_unix_nano);
    let expected = ["rpc.system=grpc", "rpc.service=etcdserverpb.KV", "rpc.method=Put", "rpc.grpc.status_code=14"];
    assert_eq!(attributes(&put.attributes), expected);
    assert_eq!(put.status.as_ref().map(|status| status.code), Some(otlp::ERROR));
    assert_eq!((attributes(&range.attributes).len(), &range.status), (3, &None), "it ended without an answer");
}

#[tokio::test]
async fn the_client_or_the_rate_decides_what_is_recorded() {
    let (address, _batches) = collector().await;
    let not_sampled = headers("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00");
    for (rate, own) in [(0, false), (1_000_000, true)] {
        let traces = traces(address, rate, &[]);
        assert!(traces.begin("/a/b", &headers(CLIENT)).is_some());
        assert!(traces.begin("/a/b", &not_sampled).is_none());
        assert_eq!(traces.begin("/a/b", &HeaderMap::new()).is_some(), own);
    }
}

#[tokio::test]
async fn a_full_batch_is_sent_at_once_and_others_after_the_delay() {
    let (address, mut batches) = collector().await;
    let traces = traces(address, 0, &[("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "2"), ("OTEL_BSP_SCHEDULE_DELAY", "1000")]);
    for _ in 0..3 {
        traces.begin("/a/b", &headers(CLIENT)).unwrap().end(Code::Ok);
    }
    for expected in [2, 1] {
        let (request, _) = timeout(TIMEOUT, batches.recv()).await.unwrap().unwrap();
        assert_eq!(request.resource_spans[0].scope_spans[0].spans.len(), expected);
    }
}

#[tokio::test]
async fn calls_do_not_wait_for_a_collector_that_is_away() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let traces = traces(silent.local_addr().unwrap(), 1_000_000, &[("OTEL_BSP_MAX_QUEUE_SIZE", "10")]);
    for _ in 0..1_000 {
        traces.begin("/a/b", &HeaderMap::new()).unwrap().end(Code::Ok);
    }
    timeout(LAST_SPANS + TIMEOUT, traces.stop()).await.unwrap();
}

#[tokio::test]
async fn an_address_that_is_none_is_refused_with_its_flag() {
    let settings = TraceSettings {
        address: "no address".to_owned(),
        service_name: String::new(),
        instance_id: String::new(),
        sampled_per_million: 0,
    };
    let error = Collected::start(&settings).unwrap_err().to_string();
    assert!(error.contains("--distributed-tracing-address") && error.contains("no address"), "{error}");
}
