//! Where snapshots come from, and where restored members go: pipes, compressed files, fresh volumes, other owners.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;
use std::process::{Output, Stdio};

use flate2::Compression;
use flate2::write::GzEncoder;

use crate::support::{Cluster, Process, free_ports, kontiki, refused, told};

/// A running member with one key, and its snapshot `s.db`.
async fn saved() -> Cluster {
    let cluster = Cluster::start(1, &[]).await;
    let endpoint = format!("--endpoints={}", cluster.client_url(0));
    told(cluster.directory(), &["ctl", "put", "a", "1", &endpoint, "--command-timeout=60s"]);
    told(cluster.directory(), &["snapshot", "save", "s.db", &endpoint]);
    cluster
}

fn piped(dir: &Path, words: &[&str], input: &[u8]) -> Output {
    let mut command = kontiki();
    command.current_dir(dir).args(words).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().unwrap();
    process.stdin.take().unwrap().write_all(input).unwrap();
    process.wait_with_output().unwrap()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn zstd(bytes: &[u8]) -> Vec<u8> {
    ruzstd::encoding::compress_to_vec(bytes, ruzstd::encoding::CompressionLevel::Fastest)
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_go_through_pipes_and_may_be_compressed() {
    let cluster = saved().await;
    let dir = cluster.directory();
    let sent = piped(dir, &["snapshot", "save", "-", "--endpoints", &cluster.client_url(0)], &[]);
    assert!(sent.status.success() && !dir.join("-").exists(), "{sent:?}");
    let plain = sent.stdout;
    let (first, second) = plain.split_at(100);
    for (number, bytes) in [plain.clone(), gzip(&plain), [zstd(first), zstd(second)].concat()].iter().enumerate() {
        fs::write(dir.join("packed"), bytes).unwrap();
        assert!(told(dir, &["snapshot", "status", "packed", "-w", "json"]).contains("\"revision\":2"));
        told(dir, &["export", "etcd.db", "--snapshot", "packed"]);
        let restored = piped(dir, &["snapshot", "restore", "-", &format!("--data-dir=piped{number}")], bytes);
        assert!(String::from_utf8_lossy(&restored.stdout).contains("at revision 2"), "{restored:?}");
    }
    fs::write(dir.join("etcd.db.gz"), gzip(&fs::read(dir.join("etcd.db")).unwrap())).unwrap();
    assert!(told(dir, &["snapshot", "restore", "etcd.db.gz", "--data-dir=from-etcd"]).contains("at revision 2"));

    let mut archive = tar::Builder::new(Vec::new());
    archive.append_path_with_name(dir.join("s.db"), "s.db").unwrap();
    for (bytes, expected) in [
        (gzip(&plain)[..60].to_vec(), "cannot read wrong"),
        (gzip(&plain[..plain.len() - 1]), "wrong: snapshot missing hash"),
        (gzip(&archive.into_inner().unwrap()), "pipe `tar -xOf FILE`"),
        (b"\xfd7zXZ\0".to_vec(), "pipe `xz -dc FILE`"),
        (b"age-encryption.org/v1\n-> X25519".to_vec(), "encrypted with age"),
        (zstd(b"-----BEGIN AGE ENCRYPTED FILE-----\n"), "encrypted with age"),
        (Vec::new(), "the file is empty"),
        (gzip(b""), "the file is empty"),
    ] {
        fs::write(dir.join("wrong"), bytes).unwrap();
        let error = refused(dir, &["snapshot", "restore", "wrong", "--data-dir=none"]);
        assert!(error.contains(expected) && !dir.join("none").exists(), "{error}");
    }
    assert!(refused(dir, &["snapshot", "restore", "m0"]).contains("snapshot save --data-dir"));
    assert!(refused(dir, &["snapshot", "status", "/dev/zero"]).contains("device"));
}

#[tokio::test(flavor = "multi_thread")]
async fn fresh_volumes_are_empty_and_stay_so_after_a_failure() {
    let cluster = saved().await;
    let dir = cluster.directory();
    for volume in ["data", "data/log", "other"] {
        fs::create_dir_all(dir.join(volume).join("lost+found")).unwrap();
    }
    let mut damaged = fs::read(dir.join("s.db")).unwrap();
    damaged[150] ^= 1;
    fs::write(dir.join("damaged.db"), damaged).unwrap();
    let places = ["--data-dir=data", "--wal-dir=data/log"];
    refused(dir, &[&["snapshot", "restore", "damaged.db", "--skip-hash-check"], &places[..]].concat());
    assert!(dir.join("data/log/lost+found").exists());
    told(dir, &[&["snapshot", "restore", "s.db"], &places[..]].concat());
    told(dir, &["check", "data", "--wal-dir=data/log"]);
    assert!(refused(dir, &["snapshot", "restore", "s.db", "--data-dir=other", places[1]]).contains("is not empty"));

    told(dir, &["backup", "now", "--to=backups", "--endpoints", &cluster.client_url(0)]);
    told(dir, &["backup", "restore", "--from=backups", "--data-dir=other"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_snapshot_of_a_cluster_that_came_back_empty_does_not_destroy_the_last_good_one() {
    let mut cluster = saved().await;
    let (dir, endpoint) = (cluster.directory().to_owned(), format!("--endpoints={}", cluster.client_url(0)));
    let good = fs::read(dir.join("s.db")).unwrap();
    cluster.kill(0);
    fs::remove_dir_all(dir.join("m0")).unwrap();
    cluster.start_member(0).await;
    (0..5).for_each(|_| drop(told(&dir, &["ctl", "put", "passes", "the former revision", &endpoint])));
    let kept = format!("s.db.history-{}", kontiki_store::SnapshotHeader::history_at_start_of(&good).unwrap());
    for warns in [true, false] {
        let (status, _, error) = crate::support::run(&dir, &["snapshot", "save", "s.db", &endpoint]);
        assert!(status.success() && error.contains(&format!("was kept as {kept}")) == warns, "{error}");
        assert_eq!(fs::read(dir.join(&kept)).unwrap(), good);
    }

    // A restore raises the revision, with the same ID of the cluster or with another one. Earlier versions named no history.
    for (bump, token, kept) in [("1000000", None, "s.db.revision-6"), ("2000000", Some("other"), "s.db.cluster-")] {
        cluster.kill(0);
        fs::remove_dir_all(dir.join("m0")).unwrap();
        let is_wanted =
            |flag: &String| ["--name=", "--data-dir=", "--initial-"].iter().any(|start| flag.starts_with(start));
        let mut flags: Vec<String> = cluster.flags(0).into_iter().filter(is_wanted).collect();
        if let Some(token) = token {
            flags.retain(|flag| !flag.contains("token"));
            flags.push(format!("--initial-cluster-token={token}"));
        }
        let restore = ["snapshot", "restore", "s.db", "--mark-compacted", "--bump-revision", bump];
        told(&dir, &restore.into_iter().chain(flags.iter().map(String::as_str)).collect::<Vec<_>>());
        let mut former = fs::read(dir.join("s.db")).unwrap();
        former[73..81].fill(0);
        let checksum = crc32c::crc32c(&former[..124]);
        former[124..128].copy_from_slice(&checksum.to_be_bytes());
        fs::write(dir.join("s.db"), former).unwrap();
        cluster.start_member(0).await;
        let (status, _, error) = crate::support::run(&dir, &["snapshot", "save", "s.db", &endpoint]);
        assert!(status.success() && error.contains(&format!("was kept as {kept}")), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_same_restore_can_be_repeated() {
    let cluster = saved().await;
    let dir = cluster.directory();
    let restore = ["snapshot", "restore", "s.db", "--data-dir=data", "--repeatable"];
    fs::create_dir_all(dir.join("data/member.restoring/state")).unwrap();
    fs::write(dir.join("data/member.restoring/state/incoming.redb"), "interrupted").unwrap();
    assert!(told(dir, &restore).starts_with("Restored"));
    let identity = fs::read(dir.join("data/member/identity")).unwrap();
    assert!(told(dir, &restore).contains("Nothing was changed"));
    assert_eq!(fs::read(dir.join("data/member/identity")).unwrap(), identity);
    told(dir, &["check", "data"]);
    assert!(refused(dir, &[&restore[..], &["--name=other"]].concat()).contains("is not empty"));
    assert!(refused(dir, &["snapshot", "restore", "s.db", "--data-dir=m0", "--repeatable"]).contains("is not empty"));

    let [client, peer] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_ports(1)[0]));
    let mut server = kontiki();
    server.args(["server", "--data-dir=data", "--listen-client-urls", &client, "--advertise-client-urls", &client]);
    server.args(["--listen-peer-urls", &peer]).env("KONTIKI_RESTORE_FINISHED", "true").current_dir(dir);
    let server = Process::start(server.stderr(Stdio::null()));
    told(dir, &["ctl", "get", "a", "--endpoints", &client, "--dial-timeout=60s", "--command-timeout=60s"]);
    drop(server);
    assert!(refused(dir, &restore).contains("is not empty"));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_root_restores_belongs_to_the_owner_of_the_place() {
    let cluster = saved().await;
    let dir = cluster.directory();
    fs::create_dir(dir.join("home")).unwrap();
    if chown(dir.join("home"), Some(12_345), Some(54_321)).is_err() {
        return eprintln!("skipped: only root can change the owner of a file");
    }
    told(dir, &["snapshot", "restore", "s.db", "--data-dir=home/new/data", "--wal-dir=log"]);
    let segment = fs::read_dir(dir.join("log")).unwrap().next().unwrap().unwrap().path();
    let paths =
        ["home/new", "home/new/data", "home/new/data/member/state/state.redb", "log"].map(|path| dir.join(path));
    for path in paths.iter().chain([&segment]) {
        let found = path.metadata().unwrap();
        assert_eq!((found.uid(), found.gid()), (12_345, 54_321), "{path:?}");
    }
}
