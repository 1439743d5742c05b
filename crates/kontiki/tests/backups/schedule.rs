//! When backups are made and removed.

use super::{Folder, OFTEN, apply_retention_now, files_in, has, metric, put, state, until};
use crate::support::{Cluster, run};

#[tokio::test]
async fn another_leader_continues_the_changes_without_another_backup() {
    let folder = Folder::new();
    let mut cluster = Cluster::start(3, &[&folder.flag(), OFTEN]).await;
    put(&cluster, 0, "k", "first").await;
    folder.reaches(put(&cluster, 0, "k", "second").await).await;
    let (leader, numbers) = (cluster.wait_leader().await, folder.numbers());
    let other = (leader + 1) % 3;
    put(&cluster, leader, "k", "perhaps not saved").await;
    cluster.kill(leader);
    let last = put(&cluster, other, "k", "last").await;
    folder.reaches(last).await;
    assert_eq!(folder.numbers(), numbers);
    cluster.start_member(leader).await;
    let sees_it = async || (metric(&cluster, leader, "last_success_timestamp_seconds").await > 1e9).then_some(());
    until("a follower reports the backup", sees_it).await;
    assert_eq!(metric(&cluster, leader, "interval_seconds").await, 3600.0);

    let mut restored = Cluster::prepare(1, &[]);
    folder.restore(&restored, 0, &["--revision", &last.to_string()]).unwrap();
    restored.start_all().await;
    assert_eq!(state(&restored, 0).await.0, state(&cluster, other).await.0);
}

#[tokio::test]
async fn files_that_somebody_deletes_or_cuts_are_made_up_for() {
    let folder = Folder::new();
    let cluster = Cluster::start(1, &[&folder.flag(), OFTEN]).await;
    folder.reaches(1).await;
    folder.reaches(put(&cluster, 0, "k", "v").await).await;
    folder.files("changes").iter().for_each(|file| std::fs::remove_file(file).unwrap());
    until("a backup closes the gap", async || (folder.numbers() == [1, 2]).then_some(())).await;
    assert_eq!(metric(&cluster, 0, "failures_total").await, 1.0);

    let snapshots = folder.files("backups").into_iter().filter(|file| file.extension().is_some_and(|end| end == "db"));
    snapshots.for_each(|file| std::fs::write(file, "").unwrap());
    has(&folder.command("list", &[]).unwrap(), "Corrupt: backup 2 is incomplete");
    until("another backup follows", async || (folder.numbers() == [1, 2, 3]).then_some(())).await;
}

#[tokio::test]
async fn every_member_can_have_a_folder_of_its_own() {
    let folders = [Folder::new(), Folder::new()];
    let mut cluster = Cluster::prepare(2, &["--backup-by=all", OFTEN]);
    (0..2).for_each(|index| cluster.add_flag(index, folders[index].flag()));
    cluster.start_all().await;
    let revision = put(&cluster, 0, "k", "v").await;
    for folder in &folders {
        folder.reaches(revision).await;
        assert_eq!(folder.numbers(), [1]);
    }
}

#[tokio::test]
async fn in_a_shared_folder_each_member_removes_only_its_own_backups() {
    let folder = Folder::new();
    let flags = ["--backup-by=all", OFTEN, &folder.flag(), "--backup-interval=1s", "--backup-retention=1s"];
    let mut cluster = Cluster::prepare(2, &[]);
    // A member that finds a fresh backup in its folder takes none, so the one with the long interval goes first.
    flags[..3].iter().for_each(|flag| cluster.add_flag(0, (*flag).to_owned()));
    cluster.start_all().await;
    folder.reaches(1).await;
    (0..2).for_each(|member| cluster.kill(member));
    flags.iter().for_each(|flag| cluster.add_flag(1, (*flag).to_owned()));
    cluster.start_all().await;
    let members = || {
        let backups = folder.list()["backups"].as_array().cloned().unwrap_or_default();
        backups
            .iter()
            .map(|backup| backup["name"].as_str().unwrap().split('-').nth(3).unwrap().to_owned())
            .collect::<std::collections::BTreeSet<_>>()
            .len()
    };
    until("both have a backup", async || (members() == 2).then_some(())).await;
    let newest = folder.list()["backups"].as_array().unwrap().last().unwrap()["name"].clone();
    let records = folder.files("backups")[0].parent().unwrap().with_file_name("retention");
    apply_retention_now(&records.join(newest.as_str().unwrap().split('-').nth(3).unwrap())).await;
    let last = *folder.numbers().last().unwrap();
    until("the second removes some", async || folder.numbers().last().is_some_and(|it| *it > last + 4).then_some(()))
        .await;
    cluster.kill(1);
    assert!(members() == 2 && folder.numbers().len() < last as usize + 4, "{}", folder.list());
    let wrong =
        ["backup", "verify", "--from", folder.list()["folder"].as_str().unwrap(), "--cluster=abc"].map(String::from);
    has(&crate::support::refused(&folder.path, &wrong.each_ref().map(String::as_str)), "no backups of --cluster abc");
}

