//! Replicates your own state machine with Raft.
//!
//! You implement the three methods of [`StateMachine`]. A [`Node`] on each of several machines keeps a replica of it,
//! and your application uses it through a [`Group`] handle. This page introduces the concepts in the order in which you
//! need them; the README lists the guarantees and limits.
//!
//! # One node
//!
//! Every example on this page uses the following register, which stores the last value written to it:
//!
//! ```
//! use kontiki_embed::{Bytes, GroupId, Node, NodeId, RestoreError, Snapshot, StateMachine};
//!
//! #[derive(Default)]
//! struct Register(Bytes);
//!
//! impl StateMachine for Register {
//!     /// Writes a value, and returns the one before.
//!     fn apply(&mut self, command: &[u8]) -> Bytes {
//!         std::mem::replace(&mut self.0, Bytes::copy_from_slice(command))
//!     }
//!
//!     fn snapshot(&self) -> Snapshot {
//!         self.0.clone().into()
//!     }
//!
//!     fn restore(&mut self, snapshot: &mut dyn std::io::Read) -> Result<(), RestoreError> {
//!         let mut value = Vec::new();
//!         snapshot.read_to_end(&mut value)?;
//!         self.0 = value.into();
//!         Ok(())
//!     }
//! }
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::builder(NodeId(1)).in_memory().start(|_group| Register::default()).await?;
//! let register = node.group(GroupId(1));
//! register.propose("first").await?;
//! assert_eq!(register.propose("second").await?, "first");
//! node.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! With [`Builder::data_dir`] instead of `in_memory`, the value survives a restart. You can start with a single node
//! and add others later.
//!
//! # Commands
//!
//! A command is a sequence of bytes. You choose the format, and every member decodes it in [`StateMachine::apply`].
//! [`Group::propose`] returns the result that `apply` produced on the member where the command was proposed.
//!
//! All members execute the same commands in the same order, so they always agree, provided that `apply` is
//! deterministic. If a command needs the time or a random number, include that value in the command. Invalid commands
//! also reach every member: validate each command in `apply`, and return the rejection as its result.
//!
//! `apply` runs on one of the node's threads, and may block. If it can fail on just one member, or if the state is a
//! database that handles its own durability, implement [`BatchMachine`] instead. With the `serde` feature, commands can
//! be Rust types (`TypedCommand`).
//!
//! # Three members
//!
//! A three-member cluster is available as long as two members are running. In tests, the members can share one process
//! and communicate over an in-memory [`Network`]:
//!
//! ```
//! # use kontiki_embed::{Bytes, RestoreError, Snapshot, StateMachine};
//! # #[derive(Default)]
//! # struct Register(Bytes);
//! # impl StateMachine for Register {
//! #     fn apply(&mut self, command: &[u8]) -> Bytes {
//! #         std::mem::replace(&mut self.0, Bytes::copy_from_slice(command))
//! #     }
//! #     fn snapshot(&self) -> Snapshot { self.0.clone().into() }
//! #     fn restore(&mut self, snapshot: &mut dyn std::io::Read) -> Result<(), RestoreError> {
//! #         let mut value = Vec::new();
//! #         snapshot.read_to_end(&mut value)?;
//! #         self.0 = value.into();
//! #         Ok(())
//! #     }
//! # }
//! use kontiki_embed::{GroupId, Network, Node, NodeId};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let network = Network::new([1, 2, 3].map(NodeId));
//! let mut nodes = Vec::new();
//! for id in [1, 2, 3].map(NodeId) {
//!     let builder = Node::builder(id).in_memory().network(&network);
//!     nodes.push(builder.start(|_group| Register::default()).await?);
//! }
//! nodes[0].group(GroupId(1)).propose("written at member 1").await?;
//! let value = nodes[2].group(GroupId(1)).read(|register| register.0.clone()).await?;
//! assert_eq!(value, "written at member 1");
//! # Ok(())
//! # }
//! ```
//!
//! On three machines, each process runs one node. Each node [listens](Builder::listen) on an address, and lists the
//! other nodes as its [peers](Builder::peer). On the first start, all nodes must list the same initial members.
//!
//! One member is the leader, which orders the commands. You do not need to know which one, because every member
//! forwards commands to the leader automatically. If the leader fails, the other members elect a new one after
//! [`Settings::election_timeout`].
//!
//! # Custom transports
//!
//! Nodes connect to each other over TCP, optionally with TLS if you enable the `tls` feature. If your processes already
//! have connections to each other, implement the two methods of [`Transport`] and pass it to [`Builder::transport`].
//!
//! # Reads
//!
//! [`Group::read`] runs a function on the local state machine. First, the member makes sure that its replica contains
//! every command that any member has acknowledged. This costs a message to the leader, which concurrent reads share,
//! but no write. Use [`Group::read_apart`] for long-running reads, and [`Group::read_local`] if stale data is
//! acceptable.
//!
//! # Errors
//!
//! If the network or a member fails, a caller cannot always know whether its command was executed. [`Error`] describes
//! what is known. Only [`Error::Unknown`] needs special care: the command may take effect now, later or never. If a
//! command must not be executed twice, use a [`Session`].
//!
//! ```
//! # use kontiki_embed::{Bytes, RestoreError, Snapshot, StateMachine};
//! # #[derive(Default)]
//! # struct Register(Bytes);
//! # impl StateMachine for Register {
//! #     fn apply(&mut self, command: &[u8]) -> Bytes {
//! #         std::mem::replace(&mut self.0, Bytes::copy_from_slice(command))
//! #     }
//! #     fn snapshot(&self) -> Snapshot { self.0.clone().into() }
//! #     fn restore(&mut self, snapshot: &mut dyn std::io::Read) -> Result<(), RestoreError> {
//! #         let mut value = Vec::new();
//! #         snapshot.read_to_end(&mut value)?;
//! #         self.0 = value.into();
//! #         Ok(())
//! #     }
//! # }
//! use kontiki_embed::{Error, Group};
//!
//! /// Writing the same value twice does no harm, so this can try again.
//! async fn write(register: &Group<Register>, value: &str) -> Result<(), Error> {
//!     for _ in 0..3 {
//!         match register.propose(value).await {
//!             Err(Error::Unknown | Error::Overloaded) => continue,
//!             result => return result.map(|_| ()),
//!         }
//!     }
//!     Err(Error::Unknown)
//! }
//! ```
//!
//! # Many groups
//!
//! A group is a state machine with its own leader and its own command order. Partition your data into several groups if
//! commands for one partition do not need to wait for commands for another. All groups on a node share its log and its
//! connections. An idle group quiesces and uses only memory ([`Settings::sleep_after`]). List the groups with
//! [`Builder::groups`], and get a handle to one with [`Node::group`]:
//!
//! ```
//! # use kontiki_embed::{Bytes, RestoreError, Snapshot, StateMachine};
//! # #[derive(Default)]
//! # struct Register(Bytes);
//! # impl StateMachine for Register {
//! #     fn apply(&mut self, command: &[u8]) -> Bytes {
//! #         std::mem::replace(&mut self.0, Bytes::copy_from_slice(command))
//! #     }
//! #     fn snapshot(&self) -> Snapshot { self.0.clone().into() }
//! #     fn restore(&mut self, snapshot: &mut dyn std::io::Read) -> Result<(), RestoreError> {
//! #         let mut value = Vec::new();
//! #         snapshot.read_to_end(&mut value)?;
//! #         self.0 = value.into();
//! #         Ok(())
//! #     }
//! # }
//! use kontiki_embed::{GroupId, Node, NodeId};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let builder = Node::builder(NodeId(1)).in_memory().groups((1..=20).map(GroupId));
//! let node = builder.start(|_group| Register::default()).await?;
//! node.group(GroupId(7)).propose("seven").await?;
//! assert_eq!(node.group(GroupId(8)).read(|register| register.0.len()).await?, 0);
//! # Ok(())
//! # }
//! ```
//!
//! [`Node::metrics`] returns totals across all groups, and lists the busiest ones.
//!
//! # Creating and removing groups
//!
//! While a node is running, [`Node::create_group`] adds a group, and [`Node::remove_group`] deletes one.
//! [`Group::split`] moves part of a group's state into a new group, if the state machine implements
//! [`StateMachine::split`]; see `examples/split.rs`. These operations do not block other groups, and a node reopens the
//! new groups automatically after a restart. If you expect many groups, call [`Builder::expected_groups`].
//!
//! To move a replica, call [`Node::join_group`] on the new node, change the membership as described in the next
//! section, and call [`Node::remove_group`] on the old node.
//!
//! # Replacing a member
//!
//! A member that has lost its disk has also lost its votes, so it must never rejoin under its old ID. Start a new
//! member with [`Builder::join`]. Then call [`Group::replace`] for each group, either on the leader or
//! [via the leader](Group::via_leader). See `examples/replace_member.rs`. [`Group::watch`] reports leader and
//! membership changes.
//!
//! # Split brain
//!
//! If a majority of the members start with empty data directories or with older copies, they continue without the data
//! that the other members hold. The two sides then stop exchanging data, and each keeps what it has. Both sides log an
//! error, and [`Group::conflict`] and [`Metrics::in_conflict`] report the split brain. The minority side returns
//! [`Error::OtherHistory`]. To continue with the minority's data, use [`Builder::force_new_cluster`].
//!
//! Older copies are detected only while the leader still has the affected entries. After a restart, a node with several
//! groups detects them reliably only up to its checkpoints.
//!
//! # Checkpoints
//!
//! To keep the log from growing indefinitely, a node periodically saves the complete state as a checkpoint, and removes
//! the commands that the checkpoint covers. It gets the state from [`StateMachine::snapshot`]. A large state can be
//! written on another thread ([`Snapshot::write_later`]). New members receive the same snapshot. [`Group::export`]
//! writes a snapshot to a file, as a backup.
//!
//! # Deterministic simulation
//!
//! With the `simulator` feature, `Simulation` runs a whole cluster with your state machine on a single thread, and
//! injects crashes, disk corruption and message loss. `examples/simulator.rs` is a complete test.

