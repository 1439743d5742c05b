//! Calls that are cancelled, and nodes that stop while the application is busy.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use kontiki_embed::typed::*;

use crate::journal::*;
use crate::support::{GROUP, Gate, OTHER, soon, until};

/// A step that takes so long that a whole snapshot outlasts any timeout of these tests.
fn slow_step(steps: &Arc<AtomicUsize>) -> impl Fn() + Send + Sync + 'static {
    let steps = Arc::clone(steps);
    move || {
        steps.fetch_add(1, SeqCst);
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[tokio::test]
async fn dropping_a_node_does_not_wait_for_the_only_thread() {
    let dir = tempfile::tempdir().unwrap();
    let (key, gate) = Gate::new();
    let (begun, has_begun) = std::sync::mpsc::channel();
    let node = start_with(builder(dir.path(), 1), "slow", move || {
        begun.send(()).unwrap();
        gate.pass();
    })
    .await;
    let group = node.group(GROUP);
    tokio::spawn(async move { group.propose(word("slow")).await });
    until("the command runs", || has_begun.try_recv().is_ok()).await;
    drop(node);
    drop(key);
    assert_eq!(words(&start(builder(dir.path(), 1)).await.group(GROUP)).await, ["slow"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_gives_up_on_an_abandoned_read_and_can_be_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let node =
        start(builder(dir.path(), 1).limits(Limits::default().shutdown_timeout(Duration::from_millis(50)))).await;
    let (key, gate) = Gate::new();
    let (begun, has_begun) = tokio::sync::oneshot::channel();
    let group = node.group(GROUP);
    let read = move |()| {
        begun.send(()).unwrap();
        gate.pass();
    };
    tokio::select! {
        result = group.read_apart(|_| (), read) => panic!("{result:?}"),
        _ = has_begun => {}
    }
    let clone = node.clone();
    let waiting = tokio::spawn(async move { clone.stopped().await });
    assert!(node.shutdown().await.is_err());
    assert_eq!(waiting.await.unwrap(), Ok(()));
    cancel(start(builder(dir.path(), 1))).await;
    drop(key);
    soon(async { while node.shutdown().await.is_err() {} }).await;
    start(builder(dir.path(), 1)).await.group(GROUP).propose(word("a")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_interrupts_a_snapshot_and_the_next_start_completes_it() {
    let dir = tempfile::tempdir().unwrap();
    let network = Network::new([NodeId(1)]);
    let first = start(builder(dir.path(), 1).network(&network).groups([])).await;
    let group = first.create_group(GROUP, [NodeId(1)]).await.unwrap();
    group.propose(word("a")).await.unwrap();
    let joining = || builder(dir.path(), 2).network(&network).join();
    let steps = Arc::default();
    let second = start_with(joining(), "load", slow_step(&steps)).await;
    group.add_learner(NodeId(2)).await.unwrap();
    until("the load has begun", || steps.load(SeqCst) > 0).await;
    second.shutdown().await.unwrap();
    assert_eq!(second.stopped().await, Ok(()));
    // A start that is cancelled during the same load does not block its retry.
    cancel(start_with(joining(), "load", slow_step(&steps))).await;
    assert_eq!(words(&start(joining()).await.group(GROUP)).await, ["a"]);
    assert!(steps.load(SeqCst) < SNAPSHOT_BLOCKS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_export_leaves_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let exports = tempfile::tempdir().unwrap();
    let steps = Arc::default();
    let node = start_with(builder(dir.path(), 1), "write", slow_step(&steps)).await;
    let group = node.group(GROUP);
    tokio::select! {
        result = group.export(exports.path().join("export")) => panic!("{result:?}"),
        () = until("the export has begun", || steps.load(SeqCst) > 0) => {}
    }
    until("the partial file is gone", || exports.path().read_dir().unwrap().count() == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_creation_or_removal_succeeds_when_it_is_retried() {
    let dir = tempfile::tempdir().unwrap();
    let (key, gate) = Gate::new();
    let node = start_with(builder(dir.path(), 1).groups([]), "open", move || gate.pass()).await;
    for _ in 0..2 {
        cancel(node.create_group(OTHER, [NodeId(1)])).await;
    }
    drop(key);
    let group = node.create_group(OTHER, [NodeId(1)]).await.unwrap();
    group.propose(word("a")).await.unwrap();
    assert_eq!(node.create_group(OTHER, [NodeId(1)]).await.unwrap_err(), CallError::GroupExists { group: OTHER });

    let (key, gate) = Gate::new();
    let (begun, has_begun) = tokio::sync::oneshot::channel();
    let read = tokio::spawn(async move { group.read_apart(|_| begun.send(()), move |_| gate.pass()).await });
    has_begun.await.unwrap();
    cancel(node.remove_group(OTHER)).await;
    drop(key);
    node.remove_group(OTHER).await.unwrap();
    assert_eq!(read.await.unwrap(), Ok(()));
    assert_eq!(node.remove_group(OTHER).await, Err(CallError::UnknownGroup { group: OTHER }));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_from_inside_a_read_fails_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(builder(dir.path(), 1).groups([GROUP, OTHER])).await;
    for (target, expected) in [(GROUP, Err(CallError::Reentrant.into())), (OTHER, Ok(()))] {
        let target = node.group(target);
        let propose =
            move |_: &Journal| tokio::runtime::Handle::current().block_on(target.propose(word("a"))).map(drop);
        assert_eq!(node.group(GROUP).read(propose).await, Ok(expected));
    }
    assert!(words(&node.group(GROUP)).await.is_empty());
}
