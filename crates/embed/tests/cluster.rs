//! Three members on a network in memory.

use std::time::Duration;

use kontiki_embed::{Error, Network, Node, NodeId, Settings};

use crate::support::{GROUP, Sum, add, leader, quick, sum, three};

#[tokio::test(flavor = "multi_thread")]
async fn every_member_answers_its_own_callers() {
    let nodes = three(&Network::new([1, 2, 3].map(NodeId)), quick()).await;
    for (place, node) in nodes.iter().enumerate() {
        assert_eq!(add(&node.group(GROUP), 5).await, Ok(5 * (place as u64 + 1)));
        for other in &nodes {
            assert_eq!(sum(&other.group(GROUP)).await, Ok(5 * (place as u64 + 1)));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_an_error_says_what_is_known() {
    let network = Network::new([1, 2, 3].map(NodeId));
    let settings = Settings { request_timeout: Duration::from_secs(2), ..quick() };
    let nodes = three(&network, settings).await;
    let first = leader(&nodes).await;
    let alone = nodes[first].group(GROUP);
    add(&alone, 1).await.unwrap();
    network.disconnect(nodes[first].id());
    assert_eq!(add(&alone, 2).await, Err(Error::Unknown));
    assert_eq!(sum(&alone).await, Err(Error::Unavailable));

    let other = &nodes[(first + 1) % 3].group(GROUP);
    assert_eq!(add(other, 4).await, Ok(5), "the two others have elected a leader");
    network.reconnect(nodes[first].id());
    assert_eq!(sum(&alone).await, Ok(5));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_hands_over() {
    let nodes = three(&Network::new([1, 2, 3].map(NodeId)), quick()).await;
    let first = leader(&nodes).await;
    let (former, next) = (&nodes[first], &nodes[(first + 1) % 3]);
    sum(&next.group(GROUP)).await.unwrap(); // it knows the leader after this
    assert_eq!(next.group(GROUP).transfer(next.id()).await, Err(Error::NotLeader { leader: Some(former.id()) }));
    former.group(GROUP).transfer(next.id()).await.unwrap();
    assert_eq!(add(&former.group(GROUP), 3).await, Ok(3));
    assert!(matches!(next.group(GROUP).transfer(NodeId(9)).await, Err(Error::Rejected { .. })));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_replaced() {
    let network = Network::new([1, 2, 3].map(NodeId));
    let mut nodes = three(&network, quick()).await;
    let first = leader(&nodes).await;
    add(&nodes[first].group(GROUP), 7).await.unwrap();

    nodes.remove((first + 1) % 3).shutdown().await;
    let builder = Node::builder(NodeId(4)).in_memory().network(&network).settings(quick()).join();
    let new = builder.start(|_| Sum::default()).await.unwrap();
    let group = nodes[leader(&nodes).await].group(GROUP);
    let lost = [1, 2, 3].map(NodeId).into_iter().find(|id| nodes.iter().all(|node| node.id() != *id)).unwrap();
    assert!(matches!(group.replace(NodeId(9), new.id()).await, Err(Error::Rejected { .. })), "a typo");
    group.add_learner(new.id()).await.unwrap();
    group.promote(new.id()).await.unwrap();
    group.remove(lost).await.unwrap();
    assert_eq!(sum(&new.group(GROUP)).await, Ok(7));
    assert_eq!(group.members().unwrap().voters.len(), 3);
    assert!(matches!(group.remove(lost).await, Err(Error::Rejected { .. })));
}
