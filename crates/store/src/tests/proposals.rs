//! Proposals, reads and compactions: their limits, and how they end.

use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use kontiki_kv::{
    Alarm, Command, DeleteRangeRequest, KeyRange, KvError, OperationError, PutRequest, RangeRequest, Reply, RequestOp,
    ResponseOp, TxnRequest, cost,
};
use kontiki_raft::Index;
use tokio::sync::oneshot;

use super::cluster::{Cluster, options, poll, put};
use crate::entry::{HEADER_BYTES, encode_entry};
use crate::link::Waiter;
use crate::{GROUP, Options, StopReason, StoreError};

const FULL: Result<(), StoreError> = Err(StoreError::Operation(OperationError::NoSpace));

fn delete() -> Command {
    let range = KeyRange { key: "k".into(), range_end: Bytes::new() };
    Command::DeleteRange(DeleteRangeRequest { range, prev_kv: false })
}

/// The bytes of a command in the log that count for `--max-request-bytes`.
fn length(cluster: &Cluster, command: &Command) -> usize {
    let payload = encode_entry(1, 1, cluster.store(1).proposer(), command, cost(command));
    payload.len() - HEADER_BYTES
}

#[tokio::test]
async fn a_request_may_have_as_many_bytes_as_the_flag_says() {
    let mut cluster = Cluster::with(1, |options| options.request_bytes_max = 1_000).await;
    let store = cluster.store(1);
    let rest = 1_000 - length(&cluster, &put("k", ""));
    // The length of the value is itself a number of one or two bytes, so the last few lengths are tried.
    let largest = (rest - 4..=rest).rev().find(|bytes| length(&cluster, &put("k", &"v".repeat(*bytes))) == 1_000);
    let largest = "v".repeat(largest.unwrap());
    let applied = cluster.run(store.propose(put("k", &largest))).await.unwrap();
    assert_eq!((applied.revision, applied.reply), (2, Reply::Put(None)));
    let larger = put("k", &(largest + "v"));
    assert_eq!(cluster.run(store.propose(larger)).await, Err(StoreError::RequestTooLarge));
    assert_eq!(store.reader().revision(), 2);
}

#[tokio::test]
async fn a_request_that_no_frame_can_carry_is_refused_whatever_the_flag_says() {
    let mut cluster = Cluster::with(3, |options| options.request_bytes_max = 128 << 20).await;
    let store = cluster.store(1);
    let huge = put("k", &"v".repeat(kontiki_transport::FRAME_BYTES_MAX));
    assert_eq!(cluster.run(store.propose(huge)).await.map(drop), Err(StoreError::RequestTooLarge));
    assert_eq!(cluster.run(store.propose(put("k", "v"))).await.unwrap().revision, 2);
}

#[tokio::test]
async fn only_so_many_proposals_and_bytes_wait_at_a_time() {
    let mut cluster = Cluster::of(1).await;
    let store = cluster.store(1);
    let link = store.0.link.clone();
    let bytes = length(&cluster, &put("k", "v")) as u64;
    for (others, taken) in [((256 << 20) - bytes, true), ((256 << 20) - bytes + 1, false)] {
        link.pending_bytes.store(others, Relaxed);
        let proposed = cluster.run(store.propose(put("k", "v"))).await;
        assert_eq!(proposed.map(drop), if taken { Ok(()) } else { Err(StoreError::TooManyRequests) });
        assert_eq!(link.pending_bytes.load(Relaxed), others, "a proposal counts only while it waits");
    }
    link.pending_bytes.store(0, Relaxed);
    let mut answers = Vec::new();
    let mut wait = |count: u64| {
        for _ in 0..count {
            let (sender, answer) = oneshot::channel();
            answers.push(answer);
            link.expect_proposal(1_000_000 + answers.len() as u64, Waiter { sender, since: store.0.now(), term: 1 });
        }
    };
    wait(49_999);
    assert_eq!(store.statistics().proposals_pending, 49_999);
    cluster.run(store.propose(put("k", "v"))).await.unwrap();
    wait(1);
    assert_eq!(cluster.run(store.propose(put("k", "v"))).await, Err(StoreError::TooManyRequests));
    assert_eq!(link.pending_bytes.load(Relaxed), 0);
}

