//! Checks that the current build reads everything that releases have stored. The fixtures are data directories after
//! `kill -9`, with some data in the state files and some only in the log, and backups. This file tests those of 0.1.0. The
//! modules test those that `released/record.py` records for every release since 0.1.2.

mod etcd;
mod fixture;
mod sharded;

use std::io::Read as _;
use std::path::Path;

use flate2::read::GzDecoder;
use kontiki_api::rpc::RangeRequest;
use serde_json::Value;

use crate::support::{Cluster, run, wait_for};

/// The ports that are written into the data of the released versions.
const RELEASED_PORTS: [u16; 6] = [25_100, 25_101, 25_102, 25_103, 25_104, 25_105];

/// A line of `releases.txt`.
pub struct Release {
    pub version: &'static str,
    pub commit: &'static str,
}

/// The release with this version and all later ones, oldest first.
pub fn releases_since(first: &str) -> Vec<Release> {
    let lines = include_str!("../../../releases.txt").lines().filter(|line| !line.starts_with('#'));
    let all = lines.map(|line| {
        let (version, commit) = line.split_once(' ').unwrap_or_else(|| panic!("releases.txt: {line:?} has no commit"));
        Release { version, commit }
    });
    let releases: Vec<Release> = all.skip_while(|release| release.version != first).collect();
    assert!(!releases.is_empty(), "releases.txt has no release {first}");
    releases
}

#[test]
fn the_changelog_describes_every_release_and_the_current_version() {
    let changelog = include_str!("../../../CHANGELOG.md");
    for Release { version, commit } in releases_since("0.1.0") {
        assert!(changelog.contains(&format!("\n## {version}\n\nCommit `{commit}`.")), "{version} is missing");
        assert_ne!(version, env!("CARGO_PKG_VERSION"), "this version is released: raise it, as RELEASING.md says");
    }
    assert!(changelog.contains(concat!("\n## ", env!("CARGO_PKG_VERSION"))));
}

/// The revision at which the members were killed, and etcd's hash of everything up to it.
const REVISION: i64 = 196;
const HASH: u64 = 2_434_079_877;
const KEYS: u64 = 54;
/// The recorded passwords have the default bcrypt cost, so a login can take seconds on a busy machine.
const PATIENT_CTL: [&str; 3] = ["ctl", "--dial-timeout=30s", "--command-timeout=30s"];

/// Runs `kontiki ctl` as root against one member, and reads its JSON.
fn ask(directory: &Path, endpoint: &str, words: &[&str]) -> Value {
    let common = ["--user=root:rootpw", "--endpoints", endpoint, "-w", "json"];
    let (status, out, err) = run(directory, &[&PATIENT_CTL, &common[..], words].concat());
    assert!(status.success(), "{words:?}: {err}");
    serde_json::from_str(&out).unwrap_or_else(|error| panic!("{words:?}: {error}: {out}"))
}

fn texts(value: &Value) -> Vec<&str> {
    value.as_array().unwrap().iter().map(|text| text.as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn members_of_the_first_release_go_on_with_their_data() {
    let work = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::prepare_at(&RELEASED_PORTS, "released");
    let archive = GzDecoder::new(&include_bytes!("released/6782a7c.tar.gz")[..]);
    tar::Archive::new(archive).unpack(cluster.directory()).unwrap();
    cluster.start_all().await;

    for endpoint in cluster.endpoints() {
        let ask = |words: &[&str]| ask(work.path(), &endpoint, words);
        let keys = ask(&["get", "", "--prefix", "--keys-only"]);
        assert_eq!((keys["count"].as_u64(), keys["header"]["revision"].as_i64()), (Some(KEYS), Some(REVISION)));
        let hash = ask(&["endpoint", "hashkv", "--rev", &REVISION.to_string()]);
        assert_eq!(hash[0]["HashKV"]["hash"].as_u64(), Some(HASH), "{endpoint}");
        let past = ask(&["get", "", "--prefix", "--keys-only", "--rev", "166"]);
        assert_eq!(past["count"].as_u64(), Some(53));
        assert_eq!(texts(&ask(&["user", "list"])["users"]), ["alice", "root"]);
        assert_eq!(texts(&ask(&["role", "list"])["roles"]), ["app", "root"]);
        for (lease, key) in [("58f4959400341bf9", "leased/0"), ("2d10d9278d0e7c61", "leased/2")] {
            let found = ask(&["lease", "timetolive", lease, "--keys"]);
            assert_eq!(found["granted-ttl"].as_i64(), Some(900_000_000));
            assert_eq!(found["keys"].as_array().unwrap().len(), 1, "{key}");
        }
        let get = ["--user=alice:alicepw", "--endpoints", &endpoint, "get", "app/", "--prefix", "--keys-only"];
        let (status, out, err) = run(work.path(), &[&PATIENT_CTL, &get[..]].concat());
        assert!(status.success() && out.lines().filter(|line| line.starts_with("app/key")).count() == 40, "{out}{err}");
    }

    // New data is stored together with the old, and the next start finds both.
    let first = &cluster.endpoints()[0];
    ask(work.path(), first, &["put", "new", "value"]);
    (0..3).for_each(|index| cluster.kill(index));
    cluster.start_all().await;
    assert_eq!(ask(work.path(), first, &["get", "", "--prefix", "--keys-only"])["count"].as_u64(), Some(KEYS + 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_of_the_first_release_are_restored() {
    let work = tempfile::tempdir().unwrap();
    let mut snapshot = Vec::new();
    GzDecoder::new(&include_bytes!("released/6782a7c-snapshot.db.gz")[..]).read_to_end(&mut snapshot).unwrap();
    std::fs::write(work.path().join("released.db"), snapshot).unwrap();
    let mut cluster = Cluster::prepare(1, &[]);
    let data = cluster.data_dir(0);
    let flag = |name: &str| cluster.flags(0).into_iter().find(|flag| flag.starts_with(name)).unwrap();
    let (name, peers, own) = (flag("--name"), flag("--initial-cluster="), flag("--initial-advertise-peer-urls"));
    let data = format!("--data-dir={}", data.display());
    let words = ["snapshot", "restore", "released.db", &name, &peers, &own, "--initial-cluster-token=test", &data];
    let (status, out, err) = run(work.path(), &words);
    assert!(status.success() && out.contains("added member m0 (http://127.0.0.1:"), "{out}{err}");
    cluster.start_member(0).await;
    let request = RangeRequest { key: "app/".into(), range_end: "app0".into(), count_only: true, ..Default::default() };
    let answer = wait_for(async || cluster.kv(0).range(request.clone()).await.map_err(|error| error.to_string())).await;
    assert_eq!(answer.into_inner().count, 40);
}
