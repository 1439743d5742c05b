//! Commands that are executed exactly once.

use std::time::Duration;

use kontiki_embed::{Error, Network, Node, NodeId, SessionId, Settings};

use crate::journal::cancel;
use crate::support::{GROUP, Gate, Sum, leader, quick, soon, sum, three, three_probes};

const FIVE: [u8; 8] = 5u64.to_le_bytes();

#[tokio::test(flavor = "multi_thread")]
async fn a_session_outlasts_an_outage_that_is_longer_than_any_timeout() {
    let network = Network::new([1, 2, 3].map(NodeId));
    let nodes = three(&network, Settings { request_timeout: Duration::from_secs(1), ..quick() }).await;
    let node = &nodes[leader(&nodes).await];
    let mut session = soon(async {
        loop {
            if let Ok(session) = node.group(GROUP).open_session().await {
                break session;
            }
        }
    })
    .await;
    network.disconnect(node.id());
    let reconnect = async {
        tokio::time::sleep(Duration::from_secs(3)).await;
        network.reconnect(node.id());
    };
    assert_eq!(soon(async { tokio::join!(session.propose(FIVE), reconnect) }).await.0.unwrap(), "5");
    assert_eq!(soon(session.propose(FIVE)).await.unwrap(), "10");
}

#[tokio::test]
async fn the_first_result_is_kept_in_the_log_and_in_checkpoints() {
    let dir = tempfile::tempdir().unwrap();
    let start = || Node::builder(NodeId(1)).data_dir(dir.path()).settings(quick()).start(|_| Sum::default());
    let node = start().await.unwrap();
    let id = node.group(GROUP).open_session().await.unwrap().id();
    node.group(GROUP).propose_once(id, 1, FIVE).await.unwrap();
    drop(node);
    for _ in 0..2 {
        let node = start().await.unwrap();
        let group = node.group(GROUP);
        assert_eq!(group.propose_once(id, 1, FIVE).await.unwrap(), "5");
        assert_eq!(group.checkpoint().await, Ok(group.status().unwrap().applied));
    }
    let node = start().await.unwrap();
    let group = node.group(GROUP);
    assert!(matches!(group.propose_once(id, 1, "another").await, Err(Error::Rejected { .. })));
    assert!(matches!(group.propose_once(id, 0, FIVE).await, Err(Error::Rejected { .. })));
    assert_eq!(group.propose_once(id, 2, FIVE).await.unwrap(), "10");
    assert_eq!(group.propose_once(id, 1, FIVE).await, Err(Error::ResultLost));
    assert_eq!(group.propose_once(SessionId(id.0 + 1), 1, FIVE).await, Err(Error::SessionExpired));
    group.close_session(id).await.unwrap();
    assert_eq!(group.propose_once(id, 3, FIVE).await, Err(Error::SessionExpired));
    assert_eq!(sum(&group).await, Ok(10));
}

#[tokio::test]
async fn a_new_session_never_gets_the_id_of_one_that_has_ended() {
    let dir = tempfile::tempdir().unwrap();
    let builder = Node::builder(NodeId(1)).data_dir(dir.path()).settings(quick());
    let node = builder.start(|_| Sum::default()).await.unwrap();
    let group = node.group(GROUP);
    let mut ended = std::collections::BTreeSet::new();
    for _ in 0..64 {
        let id = group.open_session().await.unwrap().id();
        group.close_session(id).await.unwrap();
        assert!(ended.insert(id), "{id:?} was issued again");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_command_and_its_retry_are_executed_once() {
    let (key, gate) = Gate::new();
    let (_network, nodes) = three_probes(quick(), move |_, _| {
        gate.pass();
        Ok(1)
    })
    .await;
    let mut session = nodes[0].group(GROUP).open_session().await.unwrap();
    cancel(session.propose("pay")).await;
    drop(key);
    assert_eq!(session.propose("pay").await.unwrap(), "1");
    assert_eq!(session.propose("pay").await.unwrap(), "2");
}
