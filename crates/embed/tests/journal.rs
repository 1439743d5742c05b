//! A durable typed state machine whose every step a test can watch, delay or fail.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kontiki_embed::typed::*;
use serde::{Deserialize, Serialize};

use crate::support::{GROUP, quick, soon};

/// Gets each word, and "open", "write" and "load"; the last two once for each block of a snapshot.
pub type Hook = Arc<dyn Fn(GroupId, &str) -> Result<(), Failure> + Send + Sync>;

pub const SNAPSHOT_BLOCKS: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Note {
    Word(String),
    /// Adds the word "ring" after this time.
    Alarm(Duration),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct EmptyWord;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Line {
    pub word: String,
    pub index: Index,
    pub time: Timestamp,
    pub token: u64,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Content {
    pub lines: Vec<Line>,
    alarm: Option<Timestamp>,
}

pub struct Journal {
    pub content: Content,
    pub dir: PathBuf,
    records: BTreeMap<u32, Vec<u8>>,
    group: GroupId,
    hook: Hook,
}

impl Journal {
    fn open(place: &Place<'_>, hook: Hook) -> Result<Journal, Failure> {
        hook(place.group(), "open")?;
        let dir = place.dir()?.to_owned();
        let (content, records) = match std::fs::read(dir.join("journal")) {
            Ok(bytes) => serde_json::from_slice(&bytes)?,
            Err(_) => Default::default(),
        };
        Ok(Journal { content, dir, records, group: place.group(), hook })
    }

    pub fn words(&self) -> Vec<String> {
        self.content.lines.iter().map(|line| line.word.clone()).collect()
    }

    fn add(&mut self, word: String, context: &Context) -> Line {
        let line = Line { word, index: context.index(), time: context.time(), token: context.fencing_token() };
        self.content.lines.push(line.clone());
        line
    }
}

impl StateMachine for Journal {
    type Command = Note;
    type Output = Line;
    type Error = EmptyWord;
    type Storage = OnDisk;

    fn apply(&mut self, note: Note, context: &Context) -> Result<Line, ApplyError<EmptyWord>> {
        let word = match note {
            Note::Word(word) if word.is_empty() => return Err(EmptyWord.into()),
            Note::Word(word) => word,
            Note::Alarm(after) => {
                self.content.alarm = Some(context.time() + after);
                "alarm".to_owned()
            }
        };
        (self.hook)(self.group, &word).map_err(ApplyError::failed)?;
        Ok(self.add(word, context))
    }

    fn next_deadline(&self) -> Result<Option<Timestamp>, Failure> {
        Ok(self.content.alarm)
    }

    fn on_deadline(&mut self, context: &Context) -> Result<(), Failure> {
        self.content.alarm = None;
        self.add("ring".to_owned(), context);
        Ok(())
    }

    /// A hook makes the digest differ by failing for "digest".
    fn digest(&self) -> Option<u64> {
        Some(self.content.lines.len() as u64 + u64::from((self.hook)(self.group, "digest").is_err()))
    }

    fn snapshot(&self) -> Result<Snapshot, Failure> {
        let content = serde_json::to_vec(&self.content)?;
        let hook = Arc::clone(&self.hook);
        let group = self.group;
        Ok(Snapshot::write_later(move |out| {
            for _ in 0..SNAPSHOT_BLOCKS {
                hook(group, "write")?;
                out.write_all(&[0; 16])?;
            }
            Ok(out.write_all(&content)?)
        }))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        // What an interrupted load leaves behind.
        self.add("half".to_owned(), &Context::new(Index(0), Timestamp::default()));
        self.commit(&[])?;
        for _ in 0..SNAPSHOT_BLOCKS {
            (self.hook)(self.group, "load")?;
            snapshot.read_exact(&mut [0; 16])?;
        }
        self.content = serde_json::from_reader(snapshot)?;
        Ok(())
    }
}

impl Durable for Journal {
    fn begin(&mut self) -> Result<(), Failure> {
        Ok(())
    }

    fn commit(&mut self, records: &[Record]) -> Result<(), Failure> {
        self.records.extend(records.iter().map(|record| (record.key, record.value.clone())));
        Ok(std::fs::write(self.dir.join("journal"), serde_json::to_vec(&(&self.content, &self.records))?)?)
    }

    fn records(&mut self) -> Result<Vec<Record>, Failure> {
        Ok(self.records.iter().map(|(key, value)| Record { key: *key, value: value.clone() }).collect())
    }

    fn sync(&mut self) -> Result<(), Failure> {
        Ok(()) // the simulator has the power failures
    }
}

pub fn word(word: &str) -> Note {
    Note::Word(word.to_owned())
}

pub async fn words(group: &Group<Journal>) -> Vec<String> {
    group.read(Journal::words).await.unwrap()
}

pub fn builder(dir: &Path, id: u64) -> Builder<Journal> {
    let limits = Limits::default().shutdown_timeout(Duration::from_secs(30));
    Node::builder(NodeId(id)).data_dir(dir.join(id.to_string())).settings(quick()).limits(limits)
}

pub async fn try_start(
    builder: Builder<Journal>,
    hook: impl Fn(GroupId, &str) -> Result<(), Failure> + Send + Sync + 'static,
) -> Result<Node<Journal>, StartError> {
    let hook: Hook = Arc::new(hook);
    builder.open(move |place| Journal::open(place, Arc::clone(&hook))).await
}

pub async fn start(builder: Builder<Journal>) -> Node<Journal> {
    try_start(builder, |_, _| Ok(())).await.unwrap()
}

/// Starts a node that runs `action` at one kind of step.
pub async fn start_with(
    builder: Builder<Journal>,
    at: &'static str,
    action: impl Fn() + Send + Sync + 'static,
) -> Node<Journal> {
    let hook = move |_, step: &str| {
        if step == at {
            action();
        }
        Ok(())
    };
    try_start(builder, hook).await.unwrap()
}

pub fn network() -> Network {
    Network::new([1, 2, 3].map(NodeId))
}

/// Starts three members, of which the first leads.
pub async fn three(builder: impl Fn(u64) -> Builder<Journal>) -> Vec<Node<Journal>> {
    let mut nodes = Vec::new();
    for id in 1..=3 {
        nodes.push(start(builder(id)).await);
    }
    lead(&nodes[0]).await;
    nodes
}

pub async fn lead(node: &Node<Journal>) {
    soon(async {
        while let Err(error) = node.group(GROUP).transfer(node.id()).await {
            assert!(error.is_retryable(), "{error}");
        }
    })
    .await;
}

/// Polls a future for a moment, and cancels it. It must not be ready by then.
pub async fn cancel(future: impl Future) {
    assert!(tokio::time::timeout(Duration::from_millis(100), future).await.is_err(), "the call has not waited");
}
