//! What a standby has and does before it is promoted.

use std::time::Duration;

use kontiki_api::rpc::request_op::Request;
use kontiki_api::rpc::{PutRequest, RequestOp, TxnRequest};
use rustix::process::Signal;

use super::replication::{Replication, Store, assert_contains, attempt, fails, succeeds, two_clusters};
use crate::support::{Cluster, Process, eventually, http_get, kontiki};

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_has_the_history_leases_and_users_of_its_source_and_rejects_writes() {
    let (first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let source = Store::of(&first);
    let lease = source.grant(600);
    for line in ["put /a 1", "put /a 2", "put /gone 1", "del /gone", "compact 3", &format!("put /l 1 --lease={lease}")]
    {
        source.ctl(line);
    }
    let (source, standby) = (source.enable_auth(), Store::of(&second).as_user("root:secret"));
    let replication = Replication::new(&source, &standby);
    let _follower = replication.follow("");
    assert_eq!(standby.contents("--rev=4"), source.contents("--rev=4"));
    assert_contains(&standby.refuses("get /a --rev=2"), "compacted");
    assert_contains(&standby.ctl(&format!("lease timetolive {lease} --keys")), "TTL(600s)");
    assert_contains(&Store::of(&second).refuses("get /a"), "user name is empty");
    for line in ["put /a 3", "del /a", "lease grant 5", &format!("lease revoke {lease}"), "compact 4", "role add r"] {
        assert_contains(&standby.refuses(line), "read-only standby");
    }

    let mut watch = kontiki();
    watch.args(standby.command("ctl watch /a --rev=4")).stdout(std::process::Stdio::piped());
    let watch = Process::start(&mut watch);
    for line in ["put /a watched", "user add reader:word", "user grant-role reader root", "compact 5"] {
        source.ctl(line);
    }
    watch.read_until("watched");
    standby.as_user("reader:word").shows("get /a", "watched");
    eventually(|| attempt(&standby.command("ctl get /a --rev=4")).err().ok_or("it is not compacted".to_owned()));
    replication.wait_until_equal();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_expires_no_lease_and_resynchronizes_after_its_source_has_compacted() {
    let (_first, _second, replication) =
        two_clusters(&["--auto-compaction-mode=revision", "--auto-compaction-retention=1"]).await;
    let Replication { source, standby, .. } = &replication;
    for line in ["put /kept 1", "put /changed 1", "put /deleted 1", "put /again 1"] {
        source.ctl(line);
    }
    let lease = source.grant(2);
    let mut keep_alive = kontiki();
    keep_alive.args(source.command(&format!("ctl lease keep-alive {lease}")));
    let keep_alive = Process::with_log(&mut keep_alive, &replication.directory.path().join("keep-alive"));
    source.ctl(&format!("put /leased 1 --lease={lease}"));
    assert!(replication.follow("").end(Signal::TERM).success());
    drop(keep_alive);
    assert_contains(&fails(&replication.command("standby status")), "no follower is running");

    source.shows("lease list", "found 0 leases");
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_contains(&standby.ctl("get /leased"), "/leased");
    for line in ["put /changed 2", "del /deleted", "del /again", "put /again 2", "put /new 1", "compact 12"] {
        source.ctl(line);
    }
    let _follower = replication.start_follower("");
    replication.wait_until_equal();
    standby.shows("lease list", "found 0 leases");
    assert_contains(&std::fs::read_to_string(replication.log()).unwrap(), "resynchronizing");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revision_that_is_larger_than_a_request_arrives_whole() {
    let (first, _second, replication) = two_clusters(&["--max-request-bytes=20000"]).await;
    let _follower = replication.follow("");
    let put = |number: usize| {
        let put =
            PutRequest { key: format!("/{number}").into(), value: vec![b'v'; 3_000].into(), ..Default::default() };
        RequestOp { request: Some(Request::RequestPut(put)) }
    };
    first.kv(0).txn(TxnRequest { success: (0..100).map(put).collect(), ..Default::default() }).await.unwrap();
    replication.wait_until_equal();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_with_data_and_a_source_with_another_history_are_refused() {
    let (mut first, second, replication) = two_clusters(&[]).await;
    let Replication { source, standby, .. } = &replication;
    source.ctl("put /a 1");
    source.ctl("put /a 2");
    assert_contains(&fails(&Replication::new(standby, source).command("standby follow")), "already has keys");
    assert_contains(&fails(&Replication::new(source, source).command("standby follow")), "same cluster ID");
    replication.follow("").end(Signal::TERM);

    // The source is set up again from nothing, with the same cluster ID, and reaches the same revision.
    first.kill(0);
    std::fs::remove_dir_all(first.data_dir(0)).unwrap();
    first.start_member(0).await;
    source.ctl("put /a 1");
    source.ctl("put /a other");
    assert_contains(&fails(&replication.command("standby follow")), "key \"/a\" has a different value");
    assert_contains(&fails(&replication.command("standby promote")), "differs from its source");
    assert_contains(&attempt(&replication.command("standby status")).unwrap_err(), "DIFFERENT at revision 3");
    assert_eq!(standby.ctl("get /a"), "/a\n2\n");
    // A resynchronization would now replace the standby's version, which may be the last copy.
    for line in ["put /a newer", "put /a newest", "compact 5"] {
        source.ctl(line);
    }
    assert_contains(&fails(&replication.command("standby follow")), "has a different value");
    assert_eq!(standby.ctl("get /a"), "/a\n2\n");
    assert_contains(
        &http_get(second.client_port(0), "/metrics").await.unwrap(),
        "kontiki_standby_diverged{tenant=\"\"} 1",
    );
    let diagnosis = attempt(&standby.command("doctor")).unwrap_or_else(|output| output);
    assert_contains(&diagnosis, "differs from its source");
}

#[tokio::test(flavor = "multi_thread")]
async fn health_and_metrics_show_the_lag_and_the_comparison() {
    let (_first, second, replication) = two_clusters(&[]).await;
    replication.source.ctl("put /a 1");
    let _follower = replication.follow("");
    assert!(second.is_healthy(0).await);
    let metrics = http_get(second.client_port(0), "/metrics").await.unwrap();
    for line in ["info{tenant=\"\",role=\"standby\",phase=\"following\"} 1", "compared_revision{tenant=\"\"} 2"] {
        assert_contains(&metrics, &format!("kontiki_standby_{line}"));
    }
    let diagnosis = attempt(&replication.standby.command("doctor")).unwrap_or_else(|output| output);
    assert_contains(&diagnosis, "both sides were equal at revision 2");
    let status: serde_json::Value =
        serde_json::from_str(&succeeds(&replication.command("standby status -w json"))).unwrap();
    assert_eq!((&status["lagRevisions"], &status["comparison"]["keys"]), (&0.into(), &1.into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_has_lost_the_source_gives_way_to_one_that_has_not() {
    let (mut first, second) = (Cluster::start(3, &[]).await, Cluster::start(1, &[]).await);
    let through = |member: usize| {
        Replication::new(&Store { endpoints: first.client_url(member), ..Store::of(&first) }, &Store::of(&second))
    };
    let (blind, spare) = (through(0), through(1));
    let _followers = (blind.follow(""), spare.start_follower(""));
    first.kill(0);
    spare.source.shows("put /a 1", "OK");
    spare.wait_until_equal();
}

#[tokio::test(flavor = "multi_thread")]
async fn compacted_revisions_that_leave_only_deletions_do_not_pass_for_a_restore() {
    let (_first, _second, replication) = two_clusters(&[]).await;
    replication.source.ctl("put /kept 1");
    replication.source.ctl("put /deleted 1");
    replication.follow("").end(Signal::TERM);
    for line in ["del /deleted", "put /lock 1", "del /lock", "put /lock 1", "del /lock", "compact 8"] {
        replication.source.ctl(line);
    }
    let _follower = replication.start_follower("");
    replication.wait_until_equal();
}
