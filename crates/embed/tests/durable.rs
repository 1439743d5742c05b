//! A state machine that is durable by itself, and the mistakes of those who write or operate one. The simulator has its crashes.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use kontiki_embed::{
    Applied, Batch, BatchMachine, Error, Failure, GroupId, Node, NodeId, Place, Record, Snapshot, StartError,
};
use serde::{Deserialize, Serialize};

use crate::copy::{copy_over, finish_move};
use crate::support::{GROUP, Sum, add, quick, soon};

/// A [`Sum`] in one file.
#[derive(Default, Serialize, Deserialize)]
struct SumFile<const DURABLE: bool = true> {
    sum: u64,
    records: BTreeMap<u32, Vec<u8>>,
    #[serde(skip)]
    path: PathBuf,
    /// Commands since it was opened.
    #[serde(skip)]
    executed: usize,
    #[serde(skip)]
    forgets_records: bool,
}

fn open(place: &Place<'_>) -> Result<SumFile, Failure> {
    let path = place.dir()?.join("sum");
    let stored = if path.exists() { serde_json::from_slice(&std::fs::read(&path)?)? } else { SumFile::default() };
    Ok(SumFile { path, ..stored })
}

impl<const DURABLE: bool> BatchMachine for SumFile<DURABLE> {
    const DURABLE: bool = DURABLE;

    fn apply_batch(&mut self, batch: Batch<'_>) -> Result<Applied, Failure> {
        let applied = batch.apply_each(|command| {
            (self.sum, self.executed) = (self.sum + u64::from_le_bytes(command.bytes.try_into()?), self.executed + 1);
            Ok(self.sum.to_string())
        })?;
        let records = applied.records().iter().filter(|_| !self.forgets_records);
        self.records.extend(records.map(|record| (record.key, record.value.clone())));
        std::fs::write(&self.path, serde_json::to_vec(self)?)?;
        Ok(applied)
    }

    fn save_snapshot(&self) -> Result<Snapshot, Failure> {
        Ok(self.sum.to_le_bytes().to_vec().into())
    }

    fn load_snapshot(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        let mut bytes = [0; 8];
        snapshot.read_exact(&mut bytes)?;
        self.sum = u64::from_le_bytes(bytes);
        Ok(())
    }

    fn stored_records(&mut self) -> Result<Vec<Record>, Failure> {
        Ok(self.records.iter().map(|(key, value)| Record { key: *key, value: value.clone() }).collect())
    }

    fn make_durable(&mut self) -> Result<(), Failure> {
        Ok(()) // nothing crashes here
    }
}

async fn start(dir: &Path) -> Result<Node<SumFile>, StartError> {
    Node::builder(NodeId(1)).data_dir(dir).settings(quick()).open(open).await
}

/// The sum, and the commands that were executed since the start.
async fn state(node: &Node<SumFile>) -> (u64, usize) {
    node.group(GROUP).read(|it| (it.sum, it.executed)).await.unwrap()
}

#[tokio::test]
async fn a_state_moves_out_of_memory_and_is_never_executed_again() {
    let dir = tempfile::tempdir().unwrap();
    let in_memory = || Node::builder(NodeId(1)).data_dir(dir.path()).settings(quick()).start(|_| Sum(0));
    let node = in_memory().await.unwrap();
    let session = node.group(GROUP).open_session().await.unwrap().id();
    node.group(GROUP).propose_once(session, 1, 5u64.to_le_bytes()).await.unwrap();
    node.group(GROUP).checkpoint().await.unwrap();
    add(&node.group(GROUP), 2).await.unwrap();
    node.shutdown().await;

    for executed in [1, 0] {
        let node = start(dir.path()).await.unwrap();
        assert_eq!(node.group(GROUP).propose_once(session, 1, 5u64.to_le_bytes()).await.unwrap(), "5");
        assert_eq!(state(&node).await, (7, executed));
        node.group(GROUP).checkpoint().await.unwrap();
        node.shutdown().await;
    }
    let text = in_memory().await.unwrap_err().to_string();
    assert!(text.contains("written for a durable state machine"), "{text}");
}

