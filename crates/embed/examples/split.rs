//! A dictionary that grows into two groups. The words from "m" on move, and the old group knows where they are.
//!
//! ```text
//! cargo run -p kontiki-embed --example split
//! ```

use std::collections::BTreeSet;
use std::io::Read;

use kontiki_embed::{Bytes, GroupId, Node, NodeId, RestoreError, Snapshot, StateMachine};

#[derive(Default)]
struct Words {
    words: BTreeSet<String>,
    /// The first word that does not belong here, and the group that has it.
    next: Option<(String, GroupId)>,
}

impl StateMachine for Words {
    fn apply(&mut self, word: &[u8]) -> Bytes {
        let word = word.escape_ascii().to_string();
        match &self.next {
            Some((end, group)) if word >= *end => format!("ask {group}").into(),
            _ => if self.words.insert(word) { "added" } else { "known" }.into(),
        }
    }

    fn split(&mut self, new: GroupId, at: &[u8]) -> Result<Words, String> {
        let at = at.escape_ascii().to_string();
        if self.next.as_ref().is_some_and(|(end, _)| at >= *end) {
            return Err(format!("{at} is not in this group"));
        }
        Ok(Words { words: self.words.split_off(&at), next: self.next.replace((at, new)) })
    }

    fn snapshot(&self) -> Snapshot {
        let next = self.next.as_ref().map(|(end, group)| format!("{} {end}", group.0)).unwrap_or_default();
        [&next].into_iter().chain(&self.words).fold(String::new(), |text, line| text + line + "\n").into()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let text = std::io::read_to_string(snapshot)?;
        let mut lines = text.lines();
        if let Some((group, end)) = lines.next().and_then(|line| line.split_once(' ')) {
            self.next = Some((end.to_owned(), GroupId(group.parse()?)));
        }
        self.words = lines.map(str::to_owned).collect();
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder(NodeId(1)).in_memory().start(|_group| Words::default()).await?;
    let left = node.group(GroupId(1));
    for word in ["balsa", "hemp", "mast", "raft"] {
        left.propose(word).await?;
    }
    let right = left.split("m").await?;
    println!("sail, at the old group: {}", left.propose("sail").await?.escape_ascii());
    right.propose("sail").await?;
    for group in [left, right] {
        println!("{} has {:?}", group.id(), group.read(|state| state.words.clone()).await?);
    }
    node.shutdown().await;
    Ok(())
}
