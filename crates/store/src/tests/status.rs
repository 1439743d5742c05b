//! What a member reports about itself: status, statistics, and requests that took long.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::Poll;
use std::time::Duration;

use kontiki_kv::{Alarm, Command, KeyRange, TxnRequest};
use kontiki_raft::NodeId;
use kontiki_transport::PeerStatistics;

use super::cluster::{Cluster, options, poll, put};
use crate::{FEATURE_LEVEL, WatchCreate};

#[tokio::test]
async fn a_healthy_member_has_no_errors_and_all_agree_about_the_leader() {
    let mut cluster = Cluster::of(3).await;
    cluster.run(cluster.store(1).propose(put("k", "v"))).await.unwrap();
    cluster.pass(Duration::from_millis(500)).await;
    let leader = cluster.leader();
    let applied = cluster.store(leader).reader().applied();
    for id in 1..=3 {
        let status = cluster.store(id).status();
        assert_eq!((status.member_id, status.leader, status.is_leader), (id, Some(leader), id == leader));
        assert_eq!((status.term, status.is_learner, status.errors.len()), (applied.1, false, 0));
        assert_eq!((status.raft_index, status.applied_index), (applied.0, applied.0));
        assert_eq!(status.cluster_id, cluster.store(1).status().cluster_id);
        assert!(status.db_size >= status.db_size_in_use && status.db_size_in_use > 0);
        assert_eq!(cluster.store(id).cluster_version(), Some(FEATURE_LEVEL));
        assert_eq!(cluster.store(id).data_dir(), std::path::Path::new("/data"));
    }
}

#[tokio::test]
async fn each_problem_is_named_in_its_own_words() {
    let mut cluster = Cluster::of(1).await;
    let store = cluster.store(1);
    for alarm in [Alarm::NoSpace, Alarm::Corrupt] {
        cluster.run(store.propose(Command::Alarm { raise: true, member: 1, alarm })).await.unwrap();
    }
    let alarms = ["memberID:1 alarm:NOSPACE ", "memberID:1 alarm:CORRUPT "];
    assert_eq!(store.status().errors, alarms);
    let counters = &store.0.link.counters;
    for (flag, text) in [
        (&counters.low_space, "kontiki: a disk of this member is full"),
        (&counters.disk_stalled, "kontiki: the disk with this member's log does not respond"),
        (
            &counters.repairing,
            "kontiki: this member's data is corrupt; the member will rejoin the cluster once it has been repaired from \
             its peers",
        ),
    ] {
        flag.store(true, Relaxed);
        assert_eq!(store.status().errors, [text, alarms[0], alarms[1]]);
        flag.store(false, Relaxed);
    }
    store.0.link.leadership.send_modify(|now| now.leader = None);
    assert_eq!(store.status().errors, ["etcdserver: no leader", alarms[0], alarms[1]]);
    assert_eq!(store.status().leader, None);
}

#[tokio::test]
async fn every_counter_has_its_own_number() {
    let cluster = Cluster::of(1).await;
    let store = cluster.store(1);
    let counters = &store.0.link.counters;
    let all: [&AtomicU64; 17] = [
        &counters.leader_changes,
        &counters.commit,
        &counters.applied,
        &counters.proposals_failed,
        &counters.read_indexes_failed,
        &counters.puts,
        &counters.deletes,
        &counters.txns,
        &counters.events,
        &counters.leases_granted,
        &counters.leases_revoked,
        &counters.leases_renewed,
        &counters.leases_expired,
        &counters.snapshots_sent,
        &counters.snapshots_installed,
        &counters.mended,
        &store.0.timings.log_bytes,
    ];
    all.iter().zip(100..).for_each(|(counter, number)| counter.store(number, Relaxed));
    let mut stream = store.watch_stream();
    (0..3).for_each(|_| stream.create(WatchCreate::default()));
    stream.create(WatchCreate { start_revision: 1, ..WatchCreate::default() });
    let _other = store.watch_stream();
    let seen = store.statistics();
    let numbers = [
        seen.leader_changes,
        seen.proposals_committed,
        seen.proposals_applied,
        seen.proposals_failed,
        seen.read_indexes_failed,
        seen.put_total,
        seen.delete_total,
        seen.txn_total,
        seen.events_total,
        seen.leases_granted,
        seen.leases_revoked,
        seen.leases_renewed,
        seen.leases_expired,
        seen.snapshots_sent,
        seen.snapshots_installed,
        seen.mended,
        seen.log_bytes,
    ];
    assert!(numbers.into_iter().eq(100..117), "{numbers:?}");
    assert_eq!((seen.watchers, seen.slow_watchers, seen.watch_streams, seen.proposals_pending), (4, 1, 2, 0));
    assert!(seen.log_sync.counts.iter().sum::<u64>() > 0 && !seen.low_space && !seen.disk_stalled);
    counters.low_space.store(true, Relaxed);
    assert!(store.statistics().low_space && !store.statistics().disk_stalled);
    counters.low_space.store(false, Relaxed);
    counters.disk_stalled.store(true, Relaxed);
    assert!(!store.statistics().low_space && store.statistics().disk_stalled);
}

