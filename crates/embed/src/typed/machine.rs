//! The traits that an application implements.

use std::fmt::Debug;
use std::io::Read;

use kontiki_raft::{GroupId, Index};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::batch::{Failure, Record};
use crate::encoding::Versioned;
use crate::machine::Snapshot;
use crate::time::Timestamp;
use crate::timeline::Moment;

/// Your data, and the code that applies commands to it. Every member of a group has its own copy.
///
/// All members apply the same commands in the same order, so they agree as long as the code is **deterministic**: it may
/// depend on the state, the command and the [`Context`], but not on the system clock, random numbers or the iteration
/// order of a `HashMap`.
///
/// The methods run on the node's own threads, one at a time, and may block. To wait for a future, call
/// `tokio::runtime::Handle::current().block_on(..)`. A panic stops the node.
///
/// Commands and results are encoded with [postcard](https://docs.rs/postcard), which stores no field names. Their types
/// cannot use serde's `flatten`, `tag`, `untagged` or `skip_serializing_if`; a call with such a value returns an error.
pub trait StateMachine: Send + Sized + 'static {
    /// What can be proposed, usually an enum.
    type Command: Serialize + DeserializeOwned + Send + Sync + 'static;
    /// The result of a command that succeeds.
    type Output: Serialize + DeserializeOwned + Send + 'static;
    /// Why a command is rejected. Use `()` if no command ever is.
    type Error: Serialize + DeserializeOwned + Debug + Send + Sync + 'static;
    /// [`InMemory`] if the node should persist the state, or [`OnDisk`] if the state machine is [`Durable`].
    type Storage: Storage<Self>;

    /// The version of the format of [`Command`](StateMachine::Command), starting at 1. Adding a variant at the end of an
    /// enum keeps the format. After any other change, raise the version and implement
    /// [`convert`](StateMachine::convert). Do the same when `Output` or `Error` changes, so that a result that a session
    /// has kept is not mistaken for the new type.
    const VERSION: u16 = 1;

    /// Executes a committed command.
    ///
    /// # Errors
    /// [`ApplyError::Rejected`] if the command is invalid; leave the state unchanged in that case.
    /// [`ApplyError::Failed`] if only this member cannot execute it.
    fn apply(&mut self, command: Self::Command, context: &Context) -> Result<Self::Output, ApplyError<Self::Error>>;

    /// Returns the complete state, usually with [`Snapshot::encode`]. Commands wait until this returns, so write a large
    /// state in [`Snapshot::write_later`].
    ///
    /// # Errors
    /// If no snapshot can be taken. A durable state machine is asked again later; any other replica stops.
    fn snapshot(&self) -> Result<Snapshot, Failure>;

    /// Loads a snapshot from this or another member, usually with [`Snapshot::decode`]. `self` is new and empty.
    ///
    /// # Errors
    /// If the snapshot cannot be read or stored.
    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure>;

    /// Returns the earliest time at which [`on_deadline`](StateMachine::on_deadline) has something to do. This is called
    /// before every command, so it should be cheap. It must follow from the state alone.
    ///
    /// # Errors
    /// If this member cannot read its state. The replica stops.
    fn next_deadline(&self) -> Result<Option<Timestamp>, Failure> {
        Ok(None)
    }

    /// Handles **everything** that is due at or before [`Context::time`].
    ///
    /// All members call this at the same position in the log: before the first command whose time has reached the
    /// deadline. If no command arrives, the leader appends an entry for it.
    ///
    /// # Errors
    /// If this member cannot change its state. The replica stops.
    fn on_deadline(&mut self, context: &Context) -> Result<(), Failure> {
        let _ = context;
        Err("the state machine has a deadline, but does not implement StateMachine::on_deadline".into())
    }

    /// Called after each batch of commands, which may be empty, before any read or caller sees their effects. Use it
    /// for work that is cheaper in bulk. Batches differ between members, so they must not affect any result.
    ///
    /// # Errors
    /// If this member cannot finish the batch. The replica stops.
    fn finish_batch(&mut self) -> Result<(), Failure> {
        Ok(())
    }

    /// Returns a hash of the state, which members compare after every command to detect a
    /// [`Divergence`](crate::Divergence). It should be cheap and, unlike Rust's default hasher, stable across versions.
    ///
    /// It is also called after a rejection and after a deadline. It must then be the same on a member that has just restarted.
    fn digest(&self) -> Option<u64> {
        None
    }

    /// Converts a command that was proposed with an older or newer [`VERSION`](StateMachine::VERSION).
    ///
    /// # Errors
    /// If the version is not supported. The replica stops without losing data, and resumes once it is upgraded.
    fn convert(command: &Versioned<'_>) -> Result<Self::Command, Failure> {
        let found = command.version();
        let own = Self::VERSION;
        Err(format!(
            "the command has version {found}, but this application uses version {own}: upgrade this member, or \
             implement StateMachine::convert"
        )
        .into())
    }

    /// Moves part of the state into a new state machine for the group `new`; see [`Group::split`](super::Group::split).
    /// This must be deterministic. A durable state machine cannot be split.
    ///
    /// # Errors
    /// The reason why the state cannot be split as requested. The state must then remain unchanged.
    fn split(&mut self, new: GroupId, argument: &[u8]) -> Result<Self, String> {
        let _ = (new, argument);
        Err("this state machine cannot be split: implement StateMachine::split".to_owned())
    }
}

