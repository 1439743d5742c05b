//! Takes over files that real versions of etcd have written, and exports them again. `make.sh` shows what is in them.
//! `clients/etcd-files.sh` does the same with running programs of etcd.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown, symlink};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use serde_json::Value;

use crate::effort;
use crate::support::{Cluster, refused, run, told};

/// A member that is not started, and the files of etcd in its directory.
fn unpacked() -> Cluster {
    let cluster = Cluster::prepare(1, &[]);
    tar::Archive::new(GzDecoder::new(&include_bytes!("files.tar.gz")[..])).unpack(cluster.directory()).unwrap();
    cluster
}

fn import(dir: &Path, words: &[&str]) -> Value {
    serde_json::from_str(&told(dir, &[&["import", "-w", "json", "--data-dir"], words].concat())).unwrap()
}

/// All files below a directory, with their contents.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let name = PathBuf::from(entry.file_name());
        match entry.path().is_dir() {
            true => found.extend(files(&entry.path()).into_iter().map(|(below, bytes)| (name.join(below), bytes))),
            false => drop(found.insert(name, fs::read(entry.path()).unwrap())),
        }
    }
    found
}

fn ctl(cluster: &Cluster, user: &str, words: &[&str]) -> Result<String, String> {
    let common = ["ctl", "--command-timeout=60s", "--user", user, "--endpoints", &cluster.client_url(0)];
    let (status, out, err) = run(cluster.directory(), &[&common[..], words].concat());
    if status.success() { Ok(out) } else { Err(err) }
}

