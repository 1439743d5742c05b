//! The leadership: who may give it away, to whom, and what a leader does before it stops.

use std::time::Duration;

use super::cluster::{Cluster, poll, put};
use crate::StoreError;

#[tokio::test]
async fn the_leader_gives_its_place_to_another_voter_and_to_nobody_else() {
    let mut cluster = Cluster::of(3).await;
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let store = cluster.store(leader);
    assert_eq!(cluster.store(follower).move_leader(Some(leader)).await, Err(StoreError::NotLeader));
    assert_eq!(store.move_leader(Some(leader)).await, Ok(()));
    assert_eq!(store.move_leader(Some(77)).await, Err(StoreError::BadTransferee));
    assert!(store.status().is_leader);
    let (moved, time) = cluster.timed(store.move_leader(Some(follower))).await;
    assert!(moved == Ok(()) && time < Duration::from_millis(500), "{moved:?} after {time:?}");
    assert_eq!(cluster.leader(), follower);
    let changes = cluster.store(leader).statistics().leader_changes;
    cluster.run(cluster.store(follower).move_leader(None)).await.unwrap();
    assert_ne!(cluster.leader(), follower);
    cluster.pass(Duration::from_millis(500)).await;
    assert_eq!(cluster.store(leader).statistics().leader_changes, changes + 1);
}

#[tokio::test]
async fn a_transfer_to_a_silent_member_ends_after_two_election_timeouts() {
    let mut cluster = Cluster::of(3).await;
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.lives.get_mut(&follower).unwrap().cut = true;
    let store = cluster.store(leader);
    let (moved, time) = cluster.timed(store.move_leader(Some(follower))).await;
    assert_eq!(moved, Err(StoreError::TransferTimeout));
    assert!((Duration::from_secs(2)..Duration::from_millis(2_100)).contains(&time), "{time:?}");
    cluster.run(store.propose(put("k", "v"))).await.unwrap();
}

#[tokio::test]
async fn a_leader_that_stops_hands_over_if_somebody_is_there() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader();
    let store = cluster.store(leader);
    let (_, time) = cluster.timed(store.stop()).await;
    assert!(time > Duration::ZERO && time < Duration::from_millis(500), "{time:?}");
    assert_eq!(store.leadership().borrow().leader, Some(cluster.leader()));

    let mut alone = Cluster::of(3).await;
    let leader = alone.leader();
    for other in (1..=3).filter(|other| *other != leader) {
        alone.kill(other);
    }
    let (_, time) = alone.timed(alone.store(leader).stop()).await;
    assert!(time < Duration::from_millis(100), "nobody could take over: {time:?}");
}

#[tokio::test]
async fn a_leader_that_stops_passes_on_what_a_follower_still_sends_to_it() {
    let mut cluster = Cluster::of(3).await;
    let (leader, late) = (cluster.leader(), cluster.follower());
    let (store, late_store) = (cluster.store(leader), cluster.store(late));
    cluster.lives.get_mut(&late).unwrap().lags = true;
    cluster.run(store.propose(put("first", "v"))).await.unwrap();
    let mut stopping = std::pin::pin!(store.stop());
    while store.leadership().borrow().leader.is_none_or(|now| now == leader) {
        assert!(poll(&mut stopping).is_pending());
        cluster.turn().await;
    }
    assert!(poll(&mut stopping).is_pending());
    assert_eq!(late_store.leadership().borrow().leader, Some(leader), "it has not heard of the new leader");

    let mut proposed = std::pin::pin!(late_store.propose(put("second", "v")));
    assert!(poll(&mut proposed).is_pending());
    cluster.run(stopping).await;
    cluster.lives.get_mut(&late).unwrap().lags = false;
    cluster.run(proposed).await.unwrap();
}

#[tokio::test]
async fn a_new_leader_is_found_when_the_old_one_is_gone_and_is_told_once() {
    let mut cluster = Cluster::of(3).await;
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let store = cluster.store(follower);
    let mut leadership = store.leadership();
    leadership.borrow_and_update();
    cluster.pass(Duration::from_secs(1)).await;
    assert!(!leadership.has_changed().unwrap(), "nothing has changed");
    let before = store.status().term;
    cluster.kill(leader);
    let repeated = cluster.run(store.propose(put("k", "v"))).await.unwrap();
    assert!(
        repeated.revision == 2 && repeated.term > before,
        "it went to the leader that is gone, and then to the next"
    );
    let now = *leadership.borrow_and_update();
    assert!(now.term > before && now.leader.is_some_and(|now| now != leader), "{now:?}");
    assert_eq!(now.is_leader, now.leader == Some(follower));
}

#[tokio::test]
async fn a_damaged_member_shows_no_leader_until_it_hears_one_again() {
    let mut cluster = Cluster::of(3).await;
    let follower = cluster.follower();
    let leadership = cluster.store(follower).leadership();
    let life = cluster.lives.get_mut(&follower).unwrap();
    life.cut = true;
    life.parts.inbox.post(kontiki_engine::Event::Damaged(crate::GROUP));
    cluster.turn().await;
    assert_eq!(leadership.borrow().leader, None);
    cluster.lives.get_mut(&follower).unwrap().cut = false;
    cluster.until("it follows again", |cluster| leadership.borrow().leader == Some(cluster.leader())).await;
}
