//! Protection of the listening sockets: known vulnerabilities of other servers, and this server's own limits.

use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::effort;
use crate::harness::{Member, http, soon};
use crate::raw::{
    CONTINUATION, END_HEADERS, END_STREAM, GOAWAY, HEADERS, PING, RST_STREAM, Raw, field, frame, grpc_call,
};

/// CVE-2026-33186 (gRPC for Go): a path that is not exactly a method's path is refused before the caller is checked.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cve_2026_33186_only_exact_paths_are_methods() {
    let member = Member::start().await;
    let mut raw = Raw::open(member.address).await;
    let paths = [
        "etcdserverpb.KV/Range",
        "//etcdserverpb.KV/Range",
        "/etcdserverpb.KV//Range",
        "/etcdserverpb.KV/%52ange",
        "/etcdserverpb.KV/Range/",
        "/etcdserverpb.KV/Range?x=1",
        "/etcdserverpb.KV/./Range",
        "/EtcdServerPB.KV/Range",
    ];
    for (number, path) in (0..).zip(paths) {
        let stream = 1 + 2 * number;
        raw.0.write_all(&grpc_call(stream, path, END_STREAM)).await.unwrap();
        loop {
            let (kind, flags, of, _) = soon(raw.next()).await.expect("the connection goes on");
            if of == stream {
                // Reset as malformed, or refused without a body.
                let refused = kind == RST_STREAM || (kind == HEADERS && flags & END_STREAM != 0);
                assert!(refused, "{path}: {kind} {flags}");
                break;
            }
        }
    }
    let metrics = member.get("/metrics").await.body;
    let started =
        metrics.lines().find(|line| line.starts_with("grpc_server_started_total") && line.contains("\"Range\""));
    assert!(started.unwrap().ends_with(" 0"), "{started:?}");
    member.stop().await;
}

/// CVE-2018-1098: a web page of another origin cannot make a browser change data.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cve_2018_1098_foreign_pages_change_nothing() {
    let member = Member::start_with(|options| options.cors = vec!["https://admin.example".to_owned()]).await;
    let body = "{\"key\":\"YQ==\",\"value\":\"YQ==\"}";
    let post = |origin: &'static str| http(member.address, "POST", "/v3/kv/put", origin, body);
    let foreign = post("Origin: https://evil.example\r\nContent-Type: text/plain\r\n").await;
    assert_eq!(foreign.status, 403, "{foreign:?}");
    assert!(!foreign.head.to_lowercase().contains("access-control-allow-origin"));
    assert_eq!(post("Origin: null\r\n").await.status, 403);
    let admitted = post("Origin: https://admin.example\r\n").await;
    assert_eq!(admitted.status, 200);
    assert!(admitted.head.contains("https://admin.example"), "{admitted:?}");
    assert_eq!(post("").await.status, 200);
    member.stop().await;
}

/// CVE-2018-1099: a host name that somebody else has pointed to this address is not served.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cve_2018_1099_other_host_names_are_misdirected() {
    let member = Member::start_with(|options| options.host_whitelist = vec!["127.0.0.1".to_owned()]).await;
    assert_eq!(member.get("/version").await.status, 200);
    let rebound = crate::harness::exchange(
        member.address,
        "POST /v3/kv/range HTTP/1.1\r\nHost: evil.example:2379\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}",
    );
    assert_eq!(soon(rebound).await.status, 421);
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_head_that_comes_drop_by_drop_is_not_waited_for() {
    let member = Member::start_with(|options| options.limits.head = Duration::from_millis(500)).await;
    let mut slow = TcpStream::connect(member.address).await.unwrap();
    slow.write_all(b"GET /health HTTP/1.1\r\n").await.unwrap();
    let began = Instant::now();
    while slow.write_all(b"X").await.is_ok() && began.elapsed() < Duration::from_secs(8) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
    // A name that is too long is refused as well.
    let mut long = TcpStream::connect(member.address).await.unwrap();
    let head = format!("GET /health HTTP/1.1\r\nX: {}\r\n\r\n", "x".repeat(200_000));
    drop(long.write_all(head.as_bytes()).await);
    let mut answer = [0; 16];
    let read = soon(long.read(&mut answer)).await.unwrap_or(0);
    assert!(read == 0 || !answer.starts_with(b"HTTP/1.1 200"), "{answer:?}");
    member.stop().await;
}

/// Connections without any bytes are closed after some time, and do not disturb others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_thousand_idle_connections_are_closed_in_time() {
    // Both ends of each connection are in this process, and the other tests need files too.
    let count = kontiki_server::raise_open_files_limit().unwrap().map_or(5000, |files| (files / 3).min(5000));
    let member = Member::start_with(|options| options.limits.first_words = Duration::from_secs(3)).await;
    let mut idle = Vec::new();
    for _ in 0..count {
        idle.push(soon(TcpStream::connect(member.address)).await.unwrap());
    }
    let began = Instant::now();
    assert_eq!(member.get("/health").await.status, 200, "others are served meanwhile");
    for stream in &mut idle {
        let ended = soon(stream.read(&mut [0; 8])).await;
        assert!(matches!(ended, Ok(0) | Err(_)));
    }
    assert!(began.elapsed() < effort::time_limit(Duration::from_secs(15)), "{:?}", began.elapsed());
    let silent = member.get("/metrics").await.body;
    let silent = silent.lines().find(|line| line.contains("outcome=\"silent\"")).map(str::to_owned).unwrap();
    assert!(silent.ends_with(&format!(" {count}")), "{silent}");
    member.stop().await;
}

