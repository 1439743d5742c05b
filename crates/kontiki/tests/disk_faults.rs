//! Pauses and kills members under load. A leader that was paused returns no stale data and revokes no lease early, and
//! no acknowledged write is lost if all members are killed at the same time. A member with a full disk still serves
//! reads, accepts writes again when there is space, and can be stopped.

use std::time::Duration;

use kontiki_api::rpc::compare::{CompareResult, CompareTarget, TargetUnion};
use kontiki_api::rpc::lease_client::LeaseClient;
use kontiki_api::rpc::{
    Compare, LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, request_op,
};
use tokio::time::{Instant, sleep, timeout};

use crate::effort;
use crate::ledger::Load;
use crate::support::{Cluster, PATIENCE};
use crate::whole::{progress, whole};

/// Longest time for a request before another member is tried.
const ANSWER: Duration = Duration::from_millis(700);
const REGISTER: &str = "register";
/// The default election timeout.
const ELECTION: Duration = Duration::from_secs(1);

/// Puts a key with a lease at one of some members, with as many attempts as necessary. Returns its revision.
async fn put(cluster: &Cluster, members: &[usize], key: &str, value: &str, lease: i64) -> i64 {
    let begin = Instant::now();
    for turn in 0.. {
        let request =
            PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), lease, ..PutRequest::default() };
        let mut client = cluster.kv(members[turn % members.len()]);
        match timeout(ANSWER, client.put(request)).await {
            Ok(Ok(answer)) => return answer.into_inner().header.unwrap().revision,
            _ if begin.elapsed() < PATIENCE => sleep(Duration::from_millis(20)).await,
            other => panic!("{key} cannot be put: {other:?}"),
        }
    }
    unreachable!("the loop ends by itself")
}

/// Reads a key from a member (linearizable). None if there is no response in time.
async fn read(cluster: &Cluster, member: usize, key: &str, limit: Duration) -> Option<Option<String>> {
    let request = RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() };
    let answer = timeout(limit, cluster.kv(member).range(request)).await.ok()?.ok()?.into_inner();
    Some(answer.kvs.first().map(|kv| String::from_utf8_lossy(&kv.value).into_owned()))
}

/// Reads a key from the first member that responds.
async fn read_any(cluster: &Cluster, members: &[usize], key: &str) -> Option<String> {
    let begin = Instant::now();
    for turn in 0.. {
        if let Some(seen) = read(cluster, members[turn % members.len()], key, ANSWER).await {
            return seen;
        }
        assert!(begin.elapsed() < PATIENCE, "nobody answers a read of {key}");
    }
    unreachable!("the loop ends by itself")
}

async fn grant(cluster: &Cluster, seconds: i64) -> i64 {
    let mut leases = LeaseClient::new(cluster.channel(0));
    leases.lease_grant(LeaseGrantRequest { ttl: seconds, id: 0 }).await.unwrap().into_inner().id
}

/// Renews a lease once, through one of some members.
async fn keep_alive(cluster: &Cluster, members: &[usize], id: i64) {
    let begin = Instant::now();
    for turn in 0.. {
        let mut leases = LeaseClient::new(cluster.channel(members[turn % members.len()]));
        let requests = futures_util::stream::iter([LeaseKeepAliveRequest { id }]);
        let asked = async { leases.lease_keep_alive(requests).await?.into_inner().message().await };
        match timeout(ANSWER, asked).await {
            Ok(Ok(Some(answer))) => {
                assert!(answer.ttl > 0, "a lease that was kept alive is gone");
                return;
            }
            _ => assert!(begin.elapsed() < PATIENCE, "nobody keeps a lease alive"),
        }
    }
}

