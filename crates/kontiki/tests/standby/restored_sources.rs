//! A source that has been restored from a backup must not change its standby, which may have the last copy of newer data.

use rustix::process::Signal;

use super::replication::{Replication, Store, assert_contains, fails, succeeds, two_clusters};
use crate::support::{Cluster, until};

/// Returns the path of a new snapshot of the source.
fn back_up(replication: &Replication) -> String {
    let file = replication.directory.path().join("old.db").display().to_string();
    succeeds(&replication.source.command(&format!("snapshot save {file}")));
    file
}

async fn restore(cluster: &mut Cluster, file: &str, bump: u64) {
    cluster.kill(0);
    std::fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    let bump = format!("--bump-revision={bump}");
    let mut restore = ["snapshot", "restore", file, &bump, "--mark-compacted"].map(str::to_owned).to_vec();
    let is_needed = |flag: &String| ["--name=", "--data-dir=", "--initial-"].iter().any(|it| flag.starts_with(it));
    restore.extend(cluster.flags(0).into_iter().filter(is_needed));
    succeeds(&restore);
    cluster.start_member(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_follower_keeps_the_lost_writes() {
    let (mut first, _second, replication) = two_clusters(&[]).await;
    let Replication { source, standby, .. } = &replication;
    source.ctl("put /saved 1");
    let backup = back_up(&replication);
    let mut follower = replication.follow("");
    source.ctl("put /lost 1");
    replication.wait_until_equal();

    restore(&mut first, &backup, 2).await;
    assert!(!follower.ended().success());
    assert_contains(&std::fs::read_to_string(replication.log()).unwrap(), "restored from an older backup");
    assert_eq!(standby.ctl("get /lost"), "/lost\n1\n");
}

/// The backup lacks one revision, so a bump of 1 leads exactly to the standby's revision.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_follower_keeps_the_lost_keys_users_and_leases() {
    for (bump, flags) in [(1, ""), (1_000_000_000, ""), (1, "--prefix=/")] {
        let (mut first, _second, replication) = two_clusters(&[]).await;
        let Replication { source, standby, .. } = &replication;
        source.ctl("put /saved 1");
        source.ctl("role add reader");
        source.ctl("role grant-permission reader read / --prefix");
        let backup = back_up(&replication);
        source.ctl("user add lost:secret");
        source.ctl("user grant-role lost reader");
        source.grant(900);
        source.ctl("put /lost 1");
        replication.follow(flags).end(Signal::TERM);
        let state = || (standby.contents(""), standby.ctl("user list"), standby.ctl("lease list"));
        let before = state();
        assert_contains(&before.1, "lost");

        restore(&mut first, &backup, bump).await;
        source.ctl("del /saved");
        let follow = replication.command(&format!("standby follow --compare-interval=0s {flags}"));
        assert_contains(&fails(&follow), "differs from its source");
        assert_eq!(state(), before, "bump {bump} {flags}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_update_is_kept_although_the_source_has_written_its_key_again() {
    let (mut first, _second, replication) = two_clusters(&[]).await;
    let Replication { source, standby, .. } = &replication;
    source.ctl("put /key saved");
    let backup = back_up(&replication);
    source.ctl("put /key lost");
    replication.follow("").end(Signal::TERM);

    restore(&mut first, &backup, 1_000).await;
    source.ctl("put /key new");
    assert_contains(&fails(&replication.command("standby follow")), "restored from an older backup");
    assert_eq!(standby.ctl("get /key"), "/key\nlost\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_was_rolled_back_is_noticed_before_its_new_writes_are_replayed() {
    let (mut first, _second, replication) = two_clusters(&[]).await;
    let Replication { source, standby, .. } = &replication;
    source.ctl("put /lost 1");
    replication.follow("").end(Signal::TERM);
    first.kill(0);
    std::fs::remove_dir_all(first.data_dir(0)).unwrap();
    first.start_member(0).await;
    source.ctl("put /new 1");
    source.ctl("put /newer 1");
    assert_contains(&fails(&replication.command("standby follow --compare-interval=0s")), "differs from its source");
    assert_eq!(standby.ctl("get / --prefix"), "/lost\n1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuilt_source_is_noticed_although_it_has_made_the_same_key_and_compacted() {
    let (mut first, _second, replication) = two_clusters(&[]).await;
    let Replication { source, standby, .. } = &replication;
    source.ctl("put /heartbeat 1");
    source.ctl("put /precious 1");
    replication.follow("").end(Signal::TERM);
    first.kill(0);
    std::fs::remove_dir_all(first.data_dir(0)).unwrap();
    first.start_member(0).await;
    (0..4).for_each(|_| drop(source.ctl("put /heartbeat 1")));
    source.ctl("compact 5");
    assert_contains(&fails(&replication.command("standby follow")), "rebuilt");
    assert_eq!(standby.ctl("get /precious"), "/precious\n1\n");
}

/// At feature level 0, a source records no history, like an etcd.
async fn source_without_history() -> (Cluster, Cluster, Replication) {
    let first = Cluster::start(1, &["--hold-feature-level"]).await;
    let second = Cluster::start(1, &[]).await;
    let replication = Replication::new(&Store::of(&first), &Store::of(&second));
    (first, second, replication)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_without_a_history_is_compared_although_its_last_revision_is_the_same() {
    let (mut first, _second, replication) = source_without_history().await;
    let Replication { source, standby, .. } = &replication;
    source.ctl("put /precious 1");
    source.ctl("put /heartbeat 1");
    let mut follower = replication.follow("--compare-interval=1h");
    follower.signal(Signal::STOP);
    first.kill(0);
    std::fs::remove_dir_all(first.data_dir(0)).unwrap();
    first.start_member(0).await;
    for key in ["/other", "/heartbeat", "/new"] {
        source.ctl(&format!("put {key} 1"));
    }
    follower.signal(Signal::CONT);
    assert!(!follower.ended().success());
    assert_eq!(standby.ctl("get / --prefix"), "/heartbeat\n1\n/precious\n1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_without_a_history_that_has_lost_most_keys_is_followed_only_on_request() {
    let (_first, _second, replication) = source_without_history().await;
    let Replication { source, standby, .. } = &replication;
    source.ctl("put /old/a 1");
    source.ctl("put /old/b 1");
    replication.follow("").end(Signal::TERM);
    source.ctl("del /old --prefix");
    (0..2).for_each(|_| drop(source.ctl("put /new 1")));
    source.ctl("compact 5");

    let mut follower = replication.start_follower("");
    until("the follower asks", || std::fs::read_to_string(replication.log()).unwrap().contains("--assume-same-source"));
    follower.end(Signal::TERM);
    assert_eq!(standby.ctl("get /old --prefix --keys-only").split_whitespace().count(), 2);
    let _follower = replication.follow("--assume-same-source");
    replication.wait_until_equal();
}
