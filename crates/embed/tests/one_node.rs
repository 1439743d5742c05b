//! A single node, with its data on a real disk.

use kontiki_embed::{Bytes, Error, GroupId, Network, Node, NodeId, RestoreError, Snapshot, StartError, StateMachine};

use crate::support::{GROUP, Sum, add, quick, sum, until};

async fn start(dir: &std::path::Path, id: u64) -> Result<Node<Sum>, StartError> {
    Node::builder(NodeId(id)).data_dir(dir).settings(quick()).start(|_| Sum::default()).await
}

#[tokio::test]
async fn data_is_still_there_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    for round in 0..3 {
        let node = start(dir.path(), 1).await.unwrap();
        let group = node.group(GROUP);
        assert_eq!(sum(&group).await, Ok(round * 10));
        assert_eq!(add(&group, 10).await, Ok(round * 10 + 10));
        if round == 1 {
            drop(node); // without a proper end
        } else {
            node.shutdown().await;
        }
        assert_eq!(add(&group, 1).await, Err(Error::Stopped));
        assert_eq!(sum(&group).await, Err(Error::Stopped));
    }
}

#[tokio::test]
async fn a_node_whose_directory_is_replaced_says_so_and_leaves_the_new_one_alone() {
    let place = tempfile::tempdir().unwrap();
    let [dir, other, moved] = ["data", "other", "moved"].map(|name| place.path().join(name));
    let (node, earlier) = (start(&dir, 1).await.unwrap(), start(&other, 1).await.unwrap());
    add(&earlier.group(GROUP), 1).await.unwrap();
    earlier.shutdown().await;
    add(&node.group(GROUP), 10).await.unwrap();
    assert!(!node.metrics().files_gone);
    std::fs::rename(&dir, &moved).unwrap();
    std::fs::rename(&other, &dir).unwrap();
    until("the node has noticed it", || node.metrics().files_gone).await;
    node.create_group(GroupId(7), [NodeId(1)]).await.unwrap_err();
    node.shutdown().await;
    for (dir, expected) in [(dir, 1), (moved, 10)] {
        let node = start(&dir, 1).await.unwrap();
        assert_eq!(sum(&node.group(GROUP)).await, Ok(expected));
    }
}

#[tokio::test]
async fn a_directory_belongs_to_one_node() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), 1).await.unwrap();
    let text = start(dir.path(), 1).await.unwrap_err().to_string();
    assert!(text.contains("is in use"), "{text}");
    node.shutdown().await;
    let text = start(dir.path(), 2).await.unwrap_err().to_string();
    assert!(text.contains("belongs to member 1 of cluster 1"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_group_has_its_own_state() {
    let builder = Node::builder(NodeId(1)).in_memory().groups((1..=100).map(GroupId)).settings(quick());
    let node = builder.start(|group| Sum(group.0 * 1_000)).await.unwrap();
    let mut tasks = Vec::new();
    for id in 1..=100 {
        let group = node.group(GroupId(id));
        tasks.push(tokio::spawn(async move { add(&group, id).await }));
    }
    for (id, task) in (1..=100).zip(tasks) {
        assert_eq!(task.await.unwrap(), Ok(id * 1_001));
    }
    let unknown = node.group(GroupId(101));
    assert_eq!(sum(&unknown).await, Err(Error::UnknownGroup { group: GroupId(101) }));
    node.shutdown().await;
}

/// A state machine that cannot execute its commands.
struct Broken;

impl StateMachine for Broken {
    fn apply(&mut self, _command: &[u8]) -> Bytes {
        panic!("this is part of the test")
    }

    fn snapshot(&self) -> Snapshot {
        Bytes::new().into()
    }

    fn restore(&mut self, _snapshot: &mut dyn std::io::Read) -> Result<(), RestoreError> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_stops_the_node_and_says_so() {
    let network = Network::new([NodeId(1)]);
    for builder in [Node::builder(NodeId(1)), Node::builder(NodeId(1)).network(&network)] {
        let node = builder.in_memory().settings(quick()).start(|_| Broken).await.unwrap();
        let group = node.group(GROUP);
        let proposal = tokio::spawn(async move { group.propose("x").await });
        assert!(node.stopped().await.contains("panicked: this is part of the test"));
        assert_eq!(proposal.await.expect("the panic reaches no caller"), Err(Error::Unknown));
        assert_eq!(node.group(GROUP).propose("x").await, Err(Error::Stopped));
    }
}

#[tokio::test]
async fn the_metrics_follow_the_expiry_of_the_certificate() {
    use std::time::{Duration, UNIX_EPOCH};

    let dir = tempfile::tempdir().unwrap();
    let own = dir.path().join("own");
    let authority = crate::authority::Authority::new("test");
    std::fs::write(own.with_extension("ca"), &authority.pem).unwrap();
    let issue = |until| authority.issue_between("n1", "127.0.0.1", &own, Duration::ZERO, Duration::from_secs(until));
    issue(3_000_000_000);
    let tls = kontiki_embed::Tls::new(own.with_extension("crt"), own.with_extension("key"), own.with_extension("ca"));
    let builder = Node::builder(NodeId(1)).data_dir(dir.path().join("data")).listen("127.0.0.1:0").tls(tls);
    let node = builder.start(|_| Sum::default()).await.unwrap();
    assert_eq!(node.metrics().certificate_expiry, Some(UNIX_EPOCH + Duration::from_secs(3_000_000_000)));

    issue(4_000_000_000);
    let page = node.metrics().to_prometheus();
    assert!(page.contains("\nkontiki_embed_certificate_expiry_timestamp_seconds 4000000000\n"), "{page}");
    node.shutdown().await;
}
