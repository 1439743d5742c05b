//! The full interface of a state machine: it gets batches with indexes, it can fail, and it can be durable by itself.

use std::fmt;
use std::io::Read;

use bytes::Bytes;
use kontiki_raft::{GroupId, Index};

use crate::machine::{Snapshot, StateMachine};

/// Why a state machine cannot do something on this member: any error, so `?` works with all of them.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// A state machine that needs more than [`StateMachine`] offers. Implement one of the two; every `StateMachine` is a `BatchMachine`.
///
/// All methods run on threads of the node, one at a time, and may block. An asynchronous state machine calls
/// `tokio::runtime::Handle::current().block_on(..)` in them.
///
/// # A state machine that is durable by itself
///
/// A database need not be saved and restored as a whole. Set [`DURABLE`](BatchMachine::DURABLE), start the node with
/// [`Builder::open`](crate::Builder::open), and follow three rules:
///
/// 1. Keep all files in [`Place::dir`](crate::Place::dir).
/// 2. Store the [records](Applied::records) of each batch **in the same transaction** as its commands. They say how far the state
///    is, and hold the sessions. A crash may lose the last transactions, but never a part of one.
/// 3. When [`make_durable`](BatchMachine::make_durable) returns, no crash may lose anything.
///
/// A start then executes only the commands that the database lacks. `examples/sqlite.rs` is a complete service.
pub trait BatchMachine: Send + Sized + 'static {
    /// True if the state machine keeps its state on disk by itself. Otherwise the node saves its snapshots, and the state machine
    /// **must be empty at each start**, because it gets the last snapshot and all commands after it.
    const DURABLE: bool = false;

    /// Executes committed commands, in order, and ends with [`Batch::finish`] or [`Batch::apply_each`].
    ///
    /// State and results may depend only on the commands and their indexes. Members divide the commands into different batches, so
    /// that must not matter. A durable state machine also gets batches without commands, for their records.
    ///
    /// # Errors
    /// If **this member** cannot execute a command: its disk is full, or its program is too old. This replica then stops, and tries
    /// again after a restart; other members and other groups go on. A command that every member refuses is no error: return the
    /// refusal as its result.
    fn apply_batch(&mut self, batch: Batch<'_>) -> Result<Applied, Failure>;

    /// Returns the complete present state. Commands wait until this returns, so write a large state in [`Snapshot::write_later`].
    ///
    /// A durable state machine is asked only for another member or for an export, and what it writes is sent as it comes. Its
    /// snapshot need not contain the records, but may.
    ///
    /// # Errors
    /// If there is no snapshot now. A durable state machine is asked again later; any other one stops.
    fn save_snapshot(&self) -> Result<Snapshot, Failure>;

    /// Reads a state that [`BatchMachine::save_snapshot`] has returned, here or on another member. `self` is new and empty.
    /// This needs no sync of its own, if [`make_durable`](BatchMachine::make_durable) covers what it writes.
    ///
    /// # Errors
    /// If this is not a state that `self` can read, or if it cannot be stored.
    fn load_snapshot(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure>;

    /// Returns the last [`Record`] that was stored under each key, in any order; none if the state machine is new.
    ///
    /// # Errors
    /// If they cannot be read.
    fn stored_records(&mut self) -> Result<Vec<Record>, Failure> {
        Err("a durable state machine must implement BatchMachine::stored_records".into())
    }

    /// Makes all batches so far durable, so that they survive a power failure. The log can then be cut behind the last of them.
    ///
    /// # Errors
    /// If that fails. The replica stops, and the log keeps the commands.
    fn make_durable(&mut self) -> Result<(), Failure> {
        Err("a durable state machine must implement BatchMachine::make_durable".into())
    }

    /// As [`StateMachine::split`]. A durable state machine cannot be split.
    ///
    /// # Errors
    /// The reason why the state cannot be split like this. It must then stay as it is.
    fn split_state(&mut self, new: GroupId, argument: &[u8]) -> Result<Self, String> {
        let _ = (new, argument);
        Err("this state machine cannot be split: implement BatchMachine::split_state".to_owned())
    }
}

impl<M: StateMachine> BatchMachine for M {
    fn apply_batch(&mut self, batch: Batch<'_>) -> Result<Applied, Failure> {
        batch.apply_each(|command| Ok(Outcome { result: self.apply(command.bytes), digest: self.state_digest() }))
    }

    fn save_snapshot(&self) -> Result<Snapshot, Failure> {
        Ok(self.snapshot())
    }

    fn load_snapshot(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        self.restore(snapshot)
    }

    fn split_state(&mut self, new: GroupId, argument: &[u8]) -> Result<M, String> {
        self.split(new, argument)
    }
}

/// A committed command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Command<'a> {
    /// Its place in the log, the same on all members. Indexes grow, with gaps.
    pub index: Index,
    /// What was proposed.
    pub bytes: &'a [u8],
}

