//! A chat of three processes. Run each of these in a terminal of its own, and write something:
//!
//! ```text
//! cargo run -p kontiki-embed --example three_processes -- 1
//! cargo run -p kontiki-embed --example three_processes -- 2
//! cargo run -p kontiki-embed --example three_processes -- 3
//! ```

use std::io::Read;

use kontiki_embed::typed::{ApplyError, Context, Failure, GroupId, InMemory, Node, NodeId, Snapshot, StateMachine};

/// All lines that were written.
#[derive(Default)]
struct Chat(String);

impl StateMachine for Chat {
    type Command = String;
    type Output = ();
    type Error = ();
    type Storage = InMemory;

    fn apply(&mut self, line: String, _context: &Context) -> Result<(), ApplyError<()>> {
        self.0 += &line;
        Ok(())
    }

    fn snapshot(&self) -> Result<Snapshot, Failure> {
        Snapshot::encode(&self.0)
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        self.0 = Snapshot::decode(snapshot)?;
        Ok(())
    }
}

fn address(id: u64) -> String {
    format!("127.0.0.1:{}", 17_000 + id)
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let own: u64 = std::env::args().nth(1).ok_or("pass the member ID as an argument: 1, 2 or 3")?.parse()?;
    let dir = std::env::temp_dir().join(format!("kontiki-example-chat-{own}"));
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
    node.shutdown().await?;
    Ok(())
}