/// Changes the register if its revision is still this one.
fn change_if(revision: i64) -> TxnRequest {
    let put = PutRequest { key: REGISTER.into(), value: "from the past".into(), ..PutRequest::default() };
    TxnRequest {
        compare: vec![Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: REGISTER.into(),
            target_union: Some(TargetUnion::ModRevision(revision)),
            ..Compare::default()
        }],
        success: vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }],
        failure: Vec::new(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_stood_still_answers_nothing_stale() {
    let cluster = Cluster::start(3, &[]).await;
    let load = Load::start("load/", &cluster.endpoints(), 4, 100);
    for round in 0..3 {
        progress(&cluster, &load, 50, "the start").await;
        let leader = cluster.wait_leader().await;
        let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
        let old = put(&cluster, &[leader], REGISTER, "old", 0).await;
        // Connections to the leader that are open before it halts.
        let (mut reads, mut writes) = (cluster.kv(leader), cluster.kv(leader));
        assert!(read(&cluster, leader, REGISTER, PATIENCE).await.is_some());
        reads.range(RangeRequest { key: REGISTER.into(), ..RangeRequest::default() }).await.unwrap();
        writes.range(RangeRequest { key: REGISTER.into(), ..RangeRequest::default() }).await.unwrap();
        cluster.pause(leader);
        put(&cluster, &others, REGISTER, "new", 0).await;
        // These requests wait in its sockets. It reads them before it can notice the new leader.
        let read = tokio::spawn(async move {
            timeout(PATIENCE, reads.range(RangeRequest { key: REGISTER.into(), ..RangeRequest::default() })).await
        });
        let write = tokio::spawn(async move { timeout(PATIENCE, writes.txn(change_if(old))).await });
        sleep(Duration::from_millis(200)).await;
        cluster.resume(leader);
        if let Ok(answer) = read.await.unwrap().expect("an answer in time") {
            let value = &answer.get_ref().kvs[0].value;
            assert_eq!(&value[..], b"new", "a stale read in round {round}");
        }
        if let Ok(answer) = write.await.unwrap().expect("an answer in time") {
            assert!(!answer.get_ref().succeeded, "a stale write in round {round}");
        }
        assert_eq!(read_any(&cluster, &[0, 1, 2], REGISTER).await.as_deref(), Some("new"));
    }
    whole(&cluster, &load.stop().await).await;
}

/// It is still the leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_stood_still_for_less_than_an_election_revokes_no_lease_early() {
    leases_live_on(ELECTION / 3).await;
}

/// Another member has become the leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_stood_still_for_two_elections_revokes_no_lease_early() {
    leases_live_on(ELECTION * 5 / 2).await;
}

