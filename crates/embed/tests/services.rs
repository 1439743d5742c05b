//! Leader tasks, deadlines and subscriptions.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use kontiki_embed::typed::*;

use crate::journal::*;
use crate::support::{GROUP, Gate, OTHER, soon, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_leader_decides_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let network = network();
    let nodes = three(|id| builder(dir.path(), id).network(&network)).await;
    let old = soon(nodes[0].group(GROUP).leadership()).await.unwrap();
    network.disconnect(NodeId(1));
    cancel(old.propose(word("old, partitioned"))).await;
    soon(old.deposed()).await;
    lead(&nodes[1]).await;
    let new = soon(nodes[1].group(GROUP).leadership()).await.unwrap();
    assert!(new.fencing_token() > old.fencing_token());
    new.propose(word("new")).await.unwrap();
    network.reconnect(NodeId(1));
    lead(&nodes[0]).await;
    assert_eq!(old.propose(word("old, slow")).await, Err(CallError::Deposed { term: old.term() }.into()));
    assert_eq!(words(&nodes[0].group(GROUP)).await, ["new"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_task_follows_the_leadership_of_a_quiesced_group() {
    let dir = tempfile::tempdir().unwrap();
    let network = network();
    let nodes = three(|id| builder(dir.path(), id).network(&network).groups([GROUP, OTHER])).await;
    // A running task holds one more reference.
    let marker = Arc::new(());
    let weak = Arc::downgrade(&marker);
    let starts = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&starts);
    let task = tokio::spawn(nodes[0].group(GROUP).run_as_leader(move |leader| {
        let is_first = counted.fetch_add(1, SeqCst) == 0;
        let weak = weak.clone();
        async move {
            leader.propose(word(if is_first { "" } else { "started" })).await?;
            leader.sleep(Duration::from_millis(1)).await;
            let _running = weak.upgrade();
            std::future::pending().await
        }
    }));
    for _ in 0..2 {
        lead(&nodes[0]).await;
        until("the task runs", || Arc::strong_count(&marker) == 2).await;
        tokio::time::sleep(Duration::from_millis(500)).await;
        network.disconnect(NodeId(1));
        until("the task has stopped", || Arc::strong_count(&marker) == 1).await;
        network.reconnect(NodeId(1));
    }
    assert!(starts.load(SeqCst) >= 3, "the first task has failed, and was restarted");
    nodes[0].shutdown().await.unwrap();
    assert_eq!(soon(task).await.unwrap(), CallError::Stopped);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadline_passes_without_commands_and_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let network = network();
    let member = |id| builder(dir.path(), id).network(&network).groups([GROUP, OTHER]);
    let mut nodes = three(member).await;
    for (round, restarts) in [false, true].into_iter().enumerate() {
        let after = Duration::from_secs(1);
        let set = nodes[1].group(GROUP).propose(Note::Alarm(after)).await.unwrap().output;
        if restarts {
            for node in &nodes {
                node.group(GROUP).read_after(set.index, |_| ()).await.unwrap();
            }
            drop(nodes);
            nodes = three(member).await;
        }
        let mut rings = Vec::new();
        for node in &nodes {
            let ring = move |journal: &Journal| journal.content.lines.get(2 * round + 1).cloned();
            rings.push(soon(node.group(GROUP).wait_for(ring)).await.unwrap());
        }
        assert!(rings.iter().all(|ring| *ring == rings[0] && ring.time >= set.time + after), "{rings:?}");
        let event = nodes[2].group(GROUP).subscribe(set.index).next().await.unwrap();
        assert_eq!((event.index, event.deadline_passed, event.command), (rings[0].index, true, None));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_has_each_accepted_command_once_even_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(builder(dir.path(), 1)).await;
    let group = node.group(GROUP);
    let mut live = group.subscribe(Index(0));
    cancel(live.next()).await;
    let session = group.open_session().await.unwrap().id();
    for _ in 0..2 {
        group.propose_once(session, 1, word("a")).await.unwrap();
    }
    group.propose(word("")).await.unwrap_err();
    group.propose(word("b")).await.unwrap();
    let events = [live.next().await.unwrap(), live.next().await.unwrap()];
    assert_eq!(events.clone().map(|event| event.command.unwrap()), [word("a"), word("b")]);
    group.checkpoint().await.unwrap();
    node.shutdown().await.unwrap();
    assert_eq!(live.next().await, Err(CallError::Stopped));

    let node = start(builder(dir.path(), 1)).await;
    let mut resumed = node.group(GROUP).subscribe(events[0].index);
    assert_eq!(resumed.next().await.unwrap(), events[1]);
    cancel(resumed.next()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_subscriber_that_has_missed_commands_is_told_of_compaction() {
    let dir = tempfile::tempdir().unwrap();
    let node =
        start(builder(dir.path(), 1).limits(Limits::default().checkpoint_bytes(1_000).retained_entries(0))).await;
    let group = node.group(GROUP);
    let seen = group.propose(word(&"a".repeat(1_000))).await.unwrap().index;
    soon(async { while group.subscribe(Index(0)).next().await.is_ok() {} }).await;
    assert!(matches!(group.subscribe(Index(0)).next().await, Err(CallError::Compacted { through }) if through >= seen));
    group.open_session().await.unwrap();
    group.checkpoint().await.unwrap();
    cancel(group.subscribe(seen).next()).await;

    let state = group.read_indexed(Journal::words).await.unwrap();
    group.propose(word("b")).await.unwrap();
    assert_eq!(group.subscribe(state.index).next().await.unwrap().command, Some(word("b")));
    let brief = group.with_timeout(Duration::from_millis(50));
    assert_eq!(brief.read_after(Index(u64::MAX), |_| ()).await, Err(CallError::Unavailable));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_that_has_seen_lost_commands_is_told_after_a_forced_recovery() {
    let dir = tempfile::tempdir().unwrap();
    let network = network();
    let nodes = three(|id| builder(dir.path(), id).network(&network)).await;
    nodes[2].group(GROUP).propose(word("kept")).await.unwrap();
    network.disconnect(NodeId(3));
    let mut seen = Index(0);
    for _ in 0..5 {
        seen = nodes[0].group(GROUP).propose(word("lost")).await.unwrap().index;
    }
    drop(nodes);

    let survivor = start(builder(dir.path(), 3).force_new_cluster()).await;
    let state = soon(survivor.group(GROUP).read_indexed(Journal::words)).await.unwrap();
    for _ in 0..10 {
        survivor.group(GROUP).propose(word("new")).await.unwrap();
    }
    drop(survivor);
    let restarted = start(builder(dir.path(), 3)).await;
    let group = restarted.group(GROUP);
    assert!(matches!(soon(group.subscribe(seen).next()).await, Err(CallError::Compacted { .. })));
    assert_eq!(group.subscribe(state.index).next().await.unwrap().command, Some(word("new")));
    assert_eq!(words(&group).await.len(), 11);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadline_passes_although_the_state_machine_of_the_leader_hangs() {
    let dir = tempfile::tempdir().unwrap();
    let network = network();
    let member = |id| builder(dir.path(), id).network(&network);
    let (key, gate) = Gate::new();
    let leader = start_with(member(1), "alarm", move || gate.pass()).await;
    let followers = [start(member(2)).await, start(member(3)).await];
    lead(&leader).await;
    let group = followers[0].group(GROUP);
    group.propose(Note::Alarm(Duration::from_millis(100))).await.unwrap();
    let ring = group.wait_for(|journal| journal.content.lines.get(1).cloned());
    assert_eq!(tokio::time::timeout(Duration::from_secs(30), ring).await.unwrap().unwrap().word, "ring");
    drop(key);
}
