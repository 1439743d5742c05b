//! Idle groups quiesce, and wake when they must.

use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use crate::support::Cluster;
use kontiki_engine::{ChangeOutcome, Event, Inbox, Settings, hand_over};
use kontiki_raft::{ChangeRefusal, GroupId, MemberChange, Node, NodeId, Term};
use kontiki_transport::Received;
use kontiki_world::RealClock;

const GROUPS: u64 = 20;
/// With this many groups, elections are queued.
const MANY: u64 = 1_500;
const SECOND: Duration = Duration::from_secs(1);

fn groups() -> impl Iterator<Item = GroupId> {
    (1..=GROUPS).map(GroupId)
}

fn awake(cluster: &Cluster) -> Vec<usize> {
    cluster.ids().into_iter().filter_map(|id| cluster.engine(id)).map(kontiki_engine::Engine::awake).collect()
}

fn node(cluster: &Cluster, id: NodeId, group: GroupId) -> &Node {
    cluster.engine(id).unwrap().node(group).unwrap()
}

fn followers(cluster: &Cluster, group: GroupId) -> [NodeId; 2] {
    let mut others = cluster.ids().into_iter().filter(|id| Some(*id) != cluster.leader(group));
    [others.next().unwrap(), others.next().unwrap()]
}

/// The terms of the first groups at a member.
fn terms(cluster: &Cluster, id: NodeId, groups: u64) -> Vec<Term> {
    (1..=groups).map(|group| node(cluster, id, GroupId(group)).term()).collect()
}

/// Three members whose groups are all quiesced.
fn quiesced(seed: u64, settings: Settings) -> Cluster {
    let mut cluster = Cluster::new(seed, 3, GROUPS, settings);
    cluster.let_groups_sleep();
    cluster.run(10 * SECOND);
    assert_eq!(awake(&cluster), [0, 0, 0]);
    cluster
}

/// Three members that have just started many groups. Their logs need one segment, so that no checkpoint wakes a group.
fn many(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(seed, 3, MANY, Settings::default());
    cluster.segment_bytes = 4 << 20;
    cluster.let_groups_sleep();
    cluster
}

/// Writes to all groups, and returns how long it took until a command of each was applied. What was forwarded to a leader
/// that does not answer is lost, so commands are proposed again after a while.
fn write_everywhere(cluster: &mut Cluster, at: NodeId) -> Duration {
    let began = cluster.now;
    let mut left: Vec<(GroupId, Vec<u64>)> = groups().map(|group| (group, Vec::new())).collect();
    while !left.is_empty() {
        assert!(cluster.now - began < 20 * SECOND, "no leader in {left:?}: {:?} are awake", awake(cluster));
        left.iter_mut().for_each(|(group, commands)| commands.push(cluster.propose(at, *group)));
        cluster.run(SECOND / 5);
        left.retain(|(group, commands)| {
            let applied = cluster.applied_commands(*group);
            !commands.iter().any(|command| applied.contains(command))
        });
    }
    cluster.now - began
}

#[test]
fn quiet_minutes_cost_beats_and_nothing_else() {
    let mut cluster = quiesced(1, Settings::default());
    let engine = cluster.engine(NodeId(1)).unwrap();
    assert!(groups().all(|group| engine.sleeps(group) && engine.membership(group).unwrap().voters == cluster.ids()));
    let before = cluster.frames;
    let syncs = |cluster: &Cluster| cluster.ids().iter().map(|id| cluster.disk(*id).syncs()).sum::<u64>();
    let syncs_before = syncs(&cluster);
    cluster.run(600 * SECOND);
    assert_eq!(cluster.frames.1, before.1, "no message of a group");
    assert_eq!(syncs(&cluster), syncs_before);
    let beats = (cluster.frames.0 - before.0) / 600 / 3;
    assert!((8..=15).contains(&beats), "{beats} beats in a second between two members");
    assert_eq!(awake(&cluster), [0, 0, 0]);
}

#[test]
fn a_write_wakes_its_group_alone() {
    let mut cluster = quiesced(2, Settings::default());
    let command = cluster.propose(NodeId(1), GroupId(7));
    cluster.run(SECOND / 20);
    assert!(cluster.applied_commands(GroupId(7)).contains(&command), "there is no election");
    assert!(awake(&cluster).iter().all(|awake| *awake <= 1), "{:?}", awake(&cluster));
    cluster.run(5 * SECOND);
    assert_eq!(awake(&cluster), [0, 0, 0]);
    cluster.converge();
}

