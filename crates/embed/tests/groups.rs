//! Groups that are created, split, moved and removed while their nodes run.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use kontiki_embed::{Error, GroupId, Network, Node, NodeId};

use crate::support::{GROUP, Gate, OTHER, Sum, add, leader, quick, sum, three, until};

const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const ALONE: [NodeId; 1] = [NodeId(1)];

#[track_caller]
fn refused(result: Result<impl Debug, Error>, words: &str) {
    let text = result.unwrap_err().to_string();
    assert!(text.contains(words), "{text}");
}

/// Waits until most of 20 MB has left the log. Only writes remove its files.
async fn shorten_log(node: &Node<Sum>) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while node.metrics().log_bytes > 12 << 20 {
        assert!(Instant::now() < deadline, "{:?}", node.metrics());
        add(&node.group(GROUP), 0).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_remembers_which_groups_it_has() {
    let dir = tempfile::tempdir().unwrap();
    let start = || Node::builder(NodeId(1)).data_dir(dir.path()).settings(quick()).start(|_| Sum::default());
    let node = start().await.unwrap();
    let (first, early) = (node.group(GROUP), node.group(GroupId(2)));
    node.create_group(GroupId(2), ALONE).await.unwrap();
    assert_eq!(add(&early, 10).await, Ok(10), "a handle from before the group works");
    let half = early.split("").await.unwrap();
    assert_eq!(add(&half, 1).await, Ok(6));
    node.join_group(GroupId(3)).await.unwrap();
    add(&first, 1).await.unwrap();
    node.remove_group(GROUP).await.unwrap();
    assert_eq!(sum(&first).await, Err(Error::UnknownGroup { group: GROUP }));
    drop(node);

    let node = start().await.unwrap();
    assert_eq!(node.groups(), [GroupId(2), GroupId(3), half.id()]);
    assert_eq!(sum(&node.group(GroupId(2))).await, Ok(5));
    assert_eq!(sum(&node.group(half.id())).await, Ok(6), "the split is executed again, but the group stays as it was");
    refused(node.create_group(GROUP, ALONE).await, "was removed");
    node.remove_group(half.id()).await.unwrap();
    drop(node);

    let node = start().await.unwrap();
    assert_eq!(add(&node.group(GroupId(2)), 0).await, Ok(5));
    refused(node.join_group(half.id()).await, "was removed");
    assert_eq!(node.groups(), [GroupId(2), GroupId(3)], "the split does not bring it back");
}

/// A member other than the caller of a split learns of the new group from its state, while that group is still being saved.
#[tokio::test(flavor = "multi_thread")]
async fn a_call_waits_for_a_group_that_is_being_created() {
    let (key, gate) = Gate::new();
    let slow = move |id| {
        if id == OTHER {
            gate.pass();
        }
        Sum(0)
    };
    let node = Node::builder(NodeId(1)).in_memory().settings(quick()).start(slow).await.unwrap();
    let group = node.group(OTHER);
    let (created, added, read, report, ()) = tokio::join!(
        biased;
        node.create_group(OTHER, ALONE),
        add(&group, 2),
        group.read_local(|_| ()),
        group.report(),
        async { drop(key) }
    );
    assert_eq!((created.map(drop), added, read, report.map(drop)), (Ok(()), Ok(2), Ok(()), Ok(())));
}

#[tokio::test]
async fn what_cannot_be_done_is_refused_and_changes_nothing() {
    let node = Node::builder(NodeId(1)).in_memory().start(|_| Sum(7)).await.unwrap();
    assert_eq!(node.create_group(GROUP, ALONE).await.unwrap_err(), Error::GroupExists { group: GROUP });
    refused(node.create_group(GroupId(2), []).await, "must include n1");
    refused(node.create_group(GroupId(2), [NodeId(0), NodeId(1)]).await, "cannot include NodeId(0)");
    refused(node.create_group(GroupId(u64::MAX), ALONE).await, "reserved");
    refused(node.remove_group(GroupId(2)).await, "has no group");
    refused(node.group(GROUP).split("").await, "the sum is odd");
    assert_eq!((node.groups(), sum(&node.group(GROUP)).await), (vec![GROUP], Ok(7)));
    let (one, other) = tokio::join!(node.create_group(GroupId(2), ALONE), node.join_group(GroupId(2)));
    assert!(one.is_ok() && other.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_moves_to_another_node() {
    let (nodes, id) = (three(&Network::new(ALL), quick()).await, GroupId(2));
    let old = nodes[0].create_group(id, ALONE).await.unwrap();
    add(&old, 42).await.unwrap();
    let new = nodes[1].join_group(id).await.unwrap();
    old.add_learner(NodeId(2)).await.unwrap();
    old.promote(NodeId(2)).await.unwrap();
    old.transfer(NodeId(2)).await.unwrap();
    assert_eq!(nodes[0].metrics().excluded, 0);
    new.remove(NodeId(1)).await.unwrap();
    until("the metric shows the removal", || nodes[0].metrics().excluded == 1).await;
    nodes[0].remove_group(id).await.unwrap();
    assert_eq!(add(&new, 1).await, Ok(43));
    assert_eq!(nodes.iter().map(|node| node.groups().len()).collect::<Vec<_>>(), [1, 2, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_was_split_off_survives_the_removal_of_its_parent() {
    let network = Network::new(ALL);
    let nodes = three(&network, quick()).await;
    let node = &nodes[leader(&nodes).await];
    let mut group = node.group(GROUP);
    add(&group, 1 << 20).await.unwrap();
    for halved in 1..=10 {
        let (parent, child) = (group.id(), group.split("").await.unwrap());
        let removed =
            tokio::join!(nodes[0].remove_group(parent), nodes[1].remove_group(parent), nodes[2].remove_group(parent));
        assert_eq!(removed, (Ok(()), Ok(()), Ok(())));
        assert_eq!(sum(&child).await, Ok(1 << (20 - halved)));
        until("all have the new group", || nodes.iter().all(|node| node.groups() == [child.id()])).await;
        group = child;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_away_learns_of_splits_from_snapshots() {
    let network = Network::new(ALL);
    network.disconnect(NodeId(3));
    let nodes = three(&network, quick()).await;
    let node = &nodes[leader(&nodes).await];
    let first = node.group(GROUP);
    add(&first, 100).await.unwrap();
    let quarter = first.split("").await.unwrap().split("").await.unwrap();
    for _ in 0..100 {
        first.propose(vec![0; 200_000]).await.unwrap();
    }
    shorten_log(node).await;
    network.reconnect(NodeId(3));
    until("it has all groups", || nodes[2].groups() == node.groups()).await;
    assert_eq!(sum(&nodes[2].group(quarter.id())).await, Ok(25));
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_groups_do_not_keep_the_log_of_a_busy_one() {
    let builder = Node::builder(NodeId(1)).in_memory().groups((1..=3_000).map(GroupId));
    let node = builder.start(|_| Sum::default()).await.unwrap();
    for id in node.groups() {
        add(&node.group(id), id.0).await.unwrap();
    }
    let metrics = node.metrics();
    assert_eq!((metrics.groups, metrics.led, metrics.commands, metrics.busiest.len()), (3_000, 3_000, 3_000, 10));
    add(&node.group(GROUP), 0).await.unwrap();
    for _ in 0..100 {
        node.group(GroupId(7)).propose(vec![0; 200_000]).await.unwrap();
    }
    assert_eq!(node.metrics().busiest, [(GroupId(7), 100), (GROUP, 1)]);
    shorten_log(&node).await;
    assert_eq!(sum(&node.group(GroupId(2_999))).await, Ok(2_999));
}
