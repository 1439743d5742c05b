//! A start that is refused does not stand in the way of the next one.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use kontiki_log::{Identity, Log, Options, Write};
use kontiki_raft::{GroupId, HardState, NodeId, Term, Ticket};
use kontiki_store::{StopReason, undo_first_start};
use kontiki_world::RealDisk;

use crate::support::{Cluster, eventually, run, until};

/// Repeats a command at the first member until it succeeds.
fn insist(cluster: &Cluster, line: &str) -> String {
    let line = format!("{line} --endpoints={}", cluster.client_url(0));
    eventually(|| {
        let (status, out, error) = run(cluster.directory(), &line.split(' ').collect::<Vec<_>>());
        if status.success() { Ok(out) } else { Err(format!("{line}: {error}")) }
    })
}

/// Three members with a key. The last member is down.
async fn with_stopped_member() -> (Cluster, Identity) {
    let mut cluster = Cluster::start(3, &["--strict-reconfig-check=false"]).await;
    insist(&cluster, "tenant create shop");
    let header = cluster.status(2).await.unwrap().header.unwrap();
    cluster.terminate(2).await;
    insist(&cluster, "ctl put key kept");
    (cluster, Identity { cluster_id: header.cluster_id, member_id: header.member_id })
}

fn add_again(cluster: &Cluster, former: Identity) {
    let url = cluster.arguments(2).iter().find_map(|flag| flag.strip_prefix("--listen-peer-urls=")).unwrap();
    insist(cluster, &format!("ctl member remove {:x}", former.member_id));
    insist(cluster, &format!("ctl member add m2 --peer-urls={url}"));
}

async fn assert_joins(cluster: &mut Cluster, former: Identity) {
    cluster.add_flag(2, "--initial-cluster-state=existing".to_owned());
    cluster.start_member(2).await;
    let header = cluster.status(2).await.unwrap().header.unwrap();
    assert_ne!(header.member_id, former.member_id);
    assert!(header.revision > 1);
    until("the member has the tenants", || cluster.data_dir(2).join("member/tenants-started").exists());
}

async fn assert_refused(cluster: &mut Cluster, words: &str) {
    cluster.spawn(2);
    assert!(!cluster.ended(2).await.success());
    assert!(cluster.log(2).lines().last().unwrap().contains(words), "{}", cluster.log(2));
}

fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).unwrap().next().is_none()
}

/// The threads for backups are still at work when such a member exits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_with_backups_says_why_it_exits() {
    let (mut cluster, former) = with_stopped_member().await;
    insist(&cluster, &format!("ctl member remove {:x}", former.member_id));
    cluster.add_flag(2, format!("--backup-to={}", cluster.directory().join("backups").display()));
    for _ in 0..10 {
        assert_refused(&mut cluster, "permanently removed").await;
        assert!(!cluster.log(2).contains("internal error"), "{}", cluster.log(2));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn automatic_restarts_on_an_empty_disk_leave_it_empty() {
    let (mut cluster, former) = with_stopped_member().await;
    let dir = cluster.data_dir(2);
    let wal = cluster.directory().join("wal");
    fs::remove_dir_all(&dir).unwrap();
    cluster.add_flag(2, format!("--wal-dir={}", wal.display()));
    for _ in 0..2 {
        assert_refused(&mut cluster, "has already been bootstrapped").await;
        assert!(is_empty(&dir) && is_empty(&wal), "{}", cluster.log(2));
    }
    add_again(&cluster, former);
    assert_refused(&mut cluster, "permanently removed").await;
    assert!(is_empty(&dir) && is_empty(&wal), "{}", cluster.log(2));
    assert_joins(&mut cluster, former).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_takes_over_a_directory_with_a_vote_but_none_with_data() {
    let (mut cluster, former) = with_stopped_member().await;
    let dir = cluster.data_dir(2);
    let member = dir.join("member");
    let identity = fs::read(member.join("identity")).unwrap();
    add_again(&cluster, former);
    let flags = cluster.flags(2);
    cluster.add_flag(2, "--initial-cluster-state=existing".to_owned());
    assert_refused(&mut cluster, "permanently removed").await;
    assert_eq!(fs::read(member.join("identity")).unwrap(), identity);
    cluster.set_flags(2, flags);

    // This is what a member leaves that votes before it is refused.
    for name in ["wal", "state", "tenants"] {
        kontiki_world::Disk::clear_dir(&RealDisk, &member.join(name)).unwrap();
    }
    let _ = fs::remove_file(member.join("tenants-started"));
    let (mut log, _) = Log::open(Arc::new(RealDisk), &member.join("wal"), former, Options::default()).unwrap();
    let hard_state = Some(HardState { term: Term(2), voted_for: Some(NodeId(1)) });
    log.save(Write { group: GroupId(1), ticket: Ticket(1), hard_state, entries: Vec::new() });
    drop(log.start_write().unwrap().run().unwrap());
    drop(log);
    let refusal = StopReason::Bootstrapped { member: former.member_id, dir: dir.clone() };
    undo_first_start(&dir, None, Some(&refusal)).unwrap();
    assert!(member.join("identity").exists(), "a refusal alone does not discard a vote");
    assert_joins(&mut cluster, former).await;
}
