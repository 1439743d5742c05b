//! `kontiki ranges import` and `export`. Another Kontiki cluster stands in for TiKV, and is reached through TiKV's protocol.

use bytes::Bytes;
use kontiki_shards::{Operation, Raw, Response, Space, Span};
use kontiki_txn::{Mutation, Prewrite, Reply, Write, key};
use serde_json::json;

use super::*;

async fn two_clusters() -> (Operated, Operated) {
    tokio::join!(Operated::start(1, &[]), Operated::start(1, &[]))
}

async fn fill(client: &Client, prefix: &str, count: usize) {
    let keys: Vec<String> = (0..count).map(|number| format!("{prefix}{number:04}")).collect();
    commit(client, &keys.iter().map(|key| (&key[..], &key[..])).collect::<Vec<_>>()).await;
}

async fn write(client: &Client, key: &str, write: Write) -> Reply {
    match client.at_key(&key::encode(key.as_bytes()), |_| Operation::Write(write.clone())).await.unwrap().1 {
        Response::Txn(Reply::Refused(errors)) => panic!("{errors:?}"),
        Response::Txn(reply) => reply,
        other => panic!("{other:?}"),
    }
}

/// Locks a key as a client does before it commits.
async fn prewrite(client: &Client, key: &'static str, like: &Prewrite) {
    let mutations = vec![Mutation { key: key.into(), value: "locked".into(), ..Mutation::default() }];
    write(client, key, Write::Prewrite(Prewrite { mutations, min_commit: like.start.next(), ..like.clone() })).await;
}

