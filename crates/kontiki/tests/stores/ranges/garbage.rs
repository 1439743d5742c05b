//! Garbage collection by itself, and the limits of keyspaces.

use kontiki_shards::{Client, Space, TxnError, TxnOptions};
use kontiki_txn::{KeyError, Timestamp};

use super::{Operated, commit, keyspace, state};
use crate::support::wait_for;

async fn is_collected(client: &Client, at: Timestamp) -> bool {
    matches!(state(client, Some(at)).await, Err(TxnError::Key(error)) if matches!(*error, KeyError::TooOld { .. }))
}

#[tokio::test(flavor = "multi_thread")]
async fn old_versions_go_by_themselves_unless_their_keyspace_keeps_them_longer() {
    let cluster = Operated::start(1, &["--gc-keep=2s"]).await;
    let (audit, shop) = (keyspace(&cluster, "audit --keep 1h").await, keyspace(&cluster, "shop").await);
    let (kept, gone) = (commit(&audit, &[("k", "old")]).await, commit(&shop, &[("k", "old")]).await);
    for client in [&audit, &shop] {
        commit(client, &[("k", "new")]).await;
    }
    wait_for(async || is_collected(&shop, gone).await.then_some(()).ok_or("nothing is collected".to_owned())).await;
    cluster.terminal.refuses("keyspace create audit --keep 1s", "already exists with different limits").await;
    cluster.terminal.text("gc --keep 7d").await;
    cluster.terminal.run("simple", "gc --keep 0s").await;
    assert_eq!([state(&audit, Some(kept)).await.unwrap(), state(&shop, None).await.unwrap()], ["k=old", "k=new"]);
    cluster.terminal.text("keyspace set audit --keep none").await;
    wait_for(async || is_collected(&audit, kept).await.then_some(()).ok_or("the limit stays".to_owned())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_collected_while_one_store_has_no_time_to_keep() {
    let cluster = Operated::start_each(vec![vec!["--gc-keep=1s".to_owned()], Vec::new()]).await;
    let clock = keyspace(&cluster, "clock --keep 2s").await;
    let first = commit(&cluster.client, &[("k", "old")]).await;
    let later = commit(&cluster.client, &[("k", "new")]).await;
    // The same collector has then had every chance.
    wait_for(async || is_collected(&clock, later).await.then_some(()).ok_or("nothing is collected".to_owned())).await;
    let mut past = cluster.client.begin(TxnOptions { at: Some(first), ..TxnOptions::default() }).await.unwrap();
    assert_eq!(past.get("k").await.unwrap().unwrap(), "old");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keyspace_over_its_quota_takes_only_deletions_and_stops_no_other() {
    let cluster = Operated::start(1, &[]).await;
    let (small, other) = (keyspace(&cluster, "small --quota 64KiB").await, keyspace(&cluster, "other").await);
    let (raw, mut next) = (small.raw(Space::Encoded), 0);
    let error = wait_for(async || {
        next += 1;
        raw.put(next.to_string(), [7; 8 << 10]).await.err().ok_or("it still takes data".to_owned())
    })
    .await;
    assert!(error.to_string().contains("the keyspace is full") && next > 8, "{next}: {error}");
    cluster.terminal.refuses("put k v --txn --keyspace small", "the keyspace is full").await;
    other.raw(Space::Encoded).put("k", "v").await.unwrap();
    raw.delete_span(kontiki_shards::Span::default()).await.unwrap();
    wait_for(async || raw.put("k", "v").await.map_err(|error| error.to_string())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_deletion_of_one_large_value_makes_room_in_a_keyspace() {
    let cluster = Operated::start(1, &[]).await;
    let raw = keyspace(&cluster, "full").await.raw(Space::Encoded);
    for key in ["a", "b"] {
        raw.put(key, vec![7; 1 << 20]).await.unwrap();
    }
    cluster.terminal.text("keyspace set full --quota 1536KiB").await;
    wait_for(async || raw.put("c", "").await.err().ok_or("it still takes data".to_owned())).await;
    raw.delete("a").await.unwrap();
    wait_for(async || raw.put("c", "").await.map_err(|error| error.to_string())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ranges_are_merged_although_garbage_collection_and_backups_look_at_them() {
    let dir = tempfile::tempdir().unwrap();
    let to = format!("--backup-to={}", dir.path().display());
    let flags = ["--gc-keep=1s", "--merge-after=5s", &to, "--backup-interval=2s", "--backup-changes-interval=0"];
    let cluster = Operated::start(1, &flags).await;
    commit(&cluster.client, &[("k", "v")]).await;
    cluster.terminal.text("split m --txn").await;
    cluster.terminal.until("", |status| status["ranges"].as_array().unwrap().len() == 1).await;
}
