//! Changes of the membership, as clients ask for them.

use std::time::Duration;

use kontiki_kv::{Command, MemberCommand, OperationError};
use kontiki_raft::NodeId;

use super::cluster::{Cluster, options, poll, put};
use crate::{MemberChanged, MembershipOptions, Options, StopReason, Store, StoreError};

fn lax() -> MembershipOptions {
    MembershipOptions { strict: false, ..MembershipOptions::default() }
}

fn refused(error: OperationError) -> Result<MemberChanged, StoreError> {
    Err(StoreError::Operation(error))
}

fn urls(name: &str) -> Vec<String> {
    vec![format!("http://{name}:2380")]
}

fn names(store: &Store) -> Vec<String> {
    store.members().into_iter().map(|member| member.name).collect()
}

/// A cluster of members that know each other's addresses, with these options.
async fn cluster(size: u64, membership: MembershipOptions) -> Cluster {
    Cluster::with(size, |options: &mut Options| options.membership = membership).await
}

/// Starts a member that was just added.
fn join(cluster: &mut Cluster, id: u64, membership: MembershipOptions) {
    cluster.start(id, Options { membership, ..options(id, 0) }).unwrap();
}

#[tokio::test]
async fn a_voter_learns_first_and_then_votes() {
    let mut cluster = cluster(1, MembershipOptions::default()).await;
    let store = cluster.store(1);
    let added = cluster.run(store.member_add(urls("added"), false)).await.unwrap();
    let member = added.member.unwrap();
    assert_eq!((member.name.as_str(), &member.peer_urls, member.is_learner), ("", &urls("added"), false));
    assert_eq!(added.members.len(), 2);
    let voters = |store: &Store| store.0.link.configuration.borrow().voters.clone();
    assert_eq!(voters(&store), [NodeId(1)], "it has not started yet");
    cluster.run(store.propose(put("k", "v"))).await.unwrap();
    join(&mut cluster, member.id, MembershipOptions::default());
    cluster.until("it votes", |_| voters(&store).len() == 2).await;
    let name = format!("m{}", member.id);
    cluster.until("it has said its name", |_| names(&store).contains(&name)).await;
    let other = cluster.store(member.id);
    cluster.run(other.read_barrier()).await.unwrap();
    assert_eq!((other.reader().revision(), other.is_learner()), (2, false));
    assert_eq!(cluster.run(other.member_promote(member.id)).await, Err(StoreError::NotLearner));
}

#[tokio::test]
async fn a_learner_stays_one_until_it_is_promoted() {
    for promotes_learners in [false, true] {
        let membership = MembershipOptions { promotes_learners, ..MembershipOptions::default() };
        let mut cluster = cluster(1, membership).await;
        let store = cluster.store(1);
        let added = cluster.run(store.member_add(urls("added"), true)).await.unwrap().member.unwrap();
        assert!(added.is_learner);
        if !promotes_learners {
            let early = cluster.run(store.member_promote(added.id)).await;
            assert_eq!(early, Err(StoreError::LearnerNotReady), "it never started");
        }
        let second = cluster.run(store.member_add(urls("second"), true)).await;
        assert_eq!(second, refused(OperationError::TooManyLearners));
        join(&mut cluster, added.id, membership);
        cluster.pass(Duration::from_secs(3)).await;
        assert_eq!(cluster.store(added.id).is_learner(), !promotes_learners);
        if !promotes_learners {
            assert!(cluster.store(added.id).status().is_learner);
            let through = cluster.store(added.id);
            let changed = cluster.run(through.member_promote(added.id)).await.unwrap();
            assert!(!changed.member.unwrap().is_learner);
        }
        let learners = store.members().iter().filter(|member| member.is_learner).count();
        assert_eq!(learners, 0);
    }
}

#[tokio::test]
async fn a_member_is_removed_everywhere_and_told_so() {
    let mut cluster = cluster(3, MembershipOptions::default()).await;
    let (leader, gone) = (cluster.leader(), cluster.follower());
    let through = (1..=3).find(|id| *id != leader && *id != gone).unwrap();
    let store = cluster.store(through);
    let changed = cluster.run(store.member_remove(gone)).await.unwrap();
    assert_eq!((changed.member, changed.members.len()), (None, 2));
    cluster.pass(Duration::from_millis(200)).await;
    for id in [leader, through] {
        let (others, removed) = cluster.peers(id).called.lock().last().unwrap().clone();
        assert!(others.iter().all(|(other, _)| other.0 != gone) && others.len() == 1, "{others:?}");
        assert_eq!(removed, [NodeId(gone)].into());
    }
    assert_eq!(cluster.run(store.member_remove(gone)).await, refused(OperationError::MemberNotFound));
    assert_eq!(cluster.run(store.member_promote(gone)).await, refused(OperationError::MemberNotFound));
    assert_eq!(cluster.run(store.member_update(gone, urls("x"))).await, refused(OperationError::MemberNotFound));
}