/// Starts the member on a directory, and compares it with what etcd served, except for lines with these words.
async fn serves(cluster: &mut Cluster, data_dir: &str, version: &str, except: &[&str]) {
    cluster.add_flag(0, format!("--data-dir={}", cluster.directory().join(data_dir).display()));
    cluster.start_member(0).await;
    let root = |words: &[&str]| ctl(cluster, "root:secret", words);
    let lines = |text: String| -> Vec<String> {
        text.lines().filter(|line| !except.iter().any(|word| line.contains(word))).map(str::to_owned).collect()
    };
    let expected = fs::read_to_string(cluster.directory().join(format!("{version}.txt"))).unwrap();
    assert_eq!(lines(root(&["get", "", "--from-key", "-w", "fields"]).unwrap()), lines(expected), "{version}");
    assert_eq!(root(&["get", "c", "--rev=5"]).unwrap(), "c\nvalue of c\n");
    assert!(root(&["get", "c", "--rev=4"]).unwrap_err().contains("compacted"));
    assert!(root(&["lease", "list"]).unwrap().starts_with("found 2 leases"));
    assert_eq!(ctl(cluster, "alice:wonder", &["get", "app/1"]).unwrap(), "app/1\nallowed\n");
    assert!(ctl(cluster, "alice:wonder", &["get", "a"]).unwrap_err().contains("permission denied"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_etcd_of_each_version_is_taken_over_in_place() {
    let mut cluster = unpacked();
    let dir = &cluster.directory().to_owned();
    for version in ["3.4", "3.5", "3.7"] {
        let before = files(&dir.join(version).join("member"));
        let report = import(dir, &[version]);
        assert!(report["requestsFromLog"].as_u64().unwrap() > 2, "{report}");
        assert!(files(&dir.join(version).join("member.etcd")) == before);
        told(dir, &["check", version]);
        serves(&mut cluster, version, version, &["RaftTerm"]).await;
        cluster.kill(0);
        assert_eq!(import(dir, &[version])["alreadyTakenOver"], true);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_is_restored_with_history_leases_and_users() {
    let mut cluster = unpacked();
    let dir = &cluster.directory().to_owned();
    let revision = import(dir, &["3.5", "--into", "new"])["revision"].clone();
    assert!(dir.join("3.5/member/snap/db").exists());
    told(dir, &["export", "first.db", "--data-dir", "new"]);
    let status: Value = serde_json::from_str(&told(dir, &["snapshot", "status", "first.db", "-w", "json"])).unwrap();
    assert_eq!((&status["revision"], &status["origin"]), (&revision, &"etcd".into()));
    told(dir, &["snapshot", "restore", "first.db", "--name=m0", "--data-dir=restored"]);
    serves(&mut cluster, "restored", "3.5", &["RaftTerm", "ClusterID", "MemberID"]).await;

    ctl(&cluster, "root:secret", &["put", "later", "1"]).unwrap();
    ctl(&cluster, "root:secret", &["snapshot", "save", "ours.db"]).unwrap();
    let expected = format!("Exported revision {}", revision.as_i64().unwrap() + 1);
    let connection = ["--command-timeout=60s", "--user=root:secret", "--endpoints", &cluster.client_url(0)];
    assert!(told(dir, &[&["export", "second.db"], &connection[..]].concat()).starts_with(&expected));
    assert!(told(dir, &["export", "third.db", "--snapshot", "ours.db"]).starts_with(&expected));
    assert!(refused(dir, &["export", "ours.db", "--snapshot", "ours.db"]).contains("must differ from the source file"));
    assert!(refused(dir, &["export", "again.db", "--snapshot", "first.db"]).contains("already in etcd's format"));
}

#[test]
fn members_get_the_same_cluster_only_with_the_same_data() {
    let cluster = unpacked();
    let dir = cluster.directory();
    let [first, second, behind] = ["m0", "m1", "m2"].map(|member| import(dir, &[member]));
    assert_eq!(first["cluster"], second["cluster"]);
    assert_ne!(first["cluster"], behind["cluster"]);
    let learners = first["members"].as_array().unwrap().iter().map(|member| member["isLearner"] == true);
    assert_eq!((learners.len(), learners.filter(|is| *is).count()), (4, 1));
    let again = import(dir, &["m0", "--into", "again", "--member", "m2"]);
    assert_eq!((&again["cluster"], &again["member"]), (&first["cluster"], &behind["member"]));
    assert!(refused(dir, &["import", "--data-dir=m0", "--into=x", "--member=m9"]).contains("\"m1\""));
    assert!(refused(dir, &["import", "--data-dir=m0", "--into=again"]).contains("not empty"));
}

#[test]
fn an_interrupted_import_is_repeated() {
    let cluster = unpacked();
    let (dir, data) = (cluster.directory(), cluster.directory().join("3.5"));
    fs::rename(data.join("member/wal"), dir.join("log")).unwrap();
    let (member, log) = (files(&data.join("member")), files(&dir.join("log")));
    assert!(refused(dir, &["import", "--data-dir=3.5"]).contains("--wal-dir"));
    // Before the exchange.
    fs::create_dir_all(data.join("member.importing/state")).unwrap();
    fs::write(data.join("member.importing/state/incoming.redb"), "half").unwrap();
    fs::write(dir.join("log/00000000000000000001.log"), "half").unwrap();
    import(dir, &["3.5", "--wal-dir=log"]);
    // After it.
    fs::rename(data.join("member.etcd"), data.join("member.importing")).unwrap();
    log.keys().for_each(|name| fs::rename(dir.join("log/etcd").join(name), dir.join("log").join(name)).unwrap());
    assert_eq!(import(dir, &["3.5", "--wal-dir=log"])["alreadyTakenOver"], true);
    assert!(files(&data.join("member.etcd")) == member && files(&dir.join("log/etcd")) == log);
    told(dir, &["check", "3.5", "--wal-dir=log"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn data_behind_links_stays_on_its_disk() {
    let mut cluster = unpacked();
    let dir = &cluster.directory().to_owned();
    let link = |part: &str, disk: &str| {
        fs::rename(dir.join(part), dir.join(disk)).unwrap();
        symlink(dir.join(disk), dir.join(part)).unwrap();
    };
    link("3.5/member/wal", "fast");
    link("3.5/member", "large");
    let log = files(&dir.join("fast"));
    assert!(import(dir, &["3.5"])["etcdFiles"].as_str().unwrap().ends_with("/large.etcd"));
    assert!(dir.join("large/identity").exists() && dir.join("3.5/member").is_symlink());
    assert_eq!(dir.join("3.5/member/wal").canonicalize().unwrap(), dir.join("fast").canonicalize().unwrap());
    assert!(files(&dir.join("fast/etcd")) == log);
    assert_eq!(import(dir, &["3.5"])["alreadyTakenOver"], true);
    import(dir, &["3.5", "--into=copy"]);
    serves(&mut cluster, "3.5", "3.5", &["RaftTerm"]).await;

    link("3.7/member/snap", "snap");
    let (status, _, err) = run(dir, &["import", "--data-dir=3.7"]);
    assert!(status.success() && err.contains("3.7/member/snap was a symbolic link"), "{err}");
}

#[test]
fn what_root_imports_belongs_to_the_owner_of_its_place() {
    let cluster = unpacked();
    let dir = cluster.directory();
    fs::create_dir_all(dir.join("package/data/lost+found")).unwrap();
    if chown(dir.join("package"), Some(12_345), None).and(chown(dir.join("3.5/member"), Some(777), None)).is_err() {
        return eprintln!("skipped: only root can change the owner of a file");
    }
    import(dir, &["3.5", "--into=package/data"]);
    import(dir, &["3.5", "--into=elsewhere"]);
    import(dir, &["3.5"]);
    let paths = [
        "package/data",
        "package/data/member/identity",
        "package/data/lost+found",
        "elsewhere/member",
        "3.5/member/identity",
    ];
    assert_eq!(paths.map(|path| dir.join(path).metadata().unwrap().uid()), [12_345, 12_345, 0, 777, 777]);
}

#[test]
fn what_cannot_be_taken_over_stays_as_it_is() {
    let cluster = unpacked();
    let dir = cluster.directory();
    let database = fs::File::open(dir.join("m0/member/snap/db")).unwrap();
    database.lock().unwrap();
    assert!(refused(dir, &["import", "--data-dir=m0"]).contains("stop etcd"));
    assert!(refused(dir, &["import", "--data-dir=m1/member"]).contains("Specify its parent directory"));
    assert!(refused(dir, &["import", "--data-dir=nothing"]).contains("not an etcd data directory"));
    fs::create_dir(dir.join("m2/member.etcd")).unwrap();
    assert!(refused(dir, &["import", "--data-dir=m2"]).contains("earlier import"));

    let log = dir.join("3.5/member/wal/0000000000000000-0000000000000000.wal");
    let mut bytes = fs::read(&log).unwrap();
    bytes[700] ^= 0xff;
    fs::write(&log, bytes).unwrap();
    let before = files(&dir.join("3.5"));
    assert!(refused(dir, &["import", "--data-dir=3.5"]).contains("0000.wal is corrupt"));
    assert!(files(&dir.join("3.5")) == before);
}

#[test]
fn a_snapshot_of_etcd_is_checked() {
    let cluster = unpacked();
    let dir = cluster.directory();
    let mut bytes = fs::read(dir.join("snapshot.db")).unwrap();
    fs::write(dir.join("bare.db"), &bytes[..bytes.len() - 32]).unwrap();
    assert_eq!(told(dir, &["snapshot", "status", "snapshot.db"]), "2f441026, 2, 1, 20 kB, \n");
    let (status, out, err) = run(dir, &["snapshot", "restore", "bare.db", "--bump-revision=100", "--mark-compacted"]);
    assert!(status.success() && out.contains("revision 102") && err.contains("has no integrity hash"), "{out}{err}");
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(dir.join("flipped.db"), bytes).unwrap();
    assert!(refused(dir, &["snapshot", "restore", "flipped.db", "--data-dir=x"]).contains("expected sha256"));
    told(dir, &["snapshot", "restore", "flipped.db", "--data-dir=x", "--skip-hash-check"]);
}

#[test]
fn seeded_damage_of_the_database_gives_an_error_or_a_sound_member() {
    let cluster = unpacked();
    let (dir, path) = (cluster.directory(), cluster.directory().join("3.7/member/snap/db"));
    let whole = fs::read(&path).unwrap();
    let used: Vec<usize> = (2 * 4096..whole.len()).filter(|at| whole[*at] != 0).collect();
    let mut errors = 0;
    let seeds = effort::size(12, 30);
    for seed in 0..seeds {
        let mut bytes = whole.clone();
        (0..3).for_each(|n| bytes[used[(seed * 7_919 + n * 104_729) % used.len()]] ^= 1 << (seed % 8));
        fs::write(&path, bytes).unwrap();
        let into = format!("into{seed}");
        match run(dir, &["import", "--data-dir=3.7", "--into", &into]) {
            (status, ..) if status.success() => drop(told(dir, &["check", &into])),
            (status, _, err) => {
                assert!(status.code() == Some(1) && err.contains("3.7/member"), "seed {seed}: {err}");
                errors += 1;
            }
        }
        let _ = fs::remove_dir_all(dir.join(into));
    }
    assert!(errors > seeds / 6, "{errors}");
}