/// A state machine that persists its own state, such as a database. After a restart, the node replays only the commands
/// that the state machine lacks.
///
/// Keep all files in [`Place::dir`](crate::Place::dir). Each batch of commands is one transaction: `apply`,
/// `next_deadline`, `on_deadline`, `digest` and `finish_batch` run between [`begin`](Durable::begin) and
/// [`commit`](Durable::commit). All other methods, and all reads, run outside a transaction.
///
/// If any of these methods fails, the replica stops and the state machine is dropped, which must roll back an open
/// transaction. The commands remain in the log.
pub trait Durable: StateMachine<Storage = OnDisk> {
    /// Begins a transaction.
    ///
    /// # Errors
    /// If the database fails.
    fn begin(&mut self) -> Result<(), Failure>;

    /// Stores the node's records **in the open transaction**, and commits it. The commit needs no sync: a crash may
    /// lose the latest transactions, but never part of one.
    ///
    /// # Errors
    /// If the database fails.
    fn commit(&mut self, records: &[Record]) -> Result<(), Failure>;

    /// Returns the last record that was committed under each key, in any order. A new state machine has none.
    ///
    /// # Errors
    /// If the database fails.
    fn records(&mut self) -> Result<Vec<Record>, Failure>;

    /// Makes everything that was committed or restored survive a power failure. The node then compacts its log.
    ///
    /// # Errors
    /// If the database fails.
    fn sync(&mut self) -> Result<(), Failure>;
}

/// Who persists the state of `M`: [`InMemory`] or [`OnDisk`]. This trait is sealed.
pub trait Storage<M>: sealed::Sealed<M> {}

/// The state machine starts empty, and the node restores it from its last snapshot and the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum InMemory {}

/// The state machine persists its own state, and must implement [`Durable`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum OnDisk {}

impl<M> Storage<M> for InMemory {}

impl<M: Durable> Storage<M> for OnDisk {}

#[allow(unnameable_types, reason = "that is what seals the trait")]
pub(super) mod sealed {
    use super::{Durable, Failure, InMemory, OnDisk, Record};

    /// The methods of [`Durable`], for code that also handles other state machines.
    #[derive(Debug)]
    pub struct Methods<M> {
        pub begin: fn(&mut M) -> Result<(), Failure>,
        pub commit: fn(&mut M, &[Record]) -> Result<(), Failure>,
        pub records: fn(&mut M) -> Result<Vec<Record>, Failure>,
        pub sync: fn(&mut M) -> Result<(), Failure>,
    }

    pub trait Sealed<M> {
        const DURABLE: Option<Methods<M>>;
    }

    impl<M> Sealed<M> for InMemory {
        const DURABLE: Option<Methods<M>> = None;
    }

    impl<M: Durable> Sealed<M> for OnDisk {
        const DURABLE: Option<Methods<M>> =
            Some(Methods { begin: M::begin, commit: M::commit, records: M::records, sync: M::sync });
    }
}

/// Where and when a command is applied. It is the same on all members, and in every replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Context {
    pub(super) index: Index,
    pub(super) moment: Moment,
}

impl Context {
    /// Creates a context for a unit test of your state machine. Its fencing token is the index.
    #[must_use]
    pub fn new(index: Index, time: Timestamp) -> Context {
        Context { index, moment: Moment { time, token: index.0 } }
    }

    /// The command's position in the group's log. Indexes increase, but have gaps. Use
    /// [`Context::fencing_token`] for fencing.
    #[must_use]
    pub fn index(&self) -> Index {
        self.index
    }

    /// The time at which the leader appended the command. It follows the leader's wall clock, but never goes backwards,
    /// not even across leader changes and imports.
    #[must_use]
    pub fn time(&self) -> Timestamp {
        self.moment.time
    }

    /// A number that is greater than that of every earlier entry. Give it to the holder of a lock, so that other systems
    /// can reject requests from earlier holders. `on_deadline` and the command of the same entry share one token.
    ///
    /// Unlike the index, it also keeps growing in a group that was split off. After an import or a forced recovery, it
    /// exceeds the tokens of the lost commands, provided that the new leader's clock has passed their time.
    #[must_use]
    pub fn fencing_token(&self) -> u64 {
        self.moment.token
    }
}

/// Why [`StateMachine::apply`] did not execute a command.
///
/// `?` and `into` turn your own error into a rejection. Stopping the replica is always explicit:
/// `database.insert(..).map_err(ApplyError::failed)?`.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError<E> {
    /// The command is invalid. Every member rejects it in the same way, and the caller gets this error.
    #[error("the state machine rejected the command: {0:?}")]
    Rejected(E),
    /// This member cannot execute the command, for example because its disk is full. Its replica stops, and tries again
    /// after a restart. Other members and other groups keep running.
    #[error("the state machine failed: {0}")]
    Failed(#[source] Failure),
}

impl<E> ApplyError<E> {
    /// Wraps an error in [`ApplyError::Failed`].
    pub fn failed(error: impl Into<Failure>) -> ApplyError<E> {
        ApplyError::Failed(error.into())
    }
}

impl<E> From<E> for ApplyError<E> {
    fn from(rejection: E) -> ApplyError<E> {
        ApplyError::Rejected(rejection)
    }
}
