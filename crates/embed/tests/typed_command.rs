//! Commands as types, and how their format changes.

use std::io::Read;
use std::marker::PhantomData;

use kontiki_embed::{Applied, Batch, BatchMachine, Encoded, Error, Failure, Node, NodeId, Snapshot, TypedCommand};
use serde::{Deserialize, Serialize};

use crate::support::{GROUP, quick, soon};

#[derive(Serialize, Deserialize)]
struct Euros(u64);

#[derive(Serialize, Deserialize)]
struct Cents {
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    cents: u64,
}

impl TypedCommand for Euros {
    type Output = u64;
}

impl TypedCommand for Cents {
    type Output = u64;
    const VERSION: u16 = 2;

    fn from_older(older: Encoded<'_>) -> Result<Cents, Failure> {
        older.decode::<Euros>().map(Cents::from)
    }
}

impl From<Euros> for Cents {
    fn from(euros: Euros) -> Cents {
        Cents { note: None, cents: 100 * euros.0 }
    }
}

/// A program that knows the commands `C`.
struct Till<C>(u64, PhantomData<fn(C)>);

impl<C: TypedCommand<Output = u64> + Into<Cents> + 'static> BatchMachine for Till<C> {
    fn apply_batch(&mut self, batch: Batch<'_>) -> Result<Applied, Failure> {
        batch.apply_typed(|command: C| {
            self.0 += command.into().cents;
            Ok(self.0)
        })
    }

    fn save_snapshot(&self) -> Result<Snapshot, Failure> {
        Err("this test has too few commands for a checkpoint".into())
    }

    fn load_snapshot(&mut self, _: &mut dyn Read) -> Result<(), Failure> {
        Err("this test has too few commands for a checkpoint".into())
    }
}

#[tokio::test]
async fn an_old_program_stops_at_a_new_command_and_the_new_one_reads_both() {
    let dir = tempfile::tempdir().unwrap();
    let old = Node::builder(NodeId(1)).data_dir(dir.path()).settings(quick());
    let old = old.start(|_| Till::<Euros>(0, PhantomData)).await.unwrap();
    let group = old.group(GROUP);
    group.propose("plain bytes do nothing").await.unwrap();
    assert_eq!(group.propose_typed(Euros(2)).await, Ok(200));
    let unreadable = group.propose_typed(Cents { note: None, cents: 5 }).await;
    assert!(matches!(unreadable, Err(Error::Rejected { .. })), "a skipped field would stop all members");
    assert_eq!(group.propose_typed(Cents { note: Some("tip".to_owned()), cents: 5 }).await, Err(Error::Unknown));
    let expected = "the command has version 2, but this application supports only up to version 1: upgrade this member";
    assert!(soon(old.stopped()).await.contains(expected));
    old.shutdown().await;

    let new = Node::builder(NodeId(1)).data_dir(dir.path()).start(|_| Till::<Cents>(0, PhantomData)).await.unwrap();
    assert_eq!(new.group(GROUP).open_session().await.unwrap().propose_typed(Euros(1)).await, Ok(305));
}

#[test]
fn an_output_that_cannot_be_encoded_stops_no_member() {
    #[derive(Default, Serialize)]
    struct Flattened {
        #[serde(flatten)]
        lines: std::collections::BTreeMap<String, u64>,
    }
    assert!(kontiki_embed::Outcome::typed(&Flattened::default()).is_ok());
}
