//! Starts on a disk that already has something: which flags count, and what is refused.

use std::path::Path;
use std::time::Duration;

use kontiki_world::{Disk, OpenMode};

use super::cluster::{Cluster, options, put};
use crate::{Options, StartError};

/// Creates a member that has never had a leader.
async fn blank() -> Cluster {
    let mut cluster = Cluster::empty();
    cluster.start(1, options(1, 2)).unwrap();
    cluster.pass(Duration::from_secs(3)).await;
    cluster.kill(1);
    cluster
}

fn forced(id: u64) -> Options {
    Options { force_new_cluster: true, ..options(id, 3) }
}

fn with_token(token: &str) -> Options {
    let mut options = Options { initial_cluster_token: token.into(), ..options(1, 1) };
    options.given.initial_cluster_token = true;
    options.tuning.numbered = None; // IDs depend on the token
    options.tuning.founders = None;
    options.initial_cluster.truncate(1);
    options
}

#[tokio::test]
async fn a_member_goes_on_alone_with_its_data_when_it_is_forced() {
    let mut cluster = Cluster::of(3).await;
    cluster.run(cluster.store(2).propose(put("k", "v"))).await.unwrap();
    cluster.pass(Duration::from_secs(1)).await;
    (1..=3).for_each(|id| cluster.kill(id));
    cluster.start(2, forced(2)).unwrap();
    let store = cluster.store(2);
    assert_eq!(cluster.run(store.propose(put("k", "w"))).await.unwrap().revision, 3);
    assert_eq!(store.members().iter().map(|member| member.id).collect::<Vec<_>>(), [2]);
}

#[tokio::test]
async fn nothing_is_forced_without_data() {
    let expected = "--force-new-cluster creates a single-member cluster from an existing member's data, but data \
        directory /data contains no such data: correct --data-dir, or remove the flag to start a new member. If only \
        the write-ahead log is lost, save the member's keys with `kontiki snapshot save --data-dir`";
    let mut cluster = Cluster::empty();
    assert_eq!(cluster.start(1, forced(1)).unwrap_err().to_string(), expected);
    assert!(!cluster.disks[&1].exists(Path::new("/data/member")).unwrap(), "nothing was created");
    let mut cluster = blank().await;
    assert_eq!(cluster.start(1, forced(1)).unwrap_err().to_string(), expected, "a pre-vote leaves the log empty");
}

#[tokio::test]
async fn a_start_with_other_flags_counts_until_something_was_written() {
    let mut cluster = Cluster::empty();
    let (mut clusters, mut disks) = (Vec::new(), Vec::new());
    for token in ["one", "two", "two"] {
        cluster.start(1, with_token(token)).unwrap();
        clusters.push(cluster.store(1).status().cluster_id);
        disks.push(cluster.store(1).0.identity.incarnation);
        cluster.kill(1); // before the first turn
    }
    assert!(clusters[0] != clusters[1] && clusters[1] == clusters[2], "{clusters:x?}");
    assert!(disks[0] != disks[1] && disks[1] == disks[2], "{disks:?}");
    cluster.start(1, with_token("two")).unwrap();
    cluster.run(cluster.store(1).propose(put("k", "v"))).await.unwrap();
    let started = Path::new("/data/member/started");
    cluster.until("the start is recorded", |cluster| cluster.disks[&1].exists(started).unwrap()).await;
    cluster.kill(1);
    cluster.start(1, with_token("three")).unwrap();
    assert_eq!(cluster.store(1).status().cluster_id, clusters[1], "the data counts now");
    assert_eq!(cluster.run(cluster.store(1).propose(put("k", "v"))).await.unwrap().revision, 3);
}

