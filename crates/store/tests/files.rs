//! Tests of the files of members: values that are only in the log, damage that the others repair, and space that is
//! freed.

use std::path::Path;
use std::time::Duration;

use crate::support::{Cluster, TIMEOUT, all, put, read};
use bytes::Bytes;
use kontiki_kv::{Command, DeleteRangeRequest, Failure, PutRequest, RangeRequest};
use kontiki_store::Store;

fn files(dir: &Path) -> Vec<std::path::PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_files_rotted_is_mended_by_the_others() {
    let mut cluster = Cluster::of(3).await;
    for n in 0..20 {
        cluster.store(n % 3).propose(put(&format!("k{n}"), &format!("value {n} {}", "v".repeat(500)))).await.unwrap();
    }
    cluster.stop(1).await;
    // One bit of a value in the log changes, and the state file is overwritten.
    let mut flipped = 0;
    for path in files(&cluster.dir.path().join("m1")) {
        let mut bytes = std::fs::read(&path).unwrap();
        if path.ends_with("state.redb") {
            bytes.fill(0x5a);
        } else if let Some(at) = bytes.windows(9).position(|window| window == b"value 7 v") {
            bytes[at + 20] ^= 1;
            flipped += 1;
        } else {
            continue;
        }
        std::fs::write(&path, bytes).unwrap();
    }
    assert_eq!(flipped, 1, "the log holds the value once");
    cluster.restart(1).await;
    for n in 0..20 {
        let value = read(cluster.store(1), &format!("k{n}")).await.unwrap();
        assert!(value.starts_with(&format!("value {n} ")) && value.ends_with(&"v".repeat(500)), "{value}");
    }
    assert_eq!(cluster.store(1).statistics().mended, 1);
    assert!(cluster.store(1).status().errors.is_empty());
}

/// Puts many values, fifty at a time.
async fn fill(store: &Store, count: usize, value: impl Fn(usize) -> Bytes) {
    for first in (0..count).step_by(50) {
        let mut puts = tokio::task::JoinSet::new();
        for n in first..count.min(first + 50) {
            let put = PutRequest { key: format!("big/{n}").into(), value: value(n), ..PutRequest::default() };
            let store = store.clone();
            puts.spawn(async move { store.propose(Command::Put(put)).await });
        }
        for done in puts.join_all().await {
            done.unwrap();
        }
    }
}

/// Waits until a condition is true.
async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let end = tokio::time::Instant::now() + TIMEOUT;
    while !holds() {
        assert!(tokio::time::Instant::now() < end, "{what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// The segments of the log that a member's state keeps.
fn kept(cluster: &Cluster, at: usize) -> Vec<std::path::PathBuf> {
    let state = cluster.dir.path().join(format!("m{at}/member/state"));
    files(&state).into_iter().filter(|path| path.extension().is_some_and(|ending| ending == "kept")).collect()
}

/// 64 KiB that are different for each key.
fn large(n: usize) -> Bytes {
    format!("{n:08}").repeat(8 << 10).into()
}

#[tokio::test(flavor = "multi_thread")]
async fn large_values_lie_in_the_log_as_long_as_they_are_needed() {
    let mut cluster = Cluster::of(1).await;
    fill(cluster.store(0), 600, large).await;
    until("a checkpoint keeps two segments", || kept(&cluster, 0).len() >= 2).await;
    let hash = cluster.store(0).reader().hash_kv(0).unwrap();
    cluster.stop(0).await;
    cluster.restart(0).await;
    cluster.leader().await;
    for n in [0, 299, 599] {
        assert!(read(cluster.store(0), &format!("big/{n}")).await.unwrap().as_bytes() == large(n), "value {n}");
    }
    let store = cluster.store(0);
    assert_eq!(store.reader().hash_kv(hash.hash_revision).unwrap().hash, hash.hash);
    store.propose(Command::DeleteRange(DeleteRangeRequest { range: all(), prev_kv: false })).await.unwrap();
    let revision = store.reader().revision();
    store.propose(Command::Compact { revision }).await.unwrap();
    until("the segments go with the values", || kept(&cluster, 0).is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_large_values_rotted_is_mended_by_the_others() {
    let mut cluster = Cluster::of(3).await;
    fill(cluster.store(0), 600, large).await;
    until("a checkpoint keeps two segments", || kept(&cluster, 1).len() >= 2).await;
    cluster.stop(1).await;
    let path = &kept(&cluster, 1)[0];
    let mut bytes = std::fs::read(path).unwrap();
    for at in (1 << 20..8 << 20).step_by(32 << 10) {
        bytes[at] ^= 1;
    }
    std::fs::write(path, bytes).unwrap();
    cluster.restart(1).await;
    let store = cluster.store(1);
    store.read_barrier().await.unwrap();
    let found = store.reader().range(&RangeRequest { range: all(), ..RangeRequest::default() });
    let Err(Failure::Storage(error)) = found else { panic!("rotten values were served") };
    store.read_failed(&error);
    until("the others mend it", || store.statistics().mended == 1).await;
    for n in [0, 20, 100, 599] {
        assert!(read(store, &format!("big/{n}")).await.unwrap().as_bytes() == large(n), "value {n}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_state_file_shrinks_beside_writes() {
    let mut cluster = Cluster::of(1).await;
    let store = cluster.store(0).clone();
    let value = Bytes::from(vec![7; 1_000]);
    let put = |key: String| Command::Put(PutRequest { key: key.into(), value: value.clone(), ..PutRequest::default() });
    fill(&store, 10_000, |_| value.clone()).await;
    let file = cluster.dir.path().join("m0/member/state/state.redb");
    let large = {
        // After a quiet time, everything is in the state file.
        let mut large = 0;
        tokio::time::timeout(TIMEOUT, async {
            while large < 8 << 20 {
                tokio::time::sleep(Duration::from_millis(50)).await;
                large = std::fs::metadata(&file).unwrap().len();
            }
        })
        .await
        .unwrap();
        large
    };
    store.propose(Command::DeleteRange(DeleteRangeRequest { range: all(), prev_kv: false })).await.unwrap();
    let revision = store.reader().revision();
    store.propose(Command::Compact { revision }).await.unwrap();
    // Removing the compacted data takes a few checkpoints, and each defragmentation makes one.
    let mut n = 0;
    tokio::time::timeout(TIMEOUT, async {
        while std::fs::metadata(&file).unwrap().len() > large / 4 {
            store.defragment();
            n += 1;
            store.propose(put(format!("meanwhile/{n}"))).await.unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await
    .unwrap();
    let hash = store.reader().hash_kv(0).unwrap();
    drop(store);
    cluster.stop(0).await;
    cluster.restart(0).await;
    cluster.leader().await;
    cluster.store(0).read_barrier().await.unwrap();
    assert_eq!(cluster.store(0).reader().hash_kv(hash.hash_revision).unwrap().hash, hash.hash);
}