/// What a command has done. Anything that converts into [`Bytes`] converts into this.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    pub(crate) result: Bytes,
    pub(crate) digest: Option<u64>,
}

impl Outcome {
    /// Adds a hash of the state after the command, or of what the command has changed. Members compare these, and report the first
    /// index at which they [differ](crate::Divergence).
    #[must_use]
    pub fn with_digest(self, digest: u64) -> Outcome {
        Outcome { digest: Some(digest), ..self }
    }
}

impl<B: Into<Bytes>> From<B> for Outcome {
    fn from(result: B) -> Outcome {
        Outcome { result: result.into(), digest: None }
    }
}

/// A few bytes that a durable state machine stores for the node. A record replaces the one with the same key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// A small number.
    pub key: u32,
    /// May be empty.
    pub value: Vec<u8>,
}

/// Commands that were committed one after the other. Those that a session has repeated are left out.
pub struct Batch<'a> {
    pub(crate) commands: &'a [Command<'a>],
    /// Takes note of the outcomes, and returns the records.
    pub(crate) finish: &'a mut (dyn FnMut(Vec<Outcome>) -> Vec<Record> + Send),
}

impl<'a> Batch<'a> {
    /// The commands, in order.
    #[must_use]
    pub fn commands(&self) -> &'a [Command<'a>] {
        self.commands
    }

    /// Ends the batch with the outcome of each command.
    ///
    /// # Panics
    /// If there are more or fewer outcomes than commands.
    pub fn finish(self, outcomes: impl IntoIterator<Item = impl Into<Outcome>>) -> Applied {
        let outcomes: Vec<Outcome> = outcomes.into_iter().map(Into::into).collect();
        assert_eq!(outcomes.len(), self.commands.len(), "Batch::finish needs one outcome for each command");
        Applied { records: (self.finish)(outcomes) }
    }

    /// Calls `apply` for each command, and ends the batch.
    ///
    /// # Errors
    /// The first error of `apply`.
    pub fn apply_each<O: Into<Outcome>>(
        self,
        mut apply: impl FnMut(Command<'a>) -> Result<O, Failure>,
    ) -> Result<Applied, Failure> {
        let mut outcomes = Vec::with_capacity(self.commands.len());
        for command in self.commands {
            outcomes.push(apply(*command).map_err(|error| format!("at command {}: {error}", command.index.0))?.into());
        }
        Ok(Applied { records: (self.finish)(outcomes) })
    }
}

impl fmt::Debug for Batch<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batch").field("commands", &self.commands.len()).finish_non_exhaustive()
    }
}

/// A batch that has ended. Callers get their results when [`BatchMachine::apply_batch`] returns this.
#[derive(Debug)]
#[must_use = "return it from `apply_batch`"]
pub struct Applied {
    records: Vec<Record>,
}

impl Applied {
    /// What a durable state machine must store in the same transaction as the commands. For any other one there is nothing.
    #[must_use]
    pub fn records(&self) -> &[Record] {
        &self.records
    }
}
