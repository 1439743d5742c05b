//! Owner, permissions and contents of data directories: what a member refuses, what it corrects, and what it creates.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use crate::support::{self, Cluster};

/// The directory and everything in it.
fn all(dir: &Path) -> Vec<PathBuf> {
    let mut found = vec![dir.to_owned()];
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { found.extend(all(&path)) } else { found.push(path) }
    }
    found
}

fn mode(path: &Path) -> u32 {
    fs::symlink_metadata(path).unwrap().mode() & 0o7777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// The error message of a member that refuses to start.
async fn refusal(cluster: &mut Cluster) -> String {
    cluster.spawn(0);
    let status = cluster.ended(0).await;
    assert_eq!(status.code(), Some(1), "{}", cluster.log(0));
    cluster.log(0).lines().last().unwrap().to_owned()
}

/// A stopped member with data.
async fn stopped() -> Cluster {
    let mut cluster = Cluster::start(1, &[]).await;
    assert!(cluster.terminate(0).await.success());
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_member_makes_is_its_user_s_alone() {
    let cluster = stopped().await;
    for path in all(&cluster.data_dir(0)) {
        let expected = if path.is_dir() { 0o700 } else { 0o600 };
        assert_eq!(mode(&path), expected, "{}", path.display());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_others_can_read_is_closed_to_them() {
    let mut cluster = Cluster::prepare(1, &[]);
    let dir = cluster.data_dir(0);
    fs::create_dir(&dir).unwrap();
    set_mode(&dir, 0o755); // as mkdir makes it
    cluster.start_member(0).await;
    assert_eq!(mode(&dir), 0o700);
    assert!(
        cluster.log(0).contains("that was accessible to other users") && cluster.log(0).contains("0755"),
        "{}",
        cluster.log(0)
    );
}

/// Starts a member with data, and returns what it has logged since then.
async fn started(cluster: &mut Cluster) -> String {
    let before = cluster.log(0).len();
    cluster.start_member(0).await;
    let log = cluster.log(0).split_off(before);
    assert!(cluster.terminate(0).await.success());
    log
}

#[tokio::test(flavor = "multi_thread")]
async fn what_everybody_can_write_to_is_closed_with_a_warning() {
    let mut cluster = stopped().await;
    let dir = cluster.data_dir(0);
    let places = ["", "member", "member/wal", "member/state", "member/identity", "member/state/state.redb"];
    let places = places.map(|place| dir.join(place));
    let before = places.each_ref().map(|place| mode(place));
    places.iter().zip(before).for_each(|(place, mode)| set_mode(place, mode | 0o077));
    let log = started(&mut cluster).await;
    assert_eq!(places.each_ref().map(|place| mode(place)), before);
    assert!(log.contains("all users on this machine had write access to"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_may_write_keeps_its_right_with_a_warning() {
    let mut cluster = stopped().await;
    let places = ["", "member", "member/wal"].map(|place| cluster.data_dir(0).join(place));
    places.iter().for_each(|place| set_mode(place, 0o2770)); // as Kubernetes mounts a volume with fsGroup
    let log = started(&mut cluster).await;
    assert!(log.contains("can write to") && log.contains("fsGroup"), "{log}");
    assert_eq!(places.each_ref().map(|place| mode(place)), [0o2770; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_to_a_directory_is_followed_and_one_in_a_file_s_place_is_refused() {
    let mut cluster = stopped().await;
    let dir = cluster.data_dir(0);
    let aside = dir.with_extension("aside");
    for (place, is_followed) in
        [("", true), ("member", true), ("member/wal", true), ("member/identity", false), ("member/LOCK", false)]
    {
        let place = if place.is_empty() { dir.clone() } else { dir.join(place) };
        fs::rename(&place, &aside).unwrap();
        symlink(&aside, &place).unwrap();
        if is_followed {
            started(&mut cluster).await;
        } else {
            let text = refusal(&mut cluster).await;
            assert!(text.contains("symbolic link") && text.contains(place.to_str().unwrap()), "{text}");
        }
        fs::remove_file(&place).unwrap();
        fs::rename(&aside, &place).unwrap();
    }
    started(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_superuser_s_member_uses_another_user_s_files_with_a_warning() {
    let mut cluster = stopped().await;
    let file = cluster.data_dir(0).join("member/identity");
    if std::os::unix::fs::chown(&file, Some(12_345), None).is_err() {
        return eprintln!("skipped: only root can change the owner of a file");
    }
    let log = started(&mut cluster).await;
    assert!(log.contains("user 12345") && log.contains("chown"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn half_a_restore_does_not_start_as_an_empty_member() {
    let mut cluster = Cluster::prepare(1, &[]);
    fs::create_dir_all(cluster.data_dir(0).join("member.restoring")).unwrap();
    let text = refusal(&mut cluster).await;
    assert!(text.contains("restore the snapshot again"), "{text}");
    assert!(!cluster.data_dir(0).join("member").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_data_of_etcd_is_refused_with_the_way_to_bring_it_over() {
    let mut cluster = Cluster::prepare(1, &[]);
    let member = cluster.data_dir(0).join("member");
    for file in ["snap/db", "wal/0000000000000000-0000000000000000.wal"].map(|file| member.join(file)) {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "etcd's").unwrap();
    }
    let before = all(&cluster.data_dir(0));
    for state in ["new", "existing"] {
        cluster.add_flag(0, format!("--initial-cluster-state={state}"));
        let text = refusal(&mut cluster).await;
        assert!(text.contains("contains etcd data") && text.contains("kontiki import --from"), "{text}");
        assert_eq!(all(&cluster.data_dir(0)), before, "nothing is changed");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_is_checked_before_others_are_looked_for() {
    let mut cluster = Cluster::prepare(1, &["--discovery-token=test"]);
    // Nothing responds there, so a member that tried discovery would wait forever.
    let registry = format!("--discovery-endpoints=http://127.0.0.1:{}", support::free_ports(1)[0]);
    let told = cluster.flags(0).into_iter().filter(|flag| !flag.starts_with("--initial-cluster"));
    cluster.set_flags(0, told.chain([registry]).collect());
    let dir = cluster.data_dir(0);
    let (etcds, half) = (dir.join("member/snap/db"), dir.join("member.restoring"));
    for (path, expected) in [(etcds, "contains etcd data"), (half, "restore the snapshot again")] {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "").unwrap();
        let text = refusal(&mut cluster).await;
        assert!(text.contains(expected), "{text}");
        fs::remove_dir_all(&dir).unwrap();
    }
    fs::write(&dir, "a file").unwrap();
    let text = refusal(&mut cluster).await;
    assert!(text.contains(dir.to_str().unwrap()), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_snapshot_starts_with_the_flags_that_the_member_had() {
    let mut cluster = Cluster::start(1, &[]).await;
    let dir = cluster.data_dir(0).parent().unwrap().to_owned();
    let run = |words: &[&str]| {
        let (status, out, err) = support::run(&dir, words);
        assert!(status.success(), "{words:?}: {out}{err}");
    };
    let endpoint = format!("--endpoints={}", cluster.client_url(0));
    run(&["ctl", &endpoint, "put", "a", "1"]);
    run(&["ctl", &endpoint, "snapshot", "save", "s.db"]);
    assert!(cluster.terminate(0).await.success());
    // As in the guide for Kubernetes, only the directory is given.
    run(&["ctl", "snapshot", "restore", "s.db", "--data-dir=restored"]);
    cluster.add_flag(0, format!("--data-dir={}", dir.join("restored").display()));
    cluster.start_member(0).await;
    run(&["ctl", &endpoint, "get", "a"]);
    let log = cluster.log(0);
    let warnings = log.lines().filter(|line| line.contains("ignoring bootstrap flags")).count();
    assert_eq!(warnings, 1, "{log}");
    assert!(log.contains("--initial-cluster-token=test (the cluster was bootstrapped with etcd-cluster)"), "{log}");
    assert!(log.contains("etcdctl member update"), "{log}");
}
