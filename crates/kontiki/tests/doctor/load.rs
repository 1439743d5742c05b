//! Clients that store too much in a key, use one key all the time, or watch too much.

use futures_util::{StreamExt, stream};
use kontiki_api::rpc::watch_client::WatchClient;
use kontiki_api::rpc::{RangeRequest, RequestOp, TxnRequest, request_op::Request};
use kontiki_api::rpc::{WatchCreateRequest, WatchRequest, watch_request::RequestUnion};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;

use super::{ctl, endpoints, finds, hammer, paste, put, until};
use crate::support::{Cluster, PATIENCE};

#[tokio::test]
async fn a_large_key_and_hot_keys() {
    let cluster = Cluster::start(1, &[]).await;
    let all = endpoints(&cluster);
    let mut kv = cluster.kv(0);
    for number in 0..20 {
        kv.put(put(&format!("-a{number}"), "small")).await.unwrap(); // more than the first page
    }
    kv.put(put("-it's $(large)", vec![b'x'; 600_000])).await.unwrap();
    let mut clients = hammer(&cluster, "/counter\x1b[2J", "1");
    // Each request has many reads, so that a busy machine also reaches the rate of a hot key.
    let list = RangeRequest {
        key: "/pods/".into(),
        range_end: "/pods0".into(),
        limit: 9,
        serializable: true,
        ..Default::default()
    };
    let read = RequestOp { request: Some(Request::RequestRange(list)) };
    let reads = TxnRequest { success: vec![read; 100], ..Default::default() };
    clients.spawn(async move {
        loop {
            let _ = kv.txn(reads.clone()).await; // a failed read is repeated like any other
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    });
    let wanted = [
        ("large-key", "\"-it's $(large)\" has a value of 600 kB"),
        ("hot-key", r#"the key "/counter\x1b[2J" is written"#),
        ("hot-key", "the prefix \"/pods/\" is read"),
    ];
    let report = finds(&[&all], &wanted).await;
    drop(clients);
    assert_eq!(paste(report.commands("large-key")[0]).await, "x".repeat(200));
}

/// A client that creates these watches on one stream, and reads all that it gets.
fn watcher(cluster: &Cluster, clients: &mut JoinSet<()>, watches: impl stream::Stream<Item = usize> + Send + 'static) {
    let create = WatchCreateRequest { key: "config".into(), ..WatchCreateRequest::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut client = WatchClient::new(cluster.channel(0));
    clients.spawn(async move {
        let requests = watches.map(move |_| request.clone()).chain(stream::pending());
        let mut responses = client.watch(requests).await.unwrap().into_inner();
        while let Ok(Some(_)) = responses.message().await {}
    });
}

#[tokio::test]
async fn storms_of_events_and_of_new_watches() {
    let cluster = Cluster::start(1, &[]).await;
    let all = endpoints(&cluster);
    let mut clients = JoinSet::new();
    watcher(&cluster, &mut clients, stream::iter(0..1_000));
    let mut kv = cluster.kv(0);
    clients.spawn(async move {
        while kv.put(put("config", "1")).await.is_ok() {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    });
    finds(&[&all], &[("watch-storm", "writes per second, most often for the key \"config\"")]).await;

    let mut clients = JoinSet::new();
    let slowly = stream::iter(0..).then(async |batch: usize| {
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        stream::repeat(batch).take(50)
    });
    watcher(&cluster, &mut clients, slowly.flatten());
    finds(&[&all], &[("watch-storm", "watches per second on m0, most often for the key \"config\"")]).await;
}

#[tokio::test]
async fn keys_are_shown_only_to_users_who_may_read_all() {
    let cluster = Cluster::start(1, &["--bcrypt-cost=4"]).await;
    let all = endpoints(&cluster);
    let status = async |line: &str, header: &str| {
        let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", cluster.client_port(0))).await.unwrap();
        stream.write_all(format!("{line} /debug/traffic HTTP/1.0\r\n{header}\r\n").as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response.split(' ').nth(1).unwrap().to_owned()
    };
    assert_eq!([status("GET", "").await, status("POST", "Origin: http://page.example\r\n").await], ["400", "400"]);
    for line in [
        "user add root:pw",
        "user grant-role root root",
        "role add app",
        "role grant-permission app read app/ --prefix",
        "user add alice:pw",
        "user grant-role alice app",
        "auth enable",
    ] {
        ctl(&all, &line.split(' ').collect::<Vec<_>>()).await;
    }
    assert_eq!(status("POST", "").await, "400");
    let (anonymous, alice, root) = ([all.as_str()], [&all, "--user=alice:pw"], [&all, "--user=root:pw"]);
    let (_, _, root) = tokio::join!(
        finds(&anonymous, &[("cannot-check", "")]),
        until(&alice, |report| report
            .did_not_check(r#"frequently read keys on m0","why":"this check requires --user"#)),
        until(&root, |report| !report.did_not_check("keys") && report.0["members"][0]["role"] == "leader"),
    );
    assert!(root.0["members"][0]["program"].as_str().unwrap().starts_with("Kontiki 0."), "{root:?}");
}

#[tokio::test]
async fn reads_outside_transactions_are_counted() {
    let cluster = Cluster::start(1, &[]).await;
    let mut kv = cluster.kv(0);
    let mut clients = JoinSet::new();
    clients.spawn(async move {
        loop {
            let _ = kv.range(RangeRequest { key: "abc".into(), ..Default::default() }).await;
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    });
    let deadline = tokio::time::Instant::now() + PATIENCE;
    loop {
        let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", cluster.client_port(0))).await.unwrap();
        stream.write_all(b"POST /debug/traffic HTTP/1.0\r\n\r\n").await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        let (_, body) = response.split_once("\r\n\r\n").unwrap();
        let sample: serde_json::Value = serde_json::from_str(body).unwrap();
        if sample["reads"]["top"][0]["range"]["key"] == "YWJj" {
            break; // "abc" in Base64
        }
        assert!(tokio::time::Instant::now() < deadline, "{sample}");
    }
}