#[tokio::test]
async fn only_expired_files_of_this_cluster_are_removed() {
    let folder = Folder::new();
    let mut cluster = Cluster::start(1, &[&folder.flag(), OFTEN]).await;
    folder.reaches(1).await;
    folder.reaches(put(&cluster, 0, "k", "v").await).await;
    let now = ["--endpoints", &cluster.client_url(0), "--command-timeout=60s", "--dial-timeout=60s", "--keep=1"];
    (0..2).for_each(|_| has(&folder.command("now", &now).unwrap(), "Saved and verified a backup of revision 2"));
    assert_eq!(folder.numbers(), [1, 3]);
    cluster.kill(0);

    let (first, changes) = (folder.files("backups").remove(0), folder.files("changes").remove(0));
    let other = folder.path.join("ffffffffffffffff/backups");
    std::fs::create_dir_all(&other).unwrap();
    let foreign =
        [first.with_extension("db.copy"), changes.with_file_name("notes"), other.join(first.file_name().unwrap())];
    foreign.iter().for_each(|path| std::fs::write(path, "not ours").unwrap());
    ["--backup-interval=1s", "--backup-retention=1s"].iter().for_each(|flag| cluster.add_flag(0, (*flag).to_owned()));
    cluster.start_all().await;
    until("there are enough newer backups", async || (folder.numbers().len() > 5).then_some(())).await;
    assert!(first.exists(), "the shorter period must not apply yet");
    apply_retention_now(&first.parent().unwrap().with_file_name("retention")).await;
    until("the first backup expires", async || (!first.exists() && !changes.exists()).then_some(())).await;
    cluster.kill(0);
    let numbers = folder.numbers();
    assert!(numbers.len() >= 3 && numbers[0] == 3, "that of `backup now`, and at least two: {numbers:?}");
    assert!(foreign.iter().all(|path| path.exists()));
    folder.command("verify", &["--all"]).unwrap();
}

#[tokio::test]
async fn a_member_serves_while_its_place_fails_and_then_catches_up() {
    let folder = Folder::new();
    std::fs::remove_dir(&folder.path).unwrap();
    std::fs::write(&folder.path, "a file instead of a folder").unwrap();
    let cluster = Cluster::start(1, &[&folder.flag(), OFTEN]).await;
    until("a failure is counted", async || (metric(&cluster, 0, "failures_total").await > 0.0).then_some(())).await;
    let revision = put(&cluster, 0, "k", "v").await;
    assert_eq!(metric(&cluster, 0, "last_success_timestamp_seconds").await, 0.0);
    std::fs::remove_file(&folder.path).unwrap();
    until("the folder is made", async || folder.path.is_dir().then_some(())).await;
    folder.reaches(revision).await;
    assert_eq!(files_in(&folder.path).len(), 1);
}