#[tokio::test]
async fn a_client_is_told_what_its_transaction_has_read() {
    let mut cluster = Cluster::of(3).await;
    let store = cluster.store(cluster.follower());
    cluster.run(store.propose(put("k", "v"))).await.unwrap();
    let range = KeyRange { key: "k".into(), range_end: Bytes::new() };
    let success = vec![RequestOp::Range(RangeRequest { range, ..RangeRequest::default() })];
    let read = Command::Txn(TxnRequest { success, ..TxnRequest::default() });
    let Reply::Txn(reply) = cluster.run(store.propose(read)).await.unwrap().reply else { panic!() };
    assert!(matches!(&reply.responses[..], [ResponseOp::Range(found, 2)] if found.kvs[0].value == "v"));
}

#[tokio::test]
async fn a_full_disk_refuses_only_what_takes_space() {
    let mut cluster = Cluster::of(1).await;
    let store = cluster.store(1);
    let mut proposed = async |command| {
        store.0.link.counters.low_space.store(true, Relaxed);
        cluster.run(store.propose(command)).await.map(drop)
    };
    assert_eq!(proposed(put("k", "v")).await, FULL);
    assert_eq!(proposed(delete()).await, Ok(()));
    assert!(store.reader().alarms().unwrap().is_empty(), "that is no matter of the quota");
}

#[tokio::test]
async fn who_reaches_the_quota_is_refused_and_raises_the_alarm_once() {
    let quota = 10_000_000;
    let mut cluster = Cluster::with(1, |options| options.quota_bytes = quota).await;
    let store = cluster.store(1);
    let largest = quota as u64 - cost(&put("k", "v"));
    let alarm = vec![(1, Alarm::NoSpace)];
    for (size, expected, alarms) in [(largest - 1, Ok(()), &vec![]), (largest, FULL, &alarm), (u64::MAX, FULL, &alarm)]
    {
        let applied = store.reader().applied().0;
        store.0.link.counters.state_bytes.store(size, Relaxed);
        assert_eq!(cluster.run(store.propose(put("k", "v"))).await.map(drop), expected, "{size}");
        assert_eq!(store.reader().alarms().unwrap(), *alarms);
        let entries = store.reader().applied().0 - applied;
        assert_eq!(entries, u64::from(size <= largest), "the put, or the alarm, and nothing for the second refusal");
    }
    assert_eq!(cluster.run(store.propose(delete())).await.map(drop), Ok(()));
    let lower = Command::Alarm { raise: false, member: 1, alarm: Alarm::NoSpace };
    cluster.run(store.propose(lower)).await.unwrap();
    cluster.run(store.propose(put("k", "v"))).await.unwrap();
}

#[tokio::test]
async fn a_quota_of_zero_is_etcds_and_a_negative_one_is_none() {
    for (given, in_force, refuses) in [(0, 2 << 30, true), (-1, 0, false), (5 << 30, 5 << 30, false)] {
        let mut cluster = Cluster::with(1, |options| options.quota_bytes = given).await;
        let store = cluster.store(1);
        assert_eq!(store.status().quota, in_force);
        store.0.link.counters.state_bytes.store(2 << 30, Relaxed);
        assert_eq!(cluster.run(store.propose(put("k", "v"))).await.is_err(), refuses, "{given}");
    }
}