#[test]
fn after_a_write_its_group_quiesces_again_without_a_message() {
    let (mut cluster, group) = (quiesced(8, Settings::default()), GroupId(3));
    let (leader, before) = (cluster.leader(group).unwrap(), cluster.frames.1);
    for _ in 0..100 {
        let command = cluster.propose(leader, group);
        cluster.run(SECOND / 20);
        assert!(cluster.applied_commands(group).contains(&command));
        assert_eq!(awake(&cluster), [0, 0, 0]);
    }
    let frames = cluster.frames.1 - before;
    assert!((600..=610).contains(&frames), "{frames}: the entry, its acknowledgement and the commit index, twice");
}

#[test]
fn followers_that_miss_a_commit_wake_their_leader_instead_of_replacing_it() {
    let (mut cluster, group) = (quiesced(9, Settings::default()), GroupId(3));
    let (leader, others) = (cluster.leader(group).unwrap(), followers(&cluster, group));
    let (term, last) = (node(&cluster, leader, group).term(), node(&cluster, leader, group).last_index().next());
    cluster.propose(leader, group);
    while cluster.cut.len() < 2 {
        cluster.run(Duration::from_micros(20));
        let have_it = others.into_iter().filter(|id| node(&cluster, *id, group).last_index() == last);
        let links: Vec<_> = have_it.map(|id| (leader, id)).collect();
        cluster.cut.extend(links);
    }
    cluster.run(SECOND / 20);
    assert!(cluster.engine(leader).unwrap().sleeps(group));
    assert!(others.iter().all(|id| node(&cluster, *id, group).applied() < last));
    cluster.cut.clear();
    cluster.run(SECOND * 4 / 5);
    assert!(others.iter().all(|id| node(&cluster, *id, group).applied() == last));
    assert_eq!((node(&cluster, others[0], group).term(), awake(&cluster)), (term, vec![0, 0, 0]));
}

#[test]
fn a_follower_that_cannot_reach_its_leader_does_not_talk_the_other_one_into_an_election() {
    let (mut cluster, group) = (quiesced(10, Settings::default()), GroupId(3));
    let (leader, [lonely, other]) = (cluster.leader(group).unwrap(), followers(&cluster, group));
    let before = terms(&cluster, other, GROUPS);
    cluster.cut.extend([(leader, lonely), (lonely, leader)]);
    cluster.run(300 * SECOND);
    assert_eq!(terms(&cluster, other, GROUPS), before);
    cluster.cut.clear();
    cluster.run(5 * SECOND);
    assert_eq!((node(&cluster, lonely, group).leader(), awake(&cluster)), (cluster.leader(group), vec![0, 0, 0]));
}

#[test]
fn a_learner_that_has_died_while_its_group_was_quiesced_gets_no_vote() {
    let (mut cluster, group) = (quiesced(14, Settings::default()), GroupId(3));
    let (leader, [learner, _]) = (cluster.leader(group).unwrap(), followers(&cluster, group));
    cluster.change(leader, group, 1, vec![MemberChange::Demote(learner)]);
    cluster.run(SECOND);
    cluster.crash(learner);
    cluster.run(5 * SECOND);
    cluster.change(leader, group, 2, vec![MemberChange::Promote(learner)]);
    cluster.run(SECOND);
    let outcomes = &cluster.engine(leader).unwrap().machine(group).unwrap().changes;
    assert_eq!(outcomes[&1], ChangeOutcome::Done);
    assert!(matches!(outcomes[&2], ChangeOutcome::Refused(ChangeRefusal::Behind { .. })), "{outcomes:?}");
}

#[test]
fn groups_quiesce_although_a_member_has_never_been_heard() {
    let mut cluster = Cluster::new(11, 3, GROUPS, Settings::default());
    cluster.crash(NodeId(3));
    cluster.let_groups_sleep();
    cluster.run(10 * SECOND);
    assert!(groups().all(|group| cluster.leader(group).is_some()));
    assert_eq!(awake(&cluster), [0, 0]);
    cluster.converge();
}

