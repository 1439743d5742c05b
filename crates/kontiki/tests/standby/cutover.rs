//! Promotions, interrupted cutovers, and the way back.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kontiki_api::lock::LockRequest;
use kontiki_api::lock::lock_client::LockClient;
use kontiki_api::rpc::{PutRequest, RangeRequest};
use rustix::process::Signal;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::replication::{Replication, Store, assert_contains, attempt, fails, succeeds};
use crate::support::{Cluster, PATIENCE, Process, eventually, kontiki, run, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_cutover_under_load_loses_no_acknowledged_write_and_can_be_reversed() {
    let (first, second) = (Cluster::start(3, &[]).await, Cluster::start(1, &[]).await);
    let (old, new) = (Store::of(&first), Store::of(&second));
    let lease = old.grant(300);
    old.ctl(&format!("put /leased 1 --lease={lease}"));
    let forth = Replication::new(&old, &new);
    let mut follower = forth.follow("");
    let is_done = Arc::new(AtomicBool::new(false));
    let (mut client, writer_is_done) = (first.kv(0), Arc::clone(&is_done));
    let writer = tokio::spawn(async move {
        let mut acknowledged = 0;
        while !writer_is_done.load(Ordering::Relaxed) {
            if let Ok(response) = client.put(PutRequest { key: "/counter".into(), ..Default::default() }).await {
                acknowledged = response.into_inner().header.unwrap().revision;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        acknowledged
    });
    assert_contains(&forth.promote("--check"), "ready");
    old.ctl("put /checked 1");
    assert_contains(&forth.promote(""), "Promoted the standby");
    is_done.store(true, Ordering::Relaxed);
    assert_eq!(new.contents("").0, writer.await.unwrap());
    assert!(follower.ended().success());
    assert_contains(&old.refuses("put /a 1"), "replaced by its standby");
    for member in 0..3 {
        let read = RangeRequest { key: "/leased".into(), ..RangeRequest::default() };
        assert_contains(first.kv(member).range(read).await.unwrap_err().message(), "replaced by its standby");
    }
    let health = attempt(&old.command("ctl status")).unwrap_err();
    assert_contains(&health, "Writes are being rejected. A cutover to a standby has fenced this cluster");
    assert_eq!(health.matches("PROBLEM").count(), 1, "{health}");
    assert_contains(&fails(&forth.command("standby abort")), "cannot be undone");
    assert_contains(&new.ctl(&format!("lease keep-alive {lease} --once")), "TTL(300)");
    new.ctl("put /new 1");

    let back = Replication::new(&new, &old);
    let _follower = back.follow("");
    back.wait_until_equal();
    back.promote("");
    old.ctl("put /old 1");
    assert_contains(&old.ctl("get /new"), "/new");
    // The first promotion is history now, and must not pass for another one.
    assert_contains(&fails(&forth.command("standby promote")), "is not a standby");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spare_standby_cannot_take_over_from_a_source_that_has_become_a_standby() {
    let clusters = [Cluster::start(1, &[]).await, Cluster::start(1, &[]).await, Cluster::start(1, &[]).await];
    let [old, new, spare] = clusters.each_ref().map(Store::of);
    old.ctl("put /a 1");
    let (forth, aside) = (Replication::new(&old, &new), Replication::new(&old, &spare));
    let _followers = [forth.follow(""), aside.follow("")];
    forth.promote("");
    let back = Replication::new(&new, &old);
    let _follower = back.follow("");

    assert_contains(&fails(&aside.command("standby promote")), "is itself a standby");
    assert_contains(&spare.refuses("put /a 2"), "read-only standby");
    new.ctl("put /a 3");
    back.wait_until_equal();
    assert_contains(&fails(&Replication::new(&spare, &old).command("standby abort")), "another cluster");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_cutover_is_undone_or_finished() {
    let (first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let replication = Replication::new(&Store::of(&first), &Store::of(&second));
    let Replication { source, standby, directory } = &replication;
    let _follower = replication.follow("");
    let promote_with = |flags: &[&str]| {
        let mut command = replication.command("standby promote");
        command.extend(flags.iter().map(|flag| (*flag).to_owned()));
        let (status, _, errors) = run(directory.path(), &super::replication::words(&command));
        assert!(!status.success());
        errors
    };

    assert_contains(&promote_with(&["--switch=false", "--switch-back=touch back"]), "switched back");
    assert!(directory.path().join("back").exists());
    source.ctl("put /a 1");

    promote_with(&["--switch=kill -9 $PPID"]);
    assert_contains(&source.refuses("put /a 2"), "corrupt");
    assert_contains(&attempt(&source.command("doctor")).unwrap_err(), "Its data is not corrupt");
    assert_contains(&fails(&replication.command("standby status")), "a cutover is in progress");
    assert_contains(&succeeds(&replication.command("standby abort")), "Aborted");
    assert_contains(&standby.refuses("put /a 2"), "read-only standby");
    source.ctl("put /a 3");
    replication.wait_until_equal();

    promote_with(&["--switch=kill -9 $PPID"]);
    replication.promote("");
    assert_eq!(standby.ctl("put /a 4 --prev-kv"), "OK\n/a\n3\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_promotion_needs_a_lost_source_and_fences_it_when_it_returns() {
    let (mut first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let replication = Replication::new(&Store::of(&first), &Store::of(&second));
    let Replication { source, standby, .. } = &replication;
    source.ctl("put /a 1");
    replication.follow("").end(Signal::TERM);
    source.ctl("put /a lost");
    let force = replication.command("standby promote --force --bump-revision=1000");
    assert_contains(&fails(&force), "two clusters that accept writes");

    source.enable_auth();
    assert_contains(&fails(&force), "user name is empty");
    source.as_user("root:secret").ctl("auth disable");

    // This client has seen the lost revision, and has failed over before the promotion.
    let log = replication.directory.path().join("watch");
    let mut watch = Process::with_log(kontiki().args(standby.command("ctl watch /a --rev=2")), &log);
    until("the watch is open", || std::fs::read_to_string(&log).unwrap().contains("PUT"));
    first.kill(0);
    let output = eventually(|| attempt(&force));
    assert_contains(&output, "may be lost");
    assert_contains(&output, "at revision 1002");
    watch.ended();
    assert_contains(&std::fs::read_to_string(&log).unwrap(), "compacted");
    assert_contains(&standby.refuses("get /a --rev=3"), "compacted");
    assert_eq!(standby.ctl("put /a 2 --prev-kv"), "OK\n/a\n1\n");

    first.start_member(0).await;
    replication.promote("");
    assert_contains(&source.ctl("alarm list"), "CORRUPT");
    // It has a write that the new primary lacks, so it cannot simply become the standby.
    fails(&Replication::new(standby, source).command("standby follow"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_moves_to_another_cluster_without_disturbing_its_neighbors() {
    let (first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let (old_home, new_home) = (Store::of(&first), Store::of(&second));
    let source = old_home.new_tenant("shop", "");
    source.ctl("put /a 1");
    let (source, standby) = (source.enable_auth(), new_home.new_tenant("shop", "").as_user("root:secret"));
    let replication = Replication::new(&source, &standby);
    let _follower = replication.follow("");
    new_home.ctl("put /neighbor 1");
    assert_contains(
        &fails(&Replication::new(&old_home, &new_home).command("standby follow")),
        "only to the default tenant",
    );
    source.ctl("put /a 2");
    replication.promote("");
    assert_eq!(standby.ctl("put /a 3 --prev-kv"), "OK\n/a\n2\n");
    old_home.ctl("put /neighbor 1");
    assert!(first.is_healthy(0).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_goes_on_waiting_at_a_replaced_source_unnoticed() {
    let (first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let (source, home) = (Store::of(&first), Store::of(&second));
    let (replication, other) =
        (Replication::new(&source, &home), Replication::new(&source, &home.new_tenant("other", "")));
    let _followers = (replication.follow(""), other.follow(""));
    let request = LockRequest { name: "/lock".into(), lease: 0 };
    let mut client = LockClient::new(first.channel(0));
    client.lock(request.clone()).await.unwrap();
    let waiter = tokio::spawn(async move { client.lock(request).await });
    source.shows("get /lock --prefix --count-only -w fields", "\"Count\" : 2");
    let mut gateway = TcpStream::connect(("127.0.0.1", first.client_port(0))).await.unwrap();
    let body = r#"{"create_request":{"key":"YQ=="}}"#;
    let head = format!("POST /v3/watch HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: {}", body.len());
    gateway.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
    gateway.read_u8().await.unwrap();

    replication.promote("");
    assert_contains(timeout(PATIENCE, waiter).await.unwrap().unwrap().unwrap_err().message(), "replaced");
    let mut response = String::new();
    timeout(PATIENCE, gateway.read_to_string(&mut response)).await.unwrap().unwrap();
    assert_contains(&response, "replaced");
    // The other standby's lag grows from now on, because it misses the writes to the new primary.
    let status = other.command("standby status -w json");
    eventually(|| {
        let output = attempt(&status).unwrap_or_else(|output| output);
        let status: serde_json::Value = serde_json::from_str(output.lines().next().unwrap()).unwrap();
        if status["lagMilliseconds"].as_u64() > Some(6_000) { Ok(()) } else { Err(output) }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn the_checks_say_at_once_that_they_are_waiting_for_the_source() {
    let (mut first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let replication = Replication::new(&Store::of(&first), &Store::of(&second));
    replication.follow("").end(Signal::TERM);
    first.kill(0);
    let log = replication.directory.path().join("check");
    let mut check = Process::with_log(kontiki().args(replication.command("standby promote --check")), &log);
    until("the command says that it retries", || std::fs::read_to_string(&log).unwrap().contains("retrying"));
    first.start_member(0).await;
    assert!(check.ended().success());
}
