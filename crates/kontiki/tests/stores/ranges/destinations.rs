//! Regular backups of a sharded store, and the ways back from them.

use std::path::{Path, PathBuf};

use futures_util::future::join_all;
use kontiki_shards::{Placement, RESTORE_MARK, Request, Space, Span};
use kontiki_txn::Timestamp;
use serde_json::Value;

use super::{Operated, Terminal, commit, keyspace, state};
use crate::backups::mock::Mock;
use crate::support::{AGE_KEY, refused, wait_for};

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = dir.read_dir().into_iter().flatten().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// Waits until the changes up to a timestamp are at a destination.
pub(super) async fn until_saved(terminal: &Terminal, from: &str, at: Timestamp) {
    let end = |branch: &Value| branch["restorable"].as_array()?.last()?["to"]["timestamp"].as_str()?.parse().ok();
    let reaches =
        |list: &Value| list["clusters"].as_array().is_some_and(|all| all.iter().any(|it| end(it) >= Some(at.0)));
    terminal.until(&format!("backups list {from}"), reaches).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn encrypted_backups_lead_to_any_moment_although_the_store_that_made_them_has_died() {
    let dir = tempfile::tempdir().unwrap();
    let (place, key) = (dir.path().join("place"), dir.path().join("key"));
    std::fs::write(&key, AGE_KEY).unwrap();
    let [to, with_key] =
        [format!("--backup-to={}", place.display()), format!("--backup-age-key-file={}", key.display())];
    let flags = [&to[..], &with_key, "--backup-changes-interval=1s"];
    let own_place = dir.path().join("own").display().to_string();
    let own_flags = [&format!("--backup-to={own_place}")[..], flags[2]];
    let mut source = Operated::start(3, &flags).await;
    let from = format!("--from {} --age-key-file {}", place.display(), key.display());
    source.terminal.text("split m").await;
    let first = commit(&source.client, &[("a", "plain-secret"), ("z", "1")]).await;
    source.terminal.text("put raw plain-secret").await;
    until_saved(&source.terminal, &from, first).await;
    source.terminal.text("backups now").await;
    let leader = source.terminal.json("").await["placement"]["leader"].as_u64().unwrap();
    source.kill(leader);
    source.terminal.until("get z --txn", |_| true).await;
    let moment = commit(&source.client, &[("a", "2"), ("n", "2"), ("z", "")]).await;
    until_saved(&source.terminal, &from, commit(&source.client, &[("a", "mistake"), ("n", "")]).await).await;

    assert_eq!(source.terminal.json(&format!("backups verify --all {from}")).await["intact"], true);
    for file in files(&place).iter().filter(|file| file.extension().is_some_and(|ending| ending == "age")) {
        assert!(std::fs::read(file).unwrap().starts_with(b"age-encryption.org/v1\n"));
    }
    let has_secret =
        |file: &PathBuf| std::fs::read(file).is_ok_and(|bytes| bytes.windows(12).any(|part| part == b"plain-secret"));
    assert!(!files(&place).iter().any(has_secret));
    // As after a real loss, the new cluster is younger than all data.
    let target = Operated::start(1, &own_flags).await;
    target
        .terminal
        .refuses(&format!("backups restore --from {}", place.display()), "specify the key file with --age-key-file")
        .await;
    target
        .terminal
        .refuses(&format!("backups restore {from} --time 2099-01-01T00:00:00Z"), "the change log ends at")
        .await;
    assert!(refused(dir.path(), &["backup", "verify", "--from=place"]).contains("--age-key-file"));
    source.terminal.refuses(&format!("backups now --full --to {}", place.display()), "are encrypted").await;
    let own = format!("--from {own_place}");
    until_saved(&target.terminal, &own, Timestamp::ZERO).await;
    target.terminal.refuses(&format!("backups restore {own}"), "the cluster that you are restoring into").await;
    target.terminal.text(&format!("backups restore {from} --time {moment}")).await;
    assert_eq!(state(&target.client, None).await.unwrap(), "a=2 n=2");
    assert_eq!(state(&target.client, Some(first)).await.unwrap(), "a=plain-secret z=1");
    assert_eq!(target.terminal.text("get raw").await, "plain-secret\n");
    let after = commit(&target.client, &[("a", "3")]).await;
    assert!(after > moment);

    // The new cluster's own backups have what was restored, and a limit that is newer than the last of them.
    until_saved(&target.terminal, &own, after).await;
    target.terminal.text("keyspace create late --quota 1MiB").await;
    until_saved(&target.terminal, &own, commit(&target.client, &[("b", "4")]).await).await;
    let before_mistake = target.client.timestamp().await.unwrap();
    target.client.decide(&kontiki_shards::Decision::Quota(1, None)).await.unwrap();
    until_saved(&target.terminal, &own, before_mistake).await;
    let third = Operated::start(1, &[]).await;
    third.terminal.text(&format!("backups restore {own} --time {before_mistake}")).await;
    assert_eq!(state(&third.client, None).await.unwrap(), "a=3 b=4 n=2");
    assert_eq!(third.client.policy().await.unwrap().keyspaces[&1].quota_bytes, Some(1 << 20));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_keyspace_comes_back_into_a_cluster_that_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let cluster =
        Operated::start(1, &[&format!("--backup-to={}", dir.path().display()), "--backup-changes-interval=1s"]).await;
    let (terminal, from) = (&cluster.terminal, format!("--from {}", dir.path().display()));
    let (shop, other) = (keyspace(&cluster, "shop").await, keyspace(&cluster, "other").await);
    shop.raw(Space::Encoded).put("raw", "kept").await.unwrap();
    until_saved(terminal, &from, commit(&shop, &[("a", "1"), ("b", "1")]).await).await;
    terminal.text("backups now").await;
    let moment = commit(&shop, &[("b", ""), ("c", "2")]).await;
    commit(&other, &[("a", "own")]).await;
    until_saved(terminal, &from, commit(&shop, &[("a", ""), ("d", "mistake")]).await).await;

    assert!(terminal.text("gc --keep 0s").await.contains("Service \"kontiki-backups\" holds"));
    let restore = format!("backups restore {from} --time {moment} --keyspace shop");
    terminal.refuses(&restore, "--into NAME").await;
    terminal.text(&format!("{restore} --into before")).await;
    assert_eq!(state(&shop, None).await.unwrap(), "c=2 d=mistake");
    terminal.refuses(&format!("backups restore {from} --keyspace shop --replace"), "needs --time").await;
    commit(&shop, &[("large", &"v".repeat(70_000))]).await;
    terminal.text("keyspace set shop --quota 64KiB").await;
    terminal.until("keyspace list", |list| list["keyspaces"][1]["bytes"].as_u64() > Some(70_000)).await;
    terminal.refuses(&format!("{restore} --replace"), "nothing was changed").await;
    terminal.text("keyspace set shop --quota none").await;
    wait_for(async || shop.raw(Space::Encoded).put("later", "").await.map_err(|error| error.to_string())).await;
    terminal.text(&format!("{restore} --replace")).await;
    for client in [&shop, &keyspace(&cluster, "before").await] {
        assert_eq!(state(client, None).await.unwrap(), "a=1 c=2");
        assert_eq!(client.raw(Space::Encoded).get("raw").await.unwrap().unwrap(), "kept");
    }
    assert_eq!(state(&other, None).await.unwrap(), "a=own");

    until_saved(terminal, &from, commit(&other, &[("a", "missing")]).await).await;
    let changes =
        files(dir.path()).into_iter().filter(|file| file.extension().is_some_and(|ending| ending == "changes"));
    let (earlier, beyond) = (changes.max().unwrap(), commit(&other, &[("a", "beyond")]).await);
    until_saved(terminal, &from, beyond).await;

    // A copy of the destination has the gap, and nobody to repair it.
    let copy = terminal.path("copy");
    for file in files(dir.path()).into_iter().filter(|file| *file != earlier) {
        let to = copy.join(file.strip_prefix(dir.path()).unwrap());
        std::fs::create_dir_all(to.parent().unwrap()).unwrap();
        drop(std::fs::copy(file, to)); // one that was being written has another name by now
    }
    terminal.refuses("backups restore --from copy --keyspace other --into new", "the change log from").await;

    std::fs::remove_file(earlier).unwrap();
    terminal.until(&format!("backups restore {from} --keyspace other --into new"), |done| done["id"].is_u64()).await;
    assert_eq!(state(&keyspace(&cluster, "new").await, None).await.unwrap(), "a=beyond");
    assert!(cluster.stores[0].log().contains("the change log files after"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keyspace_is_restored_while_a_store_is_down_that_has_never_reported_its_size() {
    let mut cluster = Operated::start(3, &[]).await;
    commit(&keyspace(&cluster, "shop").await, &[("k", "v")]).await;
    cluster.terminal.text("backups now --to place").await;
    // Whoever leads placement afterwards has never had a report of store 3.
    for id in 1..=3 {
        cluster.kill(id);
    }
    for store in &mut cluster.stores[..2] {
        store.start(&[]);
    }
    cluster.terminal.until("get k --txn --keyspace shop", |_| true).await;
    let restore = "backups restore --from place --keyspace shop --into copy";
    cluster.terminal.until(restore, |_| true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_saves_what_has_changed_and_outlives_those_on_which_it_builds() {
    let (source, target) = tokio::join!(Operated::start(1, &[]), Operated::start(1, &[]));
    let (terminal, raw, mut random) =
        (&source.terminal, source.client.raw(Space::Plain), kontiki_world::Random::new(1));
    let mut put = async |key: u32| {
        let value: Vec<u8> = (0..1_000).flat_map(|_| random.next_u64().to_le_bytes()).collect();
        raw.put(format!("k{key:03}"), value).await.unwrap();
    };
    for key in 0..200 {
        put(key).await;
    }
    // So many rows that the part with the large ones is a small share of them.
    join_all((0..2_000).map(|key| raw.put(format!("z{key}"), ""))).await.into_iter().for_each(Result::unwrap);
    terminal.refuses("backups now", "--backup-to").await;
    let full = terminal.json("backups now --to place").await["bytes"].as_u64().unwrap();
    terminal.text("split k100").await;
    put(7).await;
    put(107).await;
    raw.delete("k050").await.unwrap();
    let next = terminal.json("backups now --to place --keep 1").await;
    assert!(next["bytes"].as_u64().unwrap() < full / 50 && next["removed"] == 1, "{next} after {full}");

    // The largest file is one of the first backup.
    let (place, restore) =
        (terminal.path("place"), format!("backups restore --from {}", terminal.path("place").display()));
    let largest = files(&place).into_iter().max_by_key(|file| file.metadata().unwrap().len()).unwrap();
    let whole = std::fs::read(&largest).unwrap();
    std::fs::write(&largest, &whole[..whole.len() - 1]).unwrap();
    terminal.refuses("backups verify --from place", "is incomplete").await;
    target.terminal.refuses(&restore, "Replace the file with a good copy").await;
    std::fs::write(&largest, whole).unwrap();
    target.terminal.text(&restore).await;
    let restored = target.client.raw(Space::Plain).scan(Span::default(), 9_000).await.unwrap();
    assert!(restored.len() == 2_199 && restored == raw.scan(Span::default(), 9_000).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_file_is_not_used_again_and_an_unreadable_backup_stops_no_removal() {
    let dir = tempfile::tempdir().unwrap();
    let flags = [&format!("--backup-to={}", dir.path().display())[..], "--backup-interval=1s", "--backup-retention=2s"];
    let (cluster, from) = (Operated::start(1, &flags).await, format!("--from {}", dir.path().display()));
    let ending = |end: &str| files(dir.path()).into_iter().filter(|file| file.to_string_lossy().ends_with(end)).max();
    let next_scheduled = async || {
        let after = cluster.client.timestamp().await.unwrap().0;
        let is_next = |file: &PathBuf| {
            let name = file.file_name().unwrap().to_str().unwrap();
            let at = name.split('-').nth(1).and_then(|at| at.parse::<u64>().ok());
            name.ends_with(".backup") && !name.contains(".now") && at > Some(after)
        };
        wait_for(async || files(dir.path()).into_iter().find(is_next).ok_or("no backup".to_owned())).await
    };
    cluster.terminal.text("put k v").await;
    let first = next_scheduled().await;
    cluster.terminal.text("backups now").await;
    std::fs::write(ending(".now.backup").unwrap(), "damaged").unwrap();
    let layer = std::fs::File::options().write(true).open(ending(".rows").unwrap()).unwrap();
    layer.set_len(layer.metadata().unwrap().len() - 1).unwrap();
    let cured = next_scheduled().await;
    assert_eq!(cluster.terminal.json(&format!("backups verify {from}")).await["intact"], true);
    wait_for(async || (!first.exists() && !cured.exists()).then_some(()).ok_or("nothing expires".to_owned())).await;
    let before = cluster.terminal.json("backups now").await["backup"].as_str().unwrap().to_owned();
    cluster.terminal.text("backups now --full").await;
    next_scheduled().await;
    let full = ending("-0.backup").unwrap();
    assert!(full.file_name().unwrap().to_str().unwrap().split('-').nth(1) > Some(&before), "the schedule is full too");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_saves_to_s3_on_its_schedule_and_says_when_it_cannot() {
    let (mock, mut store) = (Mock::start(), super::super::cluster::Store::new());
    let mut command = crate::support::kontiki();
    command
        .env_clear()
        .envs(crate::support::tuning())
        .envs([("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", "secret")]);
    let flags = [
        "--backup-to=s3://bucket/prefix",
        "--backup-interval=1s",
        "--backup-retention=2s",
        "--backup-s3-endpoint",
        &mock.endpoint,
    ];
    store.start_as(command, &flags);
    store.until_ready();
    let manifests =
        || mock.bucket().objects.keys().filter(|name| name.contains("/backups/")).cloned().collect::<Vec<_>>();
    let first = wait_for(async || manifests().first().cloned().ok_or_else(|| store.log())).await;
    wait_for(async || {
        (!manifests().contains(&first)).then_some(()).ok_or_else(|| format!("{first} stays: {:?}", manifests()))
    })
    .await;

    let terminal = Terminal::new(store.address.clone());
    mock.bucket().refusal = Some((403, "", "AccessDenied"));
    terminal.until("", |status| status["healthy"] == false && status.to_string().contains("AccessDenied")).await;
    mock.bucket().refusal = None;
    terminal.until("", |status| status["healthy"] == true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_has_lost_its_key_writes_nothing_in_the_clear_and_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let (place, key) = (dir.path().join("place"), dir.path().join("key"));
    std::fs::write(&key, AGE_KEY).unwrap();
    let [to, with_key] =
        [format!("--backup-to={}", place.display()), format!("--backup-age-key-file={}", key.display())];
    let flags = |zone: &str| {
        vec![format!("--zone={zone}"), to.clone(), "--backup-changes-interval=1s".to_owned(), with_key.clone()]
    };
    let cluster = Operated::start_each(["a", "b", "c"].map(flags).into()).await;
    let Operated { mut stores, terminal, client } = cluster;
    stores[2].end(rustix::process::Signal::TERM);
    stores[2].start(&flags("c")[..3].iter().map(String::as_str).collect::<Vec<_>>());
    terminal.until("", |status| status.to_string().contains("store 3 has no --backup-age-key-file")).await;
    terminal.text("zones --prefer c").await;
    terminal.until("", |status| status["placement"]["leader"] == 3).await;
    commit(&client, &[("k", "v")]).await;
    terminal.until("", |status| status.to_string().contains("have different keys")).await;
    assert_eq!(files(&place).into_iter().find(|file| !file.to_string_lossy().contains(".age")), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_backup_is_not_written_in_the_clear_while_a_store_that_may_have_a_key_is_down() {
    let dir = tempfile::tempdir().unwrap();
    let to = format!("--backup-to={}", dir.path().display());
    let mut cluster = Operated::start(3, &[]).await;
    for id in 1..=3 {
        cluster.kill(id);
    }
    for store in &mut cluster.stores[..2] {
        store.start(&[&to]);
    }
    cluster.terminal.until("", |status| status.to_string().contains("store 3 has not confirmed")).await;
    assert_eq!(files(dir.path()), [] as [PathBuf; 0]);

    cluster.terminal.until("drain 3 --no-wait", |_| true).await;
    until_saved(&cluster.terminal, &format!("--from {}", dir.path().display()), Timestamp::ZERO).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_leaves_no_gap_and_a_restore_leads_around_corrupt_files() {
    let dir = tempfile::tempdir().unwrap();
    let (to, from) = (format!("--backup-to={}", dir.path().display()), format!("--from {}", dir.path().display()));
    let newest = |end: &str| files(dir.path()).into_iter().filter(|file| file.to_string_lossy().ends_with(end)).max();
    let mut source = Operated::start(1, &[&to, "--backup-interval=1s", "--backup-changes-interval=1h"]).await;
    until_saved(&source.terminal, &from, Timestamp::ZERO).await;
    // The store ends when a backup has this commit, and no file of changes.
    until_saved(&source.terminal, &from, commit(&source.client, &[("k", "1")]).await).await;
    source.kill(1);
    source.stores[0].start(&[&to, "--backup-changes-interval=1s"]);
    source.terminal.until("get k --txn", |_| true).await;
    let second = commit(&source.client, &[("k", "2")]).await;
    until_saved(&source.terminal, &from, second).await;
    source.terminal.text("backups now --full").await;
    until_saved(&source.terminal, &from, commit(&source.client, &[("k", "3")]).await).await;
    until_saved(&source.terminal, &from, commit(&source.client, &[("k", "4")]).await).await;
    source.kill(1);
    let list = source.terminal.json(&format!("backups list {from}")).await;
    assert_eq!(list["clusters"][0]["restorable"].as_array().unwrap().len(), 1, "{list}");

    let (target, mut line) = (Operated::start(1, &[]).await, format!("backups restore {from}"));
    for ending in [".changes", ".rows"] {
        let file = std::fs::File::options().write(true).open(newest(ending).unwrap()).unwrap();
        file.set_len(file.metadata().unwrap().len() - 1).unwrap();
        let error = String::from_utf8(target.terminal.run("simple", &line).await.stderr).unwrap();
        let flags: Vec<_> = error.split_whitespace().skip_while(|word| *word != "--backup").take(4).collect();
        assert!(error.contains(ending) && flags.len() == 4, "{error}");
        line = format!("backups restore {from} {}", flags.join(" "));
    }
    target.terminal.text(&line).await;
    assert_eq!(state(&target.client, None).await.unwrap(), "k=3");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_restore_goes_on_with_its_moment_although_later_ones_are_saved() {
    let (source, target) = tokio::join!(Operated::start(1, &[]), Operated::start(1, &[]));
    let place = source.terminal.path("place").display().to_string();
    commit(&source.client, &[("k", "1")]).await;
    let first = source.terminal.json("backups now --to place").await["backup"].as_str().unwrap().to_owned();
    commit(&source.client, &[("k", "2")]).await;
    source.terminal.text("backups now --to place").await;
    let list = source.terminal.json("backups list --from place").await;
    let mark =
        format!("--cluster {} --backup {first} --time {first}", list["clusters"][0]["cluster"].as_str().unwrap());
    let begun = Placement::PutSetting(RESTORE_MARK.into(), mark.into());
    target.client.call(Request::Placement(begun)).await.unwrap();
    target.terminal.text(&format!("backups restore --from {place}")).await;
    assert_eq!(state(&target.client, None).await.unwrap(), "k=1");
}
