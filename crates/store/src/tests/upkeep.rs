//! What members do without being asked.

use std::time::Duration;

use kontiki_kv::{Alarm, Command, Member, MemberCommand};
use kontiki_raft::NodeId;
use kontiki_world::Clock;

use super::cluster::{Cluster, options, put};
use crate::{AutoCompaction, FEATURE_LEVEL, Options, Store, Upkeep};

async fn write(cluster: &mut Cluster, store: &Store, count: usize) {
    for _ in 0..count {
        cluster.run(store.propose(put("k", "v"))).await.unwrap();
    }
}

#[tokio::test]
async fn members_publish_who_they_are_and_the_version() {
    let mut cluster = Cluster::of(3).await;
    cluster.pass(Duration::from_secs(1)).await;
    let expected = |id: u64| Member {
        id,
        name: format!("m{id}"),
        peer_urls: vec![format!("http://peer{id}:2380")],
        client_urls: vec![format!("http://client{id}:2379")],
        is_learner: false,
    };
    for id in 1..=3 {
        let store = cluster.store(id);
        assert_eq!(store.members(), [expected(1), expected(2), expected(3)]);
        assert_eq!(store.cluster_version(), Some(FEATURE_LEVEL));
    }
    // A restart with the same URLs writes nothing, and one with others writes them.
    let entries = |cluster: &Cluster| cluster.store(1).reader().applied().0;
    for (url, changes) in [("http://client3:2379", false), ("http://moved:2379", true)] {
        cluster.kill(3);
        cluster.pass(Duration::from_secs(3)).await;
        let before = entries(&cluster);
        cluster.start(3, Options { advertise_client_urls: vec![url.into()], ..options(3, 3) }).unwrap();
        let store = cluster.store(3);
        assert!(!*store.caught_up().borrow());
        cluster.until("it has caught up", |_| *store.caught_up().borrow()).await;
        cluster.pass(Duration::from_secs(1)).await;
        assert_eq!(entries(&cluster) - before, u64::from(changes), "{url}");
        assert_eq!(cluster.store(1).members()[2].client_urls, [url]);
    }
}

#[tokio::test]
async fn a_later_name_is_taken_and_published() {
    let mut cluster = Cluster::of(1).await;
    cluster.kill(1);
    let mut renamed = Options { name: "other".into(), ..options(1, 1) };
    cluster.start(1, Options { name: "ignored".into(), ..options(1, 1) }).unwrap();
    assert_eq!(cluster.store(1).name(), "m1", "the flag was not given");
    cluster.kill(1);
    renamed.given.name = true;
    cluster.start(1, renamed).unwrap();
    let store = cluster.store(1);
    cluster.until("the name is known", |_| store.members()[0].name == "other").await;
    cluster.kill(1);
    cluster.start(1, options(1, 1)).unwrap();
    assert_eq!(cluster.store(1).name(), "other", "it was stored");
}

#[tokio::test]
async fn the_alarm_of_the_quota_is_lowered_when_a_tenth_is_free_and_only_if_that_is_wanted() {
    let raise = |member| Command::Alarm { raise: true, member, alarm: Alarm::NoSpace };
    for (clears_no_space, quota, lowers) in
        [(false, -1, false), (true, -1, true), (true, 1 << 30, true), (true, 1, false)]
    {
        let upkeep = Upkeep { clears_no_space, ..Upkeep::default() };
        let mut cluster = Cluster::with(1, |options: &mut Options| {
            (options.upkeep, options.quota_bytes) = (upkeep, quota);
        })
        .await;
        let store = cluster.store(1);
        cluster.run(store.propose(raise(1))).await.unwrap();
        cluster.run(store.propose(raise(7))).await.unwrap();
        let begin = cluster.clock.now();
        cluster.pass(Duration::from_millis(5_100)).await;
        assert!(cluster.clock.now() - begin < Duration::from_secs(6));
        let expected = if lowers { vec![(7, Alarm::NoSpace)] } else { vec![(1, Alarm::NoSpace), (7, Alarm::NoSpace)] };
        assert_eq!(store.reader().alarms().unwrap(), expected, "its own, with a quota of {quota}");
        let entries = store.reader().applied().0;
        cluster.pass(Duration::from_secs(11)).await;
        assert_eq!(store.reader().applied().0, entries, "nothing is left to lower");
    }
}