/// Pauses the leader for some time, while one lease is renewed through other members and another one expires.
async fn leases_live_on(pause: Duration) {
    const TTL: Duration = Duration::from_secs(4);
    let cluster = Cluster::start(3, &[]).await;
    let leader = cluster.wait_leader().await;
    let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
    let granted = Instant::now(); // or a moment later
    let (kept, left) = (grant(&cluster, TTL.as_secs() as i64).await, grant(&cluster, TTL.as_secs() as i64).await);
    put(&cluster, &others, "kept", "here", kept).await;
    put(&cluster, &others, "left", "here", left).await;
    cluster.pause(leader);
    let mut running = false;
    // When the old leader continues, the lease that is renewed elsewhere looks expired to it.
    while granted.elapsed() < TTL + ELECTION {
        if !running && granted.elapsed() >= pause {
            cluster.resume(leader);
            running = true;
        }
        keep_alive(&cluster, &others, kept).await;
        assert!(read_any(&cluster, &others, "kept").await.is_some(), "a lease that was kept alive is revoked");
        let there = read_any(&cluster, &others, "left").await.is_some();
        let age = granted.elapsed();
        assert!(there || age >= TTL, "a lease is revoked {age:?} after its grant");
        sleep(Duration::from_millis(50)).await;
    }
    // When it is no longer renewed, the lease expires, even after changes of the leader.
    let begin = Instant::now();
    while read_any(&cluster, &others, "kept").await.is_some() || read_any(&cluster, &others, "left").await.is_some() {
        assert!(begin.elapsed() < effort::time_limit(3 * TTL), "a lease does not end");
        sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_when_all_members_are_killed_at_once_again_and_again() {
    let mut cluster = Cluster::start(3, &[]).await;
    let load = Load::start("load/", &cluster.endpoints(), 8, 200);
    for round in 0..6_u64 {
        progress(&cluster, &load, 100, &format!("kill {round}")).await;
        sleep(Duration::from_millis(7 * round)).await;
        (0..3).for_each(|index| cluster.kill(index));
        (0..3).for_each(|index| cluster.spawn(index));
    }
    progress(&cluster, &load, 100, "the last kill").await;
    let ledger = load.stop().await;
    for index in 0..3 {
        cluster.wait_ready(index).await;
    }
    whole(&cluster, &ledger).await;
}

/// Members with a full disk.
#[cfg(target_os = "linux")]
mod without_room {
    use rustix::process::{Pid, Resource, Rlimit, prlimit};

    use super::*;

    /// Limits the size of a running member's files. This simulates a full disk without mounting one. With quotas,
    /// network file systems and copy-on-write file systems, space can also end in the middle of an existing file.
    fn limit_files(cluster: &Cluster, bytes: Option<u64>) {
        let lock = std::fs::read_to_string(cluster.data_dir(0).join("member/LOCK")).unwrap();
        let process = Pid::from_raw(lock.trim().parse().unwrap());
        prlimit(process, Resource::Fsize, Rlimit { current: bytes, maximum: None }).unwrap();
    }

    /// Puts keys of 8 KiB until one is refused. Returns the number of acknowledged ones. The write before the refused
    /// one was already in progress when the disk became full. Its result is not known, so its response is late.
    async fn fill(cluster: &Cluster, name: &str) -> usize {
        let mut client = cluster.kv(0);
        let mut acknowledged = 0;
        for index in 0..4_000 {
            let (key, value) = (format!("{name}/{index:04}"), vec![b'x'; 8 << 10]);
            let put = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
            match timeout(PATIENCE, client.put(put)).await.expect("an answer in time") {
                Ok(_) => acknowledged += 1,
                Err(late) if index == acknowledged && late.message().contains("request timed out") => {}
                Err(refusal) => {
                    assert!(refusal.message().contains("database space exceeded"), "{refusal:?}");
                    return acknowledged;
                }
            }
        }
        panic!("it writes more than it may");
    }

    async fn count(cluster: &Cluster, prefix: &str) -> i64 {
        let end = format!("{prefix}0"); // the character after the slash
        let range = RangeRequest {
            key: format!("{prefix}/").into(),
            range_end: end.into(),
            count_only: true,
            ..RangeRequest::default()
        };
        timeout(PATIENCE, cluster.kv(0).range(range)).await.expect("an answer in time").unwrap().into_inner().count
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_member_without_room_reads_on_and_writes_again_once_there_is_some() {
        let mut cluster = Cluster::start(1, &[]).await;
        put(&cluster, &[0], "before", "here", 0).await;
        for round in 0..2 {
            // The limit is within the current log segment, and above the size of the state file.
            limit_files(&cluster, Some(1 << 20));
            let name = format!("round{round}");
            let acknowledged = fill(&cluster, &name).await;
            assert_eq!(read(&cluster, 0, "before", PATIENCE).await.unwrap().as_deref(), Some("here"));
            limit_files(&cluster, None);
            let freed = Instant::now();
            put(&cluster, &[0], "after", &name, 0).await;
            assert!(
                freed.elapsed() < effort::time_limit(Duration::from_secs(5)),
                "it writes {:?} after there is room",
                freed.elapsed()
            );
            // The write with the late response may have been written anyway.
            let found = count(&cluster, &name).await;
            assert!((acknowledged as i64..=acknowledged as i64 + 1).contains(&found), "{found} of {acknowledged}");
            if round == 1 {
                cluster.kill(0);
                cluster.start_member(0).await;
                assert_eq!(count(&cluster, &name).await, found, "what was acknowledged on a full disk survives");
            }
        }
        assert!(cluster.log(0).contains("the write-ahead log disk is full"), "{}", cluster.log(0));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_member_without_room_ends_on_request() {
        let mut cluster = Cluster::start(1, &[]).await;
        limit_files(&cluster, Some(64 << 10));
        let acknowledged = fill(&cluster, "full").await;
        let begin = Instant::now();
        let status = cluster.terminate(0).await;
        assert!(
            status.success() && begin.elapsed() < effort::time_limit(Duration::from_secs(5)),
            "{status} after {:?}",
            begin.elapsed()
        );
        assert!(cluster.log(0).contains("stopped"), "{}", cluster.log(0));
        cluster.start_member(0).await;
        assert!(count(&cluster, "full").await >= acknowledged as i64);
    }
}
