//! One port for HTTP/1, HTTP/2 and TLS.

use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::{Error, Request, Response, Service};
use kontiki_tikv::{LIMITS, Limits, Remote};
use kontiki_tls::{Acceptor, Connector, ConnectorFiles, Role, TlsFiles, self_signed};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::malformed::connect;
use crate::served::{FIRST, Served, port};

const ALIVE: &str = "GET /livez HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n\r\n";
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

async fn http1(address: &str, request: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

pub async fn metrics(address: &str) -> String {
    http1(address, &ALIVE.replace("/livez", "/metrics")).await
}

/// Everything that arrives until the server closes the connection.
async fn until_closed(mut stream: TcpStream) -> Vec<u8> {
    let mut received = Vec::new();
    let _ = tokio::time::timeout(Duration::from_secs(5), stream.read_to_end(&mut received)).await.unwrap();
    received
}

/// An HTTP/2 frame.
fn frame(kind: u8, flags: u8, stream: u32, content: &[u8]) -> Vec<u8> {
    [&(content.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), content].concat()
}

/// Begins HTTP/2, sends these frames, and returns the types of the first `count` frames that are no settings or windows.
async fn exchange(address: &str, frames: &[u8], count: usize) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream
        .write_all(&[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &frame(SETTINGS, 0, 0, &[])[..], frames].concat())
        .await
        .unwrap();
    let (mut kinds, mut head) = (Vec::new(), [0; 9]);
    while kinds.len() < count && kinds.last() != Some(&RST_STREAM) {
        stream.read_exact(&mut head).await.unwrap();
        stream.read_exact(&mut vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize]).await.unwrap();
        kinds.extend(Some(head[3]).filter(|kind| ![SETTINGS, WINDOW_UPDATE].contains(kind)));
    }
    kinds
}

#[cfg(target_os = "linux")] // macOS has only one loopback address
#[tokio::test]
async fn one_address_cannot_take_all_connections() {
    let served = Served::start(1).await;
    let (_server, address) = served.limited(Limits { connections_per_address_max: 2, ..LIMITS });
    let other = async || {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
        socket.connect(address.parse().unwrap()).await.unwrap()
    };
    let held = [other().await, other().await];
    assert_eq!(until_closed(other().await).await, b"");
    let refused = "kontiki_store_connections_total{outcome=\"too_many_connections_of_address\"} 1\n";
    assert!(metrics(&address).await.contains(refused), "another address is served");
    drop(held);
    crate::served::until(async || {
        let mut again = other().await;
        again.write_all(ALIVE.as_bytes()).await.ok()?;
        until_closed(again).await.starts_with(b"HTTP/1.1 200").then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_client_that_falls_silent_before_a_request_is_complete_is_disconnected() {
    let served = Served::start(1).await;
    let limit = Duration::from_millis(200);
    let (_server, address) = served.limited(Limits { first_words: limit, head: limit, ..LIMITS });
    for sent in ["", "PRI * HTTP/2.0", "GET /livez", "GET /livez HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n"] {
        let mut stream = TcpStream::connect(&address).await.unwrap();
        stream.write_all(sent.as_bytes()).await.unwrap();
        until_closed(stream).await;
    }
}

/// gRPC for C++ and Python sends all the addresses that it was given.
#[tokio::test]
async fn a_call_is_served_even_if_its_authority_is_no_host() {
    let served = Served::start(1).await;
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", "/grpc.health.v1.Health/Check"),
        (":authority", "10.0.0.1:2379,10.0.0.2:2379"),
        ("content-type", "application/grpc"),
    ];
    let fields = fields.map(|(name, value)| {
        [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
    });
    let call = [frame(HEADERS, END_HEADERS, 1, &fields.concat()), frame(DATA, END_STREAM, 1, &[0; 5])].concat();
    assert_eq!(exchange(served.address(), &call, 3).await, [HEADERS, DATA, HEADERS]);
}

/// Other stores do that to find out whether this one still runs.
#[tokio::test]
async fn a_client_without_a_call_may_ping_as_often_as_it_likes() {
    let served = Served::start(1).await;
    assert_eq!(exchange(served.address(), &frame(PING, 0, 0, &[1; 8]).repeat(10), 10).await, [PING; 10]);
}

#[tokio::test]
async fn pages_come_over_both_versions_of_http() {
    let served = Served::start(1).await;
    assert!(http1(served.address(), ALIVE).await.starts_with("HTTP/1.1 200"));
    assert!(http1(served.address(), "no request\r\n\r\n").await.starts_with("HTTP/1.1 400"));
    let mut sender = connect(served.address()).await;
    for (method, bytes, status) in [("GET", 0, 200), ("POST", (1 << 20) + 1, 413), ("POST", 40 << 20, 413)] {
        let request = http::Request::builder().method(method).uri(format!("http://{}/livez", served.address()));
        let (response, mut body) = sender.send_request(request.body(()).unwrap(), false).unwrap();
        body.send_data(vec![0; bytes].into(), true).unwrap();
        assert_eq!(response.await.unwrap().status(), status);
    }
}

#[tokio::test]
async fn a_silent_client_does_not_keep_the_server_from_stopping() {
    let mut served = Served::start(1).await;
    let mut silent = TcpStream::connect(served.address()).await.unwrap();
    let mut begun = TcpStream::connect(served.address()).await.unwrap();
    begun.write_all(b"PRI * HTTP/2.0\r\n").await.unwrap();
    served.wire.timestamp().await;
    let stopped = served.servers.remove(&FIRST).unwrap().stop();
    tokio::time::timeout(Duration::from_secs(5), stopped).await.unwrap();
    assert_eq!(silent.read(&mut [0]).await.unwrap_or(0), 0);
}

#[tokio::test]
async fn a_port_with_tls_takes_only_clients_with_a_certificate() {
    let served = Served::start(1).await;
    let (cert, key) = self_signed(Role::Client, &served.dir.path().join("tls"), &["127.0.0.1".to_owned()], 1).unwrap();
    let (cert_file, key_file, ca_file) = (Some(cert.clone()), Some(key), Some(cert));
    let ours = TlsFiles { cert_file: cert_file.clone(), key_file: key_file.clone(), ..Default::default() };
    let files = TlsFiles { client_cert_auth: true, trusted_ca_file: ca_file.clone(), ..ours };
    let (listener, address) = port();
    let _server = served.serve(FIRST, listener, Some(Arc::new(Acceptor::new(Role::Client, files).unwrap())));
    let call = async |address: &str, files: Option<ConnectorFiles>| {
        let tls = files.map(|files| Arc::new(Connector::for_command_line(files).unwrap()));
        Remote::new(&[address.to_owned()], tls).unwrap().call(None, Request::Waits).await
    };
    let trusting = ConnectorFiles { ca_file, ..Default::default() };
    let complete = ConnectorFiles { cert_file, key_file, ..trusting.clone() };
    assert_eq!(call(&address, Some(complete.clone())).await, Ok(Response::Waits(Vec::new())));
    for (address, files, words) in [
        (&address[..], Some(trusting), "--cert "),
        (&address, None, "https://"),
        (served.address(), Some(complete), ""),
    ] {
        let result = call(address, files).await;
        assert!(matches!(&result, Err(Error::Unavailable(text)) if text.contains(words)), "{result:?}");
    }
    assert!(http1(&address, ALIVE).await.ends_with("This port uses TLS: connect with https.\n"));
}
