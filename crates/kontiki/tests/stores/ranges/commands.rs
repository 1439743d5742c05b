//! The commands for keys, ranges, stores and locks, and what they say to wrong input.

use std::time::Duration;

use kontiki_shards::{Operation, Response, TxnOptions};
use kontiki_txn::{Mutation, Prewrite, Reply, Timestamp, Write, key};
use serde_json::json;
use tokio::net::TcpSocket;

use super::{Operated, Terminal, range_of};

#[tokio::test]
async fn wrong_input_is_explained_without_a_cluster() {
    // A port that is ours, and on which nobody listens.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let terminal = Terminal::new(socket.local_addr().unwrap().to_string());
    std::fs::write(terminal.path("text"), "some text").unwrap();
    for (line, expected) in [
        ("list", "kontiki demo --sharded"),
        ("split", "<KEY>"),
        ("merge first", "invalid value 'first'"),
        ("replicas 0", "0 is not in 1.."),
        ("balance maybe", "on, off"),
        ("gc --keep 5", "not a valid duration"),
        ("drain 1 --timeout 0s", "greater than 0"),
        ("get a --raw-v1 --txn", "cannot be used with"),
        ("unlock", "<TRANSACTION>"),
        ("list --cacert missing.pem", "missing.pem"),
        ("list --cert text", "--key"),
        ("check missing", "missing cannot be read"),
        ("check .", "not a regular file"),
        ("restore text", "text is not a backup"),
    ] {
        terminal.refuses(line, expected).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_kind_of_key_is_kept_apart_and_shown_as_it_was_typed() {
    let cluster = Operated::start(1, &[]).await;
    let terminal = &cluster.terminal;
    assert_eq!(terminal.json("keyspace create shop").await["id"], 1);
    assert!(terminal.text("keyspace list").await.contains("shop"));
    let kinds = ["--raw-v1", "--txn", "--keyspace shop", "--keyspace shop --txn", "--keyspace DEFAULT"];
    for (number, kind) in kinds.iter().enumerate() {
        terminal.text(&format!("put k v{number} {kind}")).await;
    }
    for (number, kind) in kinds.iter().enumerate() {
        assert_eq!(terminal.text(&format!("get k {kind}")).await, format!("v{number}\n"));
        assert_eq!(terminal.text(&format!("scan k --prefix {kind}")).await, format!("k\tv{number}\n"));
        terminal.text(&format!("delete k {kind}")).await;
        terminal.refuses(&format!("get k {kind}"), "has no value").await;
    }
    terminal.text("put --hex 1b5b324a 00ff").await;
    terminal.text("put z last --ttl 1000").await;
    assert_eq!(terminal.text("scan").await, "\\x1b[2J\t\\x00\\xff\nz\tlast\n");
    let first = terminal.json("scan --limit 1").await;
    assert_eq!((&first["pairs"][0]["value"]["hex"], &first["more"]), (&json!("00ff"), &json!(true)));

    terminal.text("split g p").await;
    terminal.text("split g").await;
    terminal.text("split --keyspace shop --txn m").await;
    terminal.text("split --raw-v1 --hex 01").await;
    let listed = terminal.json("list").await;
    let starts: Vec<_> =
        listed["ranges"].as_array().unwrap().iter().map(|range| range["start"]["text"].as_str()).collect();
    assert_eq!(starts, [None, Some(r#"[plain] "\x01""#), Some(r#""g""#), Some(r#""p""#), Some(r#"[shop txn] "m""#)]);
    assert!(terminal.text("locate g").await.contains("If this is an API version 1 raw key"));
    let (left, right) = (range_of(terminal, "g").await, range_of(terminal, "p").await);
    assert_eq!(terminal.json(&format!("merge {right}")).await, json!({ "range": right, "into": left, "done": true }));
    assert_eq!(range_of(terminal, "p").await, left);

    for (line, expected) in [
        ("merge 2", "is the first range"),
        ("merge 1", "there is no range 1"),
        ("lead 2 9", "there is no store 9"),
        ("get k --keyspace none", "there is no keyspace \"none\""),
        ("split --hex 6", "is not hexadecimal"),
        ("split ", "the key is empty"),
        ("scan b a", "END must come after START"),
        ("drain 1", "cannot be drained"),
        ("backup missing/file", "cannot write missing/file"),
        ("backup .", "not a regular file"),
    ] {
        terminal.refuses(line, expected).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_and_leaders_go_where_they_are_sent() {
    let mut cluster = Operated::start(4, &[]).await;
    let terminal = &cluster.terminal;
    terminal.text("balance off").await;
    terminal.text("put k v").await;
    let settled = terminal.until("", |status| status["moving"] == 0 && status["under_replicated"] == 0).await;
    assert_eq!((&settled["healthy"], &settled["balancing"]), (&json!(true), &json!(false)));
    let voters: Vec<u64> = serde_json::from_value(settled["ranges"][0]["voters"].clone()).unwrap();
    let (from, to) = (voters[2], 10 - voters.iter().sum::<u64>());

    terminal.refuses(&format!("lead 2 {to}"), &format!("store {to}")).await;
    terminal.text(&format!("move 2 {from} {to}")).await;
    terminal.text(&format!("lead 2 {to}")).await;
    assert_eq!(terminal.json("locate k").await["leader"], to);
    assert_eq!(terminal.json(&format!("list --store {from}")).await["ranges"], json!([]));

    terminal.refuses(&format!("remove {to}"), "is not drained").await;
    terminal.text(&format!("drain {to} --no-wait")).await;
    terminal.text(&format!("undrain {to}")).await;
    assert!(terminal.text(&format!("drain {to}")).await.contains("is drained"));
    terminal.text(&format!("remove {to}")).await;
    assert_eq!(terminal.json("stores").await["stores"][to as usize - 1]["state"], "removed");
    terminal
        .refuses(&format!("drain {from}"), "each range needs 3 replicas, and only 2 serving stores would remain")
        .await;
    assert_eq!(terminal.text("get k").await, "v\n");

    cluster.kill(from);
    let terminal = &cluster.terminal;
    terminal.until("", |status| status["healthy"] == false && status["under_replicated"] == 1).await;
    terminal.refuses("", &format!("PROBLEM Store {from} is down")).await;
    terminal.text("backup without-one-store").await;
    assert!(terminal.text(&format!("drain {from}")).await.contains("no other store can take its replicas yet"));
    terminal.text("replicas 2").await;
    terminal.text(&format!("drain {from}")).await;
}

/// Locks keys as a client does that then dies.
async fn prewrite(cluster: &Operated, keys: &[&'static str], ttl: u64) -> Timestamp {
    let start = cluster.client.timestamp().await.unwrap();
    for name in keys {
        let mutations = vec![Mutation { key: (*name).into(), value: "new".into(), ..Mutation::default() }];
        let prewrite = Prewrite { mutations, primary: keys[0].into(), start, ttl, ..Prewrite::default() };
        let reply = write(cluster, name, Write::Prewrite(prewrite)).await;
        assert!(matches!(reply, Reply::Prewritten { .. }), "{reply:?}");
    }
    start
}

async fn write(cluster: &Operated, name: &str, write: Write) -> Reply {
    match cluster.client.at_key(&key::encode(name.as_bytes()), |_| Operation::Write(write.clone())).await.unwrap() {
        (_, Response::Txn(reply)) => reply,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stuck_transactions_are_shown_and_ended() {
    let cluster = Operated::start(1, &[]).await;
    let terminal = &cluster.terminal;
    terminal.text("split m").await;
    assert_eq!(terminal.text("locks").await, "Nothing is locked.\n");
    prewrite(&cluster, &["a", "x"], 1).await;
    // Its second lock looks expired, but a heartbeat has extended the primary one.
    let alive = prewrite(&cluster, &["b", "y"], 1).await;
    write(&cluster, "b", Write::Heartbeat { primary: "b".into(), start: alive, ttl: 600_000 }).await;
    let decided = prewrite(&cluster, &["c", "z"], 600_000).await;
    let commit = cluster.client.timestamp().await.unwrap();
    write(&cluster, "c", Write::Commit { keys: vec!["c".into()], start: decided, commit }).await;

    let client = cluster.client.clone().with_patience(Duration::from_secs(60));
    let mut waiter = client.begin(TxnOptions { pessimistic: true, ..TxnOptions::default() }).await.unwrap();
    let waiter_start = waiter.start().to_string();
    let operator = async {
        let shown =
            terminal.until("locks", |shown| shown["locks"][1]["waiters"][0]["transaction"] == waiter_start).await;
        let states: Vec<_> =
            shown["locks"].as_array().unwrap().iter().map(|lock| lock["state"].as_str().unwrap()).collect();
        assert_eq!(states, ["expired", "alive", "expired", "alive", "no primary lock"]);
        assert_eq!(shown["locks"][3]["primary"]["text"], r#""b""#);
        assert!(terminal.text("locks --limit 1").await.contains("There are more locks"));

        assert_eq!(terminal.json("unlock --expired").await, json!({ "transactions": 1, "locks": 2 }));
        assert_eq!(terminal.json(&format!("unlock {decided}")).await["commit"], commit.to_string());
        terminal.refuses(&format!("unlock {alive}"), "is still alive").await;
        assert!(terminal.text(&format!("unlock {alive} --force")).await.contains("The transaction did not commit"));
        terminal.refuses(&format!("unlock {alive}"), "has no locks").await;
    };
    let (found, ()) = tokio::join!(waiter.get_for_update("b"), operator);
    assert_eq!(found.unwrap(), None);
    waiter.rollback().await.unwrap();
    assert_eq!(terminal.text("scan --txn").await, "c\tnew\nz\tnew\n");

    let safe_point = terminal.json("gc --keep 0s").await["safe_point"].clone();
    assert!(safe_point.as_str().unwrap().parse::<u64>().unwrap() > commit.0);
    assert_eq!(terminal.json("gc --keep 1h").await["safe_point"], safe_point);
    assert_eq!(terminal.text("get z --txn").await, "new\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn timestamps_that_are_ahead_do_not_put_the_safe_point_into_the_future() {
    let cluster = Operated::start(1, &[]).await;
    let now = cluster.client.timestamp().await.unwrap();
    let timestamp = Timestamp::of_millis(now.physical() + 3_600_000);
    let jump = kontiki_shards::Steer::Restore { timestamp, safe_point: Timestamp::ZERO, keyspaces: Vec::new() };
    cluster.client.call(kontiki_shards::Request::Steer(jump)).await.unwrap();
    for (line, is_ahead) in [("gc --keep 10m", false), ("gc --keep 10m --by-timestamps", true)] {
        let safe_point = cluster.terminal.json(line).await["safe_point"].as_str().unwrap().parse::<u64>().unwrap();
        assert_eq!(safe_point > now.0, is_ahead, "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_collection_waits_for_a_service() {
    let cluster = Operated::start(1, &[]).await;
    let held = Timestamp::of_millis(cluster.client.timestamp().await.unwrap().physical() - 60_000);
    let (key, value) = ("/kontiki/service-safe-points/export".into(), format!("{held} {}", i64::MAX).into());
    let hold = kontiki_shards::Placement::PutSetting(key, value);
    cluster.client.call(kontiki_shards::Request::Placement(hold)).await.unwrap();
    assert_eq!(cluster.terminal.json("gc --keep 0s").await["safe_point"], held.to_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_with_the_last_replica_of_a_range_is_not_drained_in_vain() {
    let mut cluster = Operated::start(3, &[]).await;
    cluster.terminal.text("replicas 1").await;
    let is_settled = |status: &serde_json::Value| {
        status["moving"] == 0 && status["ranges"][0]["voters"].as_array().is_some_and(|voters| voters.len() == 1)
    };
    cluster.terminal.until("", is_settled).await;
    cluster.terminal.text("balance off").await;
    let last = cluster.terminal.until("", is_settled).await["ranges"][0]["voters"][0].as_u64().unwrap();
    cluster.kill(last);
    let status = cluster.terminal.until("", |status| status.to_string().contains("Quorum is lost for")).await;
    assert!(!status.to_string().contains("ranges drain"), "{status}");
    cluster.terminal.refuses(&format!("drain {last}"), "run `kontiki ranges recover`").await;
    cluster.terminal.text("replicas 2").await;
    cluster.terminal.refuses(&format!("drain {}", last % 3 + 1), &format!("while store {last} is down")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_of_placement_does_not_make_a_dead_store_look_healthy() {
    let flags = &["--report-interval=1s"];
    let mut cluster = Operated::start(3, flags).await;
    [3, 2].into_iter().for_each(|store| cluster.kill(store));
    cluster.terminal.until("", |status| status["placement"]["leader"].is_null()).await;
    cluster.stores[1].start(flags);
    let is_known = |status: &serde_json::Value| {
        assert_eq!(status["healthy"], false, "{status}");
        status["stores"][1]["up"] == true && status["stores"][2]["up"] == false
    };
    cluster.terminal.until("", is_known).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_port_for_other_stores_is_recognised() {
    let Operated { stores, .. } = Operated::start(1, &[]).await;
    Terminal::new(stores[0].peer_address.clone()).refuses("stores", "is a peer port").await;
}
