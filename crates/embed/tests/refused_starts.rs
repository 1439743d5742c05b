//! A start that is refused does not stand in the way of the next one.

use std::net::TcpListener;

use kontiki_embed::{Network, Node, NodeId, StartError};

use crate::support::{GROUP, Sum, add, quick, sum};

#[tokio::test]
async fn settings_can_be_corrected_after_a_port_was_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let peer = TcpListener::bind("127.0.0.1:0").unwrap();
    let builder = |id| Node::builder(NodeId(id)).data_dir(dir.path()).settings(quick());
    let mistaken = builder(7).listen(&address).peer(NodeId(8), peer.local_addr().unwrap().to_string());
    assert!(matches!(mistaken.start(|_| Sum(0)).await, Err(StartError::Listen { .. })));

    let node = builder(1).start(|_| Sum(0)).await.unwrap();
    assert_eq!(add(&node.group(GROUP), 5).await, Ok(5));
    node.shutdown().await;

    // The same failure leaves a directory with data alone.
    assert!(matches!(builder(1).listen(&address).start(|_| Sum(0)).await, Err(StartError::Listen { .. })));
    let node = builder(1).start(|_| Sum(0)).await.unwrap();
    assert_eq!(sum(&node.group(GROUP)).await, Ok(5));
}

#[tokio::test]
async fn a_replacement_takes_over_a_directory_only_if_it_never_had_data() {
    let dir = tempfile::tempdir().unwrap();
    let network = Network::new([NodeId(1)]);
    let first = Node::builder(NodeId(1)).in_memory().network(&network).settings(quick());
    let first = first.start(|_| Sum(0)).await.unwrap();
    add(&first.group(GROUP), 5).await.unwrap();
    let join = |id| {
        Node::builder(NodeId(id)).data_dir(dir.path()).network(&network).settings(quick()).join().start(|_| Sum(0))
    };
    join(2).await.unwrap().shutdown().await;

    let replacement = join(3).await.unwrap();
    first.group(GROUP).via_leader().add_learner(NodeId(3)).await.unwrap();
    assert_eq!(sum(&replacement.group(GROUP)).await, Ok(5));
    replacement.group(GROUP).checkpoint().await.unwrap();
    replacement.shutdown().await;
    let error = join(4).await.unwrap_err().to_string();
    assert!(error.contains("belongs to member 3"), "{error}");
}

#[tokio::test]
async fn an_unreadable_checkpoint_of_an_unknown_group_is_not_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let start = || Node::builder(NodeId(1)).data_dir(dir.path()).settings(quick()).start(|_| Sum(0));
    start().await.unwrap().shutdown().await;
    let checkpoint = dir.path().join("states/07/7");
    std::fs::create_dir_all(checkpoint.parent().unwrap()).unwrap();
    std::fs::write(&checkpoint, "corrupt").unwrap();
    let error = start().await.unwrap_err().to_string();
    assert!(error.contains("all that is left of group 7"), "{error}");

    std::fs::remove_file(&checkpoint).unwrap();
    start().await.unwrap().shutdown().await;
}