#[cfg(target_os = "linux")] // macOS has only one loopback address
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_address_cannot_take_all_places() {
    let member = Member::start_with(|options| options.limits.connections_per_address_max = 3).await;
    member.put("a", "1").await; // the first connection
    let held = [TcpStream::connect(member.address).await.unwrap(), TcpStream::connect(member.address).await.unwrap()];
    let mut fourth = TcpStream::connect(member.address).await.unwrap();
    assert!(matches!(soon(fourth.read(&mut [0; 8])).await, Ok(0) | Err(_)));
    let other = tokio::net::TcpSocket::new_v4().unwrap();
    other.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let mut other = other.connect(member.address).await.unwrap();
    other.write_all(b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    assert_eq!(soon(other.read_u8()).await.unwrap(), b'H');
    drop(held);
    member.stop().await;
}

/// gRPC clients recognize this text and ping less often.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_pings_too_often_is_sent_away() {
    let member = Member::start().await;
    let mut raw = Raw::open(member.address).await;
    for _ in 0..4 {
        raw.0.write_all(&frame(PING, 0, 0, &[1; 8])).await.unwrap();
    }
    let mut farewell = None;
    while let Some((kind, _, _, content)) = soon(raw.next()).await {
        if kind == GOAWAY {
            farewell = Some(content);
        }
    }
    let farewell = farewell.expect("a GOAWAY");
    assert_eq!(farewell[4..8], 11_u32.to_be_bytes());
    assert_eq!(&farewell[8..], b"too_many_pings");
    let metrics = member.get("/metrics").await.body;
    assert!(metrics.contains("outcome=\"too_many_pings\"} 1\n"));
    member.stop().await;
}

/// RUSTSEC-2024-0332: headers that never end.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rustsec_2024_0332_a_flood_of_continuations_ends_the_connection() {
    let member = Member::start().await;
    let mut raw = Raw::open(member.address).await;
    raw.0.write_all(&frame(HEADERS, 0, 1, &field(":method", "POST"))).await.unwrap();
    let piece = frame(CONTINUATION, 0, 1, &field("x", &"y".repeat(100)).repeat(20));
    let sent = tokio::time::timeout(Duration::from_secs(10), raw.flood(&piece, 50_000)).await.expect("it is not taken");
    assert!(sent < 20 << 20, "{sent} bytes were taken");
    assert_eq!(member.get("/health").await.status, 200);
    member.stop().await;
}

/// RUSTSEC-2024-0003, and the "rapid reset" attacks of 2023: streams that are opened and reset at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rustsec_2024_0003_rapid_resets_end_the_connection() {
    let member = Member::start().await;
    let raw = Raw::open(member.address).await;
    let mut flood = Vec::new();
    for number in 0..20_000 {
        let stream = 1 + 2 * number;
        flood.extend(grpc_call(stream, "/etcdserverpb.KV/Range", 0));
        flood.extend(frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes()));
    }
    let (mut reader, mut writer) = raw.0.into_split();
    let writing = tokio::spawn(async move { writer.write_all(&flood).await });
    let mut answer = Vec::new();
    drop(soon(reader.read_to_end(&mut answer)).await);
    drop(soon(writing).await);
    // GOAWAY with ENHANCE_YOUR_CALM.
    let told = answer.windows(17).any(|bytes| bytes[3] == GOAWAY && bytes[13..17] == 11_u32.to_be_bytes());
    assert!(told, "{} bytes came", answer.len());
    assert_eq!(member.get("/health").await.status, 200);
    member.stop().await;
}

/// Headers larger than the limit in SETTINGS.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_headers_are_refused() {
    let member = Member::start().await;
    let mut raw = Raw::open(member.address).await;
    let fields = field("x", &"y".repeat(120)).repeat(200);
    let mut call = grpc_call(1, "/etcdserverpb.KV/Range", END_STREAM)[9..].to_vec();
    call.extend(&fields);
    let (first, rest) = call.split_at(12_000);
    raw.0.write_all(&frame(HEADERS, END_STREAM, 1, first)).await.unwrap();
    raw.0.write_all(&frame(CONTINUATION, END_HEADERS, 1, rest)).await.unwrap();
    let told = loop {
        match soon(raw.next()).await {
            Some((HEADERS, flags, 1, _)) => break flags & END_STREAM != 0,
            Some((RST_STREAM, _, 1, _) | (GOAWAY, ..)) | None => break true,
            Some(_) => {}
        }
    };
    assert!(told, "431, a reset, or the connection's end");
    member.stop().await;
}
