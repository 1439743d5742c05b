//! Replicates a state machine of your own with Raft.
//!
//! You implement [`StateMachine`], three methods. A [`Node`] keeps a copy of it on each of several machines, and a
//! [`Group`] is the handle with which your program uses it. This page explains the parts in the order in which you need
//! them; the README lists guarantees and limits.
//!
//! # One node
//!
//! Every example on this page uses this register, which keeps the last value that was written:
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
//! With [`Builder::data_dir`] instead of `in_memory`, the value is still there after a restart. A single node can be
//! enough for a start; others can join it later.
//!
//! # Commands
//!
//! A command is a sequence of bytes. You choose the format, and every member decodes it in [`StateMachine::apply`].
//! What this returns is the result of [`Group::propose`], on the member that was asked.
//!
//! All members execute the same commands in the same order, so they always agree, if `apply` depends on nothing else.
//! If a command needs the time or a random number, put it into the command. A command that is not allowed is also
//! executed by all members: check it in `apply`, and return the refusal as the result.
//!
//! `apply` runs on a thread of the node, and may block. If it can fail on one member alone, or if the state is a database that is
//! durable by itself, implement [`BatchMachine`] instead. With the feature `serde`, commands can be Rust types (`TypedCommand`).
//!
//! # Three members
//!
//! A cluster of three works as long as two of them do. For a test, they can be in one process, on a [`Network`] in
//! memory:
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
//! On three machines, each process has one node. It [listens](Builder::listen) at an address, and knows those of the
//! others as its [peers](Builder::peer). At the first start, all must name the same members.
//!
//! One member is the leader, and puts the commands in order. You need not know which: each member sends commands to the
//! leader by itself. If the leader fails, the others elect a new one after [`Settings::election_timeout`].
//!
//! # Your own transport
//!
//! Nodes connect to each other over TCP, with TLS if you turn on the feature `tls`. If you have connections between your processes already,
//! implement [`Transport`], two methods, and give it to [`Builder::transport`].
//!
//! # Reads
//!
//! [`Group::read`] runs a function on the state machine of the member that is asked. Before that, the member makes sure
//! that its copy contains everything that any member had acknowledged. This costs a message to the leader, but no
//! write. Reads that arrive together share it. [`Group::read_apart`] is for long reads, and [`Group::read_local`] for those that
//! may be old.
//!
//! # Errors
//!
//! If the network or a member fails, a caller cannot always know whether its command was executed. [`Error`] says what
//! is known. Only [`Error::Unknown`] needs care: the command may take effect now, later or never. If it must not be
//! executed twice, use a [`Session`].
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
//! A group is a state machine with its own leader and its own order of commands. Divide your data into several groups
//! if commands for one part need not wait for those of another. All groups of a node share its log and its connections.
//! While nothing happens in a group, it costs only memory ([`Settings::sleep_after`]).
//! [`Builder::groups`] names them, and [`Node::group`] finds one:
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
//! [`Node::metrics`] has totals of all groups, and names the busiest ones.
//!
//! # Groups that come and go
//!
//! While a node runs, [`Node::create_group`] adds a group, and [`Node::remove_group`] deletes one. [`Group::split`] moves a
//! part of a state into a new group, if the state machine implements [`StateMachine::split`]; see `examples/split.rs`.
//! Other groups do not wait for any of this, and a node finds such groups again when it starts. If there will be many,
//! say so with [`Builder::expected_groups`].
//!
//! To move a replica, call [`Node::join_group`] on the new node, change the members as in the next section, and call
//! [`Node::remove_group`] on the old one.
//!
//! # Replacing a member
//!
//! A member that has lost its disk has also forgotten its votes, so it must never come back under its ID. Start a new
//! one with [`Builder::join`]. Then call [`Group::replace`] for each group, at the leader or
//! [through it](Group::via_leader). `examples/replace_member.rs` does this. [`Group::watch`] follows leaders and members.
//!
//! # Two histories
//!
//! If most members start with empty directories, or with older copies, they go on without what the others have. The two
//! sides then exchange nothing and keep their data. Both log an error, and [`Group::conflict`] and [`Metrics::in_conflict`]
//! show it. The side without a majority returns [`Error::OtherHistory`]. To go on with its data, use
//! [`Builder::force_new_cluster`].
//!
//! Older copies are noticed only while the leader still has the entries in question. After a restart, a node with several
//! groups notices them for certain only as far as its checkpoints reach.
//!
//! # Checkpoints
//!
//! The log would grow for ever, so from time to time a node saves the complete state, and removes the commands that it
//! contains. It gets the state from [`StateMachine::snapshot`]. A large one can be written on another thread
//! ([`Snapshot::write_later`]). New members receive the same snapshot. [`Group::export`] writes one to a file, as a backup.
//!
//! # The simulator
//!
//! With the feature `simulator`, `Simulation` runs a whole cluster with your state machine in one thread, with crashes,
//! damaged disks and lost messages. `examples/simulator.rs` is a complete test.

#![cfg(unix)]

mod adapter;
mod addresses;
mod batch;
mod builder;
mod checked;
mod conflict;
mod context;
mod digests;
mod entry;
mod error;
mod export;
mod forced;
#[cfg(fuzzing)]
#[doc(hidden)]
pub mod fuzzing;
mod group;
mod identity;
mod incarnations;
mod machine;
mod mark;
mod membership;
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
#[cfg(feature = "tls")]
mod tls;
mod transport;
#[cfg(feature = "serde")]
mod typed;
mod waiting;
mod watch;
mod workers;

pub use batch::{Applied, Batch, BatchMachine, Command, Failure, Outcome, Record};
pub use builder::Builder;
pub use bytes::Bytes;
pub use conflict::Conflict;
pub use digests::Divergence;
pub use error::{Error, StartError};
pub use group::Group;
pub use kontiki_engine::Holding;
pub use kontiki_raft::{GroupId, Index, NodeId, Term};
pub use kontiki_world::{Disk, File as DiskFile, OpenMode};
pub use machine::{RestoreError, Snapshot, StateMachine};
pub use metrics::Metrics;
pub use network::Network;
pub use node::{Node, Traffic};
pub use place::Place;
pub use replica::{Members, Status};
pub use session::{Session, SessionId};
pub use settings::Settings;
#[cfg(feature = "simulator")]
pub use simulator::{Client, Simulation, SimulationFailure};
#[cfg(feature = "tls")]
pub use tls::Tls;
pub use transport::{BadMessage, Inbox, Transport};
#[cfg(feature = "serde")]
pub use typed::{Encoded, TypedCommand};
pub use watch::{Follower, Report, Watch};

/// Runs the examples in the README as tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

/// And those in the guide.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/library/README.md")]
struct Guide;
