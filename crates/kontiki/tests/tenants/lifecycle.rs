//! Tenants come and go, sleep and wake, and keep within their limits.

use std::io::{Read, Write};
use std::time::{Duration, Instant};

use kontiki_api::rpc::watch_client::WatchClient;
use kontiki_api::rpc::{WatchCreateRequest, WatchRequest, watch_request};
use tonic::Code;

use super::{Site, get, put};
use crate::support::{refused, run, until, wait_for};

fn watch(key: &'static str) -> WatchRequest {
    let create = WatchCreateRequest { key: key.into(), ..WatchCreateRequest::default() };
    WatchRequest { request_union: Some(watch_request::RequestUnion::CreateRequest(create)) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_is_created_deleted_brought_back_and_removed() {
    let mut site = Site::start(3, &[]).await;
    assert_eq!(site.told("tenant list"), "");
    site.refuses("ctl --tenant shop put a b", "shop");
    site.refuses("tenant create Shop_1", "lower-case");
    assert!(!site.cluster.data_dir(0).join("member/tenants").exists(), "nothing has changed before the first tenant");

    let created = site.told("tenant create shop --port");
    assert!(created.contains("--etcd-servers=http://") && created.contains(&site.url("shop", 2)), "{created}");
    site.refuses("tenant create shop", "exists");
    site.told("ctl put key default");
    let shop = site.channel("shop", 1);
    assert_eq!(put(&shop, "key", "first").await.unwrap(), 2, "it has its own revisions");
    assert_eq!(site.get("shop", "key"), "first");

    let mut stream = WatchClient::new(shop.clone()).watch(futures_util::stream::iter([watch("key")])).await.unwrap();
    assert!(stream.get_mut().message().await.unwrap().unwrap().created);
    let first = site.dir("shop", 0);
    site.told("tenant delete shop");
    assert!(stream.get_mut().message().await.is_err(), "its streams end");
    assert!(get(&shop, "key").await.is_err());
    site.refuses("ctl --tenant shop get key", "shop");
    site.refuses("tenant show shop", "undelete");

    site.told("tenant create shop --port");
    assert_eq!(site.get("shop", "key"), "", "a new tenant inherits nothing");
    assert!(get(&shop, "key").await.is_err(), "and not the port either");
    site.refuses("tenant undelete shop", "exists");
    (0..3).for_each(|at| site.cluster.kill(at));
    site.cluster.start_all().await;
    site.insists("tenant undelete shop --as old");
    assert_eq!(site.get("old", "key"), "first");
    let port = site.json("tenant show shop")["port"].to_string();
    site.refuses(&format!("tenant set old --port {port}"), "this port is assigned to tenant");
    site.refuses("tenant set old --port 9", "--tenant-ports");
    let url = site.url("shop", 1);
    site.told("tenant delete shop");
    site.told(&format!("tenant set old --port {port}"));
    assert_eq!(site.url("old", 1), url, "a port that is named is taken from a deleted tenant");

    // A member that is away removes the data when it returns.
    site.cluster.kill(0);
    site.insists("tenant delete old");
    site.insists("tenant delete old --keep 0s");
    let at_member = |at| site.cluster.data_dir(at).join("member/tenants").join(first.file_name().unwrap());
    let [second, third] = [1, 2].map(at_member);
    until("the data is removed", || !second.exists() && !third.exists());
    let left_by_a_crash = first.with_file_name("4000000000000001");
    std::fs::create_dir(&left_by_a_crash).unwrap();
    site.cluster.start_member(0).await;
    until("the data is removed after the start", || !first.exists() && !left_by_a_crash.exists());
    site.refuses("tenant undelete old", "old");
    assert_eq!(site.told("ctl get key --print-value-only"), "default\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn dormant_tenants_wake_with_their_data_and_their_leases_end() {
    let mut site = Site::start(3, &["--tenant-memory=16MiB", "--tenant-idle-timeout=2s"]).await;
    let names: Vec<String> = (0..12).map(|number| format!("t{number}")).collect();
    for name in &names {
        site.told(&format!("tenant create {name}"));
        site.told(&format!("ctl --tenant {name} put key {name}"));
    }
    let leaders = site.json("tenant list");
    let leaders = leaders["tenants"].as_array().unwrap().iter().map(|tenant| tenant["leader"].to_string());
    assert!(leaders.collect::<std::collections::BTreeSet<_>>().len() > 1, "the leaders are spread");

    // The lease should outlast the restart below. Only the release checks leave a wide margin for that.
    let seconds = crate::effort::size(28, 45);
    let lease = site.told(&format!("ctl --tenant t0 lease grant {seconds}")).split(' ').nth(1).unwrap().to_owned();
    site.told(&format!("ctl --tenant t0 put short life --lease {lease}"));
    let is_dormant = async |site: &Site, at, most: f64| {
        let open = site.metric(at, "kontiki_tenants_open").await;
        open.filter(|open| *open <= most).map(drop).ok_or(format!("{open:?} are open"))
    };
    for at in 0..3 {
        wait_for(async || is_dormant(&site, at, 1.0).await).await;
    }
    // Its new leader has never opened it.
    (0..3).for_each(|at| site.cluster.kill(at));
    site.cluster.start_all().await;
    let is_gone = |tenant: &serde_json::Value| tenant["name"] == "t0" && tenant["revision"] == 4;
    let began = Instant::now();
    while !site.json("tenant list")["tenants"].as_array().unwrap().iter().any(is_gone) {
        assert!(began.elapsed() < Duration::from_secs(120), "the lease has not ended without a client");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    is_dormant(&site, 0, 1.0).await.expect("a start and an election open no other tenant");
    assert_eq!(site.get("t0", "short"), "");
    names.iter().for_each(|name| assert_eq!(site.get(name, "key"), *name));
}

async fn until_all_are_dormant(site: &Site) {
    let open = async || site.metric(0, "kontiki_tenants_open").await;
    wait_for(async || (open().await == Some(0.0)).then_some(()).ok_or("some are open".to_owned())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_idle_timeout_leaves_time_to_compare_the_replicas() {
    let site = Site::start(3, &["--tenant-idle-timeout=1s"]).await;
    site.told("tenant create shop");
    let began = Instant::now();
    site.told("ctl --tenant shop put key value");
    assert_eq!(site.get("shop", "key"), "value");
    until_all_are_dormant(&site).await;
    // The members report their digests every five seconds, and the leader compares them as often.
    assert!(began.elapsed() > Duration::from_secs(15), "{:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_idle_timeout_does_not_keep_the_nospace_alarm_raised() {
    let site = Site::start(1, &["--tenant-idle-timeout=1s"]).await;
    site.told("tenant create small --port --quota 1MiB");
    let small = site.channel("small", 0);
    for number in 0..30 {
        let _ = put(&small, &format!("{number}"), vec![1; 100_000]).await;
    }
    drop(small);
    until("the quota is exhausted", || site.told("tenant list").contains("full"));
    until_all_are_dormant(&site).await;
    site.told("tenant set small --quota 1Gi");
    // A request to the tenant would keep it open. The list does not.
    until("the alarm ends by itself", || !site.told("tenant list").contains("full"));
    site.told("ctl --tenant small put key value");
}

#[tokio::test(flavor = "multi_thread")]
async fn many_tenants_do_not_become_dormant_at_once() {
    use kontiki_lab_processes::tenants::{channel, populate, write};
    let site = Site::start(1, &["--tenant-idle-timeout=1s"]).await;
    let (url, names) = (site.cluster.client_url(0), (0..200).map(|number| format!("t{number}")).collect::<Vec<_>>());
    populate(&url, &names).await.unwrap();
    let (connection, began) = (channel(&url), Instant::now());
    futures_util::future::try_join_all(names.iter().map(|name| write(&connection, name))).await.unwrap();
    until_all_are_dormant(&site).await;
    // After the idle timeout, 200 tenants close at 40 per second.
    assert!(began.elapsed() > Duration::from_millis(5_500), "{:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_that_another_program_has_is_reported_until_it_is_free() {
    let site = Site::start(1, &[]).await;
    let range = site.cluster.arguments(0).iter().find_map(|flag| flag.strip_prefix("--tenant-ports=")).unwrap();
    let port = range.split('-').next().unwrap();
    let held = std::net::TcpListener::bind(format!("127.0.0.1:{port}")).unwrap();
    site.told("tenant create shop --port");
    until("the list has it", || {
        site.told("tenant list").contains(&format!("cannot listen on the tenant's port {port}"))
    });
    assert_eq!(site.metric(0, "kontiki_tenants_troubled").await, Some(1.0));
    drop(held);
    until("the port is open", || !site.told("tenant list").contains("not served"));
    put(&site.channel("shop", 0), "key", "value").await.unwrap();

    let error = refused(site.cluster.directory(), &["server", "--check-config", "--tenant-ports=2000-2379"]);
    assert!(error.contains("on which this member already listens"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_file_keeps_the_values_of_a_removed_tenant() {
    let site = Site::start(3, &[]).await;
    for name in ["leaves", "stays"] {
        site.told(&format!("tenant create {name}"));
        site.told(&format!("ctl --tenant {name} put key secret-of-{name}"));
    }
    let is_stored = |value| {
        let mut grep = std::process::Command::new("grep");
        grep.args(["-rqsF", value]).args((0..3).map(|at| site.cluster.data_dir(at))).status().unwrap().code()
    };
    assert_eq!(is_stored("secret-of-leaves"), Some(0));
    site.told("tenant delete leaves --keep 0s");
    until("its value is gone", || is_stored("secret-of-leaves") == Some(1));
    assert_eq!(site.get("stays", "key"), "secret-of-stays");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_returns_gets_its_share_of_the_leaders() {
    let mut site = Site::start(3, &[]).await;
    (0..30).for_each(|number| drop(site.told(&format!("tenant create t{number}"))));
    let led_by_last = |site: &Site| site.insists("tenant list -w json").matches(r#""leader":"m2""#).count();
    site.cluster.kill(2);
    until("the others lead", || led_by_last(&site) == 0);
    site.cluster.start_member(2).await;
    until("it leads again", || led_by_last(&site) >= 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_hold_for_their_tenant_alone() {
    let site = Site::start(1, &[]).await;
    site.told("tenant create small --port --quota 1MiB --watches 1");
    site.told("tenant create other --port --requests-per-second 0 --cpu-percent 0");
    site.refuses("tenant set small --quota 8", "unit");
    let (small, other) = (site.channel("small", 0), site.channel("other", 0));

    let requests = futures_util::stream::iter([watch("a"), watch("b")]);
    let mut stream = WatchClient::new(small.clone()).watch(requests).await.unwrap().into_inner();
    assert!(!stream.message().await.unwrap().unwrap().canceled);
    let second = stream.message().await.unwrap().unwrap();
    assert!(second.canceled && second.cancel_reason.contains("watches"), "{second:?}");

    let mut refusal = None;
    for number in 0..100 {
        refusal = refusal.or(put(&small, &format!("{number}"), vec![1; 100_000]).await.err());
    }
    assert_eq!(refusal.unwrap().code(), Code::ResourceExhausted);
    until("the operator sees it", || site.told("tenant list").contains("full"));
    let (_, findings, _) = run(site.cluster.directory(), &site.words("doctor --scan-time=0"));
    assert!(findings.contains("are rejecting writes: small"), "{findings}");
    assert_eq!(site.metric(0, r#"kontiki_tenant_full{tenant="small"}"#).await, Some(1.0));
    assert!(site.told("ctl --tenant small alarm list").contains("NOSPACE"));
    assert_eq!(site.told("ctl --tenant other alarm list") + &site.told("ctl alarm list"), "");
    put(&other, "key", "value").await.unwrap();
    site.told("tenant set small --quota 1Gi --requests-per-second 20");
    until("the alarm ends by itself", || site.told("ctl --tenant small alarm list").is_empty());

    let began = Instant::now();
    let waiting = futures_util::future::try_join_all((0..100).map(|_| put(&small, "key", "value")));
    let (waiting, quick) = tokio::join!(waiting, async { put(&other, "key", "value").await.map(|_| began.elapsed()) });
    waiting.expect("calls above the limit wait, and do not fail");
    assert!(began.elapsed() > Duration::from_millis(4_500) && quick.unwrap() < began.elapsed() / 2);
    let delayed = |name| site.json(&format!("tenant show {name}"))["delayed_requests"].as_u64().unwrap();
    assert!(delayed("small") > 0 && delayed("other") == 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn websockets_are_counted_for_each_tenant_and_pages_change_no_tenant() {
    kontiki_server::raise_open_files_limit().unwrap(); // the tests in this process share the limit
    let site = Site::start(1, &[]).await;
    ["greedy", "other"].into_iter().for_each(|name| drop(site.told(&format!("tenant create {name}"))));
    let send = |request: &str, headers: &str| {
        let mut stream = std::net::TcpStream::connect(("127.0.0.1", site.cluster.client_port(0))).unwrap();
        write!(stream, "{request} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n").unwrap();
        let mut line = [0; 12];
        stream.read_exact(&mut line).unwrap();
        (String::from_utf8_lossy(&line[9..]).into_owned(), stream)
    };
    let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\n";
    let open = |tenant: &str| send(&format!("GET /tenants/{tenant}/etcd/v3/watch"), upgrade);
    let sockets: Vec<_> = (0..513).map(|_| open("greedy")).collect();
    assert_eq!(sockets.iter().position(|(status, _)| status != "101"), Some(512));
    assert_eq!(open("other").0, "101");

    assert_eq!(send("DELETE /tenants/other", "Origin: http://example.org\r\n").0, "403");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_removed_and_one_that_joins_change_all_tenants() {
    let mut site = Site::start(3, &[]).await;
    for name in ["a", "b", "c", "d"] {
        site.told(&format!("tenant create {name}"));
        site.told(&format!("ctl --tenant {name} put key {name}"));
    }
    // With two members, neither has a majority without the other.
    for at in [2, 1] {
        let id = site.cluster.status(at).await.unwrap().header.unwrap().member_id;
        site.insists(&format!("ctl member remove {id:x}"));
        site.cluster.kill(at);
    }
    site.flags = vec![format!("--endpoints={}", site.cluster.client_url(0))];
    let (_, status, _) = run(site.cluster.directory(), &site.words("ctl status"));
    assert!(!status.contains("voters have been removed"), "{status}");
    for name in ["a", "b", "c", "d"] {
        site.insists(&format!("ctl --tenant {name} put other value"));
    }

    let flag = |at: usize| {
        let mut flags = site.cluster.arguments(at).iter();
        flags.find_map(|flag| flag.strip_prefix("--listen-peer-urls=")).unwrap().to_owned()
    };
    let (first, second) = (flag(0), flag(1));
    std::fs::remove_dir_all(site.cluster.data_dir(1)).unwrap();
    site.insists(&format!("ctl member add m1 --peer-urls {second}"));
    site.cluster.add_flag(1, format!("--initial-cluster=m0={first},m1={second}"));
    site.cluster.add_flag(1, "--initial-cluster-state=existing".to_owned());
    site.cluster.start_member(1).await;
    site.flags = vec![format!("--endpoints={}", site.cluster.client_url(1))];
    until("all have moved", || !site.insists("tenant list").contains("moving"));
    ["a", "b", "c", "d"].into_iter().for_each(|name| assert_eq!(site.get(name, "key"), name));

    // Their last checkpoints have only members that are removed. That must not look as if this one was left alone.
    (0..2).for_each(|at| site.cluster.kill(at));
    (0..2).for_each(|at| site.cluster.spawn(at));
    site.cluster.wait_ready(0).await;
    site.insists("ctl --tenant a put key new");
    site.cluster.kill(1);
    site.flags = vec![format!("--endpoints={}", site.cluster.client_url(0))];
    site.refuses("ctl --tenant a put key alone", "");
}

#[tokio::test(flavor = "multi_thread")]
async fn restarts_do_not_keep_an_abandoned_lease_of_a_tenant_alive() {
    let mut site = Site::start(1, &[]).await;
    site.told("tenant create shop");
    site.told("ctl --tenant shop lease grant 6");
    for _ in 0..8 {
        site.cluster.kill(0);
        site.cluster.start_all().await;
        if site.told("ctl --tenant shop lease list") == "found 0 leases\n" {
            return;
        }
        tokio::time::sleep(Duration::from_millis(2_500)).await;
    }
    panic!("a lease of 6 s has outlived leaders that served for 17 s");
}
