//! Leases, as clients see them: limits of their times, renewals, and their end.

use std::time::Duration;

use bytes::Bytes;
use kontiki_kv::{Command, OperationError, PutRequest, Reply};
use kontiki_world::Clock;

use super::cluster::{Cluster, options};
use crate::{LeaseTimeToLive, Options, Store, StoreError, Upkeep};

fn unknown() -> LeaseTimeToLive {
    LeaseTimeToLive { ttl: -1, granted_ttl: 0, keys: Vec::new() }
}

async fn attach(cluster: &mut Cluster, store: &Store, lease: i64) {
    let key = Bytes::from(format!("of/{lease}"));
    let put = Command::Put(PutRequest { key, lease, ..PutRequest::default() });
    cluster.run(store.propose(put)).await.unwrap();
}

#[tokio::test]
async fn a_lease_lasts_at_least_one_and_a_half_election_timeouts_and_at_most_etcds_maximum() {
    let mut cluster = Cluster::with(1, |options| options.election_timeout = Duration::from_millis(2_500)).await;
    let store = cluster.store(1);
    let most = 9_000_000_000;
    for (id, (ttl, granted)) in (1..).zip([(-5, 4), (0, 4), (3, 4), (4, 4), (5, 5), (most, most)]) {
        let reply = cluster.run(store.lease_grant(id, ttl)).await.unwrap().reply;
        assert_eq!(reply, Reply::LeaseGrant { id, ttl: granted });
    }
    let refused = |error| Err(StoreError::Operation(error));
    assert_eq!(cluster.run(store.lease_grant(9, most + 1)).await, refused(OperationError::LeaseTtlTooLarge));
    assert_eq!(cluster.run(store.lease_grant(1, 9)).await, refused(OperationError::LeaseExists));
}

#[tokio::test]
async fn a_lease_without_an_id_gets_a_free_one() {
    let mut cluster = Cluster::of(1).await;
    let store = cluster.store(1);
    let mut ids = std::collections::BTreeSet::new();
    for _ in 0..20 {
        let Reply::LeaseGrant { id, .. } = cluster.run(store.lease_grant(0, 100)).await.unwrap().reply else {
            panic!()
        };
        assert!(id > 0 && ids.insert(id));
    }
    assert!(ids.last().unwrap() > &(1 << 40), "{ids:?}");
}

#[tokio::test]
async fn every_member_renews_and_describes_leases_until_they_end() {
    let mut cluster = Cluster::of(3).await;
    let (leader, follower) = (cluster.store(cluster.leader()), cluster.store(cluster.follower()));
    for id in [1, 2] {
        cluster.run(follower.lease_grant(id, 10)).await.unwrap();
        attach(&mut cluster, &follower, id).await;
    }
    for store in [&leader, &follower] {
        for (keys, expected) in [(false, vec![]), (true, vec![Bytes::from("of/1")])] {
            let told = cluster.run(store.lease_time_to_live(1, keys)).await.unwrap();
            assert!((9..=10).contains(&told.ttl), "{told:?}");
            assert_eq!((told.granted_ttl, told.keys), (10, expected));
        }
        assert_eq!(cluster.run(store.lease_time_to_live(9, true)).await, Ok(unknown()));
        assert_eq!(cluster.run(store.lease_keep_alive(9)).await, Ok(0));
    }
    cluster.pass(Duration::from_secs(6)).await;
    assert_eq!(cluster.run(follower.lease_keep_alive(2)).await, Ok(10));
    cluster.pass(Duration::from_millis(4_500)).await;
    assert_eq!(cluster.run(leader.lease_time_to_live(1, true)).await, Ok(unknown()));
    assert_eq!(cluster.run(leader.lease_time_to_live(2, false)).await.unwrap().ttl, 5);
    assert_eq!(leader.reader().leases().unwrap().len(), 1);
    assert_eq!(leader.reader().lease_keys(1).unwrap().len(), 0);
    let seen = leader.statistics();
    assert_eq!((seen.leases_granted, seen.leases_revoked, seen.leases_expired), (2, 1, 1));
    assert_eq!(follower.statistics().leases_expired, 0);
}