#[tokio::test]
async fn without_a_leader_requests_end_after_the_time_for_requests() {
    let mut cluster = Cluster::empty();
    cluster.start(1, options(1, 2)).unwrap(); // the other founder does not run
    let store = cluster.store(1);
    let limits = Duration::from_secs(7)..Duration::from_millis(8_300); // five seconds and two election timeouts
    let (proposed, time) = cluster.timed(store.propose(put("k", "v"))).await;
    assert!(proposed == Err(StoreError::Timeout) && limits.contains(&time), "{proposed:?} after {time:?}");
    let (read, time) = cluster.timed(store.read_barrier()).await;
    assert!(read == Err(StoreError::Timeout) && limits.contains(&time), "{read:?} after {time:?}");
    let (asked, time) = cluster.timed(store.lease_time_to_live(7, false)).await;
    assert!(asked == Err(StoreError::NoLeader) && limits.contains(&time), "{asked:?} after {time:?}");
    let statistics = store.statistics();
    assert!(statistics.proposals_failed == 1 && statistics.read_indexes_failed > 0);
    store.0.link.leadership.send_modify(|now| now.leader = Some(2));
    let (asked, time) = cluster.timed(store.lease_time_to_live(7, false)).await;
    assert!(asked == Err(StoreError::Timeout) && limits.contains(&time), "{asked:?} after {time:?}");
}

#[tokio::test]
async fn a_stopped_store_refuses_everything_at_once() {
    let mut cluster = Cluster::of(1).await;
    let store = cluster.store(1);
    let waiting = tokio::spawn({
        let store = store.clone();
        async move { store.propose(put("k", "v")).await }
    });
    tokio::task::yield_now().await;
    assert!(!*cluster.peers(1).closed.lock());
    store.stop().await;
    assert!(*cluster.peers(1).closed.lock());
    assert_eq!(waiting.await.unwrap(), Err(StoreError::Stopped));
    assert_eq!(store.propose(put("k", "v")).await, Err(StoreError::Stopped));
    assert_eq!(store.read_barrier().await, Err(StoreError::Stopped));
    assert_eq!(store.lease_time_to_live(1, true).await, Err(StoreError::Stopped));
    assert_eq!(store.lease_keep_alive(1).await, Err(StoreError::Stopped));
    assert_eq!(store.member_remove(1).await, Err(StoreError::Stopped));
    assert!(matches!(store.snapshot_stream().await, Err(StoreError::Stopped)));
    let moved = cluster.timed(store.move_leader(None)).await;
    assert_eq!(moved, (Err(StoreError::Stopped), Duration::ZERO));
}

#[tokio::test]
async fn an_error_of_a_reader_leads_to_a_repair_or_ends_the_member_or_does_nothing() {
    let cluster = Cluster::of(1).await;
    let (store, inbox) = (cluster.store(1), &cluster.lives[&1].parts.inbox);
    store.read_failed(&KvError::Stopped);
    assert!(inbox.is_empty() && store.failed().borrow().is_none());
    store.read_failed(&KvError::HalfSnapshot);
    let events = inbox.drain();
    assert!(matches!(events[..], [kontiki_engine::Event::Damaged(GROUP)]));
    assert!(store.failed().borrow().is_none(), "the others repair it");
    let source = Box::new(redb::Error::Io(std::io::Error::other("no answer")));
    let broken = KvError::Storage { doing: "reading", source };
    store.read_failed(&broken);
    assert!(inbox.is_empty());
    assert_eq!(*store.failed().borrow(), Some(StopReason::Engine(broken.to_string())));
}