#[test]
fn wrong_settings_are_refused_by_the_check() {
    let directory = tempfile::tempdir().unwrap();
    let check = |words: &[&str]| run(directory.path(), &[&["server", "--check-config"], words].concat());
    let local = "--backup-s3-endpoint=http://127.0.0.1:1";
    for (words, expected) in [
        (&["--backup-to=b", "--backup-interval=often"][..], "--backup-interval"),
        (&["--backup-to=b", "--backup-interval=0"], "at least 1s"),
        (&["--backup-to=b", "--backup-retention=7"], "--backup-retention"),
        (&["--backup-to=b", "--backup-retention=6M"], "minutes or months"),
        (&["--backup-to=nas:/backups"], "looks like a remote location"),
        (&["--backup-to=$HOME/backups"], "contains an unexpanded variable"),
        (&["--backup-to=~/backups"], "contains an unexpanded variable"),
        (&["--backup-to=false"], "is not a backup destination"),
        (&["--backup-to=b", "--backup-by=me"], "leader or all"),
        (&["--backup-to=http://127.0.0.1:1/b"], "an S3 service with --backup-s3-endpoint"),
        (&["--backup-to=s3://", local], "s3://BUCKET/PREFIX"),
        (&["--backup-to=s3://b", local, "--backup-s3-style=dns"], "auto, path or host"),
        (&["--backup-to=s3://b", "--backup-s3-endpoint=127.0.0.1:1"], "must be a URL"),
        (
            &["--backup-to=s3://b", "--backup-s3-endpoint=https://127.0.0.1:1", "--backup-s3-ca-file=no"],
            "--backup-s3-ca-file",
        ),
    ] {
        let (status, _, error) = check(words);
        assert!(!status.success(), "{words:?}");
        has(&error, expected);
    }
    std::fs::write(
        directory.path().join("k.yaml"),
        "backup-to: b\r\nbackup-retention: 2w\r\nbackup-changes-interval: 0\r\n",
    )
    .unwrap();
    has(&check(&["--config-file=k.yaml"]).1, "backup-retention: \"2w\"\nbackup-to: b\n");
    assert!(!directory.path().join("b").exists());
    has(&check(&["--backup-interval=5m"]).2, "--backup-interval has no effect");
    has(&check(&["--backup-to=b", "--backup-retention=6m"]).2, "only the two newest backups are kept");
    has(&check(&["--backup-to=d/b", "--data-dir=d"]).2, "losing the data directory also loses the backups");
    // A member that has been writing to such a folder goes on.
    std::fs::create_dir(directory.path().join("false")).unwrap();
    let (status, _, warning) = check(&["--backup-to=false"]);
    assert!(status.success());
    has(&warning, "is not a backup destination");
}

#[tokio::test]
async fn a_snapshot_that_has_lost_its_receipt_stays_until_there_is_a_newer_backup() {
    let folder = Folder::new();
    let mut cluster = Cluster::start(1, &[&folder.flag()]).await;
    folder.reaches(1).await;
    cluster.kill(0);
    let files = folder.files("backups");
    std::fs::remove_file(&files[1]).unwrap();
    cluster.start_all().await;
    until("the snapshot is removed", async || (!files[0].exists()).then_some(())).await;
    assert_eq!(folder.numbers(), [2], "a backup with the number 1 was made after the snapshot was removed");
}

#[tokio::test]
async fn the_commands_read_the_settings_file_of_a_member() {
    let folder = Folder::new();
    let mut cluster = Cluster::start(1, &[]).await;
    put(&cluster, 0, "k", "v").await;
    let before = state(&cluster, 0).await;
    let line = |flag: &String| Some(format!("{}\n", flag.strip_prefix("--")?.replacen('=', ": ", 1)));
    let file: String = cluster.flags(0).iter().chain([&folder.flag()]).filter_map(line).collect();
    std::fs::write(cluster.directory().join("member.yaml"), file).unwrap();
    let directory = cluster.directory().to_owned();
    let backup = |words: &[&str]| {
        let (status, out, error) = run(&directory, &[&["backup"], words, &["--config-file=member.yaml"]].concat());
        assert!(status.success(), "{error}");
        out
    };
    backup(&[&["now"], &super::PATIENT[..]].concat());
    has(&backup(&["verify"]), "ok: ");
    has(&backup(&["list", "--from=."]), "There are no backups");
    cluster.kill(0);
    std::fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    has(&backup(&["restore"]), "Restored member m0 ");
    cluster.start_all().await;
    assert_eq!(state(&cluster, 0).await, before);
    std::fs::write(directory.join("found.yaml"), "discovery-srv: example.invalid").unwrap();
    let found = format!("--config-file={}", directory.join("found.yaml").display());
    has(&folder.command("restore", &[&found]).unwrap_err(), "list the members with --initial-cluster");
}

#[tokio::test]
async fn what_root_saves_belongs_to_the_owner_of_the_folder() {
    use std::os::unix::fs::{MetadataExt, chown};
    let folder = Folder::new();
    if chown(&folder.path, Some(4321), Some(8765)).is_err() {
        return eprintln!("skipped: only root can give a folder to another user");
    }
    folder.now(&Cluster::start(1, &[]).await, &[]);
    let files = folder.files("backups");
    assert!(!files.is_empty(), "no backup was saved");
    for path in files.iter().flat_map(|file| file.ancestors().take(3)) {
        let found = path.metadata().unwrap();
        assert_eq!((found.uid(), found.gid(), found.mode() & 0o077), (4321, 8765, 0), "{}", path.display());
    }
}