#[tokio::test]
async fn a_renewal_without_a_leader_ends_after_the_time_for_requests() {
    let mut cluster = Cluster::empty();
    cluster.start(1, options(1, 2)).unwrap();
    let store = cluster.store(1);
    let (renewed, time) = cluster.timed(store.lease_keep_alive(1)).await;
    assert_eq!(renewed, Err(StoreError::NoLeader));
    assert!((Duration::from_secs(7)..Duration::from_millis(8_300)).contains(&time), "{time:?}");
}

/// A lease whose remaining time is recorded is renewed only after the record is withdrawn.
#[tokio::test]
async fn a_new_leader_continues_where_the_last_one_was() {
    let upkeep = Upkeep { lease_error: Duration::from_secs(2), ..Upkeep::default() };
    let mut cluster = Cluster::with(3, |options: &mut Options| options.upkeep = upkeep).await;
    let leader = cluster.leader();
    let store = cluster.store(cluster.follower());
    for id in [1, 2] {
        cluster.run(store.lease_grant(id, 20)).await.unwrap();
    }
    cluster
        .until("both are recorded", |_| store.reader().lease_rows(0, 9).unwrap().iter().all(|row| row.1.left.is_some()))
        .await;
    assert_eq!(cluster.run(store.lease_keep_alive(2)).await, Ok(20));
    assert_eq!(store.reader().lease_row(2).unwrap().unwrap().left, None, "before the client has its answer");
    cluster.kill(leader);
    cluster.run(store.read_barrier()).await.unwrap();
    let [one, two] = [1, 2].map(|id| (id, store.reader().lease_row(id).unwrap().unwrap().left));
    assert!(one.1.is_some() && two.1.is_none(), "{one:?} {two:?}");
    let begin = cluster.clock.now();
    cluster.until("the first one ends", |_| store.reader().leases().unwrap().len() == 1).await;
    assert!(cluster.clock.now() - begin < Duration::from_secs(13));
    cluster.until("the second one ends", |_| store.reader().leases().unwrap().is_empty()).await;
    assert!(cluster.clock.now() - begin > Duration::from_secs(18), "it was renewed");
}

#[tokio::test]
async fn many_renewals_of_one_member_reach_the_leader_together() {
    let mut cluster = Cluster::of(1).await;
    let store = cluster.store(1);
    cluster.run(store.lease_grant(1, 60)).await.unwrap();
    let renewals: Vec<_> = (0..5_000).map(|_| store.0.link.renewals.add(1)).collect();
    cluster.pass(Duration::from_millis(50)).await;
    for mut renewal in renewals {
        assert_eq!(renewal.try_recv().unwrap().unwrap().ttl, 60);
    }
    assert_eq!(store.statistics().leases_renewed, 5_000);
}

#[tokio::test]
async fn a_new_leader_does_not_restart_a_short_lease() {
    let mut cluster = Cluster::of(3).await;
    let store = cluster.store(cluster.follower());
    cluster.run(store.lease_grant(1, 10)).await.unwrap();
    cluster.pass(Duration::from_secs(6)).await;
    cluster.kill(cluster.leader());
    let left = cluster.run(store.lease_time_to_live(1, false)).await.unwrap().ttl;
    assert!((4..=6).contains(&left), "{left}");
}

#[tokio::test]
async fn repeated_leader_changes_keep_only_the_renewed_lease_alive() {
    const ABANDONED: i64 = 1;
    const RENEWED: i64 = 2;
    let mut cluster = Cluster::of(3).await;
    let store = cluster.store(1);
    let begin = cluster.clock.now();
    for id in [ABANDONED, RENEWED] {
        cluster.run(store.lease_grant(id, 10)).await.unwrap();
    }
    while store.reader().lease_row(ABANDONED).unwrap().is_some() {
        assert!(cluster.clock.now() - begin < Duration::from_secs(16), "the abandoned lease is still alive");
        let leader = cluster.store(cluster.leader());
        let successor = cluster.follower();
        cluster.run(leader.move_leader(Some(successor))).await.unwrap();
        cluster.pass(Duration::from_millis(2_200)).await;
        assert_eq!(cluster.run(store.lease_keep_alive(RENEWED)).await, Ok(10));
    }
    assert!(cluster.clock.now() - begin > Duration::from_secs(10));
}
