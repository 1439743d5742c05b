//! State machines that cannot go on, that refuse a snapshot, or that are not deterministic.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use kontiki_embed::{Error, Node, NodeId, StartError};

use crate::support::{GROUP, OTHER, Probe, leader, quick, soon, three_probes, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_cannot_apply_stops_its_replica_and_no_other() {
    let full = Arc::new(AtomicU64::new(0));
    let shared = Arc::clone(&full);
    let (_network, nodes) = three_probes(quick(), move |member, command| {
        if command == b"large" && member == shared.load(SeqCst) { Err("no space left".into()) } else { Ok(1) }
    })
    .await;
    let at = leader(&nodes).await;
    full.store(nodes[at].id().0, SeqCst);
    let (failing, other) = (nodes[at].group(GROUP), nodes[(at + 1) % 3].group(GROUP));
    assert_eq!(failing.propose("large").await, Err(Error::Unknown));
    let report = soon(failing.wait_until(|report| report.status.failed)).await.unwrap();
    assert!(report.failure.unwrap().contains("no space left") && !report.status.leads);
    assert!(matches!(failing.read_local(|it| it.total).await, Err(Error::Failed { .. })), "it would lack a command");
    assert_eq!(other.propose("").await.unwrap(), "2");
    assert_eq!(nodes[at].group(OTHER).propose("").await.unwrap(), "1");
    let metrics = nodes[at].metrics();
    assert_eq!((metrics.failed, metrics.repairing), (1, 0));
    assert!(metrics.to_prometheus().contains("\nkontiki_embed_groups_failed 1\n"));

    // It can be removed, and return.
    other.via_leader().remove(nodes[at].id()).await.unwrap();
    nodes[at].remove_group(GROUP).await.unwrap();
    full.store(0, SeqCst);
    let again = nodes[at].rejoin_group(GROUP).await.unwrap();
    other.via_leader().add_learner(nodes[at].id()).await.unwrap();
    assert_eq!(again.read(|it| it.total).await, Ok(2));
}

#[tokio::test]
async fn the_command_is_executed_after_the_cause_has_gone() {
    let dir = tempfile::tempdir().unwrap();
    let start = |works: bool| {
        let hook = Arc::new(move |_: &[u8]| if works { Ok(1) } else { Err("this program is too old".into()) });
        Node::builder(NodeId(1))
            .data_dir(dir.path())
            .settings(quick())
            .start(move |_| Probe { total: 0, hook: hook.clone() })
    };
    let node = start(false).await.unwrap();
    assert_eq!(node.group(GROUP).propose("").await, Err(Error::Unknown));
    assert!(soon(node.stopped()).await.contains("this program is too old"), "a node without a working group stops");
    node.shutdown().await;
    assert_eq!(start(true).await.unwrap().group(GROUP).read(|it| it.total).await, Ok(1));

    let broken =
        Node::<Probe>::builder(NodeId(1)).data_dir(dir.path()).open(|_| Err("the database is locked".into())).await;
    assert!(
        matches!(broken, Err(StartError::Machine { group: GROUP, source }) if source.to_string() == "the database is locked")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_snapshot_comes_again_ever_more_slowly() {
    let loads = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&loads);
    let (_network, nodes) = three_probes(quick(), move |_, command| match command {
        b"load" => Err(format!("refusal {}", counted.fetch_add(1, SeqCst)).into()),
        _ => Ok(1),
    })
    .await;
    let id = kontiki_embed::GroupId(7);
    let group = nodes[0].create_group(id, [NodeId(1)]).await.unwrap();
    nodes[1].join_group(id).await.unwrap();
    group.via_leader().add_learner(NodeId(2)).await.unwrap();
    until("a snapshot was refused", || loads.load(SeqCst) > 0).await;
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert!((2..=5).contains(&loads.load(SeqCst)), "{loads:?} snapshots");
}

#[tokio::test(flavor = "multi_thread")]
async fn digests_name_the_first_command_after_which_members_differ() {
    let (_network, nodes) =
        three_probes(quick(), |member, command| Ok(1 + u64::from(member == 3 && command == b"odd"))).await;
    let group = nodes[0].group(GROUP);
    soon(async { while group.via_leader().transfer(NodeId(1)).await.is_err() {} }).await;
    group.propose("").await.unwrap();
    group.propose("odd").await.unwrap();
    let index = group.status().unwrap().applied;
    for _ in 0..20 {
        group.propose("").await.unwrap();
    }
    for (node, other) in [(&nodes[0], 3), (&nodes[2], 1)] {
        let found =
            soon(node.group(GROUP).wait_until(|report| report.status.diverged)).await.unwrap().divergence.unwrap();
        assert_eq!((found.index, found.member), (index, NodeId(other)));
    }
    assert_eq!(nodes.iter().map(|node| node.metrics().diverged).collect::<Vec<_>>(), [1, 0, 1]);
}