#[tokio::test]
async fn encrypted_backups_and_changes_are_restored_only_with_their_key() {
    let (folder, key) = (Folder::new(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&key, crate::support::AGE_KEY).unwrap();
    let path = key.path().to_str().unwrap();
    let cluster = Cluster::start(1, &[&folder.flag(), OFTEN, "--backup-age-key-file", path]).await;
    folder.reaches(1).await;
    folder.reaches(put(&cluster, 0, "k", "plain-secret").await).await;
    for file in folder.files("changes").into_iter().chain(folder.files("backups")) {
        assert!(!std::fs::read(&file).unwrap_or_default().windows(12).any(|part| part == b"plain-secret"), "{file:?}");
    }
    let mut restored = Cluster::prepare(1, &[]);
    has(&folder.restore(&restored, 0, &[]).unwrap_err(), "specify the key file with --age-key-file");
    folder.restore(&restored, 0, &["--age-key-file", path]).unwrap();
    restored.start_all().await;
    assert_eq!(state(&restored, 0).await.0, state(&cluster, 0).await.0);

    // The restored cluster has no folder yet.
    let (to, endpoints) = (folder.flag().replace("backup-to", "to"), format!("--endpoints={}", restored.client_url(0)));
    has(&run(restored.directory(), &["backup", "now", &to, &endpoints]).2, "are encrypted: specify their key file");
}

#[tokio::test]
async fn a_member_without_the_key_is_reported_and_adds_nothing_to_encrypted_backups() {
    let (folder, key) = (Folder::new(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&key, crate::support::AGE_KEY).unwrap();
    let mut cluster = Cluster::start(3, &[&folder.flag(), OFTEN, "--backup-interval=1s"]).await;
    let plain = cluster.wait_leader().await;
    let keyed = (plain + 1) % 3;
    cluster.kill(keyed);
    cluster.add_flag(keyed, format!("--backup-age-key-file={}", key.path().display()));
    cluster.start_member(keyed).await;
    let lead = async |index: usize| {
        let member = cluster.status(index).await.unwrap().header.unwrap().member_id;
        let leads = async || {
            let _ = super::ctl(&cluster, &format!("move-leader {member:x}"));
            (cluster.leader().await == Some(index)).then_some(())
        };
        until("the member leads", leads).await;
    };
    lead(plain).await;
    cluster.wait_logged(keyed, "unencrypted backups: set --backup-age-key-file on that member too").await;
    assert!(metric(&cluster, keyed, "failures_total").await > 0.0);

    lead(keyed).await;
    cluster.wait_logged(plain, "this member's keys do not match the backups").await;
    lead(plain).await;
    put(&cluster, plain, "k", "plain-secret").await;
    cluster.wait_logged(plain, "cannot write the change log").await;
    let waits = async || (metric(&cluster, plain, "changes_pending_seconds").await > 0.0).then_some(());
    until("the changes are reported as not saved", waits).await;
    let endpoints = format!("--endpoints={}", cluster.client_url(plain));
    let (_, _, refusal) =
        run(cluster.directory(), &["backup", "now", &folder.flag().replace("backup-to", "to"), &endpoints]);
    has(&refusal, "are encrypted: specify their key file with --age-key-file");
    for file in folder.files("changes").into_iter().chain(folder.files("backups")) {
        assert!(!std::fs::read(&file).unwrap_or_default().windows(12).any(|part| part == b"plain-secret"), "{file:?}");
    }
}

#[tokio::test]
async fn the_doctor_reports_a_member_that_lacks_the_key_for_its_own_directory() {
    let key = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&key, crate::support::AGE_KEY).unwrap();
    let folders = [Folder::new(), Folder::new()];
    let mut cluster = Cluster::prepare(2, &["--backup-by=all"]);
    cluster.add_flag(0, folders[0].flag());
    cluster.add_flag(0, format!("--backup-age-key-file={}", key.path().display()));
    cluster.add_flag(1, folders[1].flag());
    cluster.start_all().await;

    let endpoints = format!("--endpoints={}", cluster.endpoints().join(","));
    let reported = async || {
        let (_, report, _) = run(cluster.directory(), &["doctor", "-w", "json", &endpoints]);
        report.contains("m1 has no backup encryption key").then_some(report)
    };
    let report = until("the doctor names the member", reported).await;
    assert!(!report.contains("m0 has no backup encryption key"), "{report}");
}
