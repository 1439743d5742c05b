//! Corrupts, removes or replaces the state files of members while they are down. A member never uses a state with wrong
//! checksums, and gets a new one from another member.

use std::path::PathBuf;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::ledger::{self, Load};
use crate::support::{Cluster, PATIENCE, wait_for};
use crate::whole::{FOUND, REPAIRED, agree, files, flip, progress, says, tell, whole};

/// A short trailing log, so that a state that is too old cannot be brought up from the log.
const TRAILING: &str = "--snapshot-catchup-entries=10";

fn state_file(cluster: &Cluster, index: usize) -> PathBuf {
    files(cluster, index, "state", ".redb").pop().expect("there is a state file")
}

/// The state file, and the log segments that are kept for large values.
fn state_files(cluster: &Cluster, index: usize) -> Vec<PathBuf> {
    [files(cluster, index, "state", ".redb"), files(cluster, index, "state", ".kept")].concat()
}

/// Total size of these files.
fn state_len(cluster: &Cluster, index: usize) -> u64 {
    // A file may be removed at this moment.
    state_files(cluster, index).iter().filter_map(|path| path.metadata().ok()).map(|file| file.len()).sum()
}

/// Puts values of a megabyte until every member has written a checkpoint with them.
async fn fill(cluster: &Cluster, prefix: &str) {
    let before: Vec<u64> = (0..cluster.size()).map(|index| state_len(cluster, index)).collect();
    ledger::fill(&cluster.client_url(0), prefix).await.unwrap();
    let deadline = Instant::now() + PATIENCE;
    for (index, before) in before.iter().enumerate() {
        // If nothing changes for a second, the checkpoint has ended.
        let mut seen = (0, Instant::now());
        while seen.0 < before + (30 << 20) || seen.1.elapsed() < Duration::from_secs(1) {
            let len = state_len(cluster, index);
            if len != seen.0 {
                seen = (len, Instant::now());
            }
            assert!(Instant::now() < deadline, "member {index} writes no checkpoint: {len} bytes");
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Starts a member again, and expects that it reports the corruption and then has the same data as the others.
async fn comes_back(cluster: &mut Cluster, index: usize, words: &[&str]) {
    let before = cluster.log(index).len();
    cluster.spawn(index);
    let begin = Instant::now();
    cluster.wait_ready(index).await;
    agree(cluster).await;
    says(cluster, index, before, words).await;
    println!("whole again after {:?}", begin.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flipped_bits_all_over_the_state_are_never_served() {
    let mut cluster = Cluster::start(3, &[]).await;
    fill(&cluster, "fill/").await;
    let load = Load::start("load/", &cluster.endpoints(), 4, 300);
    progress(&cluster, &load, 100, "the start").await;
    let intact = cluster.hash_kv(2, 0).await.expect("the intact state can be read");
    cluster.kill(2);
    for path in state_files(&cluster, 2) {
        let len = path.metadata().unwrap().len() as usize;
        (1..len >> 20).for_each(|mib| flip(&path, (mib << 20) + 4711));
    }
    comes_back_under_load(&mut cluster, 2, &load, intact.hash_revision, intact.hash).await;
    let ledger = load.stop().await;
    whole(&cluster, &ledger).await;
}

/// Like [`comes_back`], but during writes. The member may refuse reads until it is repaired, but whenever it answers,
/// its data at `revision` must have this `hash`.
async fn comes_back_under_load(cluster: &mut Cluster, index: usize, load: &Load, revision: i64, hash: u32) {
    let before = cluster.log(index).len();
    cluster.spawn(index);
    // Reading all data finds the corruption, if it was not found before.
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(served) = cluster.hash_kv(index, revision).await {
            assert_eq!(served.hash, hash, "member {index} serves corrupt data");
        }
        let said = cluster.log(index)[before..].to_lowercase();
        if FOUND.iter().any(|word| said.contains(word)) {
            break;
        }
        if Instant::now() > deadline {
            tell(cluster);
            panic!("member {index} reads damaged blocks and says nothing");
        }
        sleep(Duration::from_millis(50)).await;
    }
    says(cluster, index, before, REPAIRED).await;
    cluster.wait_ready(index).await;
    progress(cluster, load, 50, "the repair").await;
    let read = async || cluster.hash_kv(index, revision).await.ok_or_else(|| cluster.log(index));
    assert_eq!(wait_for(read).await.hash, hash, "member {index} has different data after the repair");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_that_is_gone_cut_or_from_an_older_copy_comes_from_a_peer() {
    let mut cluster = Cluster::start(3, &[TRAILING]).await;
    fill(&cluster, "one/").await;
    cluster.kill(1);
    let older = std::fs::read(state_file(&cluster, 1)).unwrap();
    cluster.start_member(1).await;
    fill(&cluster, "two/").await;

    cluster.kill(1);
    std::fs::write(state_file(&cluster, 1), older).unwrap();
    comes_back(&mut cluster, 1, REPAIRED).await;

    cluster.kill(0);
    std::fs::remove_file(state_file(&cluster, 0)).unwrap();
    comes_back(&mut cluster, 0, REPAIRED).await;

    cluster.kill(2);
    let path = state_file(&cluster, 2);
    let half = path.metadata().unwrap().len() / 2;
    std::fs::File::options().write(true).open(path).unwrap().set_len(half).unwrap();
    comes_back(&mut cluster, 2, REPAIRED).await;
}
