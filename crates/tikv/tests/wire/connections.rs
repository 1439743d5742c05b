//! One port for HTTP/1, HTTP/2 and TLS.

use std::sync::Arc;

use kontiki_shards::{Error, Request, Response, Service};
use kontiki_tikv::Remote;
use kontiki_tls::{Acceptor, Connector, ConnectorFiles, Role, TlsFiles, self_signed};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::malformed::connect;
use crate::served::{FIRST, Served, port};

const ALIVE: &str = "GET /livez HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n\r\n";

async fn http1(address: &str, request: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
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
    tokio::time::timeout(std::time::Duration::from_secs(5), stopped).await.unwrap();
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