#![cfg(unix)]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![warn(unnameable_types, missing_debug_implementations)]

mod adapter;
mod addresses;
mod batch;
mod builder;
mod call_error;
mod calls;
mod checked;
mod conflict;
mod context;
mod digests;
mod divergences;
#[cfg(feature = "serde")]
mod encoding;
mod entry;
mod error;
mod forced;
#[cfg(fuzzing)]
#[doc(hidden)]
pub mod fuzzing;
mod group;
mod identity;
mod import;
mod incarnations;
mod interrupt;
mod limits;
mod machine;
mod mark;
mod metrics;
mod network;
mod node;
mod own_disk;
mod panics;
mod place;
mod reads;
mod remote;
mod replica;
mod replicas;
mod session;
mod sessions;
mod settings;
#[cfg(feature = "simulator")]
mod simulator;
mod state;
mod states;
mod storage;
mod task_queue;
#[cfg(test)]
mod tests;
mod time;
mod timeline;
mod timers;
#[cfg(feature = "tls")]
mod tls;
mod transport;
#[cfg(feature = "serde")]
pub mod typed;
#[cfg(feature = "serde")]
mod typed_command;
mod unused;
mod views;
mod waiting;
mod workers;

pub use batch::{Applied, Batch, BatchMachine, Command, Failure, Outcome, Record};
pub use builder::Builder;
pub use bytes::Bytes;
pub use call_error::{CallError, Cause};
pub use calls::report::{Follower, Report};
pub use conflict::Conflict;
pub use digests::Divergence;
pub use error::{Error, ShutdownTimeout, StartError};
pub use group::{Group, Watch};
pub use kontiki_engine::Holding;
pub use kontiki_raft::{GroupId, Index, NodeId, Term};
pub use kontiki_world::{Disk, File as DiskFile, OpenMode};
pub use limits::Limits;
pub use machine::{RestoreError, Snapshot, StateMachine};
pub use metrics::Metrics;
pub use network::Network;
pub use node::{Node, Traffic};
pub use place::Place;
pub use replica::{Members, Status};
pub use session::Session;
pub use sessions::SessionId;
pub use settings::Settings;
#[cfg(feature = "simulator")]
pub use simulator::{Client, Simulation, SimulationFailure};
pub use time::Timestamp;
#[cfg(feature = "tls")]
pub use tls::Tls;
pub use transport::{BadMessage, Inbox, Transport};
#[cfg(feature = "serde")]
#[allow(deprecated)]
pub use typed_command::{Encoded, TypedCommand};

/// Runs the examples in the README as tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

/// And those in the guide.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/library/README.md")]
struct Guide;