#[tokio::test]
async fn the_alarm_stays_until_a_tenth_of_the_quota_is_free() {
    let mut cluster = Cluster::of(1).await;
    let store = cluster.store(1);
    let value = "v".repeat(1_000);
    for n in 0..300 {
        cluster.run(store.propose(put(&n.to_string(), &value))).await.unwrap();
    }
    cluster.pass(Duration::from_secs(2)).await;
    let taken = i64::try_from(store.reader().size().0).unwrap();
    drop(store);
    cluster.kill(1);
    for (percent, lowers) in [(93, false), (87, true)] {
        let quota = taken * 100 / percent;
        let upkeep = Upkeep { clears_no_space: true, ..Upkeep::default() };
        cluster.start(1, Options { upkeep, quota_bytes: quota, ..options(1, 1) }).unwrap();
        let store = cluster.store(1);
        let raise = Command::Alarm { raise: true, member: 1, alarm: Alarm::NoSpace };
        cluster.run(store.propose(raise)).await.unwrap();
        cluster.pass(Duration::from_secs(6)).await;
        let (size, alarms) = (store.reader().size().0, store.reader().alarms().unwrap());
        assert_eq!(alarms.is_empty(), lowers, "{size} of {quota}");
        drop(store);
        cluster.kill(1);
    }
}

#[tokio::test]
async fn only_the_leader_compacts_and_keeps_what_the_flag_says() {
    let upkeep = Upkeep { auto_compaction: Some(AutoCompaction::Revisions(20)), ..Upkeep::default() };
    let mut cluster = Cluster::with(3, |options: &mut Options| options.upkeep = upkeep).await;
    let store = cluster.store(cluster.leader());
    write(&mut cluster, &store, 49).await;
    assert_eq!(store.reader().compacted(), -1);
    cluster.pass(Duration::from_secs(290)).await;
    assert_eq!(store.reader().compacted(), -1, "every five minutes");
    let before = store.reader().applied().0;
    cluster.pass(Duration::from_secs(20)).await;
    assert_eq!(store.reader().compacted(), 30);
    cluster.pass(Duration::from_secs(310)).await;
    assert_eq!(store.reader().applied().0, before + 1, "one compaction by one member");
}

#[tokio::test]
async fn history_is_kept_for_a_period() {
    let upkeep =
        Upkeep { auto_compaction: Some(AutoCompaction::Periodic(Duration::from_secs(10))), ..Upkeep::default() };
    let mut cluster = Cluster::with(1, |options: &mut Options| options.upkeep = upkeep).await;
    let store = cluster.store(1);
    for _ in 0..25 {
        write(&mut cluster, &store, 1).await;
        cluster.pass(Duration::from_secs(1)).await;
    }
    let kept = store.reader().revision() - store.reader().compacted();
    assert!((10..=20).contains(&kept), "{kept} revisions of one second each");
    // Somebody else has compacted further. That is no error, and the rule continues.
    cluster.run(store.compact(store.reader().revision(), false)).await.unwrap();
    let compacted = store.reader().compacted();
    for _ in 0..25 {
        write(&mut cluster, &store, 1).await;
        cluster.pass(Duration::from_secs(1)).await;
    }
    assert!(store.reader().compacted() > compacted);
}

#[tokio::test]
async fn connections_follow_the_members_at_their_newest_addresses() {
    let mut cluster = Cluster::of(3).await;
    let address = |id: u64| vec![format!("peer{id}:2380")];
    let called = |cluster: &Cluster| cluster.peers(1).called.lock().clone();
    let first = called(&cluster).last().unwrap().clone();
    assert_eq!(first, (vec![(NodeId(2), address(2)), (NodeId(3), address(3))], Default::default()));
    let calls = called(&cluster).len();
    let store = cluster.store(1);
    write(&mut cluster, &store, 3).await;
    cluster.pass(Duration::from_secs(1)).await;
    assert_eq!(called(&cluster).len(), calls, "nothing has changed");
    let update = MemberCommand::Update { id: 3, peer_urls: vec!["http://moved:1".into()] };
    cluster.run(store.propose(Command::Membership(update))).await.unwrap();
    cluster.pass(Duration::from_millis(100)).await;
    let (others, _) = called(&cluster).last().unwrap().clone();
    assert_eq!(others[1], (NodeId(3), vec!["moved:1".into(), "peer3:2380".into()]), "the newest first");
    assert_eq!(called(&cluster).len(), calls + 1);
    // A state that is being repaired knows nothing.
    store.0.link.stateless.store(true, std::sync::atomic::Ordering::Relaxed);
    let update = MemberCommand::Update { id: 3, peer_urls: vec!["http://again:1".into()] };
    cluster.run(store.propose(Command::Membership(update))).await.unwrap();
    cluster.pass(Duration::from_millis(100)).await;
    assert_eq!(called(&cluster).len(), calls + 1);
}
