//! The deletion of keyspaces, and deletions in keyspaces and stores that are full.

use std::time::Duration;

use kontiki_shards::{
    Client, ExtendedRequest, KeyspaceChange, Placement, Policy, Request, Scope, Space, Span, StoreId, TxnError,
    TxnOptions,
};
use kontiki_txn::Timestamp;

use super::destinations::until_saved;
use super::{Operated, commit, keyspace, state};
use crate::support::wait_for;

/// Like [`commit`], for a transaction that may be refused.
async fn try_commit(client: &Client, pairs: &[(&str, &str)]) -> Result<Timestamp, TxnError> {
    let mut transaction = client.begin(TxnOptions::default()).await?;
    for (key, value) in pairs {
        if value.is_empty() { transaction.delete(key).await } else { transaction.put(key, value).await }?;
    }
    transaction.commit().await
}

/// Waits until a scan of the whole cluster finds no key of the first keyspace.
async fn until_removed(cluster: &Operated) {
    wait_for(async || {
        let raw = cluster.client.raw(Space::Encoded).scan(Span::default(), 100).await.map_err(|it| it.to_string())?;
        let keys = state(&cluster.client, None).await.map_err(|error| error.to_string())?;
        let has_raw = raw.iter().any(|(key, _)| Scope::keyspace_of(Scope::RAW, key) == Some(1));
        if has_raw || keys.contains(r"x\x00\x00\x01") { Err(format!("{raw:?} {keys}")) } else { Ok(()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_keyspace_can_be_recovered_until_its_data_is_removed() {
    let mut cluster = Operated::start(3, &[]).await;
    let shop = keyspace(&cluster, "shop --keep 1h").await;
    let neighbor = keyspace(&cluster, "neighbor").await;
    for client in [&shop, &neighbor] {
        commit(client, &[("a", "1"), ("z", "2")]).await;
        client.raw(Space::Encoded).put("k", "v").await.unwrap();
    }
    let lookalike = b"r\0\0\x01plain";
    cluster.client.raw(Space::Plain).put(lookalike, "kept").await.unwrap();
    cluster.terminal.text("split m --txn --keyspace shop").await;
    cluster.terminal.refuses("keyspace delete DEFAULT", "cannot be deleted").await;
    cluster.terminal.refuses("keyspace undelete shop", "no deleted keyspace").await;

    cluster.terminal.text("keyspace delete shop").await;
    assert_eq!(cluster.terminal.json("keyspace list").await["deleted"][0]["state"], "deleted");
    for store in 1..=3 {
        // This read waits until the store has heard of the deletion.
        let read = Request::Placement(Placement::Settings(Policy::span()));
        let ask = async || cluster.client.call_store(StoreId(store), read.clone()).await;
        wait_for(async || ask().await.map_err(|error| error.to_string())).await;
    }
    for line in ["get k", "put k w", "scan", "get a --txn", "put a 3 --txn", "scan --txn"] {
        cluster.terminal.refuses(&format!("{line} --keyspace shop"), "has been deleted").await;
    }
    cluster.terminal.refuses("keyspace create shop", "until its grace period expires").await;
    let leader = cluster.terminal.json("").await["placement"]["leader"].as_u64().unwrap();
    cluster.kill(leader);
    cluster.terminal.text("keyspace undelete shop").await;
    assert_eq!(state(&shop, None).await.unwrap(), "a=1 z=2");

    cluster.terminal.text("keyspace delete shop --keep 1s").await;
    until_removed(&cluster).await;
    cluster.terminal.refuses("keyspace undelete shop", "grace period has expired").await;
    assert!(shop.raw(Space::Encoded).put("k", "v").await.unwrap_err().to_string().contains("has been deleted"));
    assert_eq!(cluster.terminal.json("keyspace create shop").await["id"], 3);
    assert_eq!(state(&neighbor, None).await.unwrap(), "a=1 z=2");
    assert_eq!(cluster.client.raw(Space::Plain).get(lookalike).await.unwrap().unwrap(), "kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_has_the_keyspaces_and_deletions_of_its_moment() {
    let dir = tempfile::tempdir().unwrap();
    let from = format!("--from {}", dir.path().display());
    let to = format!("--backup-to={}", dir.path().display());
    let source = Operated::start(1, &[&to, "--backup-changes-interval=1s"]).await;
    until_saved(&source.terminal, &from, Timestamp::ZERO).await;
    let in_use = commit(&keyspace(&source, "shop").await, &[("k", "first")]).await;
    source.terminal.text("keyspace delete shop").await;
    let in_grace = commit(&source.client, &[("step", "1")]).await;
    until_saved(&source.terminal, &from, in_grace).await;
    source.terminal.text("keyspace delete shop --keep 0s").await;
    let expired = commit(&source.client, &[("step", "2")]).await;
    until_saved(&source.terminal, &from, expired).await;
    let recreated = commit(&keyspace(&source, "shop").await, &[("k", "second")]).await;
    until_saved(&source.terminal, &from, recreated).await;

    for (at, name) in [(in_use, "first"), (recreated, "second")] {
        source.terminal.text(&format!("backups restore {from} --time {at} --keyspace shop --into {name}")).await;
        assert_eq!(state(&keyspace(&source, name).await, None).await.unwrap(), format!("k={name}"));
    }
    let target = Operated::start(1, &[]).await;
    target.terminal.text(&format!("backups restore {from} --time {in_grace}")).await;
    target.terminal.text("keyspace undelete shop").await;
    assert_eq!(target.terminal.text("get k --txn --keyspace shop").await, "first\n");

    let target = Operated::start(1, &[]).await;
    target.terminal.text(&format!("backups restore {from} --time {expired}")).await;
    assert_eq!(target.terminal.json("keyspace create shop").await["id"], 2);
    until_removed(&target).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_that_arrives_again_does_not_revert_an_undelete() {
    let cluster = Operated::start(1, &[]).await;
    let shop = keyspace(&cluster, "shop").await;
    let issued = shop.timestamp().await.unwrap();
    let delete = ExtendedRequest::ChangeKeyspace(1, KeyspaceChange::Delete(Duration::from_secs(3_600)), issued);
    shop.call_extended(StoreId(1), delete.clone()).await.unwrap();
    cluster.terminal.text("keyspace undelete shop").await;

    shop.call_extended(StoreId(1), delete).await.unwrap();
    assert!(shop.policy().await.unwrap().deletions.is_empty());
}

/// Does what a file system does to remove files, after its quota of 1 MiB was exceeded several times over.
async fn remove_files_while_full(cluster: &Operated, files: &Client) {
    cluster.terminal.text("split m --txn --keyspace files").await;
    let attributes = "a".repeat(100);
    let names: Vec<String> = (0..30).map(|number| format!("entry/{number}")).collect();
    commit(files, &names.iter().map(|name| (&name[..], "1")).collect::<Vec<_>>()).await;
    commit(files, &[("inode", &attributes), ("large", &"v".repeat(3 << 20))]).await;
    let value = "v".repeat(10_000);
    let is_full = |error: &TxnError| error.to_string().contains("is full");
    // After a split, the sizes of ranges are guesses. Their sum may fall below the quota before all of them are measured.
    let is_guess = |error: &TxnError| {
        let text = error.to_string();
        let bytes = text.split_once("it holds ").and_then(|(_, rest)| rest.split(' ').next()?.parse::<u64>().ok());
        bytes.is_some_and(|bytes| bytes < 3 << 20)
    };
    wait_for(async || {
        let refusal = try_commit(files, &[("more", &value)]).await.err();
        refusal.filter(|error| is_full(error) && !is_guess(error)).ok_or("it takes data".to_owned())
    })
    .await;

    commit(files, &[("session", "new")]).await;
    let smuggled = try_commit(files, &[(&names[0], ""), ("extra", &value)]).await;
    assert!(smuggled.as_ref().is_err_and(is_full), "{smuggled:?}");
    for name in &names {
        // The last key is in another range, which sees no deletion.
        commit(files, &[(name, ""), ("inode", &attributes), (&format!("trash/{name}"), &attributes)]).await;
    }
    // Renaming frees nothing, and leaves old versions.
    let renamed = try_commit(files, &[("large", ""), ("larger", &"v".repeat(3 << 20))]).await;
    assert!(renamed.as_ref().is_err_and(is_full), "{renamed:?}");

    commit(files, &[("large", ""), ("inode", &attributes)]).await;
    cluster.terminal.text("keyspace set files --keep 2s").await;
    wait_for(async || try_commit(files, &[("more", &value)]).await.map_err(|error| error.to_string())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_keyspace_takes_deletions_that_also_write() {
    let cluster = Operated::start(1, &[]).await;
    remove_files_while_full(&cluster, &keyspace(&cluster, "files --quota 1MiB").await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_store_takes_deletions_that_also_write() {
    let cluster = Operated::start(1, &["--quota-bytes=1048576"]).await;
    remove_files_while_full(&cluster, &keyspace(&cluster, "files").await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_fails_if_it_cannot_tell_which_keyspaces_are_deleted() {
    let mut cluster = Operated::start(2, &[]).await;
    cluster.kill(2);
    let output = cluster.terminal.run("simple", "--command-timeout 2s keyspace list").await;
    assert!(!output.status.success() && output.stdout.is_empty(), "{output:?}");
}
