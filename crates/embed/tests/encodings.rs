//! Values that cannot be encoded, and data from the byte-level API.

use std::collections::BTreeMap;
use std::io::Read;

use kontiki_embed::typed::*;
use serde::{Deserialize, Serialize};

use crate::support::{GROUP, OTHER, Sum, add, quick, soon};

#[derive(Debug, Default, Serialize, Deserialize)]
struct Flattened {
    #[serde(flatten)]
    lines: BTreeMap<String, u64>,
}

#[derive(Debug, Serialize, Deserialize)]
enum Order {
    Deposit(u64),
    Statement,
    Attach(serde_json::Value),
    Nested(Box<Order>),
    Move(Movement),
    Tags(std::collections::HashSet<u64>),
    Put {
        #[serde(skip_serializing_if = "Option::is_none")]
        ttl: Option<u8>,
        key: u8,
        data: Vec<u8>,
    },
}

/// Serde counts the skipped variant when it writes, but not when it reads.
#[derive(Debug, Serialize, Deserialize)]
enum Movement {
    #[serde(skip)]
    #[allow(dead_code, reason = "it only shifts the numbers of the other variants")]
    Local,
    In(u64),
    Out(u64),
}

/// With this balance, the snapshot has a type that cannot be decoded.
const UNSAVABLE: u64 = 666;

/// The typed successor of [`Sum`].
struct Account(u64);

impl StateMachine for Account {
    type Command = Order;
    /// With the fencing token.
    type Output = (u64, Option<Flattened>);
    type Error = ();
    type Storage = InMemory;

    fn apply(&mut self, order: Order, context: &Context) -> Result<Self::Output, ApplyError<()>> {
        if let Order::Deposit(amount) = order {
            self.0 += amount;
        }
        Ok((context.fencing_token(), matches!(order, Order::Statement).then(Flattened::default)))
    }

    fn convert(command: &Versioned<'_>) -> Result<Order, Failure> {
        Ok(Order::Deposit(u64::from_le_bytes(command.as_bytes().try_into()?)))
    }

    fn snapshot(&self) -> Result<Snapshot, Failure> {
        if self.0 == UNSAVABLE { Snapshot::encode(&serde_json::Value::from(1)) } else { Snapshot::encode(&self.0) }
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        let state = Versioned::read(snapshot)?;
        self.0 =
            if state.version() == 0 { u64::from_le_bytes(state.as_bytes().try_into()?) } else { state.decode()? };
        Ok(())
    }

    fn split(&mut self, _new: GroupId, _argument: &[u8]) -> Result<Account, String> {
        Ok(Account(std::mem::take(&mut self.0)))
    }
}

async fn in_memory() -> Node<Account> {
    Node::builder(NodeId(1)).in_memory().settings(quick()).start(|_| Account(0)).await.unwrap()
}

#[tokio::test]
async fn a_value_that_cannot_be_encoded_fails_only_its_call() {
    let node = in_memory().await;
    let group = node.group(GROUP);
    let deep = (0..600).fold(Order::Statement, |inner, _| Order::Nested(Box::new(inner)));
    // Without its first field, this decodes as another valid command.
    let shifted = Order::Put { ttl: None, key: 0, data: vec![2, 7, 7] };
    for order in [Order::Attach(1.into()), deep, shifted, Order::Move(Movement::In(500))] {
        let command = group.propose(order).await.unwrap_err();
        assert!(matches!(command, ProposeError::Call(CallError::Encoding { .. })), "{command}");
    }
    group.propose(Order::Tags((0..100).collect())).await.unwrap();
    let result = group.propose(Order::Statement).await.unwrap_err();
    assert!(matches!(result, ProposeError::Call(CallError::UnreadableResult { .. })), "{result}");
    group.propose(Order::Deposit(5)).await.unwrap();
    assert_eq!(group.read(|account| account.0).await, Ok(5));
}

#[tokio::test]
async fn fencing_tokens_keep_growing_in_a_group_that_was_split_off() {
    let node = in_memory().await;
    let parent = node.group(GROUP);
    let before = parent.propose(Order::Deposit(5)).await.unwrap();
    let child = parent.split("").await.unwrap();
    let after = child.propose(Order::Deposit(1)).await.unwrap();
    assert!(after.output.0 > before.output.0);
    assert_eq!(parent.subscribe(before.index).next().await.unwrap().split, Some(child.id()));
    assert_eq!(child.subscribe(Index(0)).next().await.unwrap().index, after.index);
}

#[tokio::test]
async fn a_typed_node_continues_from_the_data_of_a_byte_level_one() {
    let dir = tempfile::tempdir().unwrap();
    let old =
        kontiki_embed::Node::builder(NodeId(1)).data_dir(dir.path()).settings(quick()).start(|_| Sum(0)).await.unwrap();
    add(&old.group(GROUP), 1).await.unwrap();
    let saved = old.group(GROUP).checkpoint().await.unwrap();
    add(&old.group(GROUP), 2).await.unwrap();
    old.shutdown().await;
    for expected in [7, 11] {
        let node = Node::builder(NodeId(1)).data_dir(dir.path()).settings(quick()).start(|_| Account(0)).await.unwrap();
        let group = node.group(GROUP);
        group.propose(Order::Deposit(4)).await.unwrap();
        assert_eq!(group.read(|account| account.0).await, Ok(expected));
        assert_eq!(group.subscribe(Index(0)).next().await.unwrap_err(), CallError::Compacted { through: saved });
        assert!(matches!(group.subscribe(saved).next().await.unwrap().command, Some(Order::Deposit(2))));
        group.checkpoint().await.unwrap();
        node.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn a_byte_level_member_stops_at_a_typed_command_and_resumes_as_a_typed_one() {
    let dir = tempfile::tempdir().unwrap();
    let network = Network::new([1, 2, 3].map(NodeId));
    let typed = |id| Node::builder(NodeId(id)).network(&network).settings(quick());
    let first = typed(1).in_memory().start(|_| Account(0)).await.unwrap();
    let _second = typed(2).in_memory().start(|_| Account(0)).await.unwrap();
    let old = kontiki_embed::Node::builder(NodeId(3)).network(&network).settings(quick()).data_dir(dir.path());
    let old = old.start(|_| Sum(0)).await.unwrap();
    add(&old.group(GROUP), 1).await.unwrap();
    first.group(GROUP).open_session().await.unwrap().propose(Order::Deposit(2)).await.unwrap();
    assert!(soon(old.stopped()).await.contains("the group uses the typed API"));
    old.shutdown().await;
    let third = typed(3).data_dir(dir.path()).start(|_| Account(0)).await.unwrap();
    assert_eq!(third.group(GROUP).read(|account| account.0).await, Ok(3));
}

#[tokio::test]
async fn a_snapshot_that_could_not_be_restored_stops_only_its_group() {
    let node = in_memory().await;
    let broken = node.create_group(OTHER, [NodeId(1)]).await.unwrap();
    broken.propose(Order::Deposit(UNSAVABLE)).await.unwrap();
    let error = broken.checkpoint().await.unwrap_err();
    assert!(matches!(&error, CallError::Failed { reason, .. } if reason.contains("round trip")), "{error}");
    let parent = node.create_group(GroupId(3), [NodeId(1)]).await.unwrap();
    parent.propose(Order::Deposit(UNSAVABLE)).await.unwrap();
    parent.with_timeout(std::time::Duration::from_millis(100)).split("").await.unwrap_err();
    soon(parent.wait_until(|report| report.status.failed)).await.unwrap();
    node.group(GROUP).propose(Order::Deposit(1)).await.unwrap();
}