async fn ttl(client: &Client, key: &'static str) -> Option<u64> {
    match client.at_key(key.as_bytes(), |_| Operation::Raw(Space::Plain, Raw::Ttl(key.into()))).await.unwrap().1 {
        Response::Ttl(ttl) => ttl,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn transactional_keys_are_imported_caught_up_and_exported_again() {
    let (old, new) = two_clusters().await;
    fill(&old.client, "k", 700).await;
    old.terminal.text("split k0100 k0400").await;
    new.terminal.text("split k0250").await;
    let import = format!("import --txn --from {}", old.terminal.endpoints);
    let report = new.terminal.json(&import).await;
    assert_eq!(report["corrected"], json!({"missing": 700, "different": 0, "extra": 0}));
    assert_eq!((&report["keys"], &report["verified"]), (&json!(700), &json!(true)));
    assert_eq!(state(&new.client, None).await, state(&old.client, None).await);

    commit(&old.client, &[("k0000", ""), ("k0399", "changed"), ("z", "new")]).await;
    new.terminal.refuses(&import, "add --replace").await;
    new.terminal.refuses(&format!("{import} --verify-only"), "missing: 1, different: 1, extra: 1").await;
    let report = new.terminal.json(&format!("{import} --replace")).await;
    assert_eq!(report["corrected"], json!({"missing": 1, "different": 1, "extra": 1}));
    assert!(new.terminal.text(&format!("{import} --verify-only")).await.starts_with("Verified"));

    commit(&new.client, &[("k0001", ""), ("later", "written here")]).await;
    new.terminal.text(&format!("export --txn --replace --to {}", old.terminal.endpoints)).await;
    let returned = state(&old.client, None).await.unwrap();
    assert!(returned.starts_with("k0002=k0002") && returned.ends_with("later=written here z=new"), "{returned}");

    // No service safe point is left behind.
    assert!(!old.terminal.text("gc --keep 0s").await.contains("kontiki-copy"));
}

#[tokio::test]
async fn an_import_resolves_the_locks_of_other_clients() {
    let (old, new) = two_clusters().await;
    let client = &old.client;
    old.terminal.text("split m").await;
    let begin = async |primary: &'static str, ttl| Prewrite {
        primary: primary.into(),
        start: client.timestamp().await.unwrap(),
        ttl,
        ..Prewrite::default()
    };
    // Its client has died after the commit of the primary key.
    let committed = begin("a-committed", 600_000).await;
    prewrite(client, "a-committed", &committed).await;
    prewrite(client, "z-committed", &committed).await;
    let commit = client.timestamp().await.unwrap();
    let keys = vec![Bytes::from("a-committed")];
    write(client, "a-committed", Write::Commit { keys, start: committed.start, commit }).await;
    // An asynchronous commit has happened once all of its keys are locked.
    let asynchronous = Prewrite { secondaries: Some(vec!["z-async".into()]), ..begin("a-async", 1).await };
    prewrite(client, "a-async", &asynchronous).await;
    prewrite(client, "z-async", &Prewrite { secondaries: Some(Vec::new()), ..asynchronous }).await;
    prewrite(client, "expired", &begin("expired", 1).await).await;
    let alive = begin("alive", 600_000).await;
    prewrite(client, "alive", &alive).await;

    new.terminal.text(&format!("import --txn --from {}", old.terminal.endpoints)).await;
    let expected = "a-async=locked a-committed=locked z-async=locked z-committed=locked";
    assert_eq!(state(&new.client, None).await.unwrap(), expected);
    let commit = client.timestamp().await.unwrap();
    write(client, "alive", Write::Commit { keys: vec!["alive".into()], start: alive.start, commit }).await;
}

#[tokio::test]
async fn raw_keys_keep_their_ttls() {
    let (old, new) = two_clusters().await;
    let raw = old.client.raw(Space::Plain);
    raw.put("forever", "1").await.unwrap();
    raw.put("large", vec![7; 3 << 20]).await.unwrap();
    raw.put("nothing", "").await.unwrap();
    raw.put_with_ttl("session", "2", 5_000).await.unwrap();
    old.terminal.text("split --raw-v1 m").await;
    let import = format!("import --raw --from {}", old.terminal.endpoints);
    new.terminal.text(&import).await;
    let copied = new.client.raw(Space::Plain).scan(Span::default(), 10).await.unwrap();
    assert!(copied == raw.scan(Span::default(), 10).await.unwrap() && copied.len() == 4);
    assert_eq!(ttl(&new.client, "forever").await, Some(0));
    let original = ttl(&old.client, "session").await.unwrap();
    assert!(ttl(&new.client, "session").await.unwrap().abs_diff(original) <= 30);

    raw.put_with_ttl("session", "2", 9_000).await.unwrap();
    raw.delete("forever").await.unwrap();
    let report = new.terminal.json(&format!("{import} --replace")).await;
    assert_eq!(report["corrected"], json!({"missing": 0, "different": 1, "extra": 1}));
    assert!(ttl(&new.client, "session").await.unwrap() > 8_000);
    assert_eq!(ttl(&new.client, "forever").await, None);
}

#[tokio::test]
async fn a_copy_stays_within_its_keyspaces_and_its_prefix() {
    let (old, new) = two_clusters().await;
    let shop = keyspace(&old, "shop").await;
    commit(&shop, &[("order/1", "a"), ("user/1", "b")]).await;
    shop.raw(Space::Encoded).put_with_ttl("order/cart", "c", 5_000).await.unwrap();
    commit(&keyspace(&old, "secret").await, &[("order/2", "hidden")]).await;
    let neighbor = keyspace(&new, "neighbor").await;
    commit(&neighbor, &[("order/3", "kept")]).await;
    let store = keyspace(&new, "store").await;
    commit(&store, &[("other", "kept")]).await;

    let from = format!("import --from {}", old.terminal.endpoints);
    new.terminal.text(&format!("{from} --txn --raw --tikv-keyspace shop --keyspace store --prefix order/")).await;
    assert_eq!(state(&store, None).await.unwrap(), "order/1=a other=kept");
    assert_eq!(store.raw(Space::Encoded).get("order/cart").await.unwrap().unwrap(), "c");

    // Transactions of API version 1 see all keyspaces, whose IDs mean different things in the two clusters.
    commit(&old.client, &[("a", "1"), ("z", "2")]).await;
    for flags in ["--txn", "--txn --replace"] {
        let report = new.terminal.json(&format!("{from} {flags}")).await;
        assert_eq!((&report["keys"], &report["omits_keyspaces"]), (&json!(2), &json!(true)));
    }
    assert_eq!(state(&neighbor, None).await.unwrap(), "order/3=kept");
    assert_eq!(state(&store, None).await.unwrap(), "order/1=a other=kept");

    // No keyspace has this ID yet, but one could be created during the copy.
    commit(&shop, &[("x\0\0\x70key", "c")]).await;
    new.terminal
        .refuses(&format!("{from} --txn --tikv-keyspace shop --replace --force"), "reserves for keyspaces")
        .await;
    assert_eq!(new.terminal.json(&format!("{from} --txn --verify-only")).await["verified"], true);
}

#[tokio::test]
async fn keys_move_into_a_keyspace_of_the_same_cluster() {
    let cluster = Operated::start(1, &[]).await;
    commit(&cluster.client, &[("a", "1"), ("z", "2")]).await;
    let shop = keyspace(&cluster, "shop").await;
    let import = format!("import --txn --keyspace shop --from {}", cluster.terminal.endpoints);
    cluster.terminal.text(&import).await;
    commit(&shop, &[("x\0\0\0extra", "3")]).await;
    cluster.terminal.text(&format!("{import} --replace")).await;
    assert_eq!(state(&shop, None).await.unwrap(), "a=1 z=2");
}

#[tokio::test]
async fn mistaken_copies_change_nothing() {
    let (empty, used) = two_clusters().await;
    commit(&used.client, &[("k", "v")]).await;
    let from = format!("import --replace --from {}", empty.terminal.endpoints);
    for (line, expected) in [
        (format!("{from} --txn"), "the source has none of the selected keys"),
        (format!("{from} --txn --raw"), "pass only one of --txn and --raw"),
        (format!("{from} --txn --prefix="), "--prefix is empty"),
        (format!("{from} --txn --keyspace missing"), "keyspace does not exist"),
        (format!("{from},{} --txn", used.terminal.endpoints), "two different clusters"),
        (format!("import --replace --txn --from {}", used.terminal.endpoints), "the same cluster"),
        (from, "--txn"),
    ] {
        used.terminal.refuses(&line, expected).await;
    }
    commit(&empty.client, &[("unrelated", "v")]).await;
    let unrelated = format!("import --txn --replace --from {}", empty.terminal.endpoints);
    used.terminal.refuses(&unrelated, "would delete 1 of the 1 selected transactional keys").await;
    // Keys that are about to expire do not count as keys that the destination keeps.
    used.client.raw(Space::Plain).put("kept", "v").await.unwrap();
    let expiring = empty.client.raw(Space::Plain);
    expiring.put("lasting", "v").await.unwrap();
    expiring.put_with_ttl("expiring", "v", 4).await.unwrap();
    used.terminal.refuses(&unrelated.replace("--txn", "--raw"), "would delete 1 of the 1 selected raw keys").await;
    assert_eq!(state(&used.client, None).await.unwrap(), "k=v");
}

#[tokio::test]
async fn a_copy_that_fills_its_destination_can_be_resumed() {
    let (old, new) = two_clusters().await;
    let value = "v".repeat(1 << 20);
    for key in ["a", "b", "c"] {
        commit(&old.client, &[(key, &value)]).await;
    }
    let small = keyspace(&new, "small --quota 64KiB").await;
    let mut written = 0;
    wait_for(async || {
        written += 1;
        let mut transaction = small.begin(TxnOptions::default()).await.unwrap();
        transaction.put(format!("filler{written}"), &value[..100_000]).await.unwrap();
        transaction.commit().await.err().ok_or_else(|| "the keyspace is not full yet".to_owned())
    })
    .await;
    let import = format!("import --txn --keyspace small --replace --force --from {}", old.terminal.endpoints);
    new.terminal.refuses(&import, "The copy is incomplete").await;

    new.terminal.text("keyspace set small --quota none").await;
    new.terminal.until(&import, |report| report["verified"] == true && report["keys"] == 3).await;
    assert!(state(&small, None).await == state(&old.client, None).await);
}

#[tokio::test]
async fn a_key_that_only_looks_like_one_of_a_keyspace_is_never_left_out() {
    let (old, new) = two_clusters().await;
    commit(&keyspace(&old, "gone").await, &[("order", "hidden")]).await;
    old.terminal.text("keyspace delete gone --keep 0s").await;
    old.terminal.until("keyspace list", |list| !list.to_string().contains("\"gone\"")).await;
    commit(&old.client, &[("a", "1"), ("x\0hash", "2")]).await;
    let export = format!("export --txn --to {}", new.terminal.endpoints);
    old.terminal.refuses(&export, "reserves for keyspaces").await;
    let files = keyspace(&new, "files").await;
    assert_eq!(old.terminal.json(&format!("{export} --tikv-keyspace files")).await["keys"], 2);
    assert!(state(&files, None).await.unwrap().ends_with("hash=2"));
}
