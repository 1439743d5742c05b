//! A chat of three processes. Run each of these in a terminal of its own, and write something:
//!
//! ```text
//! cargo run -p kontiki-embed --example three_processes -- 1
//! cargo run -p kontiki-embed --example three_processes -- 2
//! cargo run -p kontiki-embed --example three_processes -- 3
//! ```

use std::io::Read;

use kontiki_embed::{Bytes, GroupId, Node, NodeId, RestoreError, Snapshot, StateMachine};

/// All lines that were written.
#[derive(Default)]
struct Chat(String);

impl StateMachine for Chat {
    fn apply(&mut self, command: &[u8]) -> Bytes {
        self.0 += &String::from_utf8_lossy(command);
        Bytes::new()
    }

    fn snapshot(&self) -> Snapshot {
        self.0.clone().into()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        snapshot.read_to_string(&mut self.0)?;
        Ok(())
    }
}

fn address(id: u64) -> String {
    format!("127.0.0.1:{}", 17_000 + id)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let own: u64 = std::env::args().nth(1).ok_or("pass the member ID as an argument: 1, 2 or 3")?.parse()?;
    let dir = std::env::temp_dir().join(format!("kontiki-chat-{own}"));
    let mut builder = Node::builder(NodeId(own)).data_dir(dir).listen(address(own));
    for other in (1..=3).filter(|id| *id != own) {
        builder = builder.peer(NodeId(other), address(other));
    }
    let node = builder.start(|_group| Chat::default()).await?;
    let chat = node.group(GroupId(1));

    println!("Type a line, or press Enter to see the chat. Press Ctrl+D to stop this member.");
    let (sender, mut lines) = tokio::sync::mpsc::channel(1);
    std::thread::spawn(move || {
        let mut lines = std::io::stdin().lines().map_while(Result::ok);
        lines.all(|line| sender.blocking_send(line).is_ok())
    });
    while let Some(line) = lines.recv().await {
        if !line.is_empty()
            && let Err(error) = chat.propose(format!("member {own}: {line}\n")).await
        {
            println!("not sent: {error}");
        }
        match chat.read(|chat| chat.0.clone()).await {
            Ok(text) => print!("{text}"),
            Err(error) => println!("{error}"),
        }
    }
    node.shutdown().await;
    Ok(())
}