#[test]
fn thousands_of_followers_return_to_a_leader_that_they_have_suspected_in_vain() {
    let mut cluster = many(12);
    cluster.run(2 * SECOND);
    for group in (1..=MANY).map(GroupId) {
        cluster.bring(cluster.leader(group).unwrap(), Event::Transfer(group, Some(NodeId(1))));
    }
    cluster.run(SECOND / 2);
    let before = terms(&cluster, NodeId(1), MANY);
    cluster.bring(NodeId(2), Event::Received(vec![Received::Suspect(NodeId(1))]));
    cluster.run(3 * SECOND);
    assert_eq!(awake(&cluster), [0, 0, 0]);
    assert_eq!(terms(&cluster, NodeId(1), MANY), before);
}

#[test]
fn followers_that_are_refused_do_not_ask_again_at_once() {
    let mut cluster = Cluster::new(15, 5, 1_100, Settings::default());
    cluster.segment_bytes = 4 << 20;
    cluster.let_groups_sleep();
    cluster.run(SECOND * 3 / 2);
    for group in (1..=1_100).map(GroupId) {
        cluster.bring(cluster.leader(group).unwrap(), Event::Transfer(group, Some(NodeId(1))));
    }
    cluster.run(SECOND / 4);
    cluster.cut.extend([(NodeId(1), NodeId(2)), (NodeId(2), NodeId(1))]);
    cluster.bring(NodeId(2), Event::Received(vec![Received::Suspect(NodeId(1))]));
    let before = cluster.frames.1;
    cluster.run(SECOND / 2);
    let frames = cluster.frames.1 - before;
    assert!(frames < 1_100 * 7, "{frames} messages: each group has four requests and three answers, once at most");
}

#[test]
fn groups_of_a_member_that_ends_get_other_leaders() {
    for seed in 0..3 {
        let mut cluster = quiesced(seed, Settings::default());
        let victim = cluster.leader(GroupId(1)).unwrap();
        cluster.crash(victim);
        let other = cluster.ids().into_iter().find(|id| *id != victim).unwrap();
        let took = write_everywhere(&mut cluster, other);
        assert!(took < 2 * SECOND, "{took:?}");
        cluster.run(10 * SECOND);
        assert_eq!(awake(&cluster), [0, 0], "the others sleep again while it is away");
        let frames = cluster.frames;
        cluster.run(60 * SECOND);
        assert_eq!(cluster.frames.1, frames.1);
        cluster.start(victim);
        cluster.run(10 * SECOND);
        assert_eq!(awake(&cluster), [0, 0, 0]);
        cluster.converge();
        let led = groups().filter(|group| cluster.leader(*group) == Some(victim)).count() as u64;
        assert!((GROUPS / 6..=GROUPS / 2).contains(&led), "it leads {led} of {GROUPS} groups again");
    }
}

#[test]
fn a_member_that_is_cut_off_is_replaced_and_comes_back() {
    let mut cluster = quiesced(4, Settings::default());
    let victim = cluster.leader(GroupId(1)).unwrap();
    let others: Vec<NodeId> = cluster.ids().into_iter().filter(|id| *id != victim).collect();
    for other in &others {
        cluster.cut.extend([(victim, *other), (*other, victim)]);
    }
    let took = write_everywhere(&mut cluster, others[0]);
    assert!(took < 4 * SECOND, "silence is noticed after an election timeout: {took:?}");
    cluster.cut.clear();
    cluster.run(10 * SECOND);
    assert_eq!(awake(&cluster), [0, 0, 0]);
    cluster.converge();
}

#[test]
fn no_group_oversleeps_whatever_happens() {
    let settings = Settings { checkpoint_bytes: 4_000, trailing_entries: 20, ..Settings::default() };
    for seed in 0..10 {
        let mut cluster = Cluster::new(seed, 3, GROUPS, settings);
        cluster.let_groups_sleep();
        for _ in 0..15 {
            crate::virtual_hour::fault(&mut cluster);
            for _ in 0..3 {
                let group = GroupId(1 + cluster.random.below(GROUPS));
                for id in cluster.ids() {
                    if cluster.is_up(id) {
                        cluster.propose(id, group);
                        cluster.read(id, group);
                    }
                }
                let pause = cluster.random.below(3_000);
                cluster.run(Duration::from_millis(pause));
            }
        }
        cluster.cut.clear();
        cluster.loss = 0;
        for id in cluster.ids() {
            if !cluster.is_up(id) {
                cluster.start(id);
            }
        }
        write_everywhere(&mut cluster, NodeId(1));
        cluster.converge();
        cluster.run(10 * SECOND);
        assert_eq!(awake(&cluster), [0, 0, 0], "seed {seed}");
    }
}

