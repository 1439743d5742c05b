//! Backups under load, and restores that are refused or interrupted.

use std::os::unix::fs::PermissionsExt as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use futures_util::future::join_all;
use kontiki_shards::{Client, Placement, RESTORE_MARK, Request, Response, Space, Span, TxnError, TxnOptions};
use serde_json::json;

use super::{Operated, range_of};

/// One key for each range. The counters are raw keys, and the accounts transactional ones.
const KEYS: [&str; 6] = ["a1", "b1", "c1", "d1", "e1", "f1"];
const BALANCE: i64 = 100;

fn number(value: &[u8]) -> i64 {
    std::str::from_utf8(value).unwrap().parse().unwrap()
}

/// Sets one counter after the other to the number of the round.
async fn count(client: &Client, rounds: &AtomicU64, stop: &AtomicBool) {
    while !stop.load(Relaxed) {
        let round = (rounds.load(Relaxed) + 1).to_string();
        for key in KEYS {
            client.raw(Space::Plain).put(key, &round).await.unwrap();
        }
        rounds.fetch_add(1, Relaxed);
    }
}

/// Moves money from one account to the one of another range.
async fn transfer(client: &Client, from: usize, options: TxnOptions, stop: &AtomicBool) {
    while !stop.load(Relaxed) {
        let mut transaction = client.begin(options).await.unwrap();
        let done: Result<_, TxnError> = async {
            for (key, change) in [(KEYS[from], -1), (KEYS[from + 3], 1)] {
                let balance = number(&transaction.get_for_update(key).await?.unwrap());
                transaction.put(key, (balance + change).to_string()).await?;
            }
            transaction.commit().await
        }
        .await;
        assert!(done.as_ref().err().is_none_or(TxnError::is_conflict), "{done:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_under_load_is_one_moment() {
    let (source, targets) = tokio::join!(Operated::start(3, &[]), join_all([(); 2].map(|()| Operated::start(1, &[]))));
    let (terminal, client) =
        (&source.terminal, &source.client.clone().with_lock_ttl(std::time::Duration::from_secs(1)));
    terminal.text("balance off").await;
    terminal.text("split b c d e f").await;
    terminal.until("", |status| status["moving"] == 0).await;
    for (place, key) in KEYS.iter().enumerate() {
        terminal.text(&format!("lead {} {}", range_of(terminal, key).await, place % 3 + 1)).await;
        terminal.text(&format!("put {key} {BALANCE} --txn")).await;
    }
    terminal.text("keyspace create shop").await;
    terminal.text("put k v --keyspace shop").await;
    client.call(Request::Placement(Placement::PutSetting("/name".into(), "value".into()))).await.unwrap();
    let safe_point = terminal.json("gc --keep 0s").await["safe_point"].clone();

    let (rounds, stop) = (AtomicU64::new(0), AtomicBool::new(false));
    let backups = async {
        let mut saved = Vec::new();
        for file in ["0", "1"] {
            let before = rounds.load(Relaxed) + 3;
            while rounds.load(Relaxed) < before {
                client.timestamp().await.unwrap();
            }
            saved.push((before as i64, terminal.json(&format!("backup {file}")).await));
        }
        stop.store(true, Relaxed);
        saved
    };
    let usual = TxnOptions::default();
    let kinds = [usual, TxnOptions { pessimistic: true, ..usual }, TxnOptions { async_commit: true, ..usual }];
    let bank = join_all(kinds.into_iter().enumerate().map(|(from, options)| transfer(client, from, options, &stop)));
    let (saved, (), _) = tokio::join!(backups, count(client, &rounds, &stop), bank);

    for (place, (target, (acknowledged, saved))) in targets.iter().zip(saved).enumerate() {
        let file = place.to_string();
        assert_eq!(terminal.path(&file).metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!((terminal.json(&format!("check {file}")).await, &saved["ranges"]), (saved.clone(), &json!(6)));
        std::fs::copy(terminal.path(&file), target.terminal.path(&file)).unwrap();
        assert_eq!(target.terminal.json(&format!("restore {file}")).await, saved);

        let values = |pairs: Vec<(Bytes, Bytes)>| pairs.iter().map(|(_, value)| number(value)).collect::<Vec<_>>();
        let counters = values(target.client.raw(Space::Plain).scan(Span::default(), 10).await.unwrap());
        let is_one_moment = counters.is_sorted_by(|left, right| left >= right) && counters[0] - counters[5] <= 1;
        assert!(is_one_moment && counters[5] >= acknowledged, "{counters:?} after round {acknowledged}");
        let mut reader = target.client.begin(usual).await.unwrap();
        let accounts = values(reader.scan(Span::default(), 10).await.unwrap());
        assert!((0..3).all(|from| accounts[from] + accounts[from + 3] == 2 * BALANCE), "{accounts:?}");
        assert!(accounts.iter().any(|balance| *balance != BALANCE), "the bank has worked");

        assert_eq!(target.terminal.text("get k --keyspace shop").await, "v\n");
        let status = target.terminal.until("", |status| status["range_count"] == 6).await;
        assert_eq!((&status["safe_point"], &status["healthy"]), (&safe_point, &json!(true)));
        // The settings before these are the stores' own. The status above shows that the mark of the restore is gone.
        let settings = target.client.call(Request::Placement(Placement::Settings(Span::new("/l", "")))).await.unwrap();
        assert!(
            matches!(&settings, Response::Settings(_, all) if all.len() == 1 && all[0].value == "value"),
            "{settings:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_takes_only_a_whole_file_and_an_empty_cluster_and_can_be_repeated() {
    let (source, mut target) = tokio::join!(Operated::start(1, &[]), Operated::start(1, &["--quota-bytes=64KiB"]));
    source.terminal.text("put gone v --txn").await;
    source.terminal.text("delete gone --txn").await;
    source.terminal.text("backup small").await;
    source.terminal.refuses("restore small", "requires an empty cluster").await;
    let value = vec![7; 1 << 20];
    for key in 0..12 {
        source.client.raw(Space::Plain).put([key], &value).await.unwrap();
    }
    assert_eq!(source.terminal.json("backup large").await["rows"], 14);

    let whole = std::fs::read(source.terminal.path("large")).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() - 100] ^= 1;
    let small = std::fs::read(source.terminal.path("small")).unwrap();
    for (name, bytes) in
        [("large", &whole[..]), ("small", &small), ("cut", &whole[..whole.len() - 1]), ("flipped", &flipped)]
    {
        std::fs::write(target.terminal.path(name), bytes).unwrap();
    }
    target.terminal.refuses("backup large", "is a backup of another cluster").await;
    std::fs::write(target.terminal.path("headless"), &whole[..24]).unwrap();
    target.terminal.refuses("backup headless", "cannot be read").await;
    std::fs::remove_file(target.terminal.path("headless")).unwrap();
    target.terminal.refuses("restore cut", "cut is incomplete").await;
    target.terminal.refuses("restore flipped", "flipped is corrupt").await;
    assert_eq!(target.terminal.json("").await["healthy"], true);
    assert_eq!(target.terminal.text("scan").await, "");

    target.terminal.refuses("restore large", "run the same command again").await;
    target.terminal.refuses("", "PROBLEM A restore has not finished").await;
    for line in ["put k v", "put k v --txn", "get k"] {
        target.terminal.refuses(&format!("--command-timeout=1s {line}"), "a restore has not finished").await;
    }
    target.terminal.refuses("gc --keep 0s", "a restore has not finished").await;
    target.terminal.refuses("restore small", "restore from a different backup").await;
    target.terminal.refuses("backup small", "has not finished").await;
    assert_eq!(std::fs::read(target.terminal.path("small")).unwrap(), small, "a failed backup leaves the earlier file");
    assert_eq!(target.terminal.path("").read_dir().unwrap().count(), 4, "and no temporary one");

    target.restart_without_flags().await;
    target.terminal.text("restore large").await;
    let pairs = target.client.raw(Space::Plain).scan(Span::default(), 100).await.unwrap();
    assert!(pairs.len() == 12 && pairs.iter().all(|(_, found)| *found == value));
    assert_eq!(target.terminal.json("").await["healthy"], true);
    target.terminal.refuses("restore large", "requires an empty cluster").await;

    let said = target.terminal.text("backup small").await;
    let kept = format!("small.cluster-{}", super::super::cluster::status(&source.client).await.cluster);
    assert!(said.contains(&kept) && std::fs::read(target.terminal.path(&kept)).unwrap() == small, "{said}");
    assert!(!target.terminal.text("backup small").await.contains("has been kept"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_refuses_a_cluster_with_a_later_safe_point() {
    let cluster = Operated::start(1, &[]).await;
    cluster.terminal.text("backup empty").await;
    cluster.terminal.text("gc --keep 0s").await;
    cluster.terminal.refuses("restore empty", "this cluster's safe point is already past").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_gives_way_to_one_that_has_begun_a_moment_earlier_unless_that_was_interrupted() {
    let cluster = Operated::start(1, &[]).await;
    cluster.terminal.text("backup empty").await;
    let ask = async |request| cluster.client.call(Request::Placement(request)).await.unwrap();
    let claims = || Placement::Settings(Span::new("/kontiki/restore-claims/", "/kontiki/restore-claims0"));
    ask(Placement::PutSetting("/kontiki/restore-claims/other".into(), "other".into())).await;
    let other_goes_on = async {
        while !matches!(ask(claims()).await, Response::Settings(_, all) if all.len() == 2) {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        ask(Placement::PutSetting(RESTORE_MARK.into(), "other".into())).await;
    };
    tokio::join!(cluster.terminal.refuses("restore empty", "restore from a different backup (other)"), other_goes_on);

    ask(Placement::DeleteSettings(Span::new(RESTORE_MARK, ""))).await;
    cluster.terminal.text("restore empty").await;
    assert!(matches!(ask(claims()).await, Response::Settings(_, all) if all.is_empty()));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rows_of_a_suspended_restore_are_refused_once_another_run_has_opened_the_cluster() {
    let cluster = Operated::start(1, &[]).await;
    cluster.terminal.text("backup empty").await;
    cluster.terminal.text("restore empty").await;
    let late = cluster.client.at_key(b"", |_| kontiki_shards::Operation::Ingest(Vec::new())).await;
    assert!(late.unwrap_err().to_string().contains("has already finished"));
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_store_replaces_a_backup_of_the_other() {
    let (sharded, etcd) = tokio::join!(Operated::start(1, &[]), crate::support::Cluster::start(1, &[]));
    let (dir, endpoint) = (sharded.terminal.path(""), format!("--endpoints={}", etcd.client_url(0)));
    sharded.terminal.text("put k v").await;
    sharded.terminal.text("backup ranges").await;
    crate::support::told(&dir, &["snapshot", "save", "etcd", &endpoint]);
    sharded.terminal.refuses("backup etcd", "refusing to overwrite").await;
    assert!(
        crate::support::refused(&dir, &["snapshot", "save", "ranges", &endpoint]).contains("refusing to overwrite")
    );
    sharded.terminal.text("check ranges").await;

    let (data, state) = (sharded.stores[0].data_dir(), etcd.directory().join("m0/member/state/state.redb"));
    sharded.terminal.refuses(&format!("backup {}/state", data.display()), "refusing to overwrite").await;
    assert!(
        crate::support::refused(&dir, &["snapshot", "save", state.to_str().unwrap(), &endpoint])
            .contains("refusing to overwrite")
    );
    for _ in 0..2 {
        sharded.terminal.text(&format!("backup {}/nightly", data.display())).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_backup_goes_to_standard_output_alone() {
    let Operated { terminal, stores: _stores, .. } = Operated::start(1, &[]).await;
    terminal.text("put key value").await;
    let output = terminal.run("simple", "backup -").await;
    assert!(output.status.success() && String::from_utf8_lossy(&output.stderr).contains("1 row"), "{output:?}");
    assert!(!terminal.path("-").exists());
    std::fs::write(terminal.path("piped"), &output.stdout).unwrap();
    assert_eq!(terminal.json("check piped").await["rows"], 1);
}
