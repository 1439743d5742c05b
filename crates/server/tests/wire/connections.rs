//! Lifetime of connections, and the choice of the protocol.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use kontiki_server::{ListenSocket, Listener};
use kontiki_tls::{Acceptor, Role, TlsFiles};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::authority::Authority;
use crate::harness::{Member, http, soon};
use crate::raw::{PING, Raw, frame};

const WINDOW_UPDATE: u8 = 8;
const ACK: u8 = 1;

/// Requests the version and reads the complete response. The connection stays open.
async fn version(io: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> String {
    io.write_all(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    let mut answer = Vec::new();
    while !answer.ends_with(b"}") {
        answer.push(soon(io.read_u8()).await.expect("the connection is open"));
    }
    String::from_utf8(answer).unwrap()
}

/// Proxies keep idle connections for a minute or longer, and use them for the next request.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_connection_outlives_the_time_for_a_head() {
    let head = Duration::from_millis(200);
    let member = Member::start_with(|options| options.limits.head = head).await;
    let mut proxy = TcpStream::connect(member.address).await.unwrap();
    version(&mut proxy).await;
    let closed = tokio::time::timeout(head * 5, proxy.read_u8()).await;
    assert!(closed.is_err(), "the server closed it");
    assert!(version(&mut proxy).await.starts_with("HTTP/1.1 200"));
    // After the first byte of a head, the rest must arrive in time.
    proxy.write_all(b"GET /version").await.unwrap();
    let mut rest = Vec::new();
    drop(soon(proxy.read_to_end(&mut rest)).await);
    member.stop().await;
}

/// Any bytes from a client show that it is alive, even if it does not answer pings.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_client_that_sends_nothing_is_taken_for_dead() {
    let member = Member::start_with(|options| {
        options.keepalive_interval = Duration::from_millis(100);
        options.keepalive_timeout = Duration::from_millis(300);
    })
    .await;
    let mut raw = Raw::open(member.address).await;
    let mut pings = 0;
    for _ in 0..20 {
        raw.0.write_all(&frame(WINDOW_UPDATE, 0, 0, &1_u32.to_be_bytes())).await.unwrap();
        let pause = tokio::time::Instant::now() + Duration::from_millis(60);
        while let Ok(next) = tokio::time::timeout_at(pause, raw.next()).await {
            let (kind, flags, ..) = next.expect("it sends something all the time");
            pings += u32::from(kind == PING && flags & ACK == 0);
        }
    }
    assert!(pings <= 1, "{pings} pings to a client that is not silent");
    let silent = std::time::Instant::now();
    while soon(raw.next()).await.is_some() {}
    assert!(silent.elapsed() >= Duration::from_millis(250), "{:?}", silent.elapsed());
    member.stop().await;
}

/// A port for clients with and without TLS, and the authority of its certificate.
fn mixed_port() -> (Listener, SocketAddr, Authority) {
    let authority = Authority::new();
    authority.issue("server", 1, &["127.0.0.1"]);
    let TlsFiles { cert_file, key_file, .. } = authority.files("server");
    let acceptor = Acceptor::new(Role::Client, TlsFiles { cert_file, key_file, ..TlsFiles::default() }).unwrap();
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    (
        Listener { socket: ListenSocket::Tcp(socket), tls: Some(Arc::new(acceptor.beside_plaintext())) },
        address,
        authority,
    )
}

async fn connect_in_tls(address: SocketAddr, authority: &Authority, protocol: &[u8]) -> TlsStream<TcpStream> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(authority.path("ca.pem")).unwrap()).unwrap();
    #[allow(deprecated, reason = "this client needs no post-quantum key exchange")]
    let ring = Arc::new(tokio_rustls::rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(ring).with_safe_default_protocol_versions().unwrap();
    let mut config = builder.with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![protocol.to_vec()];
    let io = TcpStream::connect(address).await.unwrap();
    let name = "127.0.0.1".to_owned().try_into().unwrap();
    soon(TlsConnector::from(Arc::new(config)).connect(name, io)).await.unwrap()
}

/// `--listen-client-urls=http://H:P,https://H:P`
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_port_may_serve_clients_with_and_without_tls() {
    let (listener, address, authority) = mixed_port();
    let member = Member::start_with(|options| options.listeners.push(listener)).await;
    assert_eq!(http(address, "GET", "/version", "", "").await.status, 200);
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{address}")).unwrap();
    let mut kv = kontiki_api::rpc::kv_client::KvClient::new(soon(endpoint.connect()).await.unwrap());
    kv.put(crate::harness::put("a", "1")).await.unwrap();
    let mut secure = connect_in_tls(address, &authority, b"http/1.1").await;
    assert!(version(&mut secure).await.starts_with("HTTP/1.1 200"));
    member.stop().await;
}

/// With TLS, etcd serves gRPC through Go's HTTP server, which does not limit pings.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_in_tls_may_ping_as_they_like() {
    let (listener, address, authority) = mixed_port();
    let member = Member::start_with(|options| options.listeners.push(listener)).await;
    let mut raw = Raw::over(connect_in_tls(address, &authority, b"h2").await).await;
    for _ in 0..10 {
        raw.0.write_all(&frame(PING, 0, 0, &[1; 8])).await.unwrap();
        while !matches!(soon(raw.next()).await.expect("it goes on"), (PING, ACK, ..)) {}
    }
    member.stop().await;
}

/// Prometheus and all browsers accept gzip.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_are_compressed_for_those_who_ask() {
    let member = Member::start().await;
    let mut io = TcpStream::connect(member.address).await.unwrap();
    io.write_all(b"GET /metrics HTTP/1.1\r\nHost: x\r\nAccept-Encoding: gzip\r\nConnection: close\r\n\r\n")
        .await
        .unwrap();
    let mut answer = Vec::new();
    soon(io.read_to_end(&mut answer)).await.unwrap();
    let end = answer.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap();
    let head = String::from_utf8_lossy(&answer[..end]).to_ascii_lowercase();
    assert!(head.contains("\r\ncontent-encoding: gzip"), "{head}");
    let mut text = String::new();
    std::io::Read::read_to_string(&mut flate2::read::GzDecoder::new(&answer[end + 4..]), &mut text).unwrap();
    assert!(text.contains("\netcd_server_has_leader 1\n"));
    assert!(member.get("/metrics").await.body.contains("\netcd_server_has_leader 1\n"), "plain for others");
    member.stop().await;
}