#[tokio::test]
async fn a_member_that_removes_itself_answers_before_it_stops() {
    for (leads, own) in [(true, true), (true, false), (false, true)] {
        let mut cluster = cluster(3, MembershipOptions::default()).await;
        let gone = if leads { cluster.leader() } else { cluster.follower() };
        let store = cluster.store(gone);
        let through = if own { store.clone() } else { cluster.store(cluster.follower()) };
        let changed = cluster.run(through.member_remove(gone)).await.unwrap();
        assert!(changed.members.iter().all(|member| member.id != gone) && changed.members.len() == 2);
        let failed = store.failed();
        assert!(!own || failed.borrow().is_none(), "its client has no response yet");
        let (_, time) = cluster.timed(async { store.failed().wait_for(Option::is_some).await.map(drop) }).await;
        assert!(if own { time >= Duration::from_millis(900) } else { time <= Duration::from_secs(2) }, "{time:?}");
        let expected = StopReason::Removed { member: gone, dir: "/data".into() };
        assert_eq!(*failed.borrow(), Some(expected));
    }
}

/// The second request finds that the change is already made, perhaps before this member has applied it.
#[tokio::test]
async fn two_clients_may_ask_for_the_same_change() {
    for phase in 0..5 {
        let mut cluster = cluster(3, lax()).await;
        let (leader, follower) = (cluster.leader(), cluster.follower());
        let gone = (1..=3).find(|id| *id != leader && *id != follower).unwrap();
        let (one, two) = (cluster.store(leader), cluster.store(follower));
        cluster.pass(Duration::from_millis(20 * phase)).await; // a part of the time between two heartbeats
        let both = async { tokio::join!(one.member_remove(gone), two.member_remove(gone)) };
        let (first, second) = cluster.run(both).await;
        assert_eq!((first.unwrap().members.len(), second.unwrap().members.len()), (2, 2));
        let learner = cluster.run(one.member_add(urls("learner"), true)).await.unwrap().member.unwrap().id;
        let moved = cluster.run(two.member_update(learner, urls("moved"))).await.unwrap().member.unwrap();
        assert_eq!(moved.peer_urls, urls("moved"), "every member knows what was done before");
        join(&mut cluster, learner, lax());
        cluster.pass(Duration::from_millis(3_000 + 20 * phase)).await;
        let both = async { tokio::join!(one.member_promote(learner), two.member_promote(learner)) };
        let (first, second) = cluster.run(both).await;
        assert!(!first.unwrap().member.unwrap().is_learner && !second.unwrap().member.unwrap().is_learner);
    }
}

#[tokio::test]
async fn strict_checks_keep_a_quorum_and_lax_ones_do_not() {
    for (membership, strict) in [(MembershipOptions::default(), true), (lax(), false)] {
        let mut cluster = cluster(3, membership).await;
        let leader = cluster.leader();
        let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
        let (store, peers) = (cluster.store(leader), cluster.peers(leader));
        // Both others are connected, but not for long enough to rely on them.
        let short = Some(Duration::from_millis(4_999));
        others.iter().for_each(|id| peers.connect(*id, short));
        let unhealthy = |result: Result<MemberChanged, StoreError>| result == Err(StoreError::Unhealthy);
        let added = cluster.run(store.member_add(urls("added"), true)).await;
        assert_eq!(unhealthy(added.clone()), strict, "{added:?}");
        others.iter().for_each(|id| peers.connect(*id, Some(Duration::from_secs(5))));
        if strict {
            cluster.run(store.member_add(urls("added"), true)).await.unwrap();
        }
        // One is away. Then the other one is needed, and only the one that is away may go.
        peers.connect(others[0], None);
        let removed = cluster.run(store.member_remove(others[1])).await;
        assert_eq!(unhealthy(removed.clone()), strict, "{removed:?}");
        if strict {
            cluster.run(store.member_remove(others[0])).await.unwrap();
        }
    }
}