#[tokio::test]
async fn a_physical_compaction_waits_for_the_file() {
    let mut cluster = Cluster::of(1).await;
    let store = cluster.store(1);
    for _ in 0..10 {
        cluster.run(store.propose(put("k", "v"))).await.unwrap();
    }
    cluster.run(store.compact(5, false)).await.unwrap();
    assert_eq!((store.reader().compacted(), store.reader().swept() < 5), (5, true));
    cluster.run(store.compact(8, true)).await.unwrap();
    let (applied, time) = cluster.timed(store.compact(9, true)).await;
    let applied = applied.unwrap();
    assert!(time < Duration::from_millis(500), "it need not wait for the next look: {time:?}");
    assert_eq!((applied.reply, store.reader().swept()), (Reply::Compact, 9));
    assert!(!store.0.link.is_checkpoint_awaited());
    for (revision, expected) in [(9, OperationError::Compacted), (12, OperationError::FutureRevision)] {
        assert_eq!(cluster.run(store.compact(revision, true)).await, Err(StoreError::Operation(expected)));
    }
    let mut compaction = Box::pin(store.compact(10, true));
    assert!(poll(&mut compaction).is_pending());
    while store.reader().compacted() < 10 {
        cluster.turn().await;
    }
    store.0.link.stop();
    let ended = (0..100).find_map(|_| {
        cluster.clock.pass(Duration::from_millis(10));
        if let Poll::Ready(ended) = poll(&mut compaction) { Some(ended) } else { None }
    });
    assert_eq!(ended, Some(Err(StoreError::Stopped)), "nobody will remove the data any more");
}

#[tokio::test]
async fn a_defragmentation_happens_with_the_next_checkpoint() {
    let mut cluster = Cluster::of(1).await;
    let store = cluster.store(1);
    for n in 0..80 {
        let put = |key| {
            RequestOp::Put(PutRequest {
                key: format!("{n}/{key}").into(),
                value: vec![7; 500].into(),
                ..PutRequest::default()
            })
        };
        let success = (0..100).map(put).collect();
        cluster.run(store.propose(Command::Txn(TxnRequest { success, ..TxnRequest::default() }))).await.unwrap();
    }
    cluster.pass(Duration::from_secs(2)).await;
    let large = store.reader().file_bytes();
    let all = KeyRange { key: vec![0].into(), range_end: vec![0].into() };
    cluster.run(store.propose(Command::DeleteRange(DeleteRangeRequest { range: all, prev_kv: false }))).await.unwrap();
    cluster.run(store.compact(store.reader().revision(), true)).await.unwrap();
    cluster.pass(Duration::from_secs(2)).await;
    assert_eq!(store.reader().file_bytes(), large, "nobody has asked for it");
    store.defragment();
    cluster.pass(Duration::from_secs(1)).await;
    assert!(store.reader().file_bytes() < large / 4, "{} of {large}", store.reader().file_bytes());
    cluster.run(store.propose(put("k", "v"))).await.unwrap();
}

#[tokio::test]
async fn a_member_without_its_state_says_where_to_read() {
    let cluster = Cluster::of(1).await;
    let store = cluster.store(1);
    assert_eq!(store.check_state(), Ok(()));
    store.0.link.stateless.store(true, Relaxed);
    let expected = "kontiki: this member's state file is corrupt and is being rebuilt from a peer; use another member \
        in the meantime";
    assert_eq!(store.check_state().unwrap_err().to_string(), expected);
}

#[tokio::test]
async fn a_member_restarts_with_everything_that_was_acknowledged() {
    let mut cluster = Cluster::of(3).await;
    let ids = [1, 2, 3];
    for (n, id) in ids.into_iter().cycle().take(9).enumerate() {
        cluster.run(cluster.store(id).propose(put(&n.to_string(), "v"))).await.unwrap();
    }
    ids.into_iter().for_each(|id| cluster.kill(id));
    cluster.disks.values().for_each(|disk| disk.crash());
    for id in ids {
        let flags = Options { name: "m4".into(), initial_cluster: Vec::new(), ..options(id, 3) };
        cluster.start(id, flags).unwrap(); // the flags of a first start do not count
    }
    for id in ids {
        let store = cluster.store(id);
        cluster.run(store.read_barrier()).await.unwrap();
        assert_eq!((store.reader().revision(), store.name()), (10, format!("m{id}").as_str()));
    }
    let node = cluster.lives[&1].parts.engine.node(GROUP).unwrap();
    assert!(node.applied() > Index(9));
}
