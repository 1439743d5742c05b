//! Handshakes with Go's TLS, which etcd and its clients use. This needs Go 1.24 or later.
#![cfg(feature = "post-quantum")]
#![allow(clippy::unwrap_used)]

use std::process::Stdio;
use std::time::Duration;

use kontiki_tls::{Acceptor, Connector, ConnectorFiles, Role, TlsFiles, self_signed};
use rustls::NamedGroup;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::time::timeout;

const LIMIT: Duration = Duration::from_secs(60);

/// What Go offers, and the key exchange that must follow.
const CASES: [(&str, NamedGroup); 5] = [
    ("default", NamedGroup::X25519MLKEM768),
    ("X25519MLKEM768", NamedGroup::X25519MLKEM768),
    ("X25519", NamedGroup::X25519),
    ("P-256", NamedGroup::secp256r1),
    ("TLS 1.2", NamedGroup::X25519),
];

async fn greeting(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut text = String::new();
    timeout(LIMIT, stream.read_to_string(&mut text)).await.unwrap().unwrap();
    text
}

#[tokio::test]
async fn the_key_exchange_with_go_is_post_quantum_if_go_offers_it() {
    let dir = tempfile::tempdir().unwrap();
    let program = dir.path().join("peer");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/peer.go");
    let built = Command::new("go").args(["build", "-o"]).arg(&program).arg(source).status().await;
    assert!(built.expect("this test needs Go").success());

    let (cert, key) = self_signed(Role::Client, dir.path(), &["127.0.0.1".to_owned()], 1).unwrap();
    let go = |address: &str, offer: &str| {
        let mut command = Command::new(&program);
        command.args([address, offer]).args([&cert, &key]).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap()
    };
    let files = TlsFiles { cert_file: Some(cert.clone()), key_file: Some(key.clone()), ..TlsFiles::default() };
    let acceptor = Acceptor::new(Role::Client, files).unwrap();
    let files = ConnectorFiles { ca_file: Some(cert.clone()), ..ConnectorFiles::default() };
    let connector = Connector::for_http1(files).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();

    for (offer, expected) in CASES {
        let _client = go(&listener.local_addr().unwrap().to_string(), offer);
        let (socket, _) = timeout(LIMIT, listener.accept()).await.unwrap().unwrap();
        let mut stream = acceptor.accept(socket, LIMIT).await.unwrap().stream;
        let group = stream.get_ref().1.negotiated_key_exchange_group().unwrap().name();
        assert_eq!((group, &*greeting(&mut stream).await), (expected, "hello"), "a client with {offer}");

        let mut server = go("listen", offer);
        let mut lines = BufReader::new(server.stdout.take().unwrap()).lines();
        let address = timeout(LIMIT, lines.next_line()).await.unwrap().unwrap().unwrap();
        let socket = TcpStream::connect(address).await.unwrap();
        let mut stream = connector.connect("127.0.0.1", socket, LIMIT).await.unwrap();
        let group = stream.get_ref().1.negotiated_key_exchange_group().unwrap().name();
        assert_eq!((group, &*greeting(&mut stream).await), (expected, "hello"), "a server with {offer}");
    }
}
