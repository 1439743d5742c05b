//! Imports, and what a restart must keep or may lose of a failure.

use std::time::Duration;

use kontiki_embed::typed::*;

use crate::journal::*;
use crate::support::{GROUP, Gate, OTHER, soon, until};

#[tokio::test(flavor = "multi_thread")]
async fn an_import_is_atomic_and_harmless_to_repeat() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| dir.path().join(name));
    let old = start(builder(dir.path(), 1).groups([GROUP, OTHER])).await;
    old.group(GROUP).propose(word("a")).await.unwrap();
    old.group(GROUP).export(&first).await.unwrap();
    old.group(OTHER).export(&second).await.unwrap();
    let importing = || builder(dir.path(), 2).import(GROUP, &first).import(OTHER, &second);

    let crowded = try_start(importing().network(&network()), |_, _| Ok(())).await.unwrap_err();
    assert!(crowded.to_string().contains("single-node cluster") && !dir.path().join("2").exists(), "{crowded}");
    let full = |group, step: &str| if group == OTHER && step == "load" { Err("no space".into()) } else { Ok(()) };
    assert!(try_start(importing(), full).await.unwrap_err().to_string().contains("no space"));
    for incomplete in [builder(dir.path(), 2), builder(dir.path(), 2).import(GROUP, &first)] {
        let refusal = try_start(incomplete, |_, _| Ok(())).await.unwrap_err();
        assert!(matches!(refusal, StartError::UnfinishedImport { .. }), "{refusal}");
    }
    for next in ["b", "c"] {
        let node = start(importing()).await;
        node.group(GROUP).propose(word(next)).await.unwrap();
        node.shutdown().await.unwrap();
    }

    old.group(GROUP).propose(word("newer")).await.unwrap();
    old.group(GROUP).export(&first).await.unwrap();
    assert!(try_start(importing(), |_, _| Ok(())).await.unwrap_err().to_string().contains("different export"));
    std::fs::remove_file(&first).unwrap();
    let node = start(importing()).await;
    assert_eq!(words(&node.group(GROUP)).await, ["a", "b", "c"]);
    assert!(words(&node.group(OTHER)).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_never_replaces_a_group() {
    let dir = tempfile::tempdir().unwrap();
    let export = dir.path().join("export");
    let node = start(builder(dir.path(), 1)).await;
    node.group(GROUP).export(&export).await.unwrap();
    node.group(GROUP).propose(word("later")).await.unwrap();
    node.shutdown().await.unwrap();
    let refusal = try_start(builder(dir.path(), 1).import(GROUP, &export), |_, _| Ok(())).await.unwrap_err();
    assert!(refusal.to_string().contains("already exists"), "{refusal}");
    assert_eq!(words(&start(builder(dir.path(), 1)).await.group(GROUP)).await, ["later"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn indexes_and_tokens_exceed_even_those_that_the_export_lacks() {
    let dir = tempfile::tempdir().unwrap();
    let export = dir.path().join("export");
    let old = start(builder(dir.path(), 1)).await;
    old.group(GROUP).export(&export).await.unwrap();
    let mut lost = old.group(GROUP).propose(word("lost")).await.unwrap().output;
    for id in [2, 3] {
        let node = start(builder(dir.path(), id).import(GROUP, &export)).await;
        let line = node.group(GROUP).propose(word("new")).await.unwrap().output;
        assert!(line.index > lost.index && line.token > lost.token, "{line:?} after {lost:?}");
        let resumed = node.group(GROUP).subscribe(lost.index).next().await;
        assert!(matches!(resumed, Err(CallError::Compacted { .. })), "{resumed:?}");
        lost = line;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_open_in_parallel_and_fail_alone() {
    let dir = tempfile::tempdir().unwrap();
    let groups = || builder(dir.path(), 1).groups((1..=8).map(GroupId));
    let node = start(groups()).await;
    node.group(OTHER).propose(word("kept")).await.unwrap();
    node.shutdown().await.unwrap();

    let all_opening = std::sync::Barrier::new(8);
    let opened = std::sync::Mutex::new(std::collections::BTreeSet::new());
    let broken = move |group, step: &str| {
        if step == "open" && opened.lock().unwrap().insert(group) {
            all_opening.wait();
        }
        if group == OTHER { Err(std::io::Error::from(std::io::ErrorKind::ReadOnlyFilesystem).into()) } else { Ok(()) }
    };
    let node = soon(try_start(groups(), broken)).await.unwrap();
    node.group(GROUP).propose(word("works")).await.unwrap();
    let Err(CallError::Failed { source, .. }) = node.group(OTHER).read(Journal::words).await else { panic!("it runs") };
    assert_eq!(source.downcast_ref::<std::io::Error>().unwrap().kind(), std::io::ErrorKind::ReadOnlyFilesystem);
    assert_eq!(node.metrics().failed, 1);
    node.shutdown().await.unwrap();
    assert_eq!(words(&start(groups()).await.group(OTHER)).await, ["kept"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_divergence_is_reported_until_it_is_resolved_or_dismissed() {
    let dir = tempfile::tempdir().unwrap();
    let network = network();
    let member = |id| builder(dir.path(), id).network(&network);
    let differs = |_, step: &str| if step == "digest" { Err("differs".into()) } else { Ok(()) };
    let _second = start(member(2)).await;
    let mut nodes = [start(member(1)).await, try_start(member(3), differs).await.unwrap()];
    lead(&nodes[0]).await;
    nodes[0].group(GROUP).propose(word("a")).await.unwrap();
    until("both have noticed", || nodes.iter().all(|node| node.metrics().diverged == 1)).await;
    for node in &mut nodes {
        node.shutdown().await.unwrap();
        *node = start(member(node.id().0)).await;
        assert_eq!(node.metrics().diverged, 1);
    }
    nodes[1].group(GROUP).dismiss_divergence().await.unwrap();
    nodes[0].group(GROUP).remove(NodeId(3)).await.unwrap();
    for node in nodes {
        until("the divergence is gone", || node.metrics().diverged == 0).await;
        node.shutdown().await.unwrap();
        assert_eq!(start(member(node.id().0)).await.metrics().diverged, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_keeps_the_files_of_a_long_read() {
    let dir = tempfile::tempdir().unwrap();
    let network = network();
    let nodes =
        three(|id| builder(dir.path(), id).network(&network).limits(Limits::default().retained_entries(0).threads(1)))
            .await;
    let (key, gate) = Gate::new();
    let (begun, has_begun) = tokio::sync::oneshot::channel();
    let read = move |file: std::path::PathBuf| {
        std::fs::write(&file, "").unwrap();
        begun.send(()).unwrap();
        gate.pass();
        file.exists()
    };
    let reader = nodes[2].group(GROUP);
    let long = tokio::spawn(async move { reader.read_apart(|journal| journal.dir.join("in-use"), read).await });
    has_begun.await.unwrap();

    network.disconnect(NodeId(3));
    tokio::time::sleep(Duration::from_millis(1_500)).await; // until the leader keeps no entries for that member
    nodes[0].group(GROUP).propose(word("a")).await.unwrap();
    for node in &nodes[..2] {
        words(&node.group(GROUP)).await;
        node.group(GROUP).checkpoint().await.unwrap();
    }
    network.reconnect(NodeId(3));
    until("the snapshot has arrived", || dir.path().join("3/states/01/1").exists()).await;
    cancel(words(&nodes[2].group(GROUP))).await;
    drop(key);
    assert_eq!(long.await.unwrap(), Ok(true));
    assert_eq!(words(&nodes[2].group(GROUP)).await, ["a"]);
    assert!(!dir.path().join("3/machines/1/in-use").exists());
}

#[tokio::test]
async fn a_failed_import_beside_live_groups_is_undone() {
    let dir = tempfile::tempdir().unwrap();
    let export = dir.path().join("export");
    start(builder(dir.path(), 2).groups([OTHER])).await.group(OTHER).export(&export).await.unwrap();
    start(builder(dir.path(), 1)).await.group(GROUP).propose(word("live")).await.unwrap();
    let original = dir.path().join("1");
    let killed = dir.path().join("killed");
    let copy = killed.join("1");
    let refuses = move |_, step: &str| {
        if step != "load" {
            return Ok(());
        }
        crate::copy::copy_over(&original, &copy); // what a kill would leave
        Err("wrong format".into())
    };
    let error = try_start(builder(dir.path(), 1).import(OTHER, &export), refuses).await.unwrap_err();
    assert!(matches!(&error, StartError::Unreadable { path, .. } if *path == export), "{error}");
    assert_eq!(start(builder(&killed, 1)).await.groups(), [GROUP]);
    let node = start(builder(dir.path(), 1).groups([GROUP, OTHER])).await;
    assert_eq!(words(&node.group(GROUP)).await, ["live"]);
    assert!(words(&node.group(OTHER)).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_healthy_leader_does_not_hide_a_divergence() {
    let dir = tempfile::tempdir().unwrap();
    let network = network();
    let member = |id| builder(dir.path(), id).network(&network);
    let healthy = [start(member(1)).await, start(member(2)).await];
    let differs = |_, step: &str| if step == "digest" { Err("differs".into()) } else { Ok(()) };
    let wrong = try_start(member(3), differs).await.unwrap();
    lead(&healthy[0]).await;
    healthy[0].group(GROUP).propose(word("a")).await.unwrap();
    until("it has noticed", || wrong.metrics().diverged == 1).await;
    lead(&healthy[1]).await;
    wrong.group(GROUP).remove(NodeId(1)).await.unwrap();
    wrong.shutdown().await.unwrap();
    assert_eq!(start(member(3)).await.metrics().diverged, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_removes_the_files_of_interrupted_operations() {
    /// Its snapshots wait for a gate while they are written.
    struct Slow(Gate);

    impl kontiki_embed::StateMachine for Slow {
        fn apply(&mut self, _: &[u8]) -> kontiki_embed::Bytes {
            kontiki_embed::Bytes::new()
        }

        fn snapshot(&self) -> kontiki_embed::Snapshot {
            let gate = self.0.clone();
            kontiki_embed::Snapshot::write_later(move |_| {
                gate.pass();
                Ok(())
            })
        }

        fn restore(&mut self, _: &mut dyn std::io::Read) -> Result<(), kontiki_embed::RestoreError> {
            Ok(())
        }
    }

    let (place, (key, gate)) = (tempfile::tempdir().unwrap(), Gate::new());
    let (dir, crashed, exports) = (place.path().join("data"), place.path().join("crashed"), place.path().join("out"));
    std::fs::create_dir(&exports).unwrap();
    let start = async |dir: &std::path::Path| {
        let gate = gate.clone();
        kontiki_embed::Node::builder(NodeId(1)).data_dir(dir).start(move |_| Slow(gate.clone())).await.unwrap()
    };
    let node = start(&dir).await;
    let (group, export) = (node.group(GROUP), exports.join("monday"));
    let exporting = tokio::spawn(async move { group.export(export).await });
    let count = |dir: &std::path::Path| std::fs::read_dir(dir).unwrap().count();
    until("the export has begun", || count(&exports) == 1).await;
    // The copy is what a crash at this moment leaves behind.
    crate::copy::copy_over(&dir, &crashed);
    let unfinished = ["diverged.new", "states/01.new", "states/01/1.new", "states/01/1.received.new"];
    std::fs::create_dir_all(crashed.join("states/01")).unwrap();
    unfinished.iter().for_each(|name| std::fs::write(crashed.join(name), "half").unwrap());

    let restarted = start(&crashed).await;
    assert_eq!((count(&exports), count(&crashed.join("states/01"))), (0, 0));
    assert!(unfinished.iter().all(|name| !crashed.join(name).exists()));
    drop(key);
    assert!(exporting.await.unwrap().is_err(), "the copy has removed its file");
    let is_note =
        |entry: std::io::Result<std::fs::DirEntry>| entry.unwrap().path().extension().is_some_and(|it| it == "export");
    assert!([&dir, &crashed].iter().all(|dir| !std::fs::read_dir(dir.join("states")).unwrap().any(is_note)));
    restarted.shutdown().await;
    node.shutdown().await;
}
