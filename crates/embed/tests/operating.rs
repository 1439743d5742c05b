//! What operators of a program need: a status to wait for, changes at any member, exports, and groups that return.

use std::time::Duration;

use kontiki_embed::{Error, GroupId, Network, Node, NodeId, Report, Settings};

use crate::support::{GROUP, OTHER, Sum, add, leader, quick, soon, sum, three, three_probes};

const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_reports_who_is_gone_and_how_far_behind() {
    let (network, mut nodes) = three_probes(quick(), |_, _| Ok(1)).await;
    let at = leader(&nodes).await;
    let (group, away) = (nodes[at].group(GROUP), nodes[(at + 1) % 3].group(GROUP));
    let id = nodes[(at + 1) % 3].id();
    let shows = |reachable, lag| {
        move |report: &Report| report.followers.iter().any(|it| (it.id, it.reachable, it.lag) == (id, reachable, lag))
    };
    group.propose("").await.unwrap();
    assert_eq!(away.read(|it| it.total).await, Ok(1));
    soon(group.wait_until(shows(true, 0))).await.unwrap();
    network.disconnect(id);
    soon(group.wait_until(shows(false, 0))).await.unwrap(); // although the group sleeps
    group.propose("").await.unwrap();
    soon(group.wait_until(|report| (1..=2).any(|lag| shows(false, lag)(report)))).await.unwrap();
    assert_eq!(away.read_local(|it| it.total).await, Ok(1), "a local read needs nobody, and may be old");
    network.reconnect(id);

    let mut watch = away.watch();
    let first = watch.next().await.unwrap();
    assert!(first.members.voters == ALL);
    let old = nodes.remove(at);
    old.shutdown().await;
    soon(async { while watch.next().await.unwrap().status.leader.is_none_or(|leader| leader == ALL[at]) {} }).await;
    assert_eq!(soon(group.wait_until(|_| false)).await, Err(Error::Stopped));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_passes_changes_on_to_the_leader() {
    let network = Network::new(ALL);
    let nodes = three(&network, quick()).await;
    let at = leader(&nodes).await;
    let (follower, third) = (nodes[(at + 1) % 3].group(GROUP).via_leader(), &nodes[(at + 2) % 3]);
    add(&follower, 5).await.unwrap();
    let new = Node::builder(NodeId(4))
        .in_memory()
        .network(&network)
        .join()
        .settings(quick())
        .start(|_| Sum(0))
        .await
        .unwrap();
    assert!(matches!(follower.remove(NodeId(9)).await, Err(Error::Rejected { .. })));
    assert!(matches!(follower.add_learner(third.id()).await, Err(Error::Rejected { .. })));
    follower.replace(nodes[at].id(), NodeId(4)).await.unwrap();
    assert!(!follower.members().unwrap().voters.contains(&nodes[at].id()), "even the leader can be replaced");
    follower.transfer(NodeId(4)).await.unwrap();
    third.group(GROUP).via_leader().remove(third.id()).await.unwrap();
    assert_eq!(sum(&new.group(GROUP)).await, Ok(5));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_can_be_added_again_but_not_removed_at_the_cost_of_the_majority() {
    let network = Network::new(ALL);
    let nodes = three(&network, Settings { request_timeout: Duration::from_secs(3), ..quick() }).await;
    let at = leader(&nodes).await;
    let [leading, second, third] = [at, (at + 1) % 3, (at + 2) % 3].map(|place| nodes[place].group(GROUP));
    let (second_id, third_id) = (ALL[(at + 1) % 3], ALL[(at + 2) % 3]);
    second.via_leader().remove(third_id).await.unwrap();
    soon(third.wait_until(|report| report.status.excluded)).await.unwrap();
    second.via_leader().add_learner(third_id).await.unwrap();
    second.via_leader().promote(third_id).await.unwrap();
    soon(third.wait_until(|report| !report.status.excluded)).await.unwrap();
    assert_eq!(add(&third, 1).await, Ok(1));

    network.disconnect(third_id);
    // A message that was already on its way makes the member count as reachable for another election timeout.
    tokio::time::sleep(quick().election_timeout).await;
    soon(leading.wait_until(|report| report.followers.iter().any(|it| it.id == third_id && !it.reachable)))
        .await
        .unwrap();
    // On a busy machine, the last attempt of a call may end without an answer.
    let remove = async |group: kontiki_embed::Group<Sum>| loop {
        match group.remove(second_id).await {
            Err(Error::Unknown) => {}
            result => return result,
        }
    };
    let (one, other) = tokio::join!(soon(remove(leading.clone())), soon(remove(second.via_leader())));
    for text in [one, other].map(|refused| refused.unwrap_err().to_string()) {
        assert!(text.contains(&format!("{third_id} cannot be reached")), "{text}");
    }
    assert_eq!(add(&second, 1).await, Ok(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_preferred_member_leads_whenever_it_can() {
    let (network, nodes) = three_probes(quick(), |_, _| Ok(1)).await;
    let groups = [GROUP, OTHER].map(|id| nodes[0].group(id).via_leader());
    let led_by = async |is_wanted: fn(NodeId) -> bool| {
        for group in &groups {
            soon(group.wait_until(|report| report.status.leader.is_some_and(is_wanted))).await.unwrap();
        }
    };
    for group in groups.iter().chain(&groups) {
        group.set_priority(NodeId(3), 200).await.unwrap();
    }
    assert_eq!(groups[0].members().unwrap().priorities, [(NodeId(3), 200)].into());
    led_by(|id| id == NodeId(3)).await;
    network.disconnect(NodeId(3));
    led_by(|id| id != NodeId(3)).await;
    network.reconnect(NodeId(3));
    led_by(|id| id == NodeId(3)).await;
}

#[tokio::test]
async fn a_new_cluster_begins_with_an_export() {
    let place = tempfile::tempdir().unwrap();
    let [file, cut, old, new] = ["export", "cut", "old", "new"].map(|name| place.path().join(name));
    let builder = |dir| Node::builder(NodeId(1)).data_dir(dir).settings(quick());
    let node = builder(&old).start(|_| Sum(0)).await.unwrap();
    add(&node.group(GROUP), 5).await.unwrap();
    assert_eq!(node.group(GROUP).export(&file).await, Ok(node.group(GROUP).status().unwrap().applied));
    assert!(
        node.group(GROUP).export(place.path().join("no/folder")).await.unwrap_err().to_string().contains("no/folder")
    );
    node.group(GROUP).export(&file).await.unwrap();
    node.group(GROUP).export(old.join("identity")).await.expect_err("only an export is replaced");
    node.shutdown().await;

    std::fs::write(&cut, std::fs::read(&file).unwrap().split_last().unwrap().1).unwrap();
    for (dir, group, path, words) in [
        (&new, GROUP, &cut, "is corrupt"),
        (&new, OTHER, &file, "contains group 1"),
        (&old, GROUP, &file, "empty data directory"),
    ] {
        let text = builder(dir).import(group, path).start(|_| Sum(0)).await.unwrap_err().to_string();
        assert!(text.contains(words), "{text}");
    }
    let node = builder(&new).import(GROUP, &file).start(|_| Sum(0)).await.unwrap();
    assert_eq!(add(&node.group(GROUP), 1).await, Ok(6));
    drop(node);
    let network = Network::new([NodeId(1)]);
    let node = builder(&new).network(&network).start(|_| Sum(0)).await.unwrap();
    let other = Node::builder(NodeId(2)).in_memory().network(&network).join().start(|_| Sum(0)).await.unwrap();
    node.group(GROUP).via_leader().add_learner(NodeId(2)).await.unwrap();
    assert_eq!(sum(&other.group(GROUP)).await, Ok(6));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_has_returned_is_still_a_member_after_a_restart_and_a_split() {
    let (dir, network, id) = (tempfile::tempdir().unwrap(), Network::new(ALL[..2].to_vec()), GroupId(7));
    let builder = |id| Node::builder(NodeId(id)).network(&network).groups([]).settings(quick());
    let start = || builder(2).data_dir(dir.path()).start(|_| Sum(0));
    let (one, two) = (builder(1).in_memory().start(|_| Sum(0)).await.unwrap(), start().await.unwrap());
    let group = one.create_group(id, [NodeId(1)]).await.unwrap().via_leader();
    for round in 0..3 {
        if round > 0 {
            group.remove(NodeId(2)).await.unwrap();
            two.remove_group(id).await.unwrap();
        }
        add(&group, 2).await.unwrap();
        two.rejoin_group(id).await.unwrap();
        group.add_learner(NodeId(2)).await.unwrap();
        group.promote(NodeId(2)).await.unwrap();
    }
    let half = group.split("").await.unwrap().id();
    two.shutdown().await;
    let two = start().await.unwrap();
    assert_eq!((add(&two.group(id), 1).await, add(&two.group(half), 2).await), (Ok(4), Ok(5)));
}
