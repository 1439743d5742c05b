//! Split brain: members that end up in different lineages.

use std::path::Path;

use kontiki_embed::{BatchMachine, Builder, Error, Limits, Network, Node, NodeId};

use crate::support::{GROUP, Sum, add, leader, quick, sum, until};

fn member(dir: &Path, network: &Network, id: u64) -> Builder<Sum> {
    Node::builder(NodeId(id)).data_dir(dir.join(id.to_string())).network(network).settings(quick())
}

async fn start(builder: Builder<Sum>) -> Node<Sum> {
    builder.start(|_| Sum::default()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_survivor_of_two_empty_directories_stays_out_and_keeps_its_data() {
    let (dir, network) = (tempfile::tempdir().unwrap(), Network::new([1, 2, 3].map(NodeId)));
    let node = |id| member(dir.path(), &network, id);
    let first = [start(node(1)).await, start(node(2)).await, start(node(3)).await];
    assert_eq!(add(&first[0].group(GROUP), 7).await, Ok(7));
    for node in first {
        node.shutdown().await;
    }
    ["2", "3"].iter().for_each(|id| std::fs::remove_dir_all(dir.path().join(id)).unwrap());
    let second = [start(node(2)).await, start(node(3)).await];
    assert_eq!(add(&second[0].group(GROUP), 100).await, Ok(100));

    let survivor = start(node(1)).await;
    let group = survivor.group(GROUP);
    until("the survivor notices", || group.conflict().unwrap().is_some_and(|conflict| conflict.isolated)).await;
    until("the others notice", || second.iter().all(|node| node.metrics().in_conflict == 1)).await;
    assert!(matches!(sum(&group).await, Err(Error::OtherHistory(_))));
    assert!(add(&group, 1).await.unwrap_err().to_string().contains("bootstrapped twice"));
    assert_eq!(second[0].group(GROUP).conflict().unwrap().unwrap().members, [NodeId(1)]);
    assert_eq!(sum(&second[1].group(GROUP)).await, Ok(100));

    drop(second);
    survivor.shutdown().await;
    let alone = start(node(1).force_new_cluster()).await;
    assert_eq!(add(&alone.group(GROUP), 1).await, Ok(8));

    // The flag is forgotten in its program.
    let new = start(node(2).data_dir(dir.path().join("new")).join()).await;
    alone.group(GROUP).add_learner(NodeId(2)).await.unwrap();
    assert_eq!(add(&new.group(GROUP), 1).await, Ok(9));
    alone.shutdown().await;
    let again = start(node(1).force_new_cluster()).await;
    assert_eq!(add(&again.group(GROUP), 1).await, Ok(10));
    assert_eq!(sum(&new.group(GROUP)).await, Ok(10), "the new member was thrown out");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_split_that_only_a_forced_recovery_commits_yields_a_working_group() {
    let (dir, network) = (tempfile::tempdir().unwrap(), Network::new([1, 2, 3].map(NodeId)));
    let patient = kontiki_embed::Settings { election_timeout: std::time::Duration::from_secs(2), ..quick() };
    let node = |id| member(dir.path(), &network, id).settings(patient);
    let nodes = [start(node(1)).await, start(node(2)).await, start(node(3)).await];
    let survivor = &nodes[leader(&nodes).await];
    let id = survivor.id();
    assert_eq!(add(&survivor.group(GROUP), 8).await, Ok(8));
    network.disconnect(id);
    crate::journal::cancel(survivor.group(GROUP).split(b"")).await;
    // A leader may delay its own write for as long as it expects the followers to commit.
    until("it has stepped down", || !survivor.group(GROUP).status().unwrap().leads).await;
    for node in nodes {
        node.shutdown().await;
    }

    let alone = start(node(id.0).force_new_cluster()).await;
    assert_eq!(sum(&alone.group(GROUP)).await, Ok(4));
    let child = alone.groups().into_iter().find(|group| *group != GROUP).unwrap();
    assert_eq!(add(&alone.group(child), 1).await, Ok(5));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_ran_alone_takes_no_commands_once_it_is_added() {
    let dir = tempfile::tempdir().unwrap();
    let lone = start(member(dir.path(), &Network::new([NodeId(2)]), 2)).await;
    assert_eq!(add(&lone.group(GROUP), 7).await, Ok(7));
    lone.shutdown().await;

    let network = Network::new([NodeId(1)]);
    let cluster = [start(member(dir.path(), &network, 1)).await];
    let refusal = member(dir.path(), &network, 2).join().start(|_| Sum::default()).await.unwrap_err();
    assert!(refusal.to_string().contains("bootstrapped group 1 as its only member"), "{refusal}");
    drop(cluster);

    // Its program names both as members instead.
    let network = Network::new([NodeId(1), NodeId(2)]);
    let nodes = [start(member(dir.path(), &network, 1)).await, start(member(dir.path(), &network, 2)).await];
    leader(&nodes[..1]).await;
    nodes[0].group(GROUP).add_learner(NodeId(2)).await.unwrap();
    until("it notices", || nodes[1].group(GROUP).status().unwrap().in_conflict).await;
    assert!(matches!(add(&nodes[1].group(GROUP), 1).await, Err(Error::OtherHistory(_))));
    assert_eq!(add(&nodes[0].group(GROUP), 1).await, Ok(1), "the cluster is not kept from its work");
    until("the cluster notices", || nodes[0].group(GROUP).status().unwrap().in_conflict).await;
    nodes[0].group(GROUP).remove(NodeId(2)).await.unwrap();
    until("the conflict ends", || match nodes[0].group(GROUP).conflict().unwrap() {
        Some(conflict) if conflict.isolated => panic!("nor after it has removed that member: {conflict:?}"),
        conflict => conflict.is_none(),
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_bootstrapped_without_peers_cannot_remove_the_other_initial_members() {
    let dir = tempfile::tempdir().unwrap();
    let stray = start(member(dir.path(), &Network::new([NodeId(3)]), 3)).await;
    assert_eq!(add(&stray.group(GROUP), 7).await, Ok(7));
    stray.shutdown().await;

    let network = Network::new([1, 2, 3].map(NodeId));
    let stray = [start(member(dir.path(), &network, 3)).await];
    leader(&stray).await;
    let first = start(member(dir.path(), &network, 1)).await;
    // For some elections, the misconfigured node is the only one that responds.
    tokio::time::sleep(3 * quick().election_timeout).await;
    assert!(!first.group(GROUP).status().unwrap().excluded);

    let second = start(member(dir.path(), &network, 2)).await;
    assert_eq!(add(&first.group(GROUP), 1).await, Ok(1));
    assert_eq!(sum(&second.group(GROUP)).await, Ok(1));
    let group = stray[0].group(GROUP);
    until("the stray node notices", || group.conflict().unwrap().is_some_and(|conflict| conflict.isolated)).await;
    assert!(matches!(sum(&group).await, Err(Error::OtherHistory(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_initial_member_that_was_removed_before_its_first_start_learns_of_it() {
    let dir = tempfile::tempdir().unwrap();
    let network = Network::new([1, 2, 3].map(NodeId));
    let nodes = [start(member(dir.path(), &network, 1)).await, start(member(dir.path(), &network, 2)).await];
    assert_eq!(add(&nodes[0].group(GROUP), 1).await, Ok(1));
    nodes[0].group(GROUP).via_leader().remove(NodeId(3)).await.unwrap();
    let late = start(member(dir.path(), &network, 3)).await;
    until("it knows", || late.group(GROUP).status().unwrap().excluded).await;
}

/// Starts a majority on older copies of its directories, which compacts its log past the third member's commands.
async fn overtake<M: BatchMachine>(dir: &Path, open: impl AsyncFn(u64) -> Node<M>, command: impl AsyncFn(&Node<M>)) {
    let run = async |ids: &[u64], commands: u32| {
        let mut nodes = Vec::new();
        for id in ids {
            nodes.push(open(*id).await);
        }
        let is_upgraded = |node: &Node<M>| node.upgrade_status().feature_level > 0;
        until("all members are upgraded", || nodes.iter().all(is_upgraded)).await;
        for _ in 0..commands {
            command(nodes.last().unwrap()).await;
        }
        for node in nodes {
            node.shutdown().await;
        }
    };
    run(&[1, 2, 3], 1).await;
    ["1", "2"].iter().for_each(|id| crate::copy::copy_over(&dir.join(id), &dir.join(format!("old{id}"))));
    run(&[1, 2, 3], 3).await;
    for id in ["1", "2"] {
        std::fs::remove_dir_all(dir.join(id)).unwrap();
        std::fs::rename(dir.join(format!("old{id}")), dir.join(id)).unwrap();
    }
    run(&[1, 2], 30).await;
}

fn short_log() -> Limits {
    Limits::default().checkpoint_bytes(1).retained_entries(1)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_from_a_majority_on_older_copies_does_not_replace_newer_commands() {
    let (dir, network) = (tempfile::tempdir().unwrap(), Network::new([1, 2, 3].map(NodeId)));
    let node = |id| member(dir.path(), &network, id).limits(short_log());
    let command = async |node: &Node<Sum>| assert!(add(&node.group(GROUP), 1).await.is_ok());
    overtake(dir.path(), async |id| start(node(id)).await, command).await;

    let nodes = [start(node(1)).await, start(node(2)).await];
    assert_eq!(add(&nodes[0].group(GROUP), 1).await, Ok(32));
    let newest = start(node(3)).await;
    until("it notices", || newest.group(GROUP).conflict().unwrap().is_some_and(|conflict| conflict.isolated)).await;
    drop(nodes);
    newest.shutdown().await;
    assert_eq!(sum(&start(node(3).force_new_cluster()).await.group(GROUP)).await, Ok(4));
}
