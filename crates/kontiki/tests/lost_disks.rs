//! Members that lose their disks. A member that returns without data under its old identity is refused, and a last
//! remaining member continues alone only if the operator asks for it. Data on another disk behind a symbolic link is
//! used, and is not replaced if that disk is missing.

use std::fs;
use std::os::unix::fs::symlink;
use std::time::Duration;

use kontiki_api::rpc::{PutRequest, RangeRequest};
use tokio::time::{Instant, sleep, timeout};

use crate::support::{Cluster, PATIENCE};

/// Puts one key at a member, with as many attempts as necessary.
async fn put(cluster: &Cluster, index: usize, key: &str) {
    let begin = Instant::now();
    loop {
        let request = PutRequest { key: key.to_owned().into(), value: key.to_owned().into(), ..PutRequest::default() };
        let mut client = cluster.kv(index);
        match timeout(Duration::from_secs(2), client.put(request)).await {
            Ok(Ok(_)) => return,
            _ if begin.elapsed() < PATIENCE => sleep(Duration::from_millis(50)).await,
            other => panic!("{key} cannot be put: {other:?}"),
        }
    }
}

/// True if a key exists, according to a linearizable read, which may take some time.
async fn holds(cluster: &Cluster, index: usize, key: &str) -> bool {
    let begin = Instant::now();
    loop {
        let request = RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() };
        let mut client = cluster.kv(index);
        match timeout(Duration::from_secs(2), client.range(request)).await {
            Ok(Ok(answer)) => return answer.into_inner().count == 1,
            _ if begin.elapsed() < PATIENCE => sleep(Duration::from_millis(50)).await,
            other => panic!("{key} cannot be read: {other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_member_is_not_let_in_under_its_old_identity() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.wait_leader().await;
    put(&cluster, 0, "all").await;
    // The third member misses a write that the first and the second acknowledge.
    cluster.kill(2);
    put(&cluster, 0, "two").await;
    // The second member loses its disk while the first is down. The remaining members must not form a quorum.
    cluster.kill(0);
    cluster.kill(1);
    std::fs::remove_dir_all(cluster.data_dir(1)).unwrap();
    cluster.spawn(2);
    cluster.spawn(1);
    let status = cluster.ended(1).await;
    assert!(!status.success());
    let log = cluster.log(1);
    assert!(log.contains("has already been bootstrapped"), "the wiped member does not say why it ends:\n{log}");
    assert_eq!(cluster.leader().await, None, "a member that forgot makes no quorum");
    // When the first member returns, all acknowledged data is there.
    cluster.spawn(0);
    assert!(holds(&cluster, 2, "two").await, "an acknowledged write is lost");
    assert!(holds(&cluster, 0, "all").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_member_goes_on_alone_by_order_only() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.wait_leader().await;
    for index in 0..20 {
        put(&cluster, index % 3, &format!("key/{index}")).await;
    }
    assert!(holds(&cluster, 2, "key/19").await);
    // Two of three members are permanently lost.
    for index in [0, 1] {
        cluster.kill(index);
        std::fs::remove_dir_all(cluster.data_dir(index)).unwrap();
    }
    let _ = cluster.terminate(2).await;
    let plain = cluster.flags(2);
    cluster.add_flag(2, "--force-new-cluster".to_owned());
    cluster.spawn(2);
    for index in 0..20 {
        assert!(holds(&cluster, 2, &format!("key/{index}")).await, "key/{index} is lost");
    }
    put(&cluster, 2, "alone").await;
    assert!(cluster.log(2).contains("is now the ONLY member"), "the order is told loudly");
    // The next start does not need the flag.
    cluster.kill(2);
    cluster.set_flags(2, plain);
    cluster.spawn(2);
    assert!(holds(&cluster, 2, "alone").await);
}

/// Starts the only member again, and checks that it has its data.
async fn restart(cluster: &mut Cluster, key: &str) {
    cluster.start_member(0).await;
    assert!(holds(cluster, 0, key).await, "{key} is lost");
    assert!(cluster.terminate(0).await.success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_that_was_moved_behind_a_link_is_found() {
    let mut cluster = Cluster::start(1, &[]).await;
    put(&cluster, 0, "moved").await;
    assert!(cluster.terminate(0).await.success());
    let (dir, disk) = (cluster.data_dir(0), cluster.directory().join("another disk"));
    fs::create_dir(&disk).unwrap();
    for (place, there) in [(dir.join("member/wal"), disk.join("wal")), (dir.clone(), disk.join("data"))] {
        fs::rename(&place, &there).unwrap();
        symlink(&there, &place).unwrap();
        restart(&mut cluster, "moved").await;
    }
    // The disk is not mounted: an empty member must not take the place of the one on it.
    fs::rename(&disk, disk.with_extension("away")).unwrap();
    cluster.spawn(0);
    assert_eq!(cluster.ended(0).await.code(), Some(1));
    assert!(cluster.log(0).contains("does not exist: mount the disk"), "{}", cluster.log(0));
    assert!(!disk.exists());
    fs::rename(disk.with_extension("away"), &disk).unwrap();
    restart(&mut cluster, "moved").await;
}