#[tokio::test]
async fn files_that_are_lost_or_foreign_are_noticed() {
    let [dir, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [file, foreign] = [&dir, &other].map(|dir| dir.path().join("machines/1/sum"));
    for dir in [&dir, &other] {
        let node = start(dir.path()).await.unwrap();
        node.group(GROUP).propose(5u64.to_le_bytes()).await.unwrap();
        node.group(GROUP).checkpoint().await.unwrap();
        assert!(!node.metrics().lost_durable_data);
    }
    std::fs::copy(&foreign, &file).unwrap();
    let text = start(dir.path()).await.unwrap_err().to_string();
    assert!(text.contains("contains the state of a different member") && file.exists(), "{text}");
    std::fs::remove_file(&file).unwrap();
    let node = start(dir.path()).await.unwrap();
    assert_eq!((state(&node).await, node.metrics().lost_durable_data), ((5, 1), true));
}

#[tokio::test]
async fn each_group_has_a_directory_for_as_long_as_it_exists() {
    let (dir, id) = (tempfile::tempdir().unwrap(), GroupId(20));
    let node = start(dir.path()).await.unwrap();
    node.create_group(id, [NodeId(1)]).await.unwrap().propose(5u64.to_le_bytes()).await.unwrap();
    assert_eq!(node.create_group(id, [NodeId(1)]).await.unwrap_err(), Error::GroupExists { group: id });
    assert!(matches!(node.group(id).split("").await, Err(Error::Rejected { .. })));
    drop(node);
    let node = start(dir.path()).await.unwrap();
    assert_eq!(node.group(id).read(|it| (it.sum, it.executed)).await, Ok((5, 0)));
    node.remove_group(id).await.unwrap();
    assert!(!dir.path().join("machines/20").exists() && dir.path().join("machines/1").exists());
}

#[tokio::test]
async fn mistakes_of_the_state_machine_show_at_once() {
    let text = Node::builder(NodeId(1)).in_memory().open(open).await.unwrap_err().to_string();
    assert!(text.contains("use Builder::data_dir"), "{text}");
    let text =
        Node::builder(NodeId(1)).in_memory().start(|_| SumFile::<false>::default()).await.unwrap_err().to_string();
    assert!(text.contains("set BatchMachine::DURABLE"), "{text}");
    let dir = tempfile::tempdir().unwrap();
    let forgetful = |place: &Place<'_>| Ok(SumFile { forgets_records: true, ..open(place)? });
    let node = Node::builder(NodeId(1)).data_dir(dir.path()).open(forgetful).await.unwrap();
    assert_eq!(node.group(GROUP).propose(5u64.to_le_bytes()).await, Err(Error::Unknown));
    assert!(soon(node.stopped()).await.contains("store Applied::records"));
}

#[tokio::test]
async fn a_snapshot_from_the_first_pass_of_a_copy_does_not_replace_the_state() {
    let place = tempfile::tempdir().unwrap();
    let original = place.path().join("original");
    let copy = place.path().join("copy");
    let node = start(&original).await.unwrap();
    let group = node.group(GROUP);
    group.propose(5u64.to_le_bytes()).await.unwrap();
    copy_over(&original, &copy);
    // A snapshot from another member has the format of an export, and stays in this file until the next checkpoint.
    std::fs::create_dir_all(copy.join("states/01")).unwrap();
    group.export(copy.join("states/01/1")).await.unwrap();
    // The log keeps fewer entries than these.
    for _ in 0..60 {
        let mut proposals = tokio::task::JoinSet::new();
        for group in (0..200).map(|_| node.group(GROUP)) {
            proposals.spawn(async move { group.propose(1u64.to_le_bytes()).await.unwrap() });
        }
        proposals.join_all().await;
    }
    group.checkpoint().await.unwrap();
    group.propose(1u64.to_le_bytes()).await.unwrap();
    node.shutdown().await;
    finish_move(&original, &copy);

    let node = start(&original).await.unwrap();
    assert_eq!(state(&node).await, (12_006, 0));
}