#[tokio::test]
async fn members_that_never_started_count_against_further_ones() {
    let mut cluster = cluster(1, MembershipOptions::default()).await;
    let store = cluster.store(1);
    assert_eq!(cluster.run(store.member_remove(1)).await, Err(StoreError::NotEnoughStarted), "the last one");
    for bad in [vec![], vec!["http://a".to_owned()], vec!["http://a:1".to_owned(), "a:1".to_owned()]] {
        assert_eq!(cluster.run(store.member_add(bad.clone(), false)).await, Err(StoreError::BadPeerUrls), "{bad:?}");
    }
    let absent = cluster.run(store.member_add(urls("a"), false)).await.unwrap().member.unwrap().id;
    assert_eq!(cluster.run(store.member_add(urls("b"), false)).await, Err(StoreError::NotEnoughStarted));
    cluster.peers(1).connect(absent, Some(Duration::from_secs(60)));
    assert_eq!(cluster.run(store.member_add(urls("a"), true)).await, refused(OperationError::PeerUrlExists));
    let moved = cluster.run(store.member_update(absent, urls("c"))).await.unwrap();
    assert_eq!(moved.member.unwrap().peer_urls, urls("c"));
    assert_eq!(cluster.run(store.member_update(1, urls("c"))).await, refused(OperationError::PeerUrlExists));
    cluster.run(store.member_update(absent, urls("c"))).await.unwrap(); // its own
    cluster.run(store.member_remove(absent)).await.unwrap();
    let back = cluster.run(store.member_add(urls("a"), false)).await.unwrap().member.unwrap().id;
    assert_ne!(back, absent, "an ID is never used again");
}

#[tokio::test]
async fn a_change_without_a_leader_ends_after_the_time_for_requests() {
    let mut cluster = cluster(3, lax()).await;
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let store = cluster.store(follower);
    let limits = Duration::from_secs(7)..Duration::from_millis(9_100);
    for id in (1..=3).filter(|id| *id != follower) {
        cluster.kill(id);
    }
    let (removed, time) = cluster.timed(store.member_remove(leader)).await;
    assert!(removed == Err(StoreError::TimeoutDueToLeaderFail) || removed == Err(StoreError::Timeout), "{removed:?}");
    assert!(limits.contains(&time), "{time:?}");
    assert_eq!(store.members().len(), 3);
}

#[tokio::test]
async fn a_learner_is_not_promoted_while_too_many_voters_have_never_started() {
    let mut cluster = cluster(1, MembershipOptions::default()).await;
    let store = cluster.store(1);
    let learner = cluster.run(store.member_add(urls("learner"), true)).await.unwrap().member.unwrap().id;
    for id in [70, 80] {
        let add = MemberCommand::Add { id, peer_urls: urls(&id.to_string()), learner: false, learners_max: 1 };
        cluster.run(store.propose(Command::Membership(add))).await.unwrap();
    }
    cluster.until("both are members", |_| store.members().len() == 4).await;
    assert_eq!(cluster.run(store.member_promote(learner)).await, Err(StoreError::NotEnoughStarted));
}

#[tokio::test]
async fn a_member_that_lags_responds_only_when_it_sees_the_change_itself() {
    for promotes in [false, true] {
        let mut cluster = cluster(3, lax()).await;
        let through = cluster.follower();
        let store = cluster.store(through);
        let learner = cluster.run(store.member_add(urls("learner"), true)).await.unwrap().member.unwrap().id;
        join(&mut cluster, learner, lax());
        cluster.pass(Duration::from_secs(3)).await;
        cluster.lives.get_mut(&through).unwrap().lags = true;
        let mut change = Box::pin(async {
            if promotes { store.member_promote(learner).await } else { store.member_remove(learner).await }
        });
        for _ in 0..50 {
            assert!(poll(&mut change).is_pending());
            cluster.turn().await;
        }
        let has_learner = |members: &[kontiki_kv::Member]| members.iter().any(|member| member.is_learner);
        assert!(has_learner(&store.members()) && !has_learner(&cluster.store(cluster.leader()).members()));
        cluster.lives.get_mut(&through).unwrap().lags = false;
        let changed = cluster.run(change).await.unwrap();
        assert_eq!((has_learner(&changed.members), changed.members.len()), (false, 3 + usize::from(promotes)));
    }
}

#[tokio::test]
async fn a_change_that_never_becomes_visible_ends_with_the_reason() {
    let mut cluster = cluster(3, lax()).await;
    let (leader, through) = (cluster.leader(), cluster.follower());
    let store = cluster.store(through);
    cluster.lives.get_mut(&through).unwrap().lags = true;
    let (removed, time) = cluster.timed(store.member_remove(6 - leader - through)).await;
    assert_eq!(removed, Err(StoreError::NoLeader));
    assert!((Duration::from_secs(7)..Duration::from_secs(10)).contains(&time), "{time:?}");
}