#[test]
fn more_than_a_thousand_groups_take_turns_to_elect() {
    let led =
        |cluster: &Cluster, id| (1..=MANY).filter(|group| cluster.leader(GroupId(*group)) == Some(NodeId(id))).count();
    let mut cluster = many(5);
    cluster.run(5 * SECOND);
    assert_eq!(awake(&cluster), [0, 0, 0]);
    assert!((1..=3).all(|id| (490..=510).contains(&led(&cluster, id))), "each member leads its share");
    assert!(cluster.frames.1 < 19 * MANY, "{} messages: no pre-votes, and one entry for all disks", cluster.frames.1);
    cluster.crash(NodeId(1));
    cluster.run(2 * SECOND);
    assert_eq!(led(&cluster, 2) + led(&cluster, 3), MANY as usize);
}

#[test]
fn at_the_start_a_group_with_a_client_elects_before_the_others() {
    let (mut cluster, last) = (many(13), GroupId(MANY));
    cluster.run(SECOND / 10); // elections wait for the connections
    let command = cluster.propose(NodeId(1), last);
    cluster.run(SECOND / 100);
    for id in cluster.ids() {
        cluster.bring(id, Event::Received(cluster.ids().into_iter().map(Received::Connected).collect()));
    }
    cluster.await_leader(last, SECOND / 10, |id| id == NodeId(1));
    let led = (1..=MANY).filter(|group| cluster.leader(GroupId(*group)).is_some()).count();
    assert!(led <= 3 * 256, "{led} groups have a leader, but it was among the first elections of its member");
    cluster.run(SECOND / 10);
    assert!(cluster.applied_commands(last).contains(&command));
}

#[test]
fn a_member_hands_its_groups_to_all_others() {
    let mut cluster = quiesced(6, Settings::default());
    for to in [Some(NodeId(1)), None] {
        for group in groups() {
            cluster.bring(cluster.leader(group).unwrap(), Event::Transfer(group, to));
        }
        cluster.run(5 * SECOND);
    }
    let led = [1, 2, 3].map(|id| groups().filter(|group| cluster.leader(*group) == Some(NodeId(id))).count());
    assert!(led[0] == 0 && led[1].abs_diff(led[2]) <= 4, "{led:?}");
}

#[tokio::test]
async fn a_member_that_stops_hands_over_its_quiesced_groups() {
    let mut cluster = quiesced(6, Settings::default());
    let stopping = cluster.leader(GroupId(1)).unwrap();
    cluster.bring(stopping, Event::Received(cluster.ids().into_iter().map(Received::Connected).collect()));
    cluster.run(10 * SECOND);
    assert_eq!(awake(&cluster), [0, 0, 0]);
    assert_eq!(cluster.leader(GroupId(1)), Some(stopping));

    let orders = cluster.orders(stopping);
    let inbox = Inbox::default();
    let clock = RealClock::default();
    // Its first poll gives the order. The engine takes it in the cluster's virtual time.
    let handing_over = pin!(hand_over(&orders, &inbox, &clock, SECOND));
    let _ = handing_over.poll(&mut Context::from_waker(Waker::noop()));
    cluster.bring(stopping, Event::Received(Vec::new())); // what it has posted to its own inbox
    cluster.run(SECOND / 2);
    for group in groups() {
        assert!(cluster.leader(group).is_some_and(|leader| leader != stopping), "{group:?}");
    }
}

#[test]
fn a_single_group_steps_down_after_a_pause_although_it_may_quiesce() {
    let mut cluster = Cluster::new(7, 3, 1, Settings::default());
    cluster.let_groups_sleep();
    cluster.run(5 * SECOND);
    let leader = cluster.leader(GroupId(1)).unwrap();
    cluster.propose(leader, GroupId(1));
    cluster.run(SECOND / 20);
    cluster.cut.extend(cluster.ids().into_iter().map(|id| (id, leader)));
    cluster.sleep(leader, 3 * SECOND);
    cluster.run(SECOND / 50);
    assert_eq!(cluster.engine(leader).unwrap().node(GroupId(1)).unwrap().leader(), None);
}