#[tokio::test]
async fn the_traffic_with_a_peer_is_reported_in_seconds() {
    let cluster = Cluster::of(1).await;
    let mut peer = PeerStatistics {
        connected: true,
        bytes_sent: 1,
        bytes_received: 2,
        frames_dropped: 3,
        disconnects: 4,
        rtt_us: Some(2_500_000),
        rtt_sum_us: 7_000_000,
        ..PeerStatistics::default()
    };
    peer.rtt_counts[1] = 9;
    let bounds = peer.rtt_counts.len() - 1;
    cluster.peers(1).statistics.lock().insert(NodeId(7), peer);
    let peers = cluster.store(1).statistics().peers;
    let [seen] = &peers[..] else { panic!("{peers:?}") };
    assert_eq!((seen.id, seen.connected, seen.rtt_seconds, seen.rtt.sum), (7, true, Some(2.5), 7.0));
    assert_eq!((seen.sent_bytes, seen.received_bytes, seen.sent_failures, seen.disconnects), (1, 2, 3, 4));
    assert_eq!((seen.rtt.bounds.len(), seen.rtt.counts.len(), seen.rtt.counts[1]), (bounds, bounds + 1, 9));
    assert_eq!(seen.rtt.bounds[..3], [1e-4, 2e-4, 4e-4]);
}

#[tokio::test]
async fn commands_are_counted_when_they_are_applied() {
    let mut cluster = Cluster::of(1).await;
    let store = cluster.store(1);
    let before = store.statistics();
    assert_eq!((before.leader_changes, before.put_total, before.events_total), (1, 0, 0));
    let range = KeyRange { key: "k".into(), range_end: Default::default() };
    let delete = kontiki_kv::DeleteRangeRequest { range: range.clone(), prev_kv: false };
    for command in [
        put("k", "1"),
        put("k", "2"),
        Command::DeleteRange(delete),
        Command::Txn(TxnRequest::default()),
        Command::LeaseGrant { id: 1, ttl: 100 },
        Command::LeaseGrant { id: 2, ttl: 100 },
        Command::LeaseRevoke { id: 1 },
    ] {
        cluster.run(store.propose(command)).await.unwrap();
    }
    for refused in [Command::LeaseGrant { id: 2, ttl: 100 }, Command::LeaseRevoke { id: 1 }] {
        cluster.run(store.propose(refused)).await.unwrap_err();
    }
    let seen = store.statistics();
    assert_eq!((seen.put_total, seen.delete_total, seen.txn_total, seen.events_total), (2, 1, 1, 3));
    assert_eq!((seen.leases_granted, seen.leases_revoked, seen.leases_expired), (2, 1, 0));
    cluster.run(store.lease_keep_alive(2)).await.unwrap();
    assert_eq!(store.statistics().leases_renewed, 1);
    store.slow_applies().set_limit(Duration::ZERO);
    store.slow_applies().range(Duration::from_nanos(1), &range);
    assert_eq!(store.slow_applies().count(), 1);
}

#[tokio::test]
async fn raft_describes_itself_while_it_takes_part() {
    let mut cluster = Cluster::empty();
    cluster.start(1, options(1, 2)).unwrap();
    let store = cluster.store(1);
    let status = cluster.run(store.raft_status()).await.unwrap();
    assert_eq!(status.id, NodeId(1));
    assert!(!store.0.link.wants_status());
    // The replica answers only when the engine runs.
    let mut silent = Box::pin(store.raft_status());
    for (time, over) in [(0, false), (999, false), (1, true)] {
        cluster.clock.pass(Duration::from_millis(time));
        let answer = poll(&mut silent);
        assert!(if over { answer == Poll::Ready(None) } else { answer.is_pending() }, "{answer:?}");
    }
}