#[tokio::test]
async fn a_member_needs_its_log_once_it_has_one() {
    let mut cluster = Cluster::of(1).await;
    cluster.run(cluster.store(1).propose(put("k", "v"))).await.unwrap();
    cluster.pass(Duration::from_secs(1)).await;
    cluster.kill(1);
    let disk = cluster.disks[&1].clone();
    let (started, log) = (Path::new("/data/member/started"), Path::new("/data/member/wal"));
    assert!(disk.exists(started).unwrap());
    disk.remove(started).unwrap(); // a crash came before it was created
    cluster.start(1, options(1, 1)).unwrap();
    assert!(disk.exists(started).unwrap(), "a member with a log is marked at once");
    cluster.kill(1);
    for name in disk.list(log).unwrap() {
        disk.remove(&log.join(name)).unwrap();
    }
    let error = cluster.start(1, options(1, 1)).unwrap_err();
    assert!(matches!(error, StartError::LogMissing { .. }), "{error}");
    assert!(error.to_string().contains("/data/member shows that") && error.to_string().contains("/data/member/wal"));
}

#[test]
fn a_snapshot_that_was_restored_partly_is_no_new_directory() {
    let mut cluster = Cluster::empty();
    cluster.disks.insert(1, kontiki_world::SimDisk::new(1));
    let (disk, unfinished) = (&cluster.disks[&1], Path::new("/data/member.restoring"));
    disk.create_dir_all(Path::new("/data")).unwrap();
    disk.open(unfinished, OpenMode::New).unwrap();
    let error = cluster.start(1, options(1, 1)).unwrap_err().to_string();
    let expected = "a snapshot restore into /data did not finish, so this member would start without its data: remove \
        /data/member.restoring and restore the snapshot again";
    assert_eq!(error, expected);
    cluster.disks[&1].remove(unfinished).unwrap();
    cluster.start(1, options(1, 1)).unwrap();
}

#[test]
fn a_member_that_joins_must_ask_first() {
    let error = Cluster::empty().start(1, Options { new_cluster: false, ..options(1, 1) }).unwrap_err().to_string();
    assert_eq!(
        error,
        "data directory /data is not initialized, and this member has not obtained its member ID from the cluster that \
         it is joining"
    );
}

#[tokio::test]
async fn a_damaged_state_is_put_aside_and_comes_back_from_the_log() {
    let mut cluster = Cluster::of(1).await;
    for n in 0..50 {
        cluster.run(cluster.store(1).propose(put(&n.to_string(), "v"))).await.unwrap();
    }
    cluster.pass(Duration::from_secs(2)).await;
    cluster.kill(1);
    let (disk, state) = (cluster.disks[&1].clone(), Path::new("/data/member/state/state.redb"));
    let file = disk.open(state, OpenMode::Existing).unwrap();
    file.write_all_at(&vec![0x5a; usize::try_from(file.len().unwrap()).unwrap()], 0).unwrap();
    cluster.start(1, options(1, 1)).unwrap();
    let store = cluster.store(1);
    assert!(store.check_state().is_err());
    assert!(disk.exists(Path::new("/data/member/state/state.redb.damaged")).unwrap());
    cluster.run(store.read_barrier()).await.unwrap();
    assert_eq!(store.reader().revision(), 51);
    cluster.until("there is a new checkpoint", |_| store.check_state().is_ok()).await;
}

#[tokio::test]
async fn the_data_of_another_member_is_refused_by_its_name() {
    let mut cluster = Cluster::of(3).await;
    cluster.pass(Duration::from_secs(1)).await;
    cluster.kill(1);
    let named = |name: &str, url: &str| {
        let mut options = Options { name: name.into(), advertise_peer_urls: vec![url.into()], ..options(1, 3) };
        options.given.name = true;
        options
    };
    let error = cluster.start(1, named("m2", "http://elsewhere:1")).unwrap_err().to_string();
    let expected = "data directory /data belongs to member \"m1\" (1, at http://peer1:2380), but this process was \
        started as \"m2\", which is another member of the same cluster (2, at http://peer2:2380): correct --data-dir \
        or --name. Never run two processes on copies of the same data directory, because the member could vote twice";
    assert_eq!(error, expected);
    cluster.start(1, named("m2", "HTTP://Peer1:2380/")).unwrap(); // at its own address, it may have any name
    cluster.kill(1);
    cluster.start(1, Options { force_new_cluster: true, ..named("m3", "http://elsewhere:1") }).unwrap();
}
