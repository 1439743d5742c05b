//! A dictionary that grows into two groups. The words from "m" on move, and the old group knows where they are.
//!
//! ```text
//! cargo run -p kontiki-embed --example split
//! ```

use std::collections::BTreeSet;
use std::io::Read;

use kontiki_embed::typed::{
    ApplyError, Context, Failure, GroupId, InMemory, Node, NodeId, ProposeError, Snapshot, StateMachine,
};
use serde::{Deserialize, Serialize};

/// The word belongs to another group.
#[derive(Debug, Serialize, Deserialize)]
struct MovedTo(GroupId);

#[derive(Default, Serialize, Deserialize)]
struct Words {
    words: BTreeSet<String>,
    /// The first word that does not belong here, and the group that has it.
    next: Option<(String, GroupId)>,
}

impl StateMachine for Words {
    type Command = String;
    /// True if the word is new.
    type Output = bool;
    type Error = MovedTo;
    type Storage = InMemory;

    fn apply(&mut self, word: String, _context: &Context) -> Result<bool, ApplyError<MovedTo>> {
        match &self.next {
            Some((end, group)) if word >= *end => Err(MovedTo(*group).into()),
            _ => Ok(self.words.insert(word)),
        }
    }

    fn split(&mut self, new: GroupId, at: &[u8]) -> Result<Words, String> {
        let at = String::from_utf8_lossy(at).into_owned();
        if self.next.as_ref().is_some_and(|(end, _)| at >= *end) {
            return Err(format!("{at} is not in this group"));
        }
        Ok(Words { words: self.words.split_off(&at), next: self.next.replace((at, new)) })
    }

    fn snapshot(&self) -> Result<Snapshot, Failure> {
        Snapshot::encode(self)
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        *self = Snapshot::decode(snapshot)?;
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let node = Node::builder(NodeId(1)).in_memory().start(|_group| Words::default()).await?;
    let left = node.group(GroupId(1));
    for word in ["balsa", "hemp", "mast", "raft"] {
        left.propose(word.to_owned()).await?;
    }
    let right = left.split("m").await?;
    match left.propose("sail".to_owned()).await {
        Err(ProposeError::Rejected(MovedTo(group))) => println!("sail, at the old group: ask {group}"),
        other => return Err(format!("expected a redirection, but got {other:?}").into()),
    }
    right.propose("sail".to_owned()).await?;
    for group in [left, right] {
        println!("{} has {:?}", group.id(), group.read(|state| state.words.clone()).await?);
    }
    node.shutdown().await?;
    Ok(())
}
