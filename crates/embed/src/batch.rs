//! The full state machine interface, which adds batches with log indexes, failures and durable state machines.

use std::fmt;
use std::io::Read;

use bytes::Bytes;
use kontiki_raft::{GroupId, Index};

use crate::machine::{Snapshot, StateMachine};
use crate::time::Timestamp;
use crate::timeline::{Effect, Moment};

/// A failure of the state machine on this member. Any error converts into this type, so `?` works.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Byte-level API; new code uses [`typed::StateMachine`](crate::typed::StateMachine).
///
/// A state machine that needs more than [`StateMachine`] offers. Implement only one of the two traits; every
/// `StateMachine` is also a `BatchMachine`.
///
/// All methods run on the node's threads, one at a time, and may block. An asynchronous state machine can call
/// `tokio::runtime::Handle::current().block_on(..)` inside them.
///
/// # Durable state machines
///
/// A database does not need to be saved and restored as a whole. Set [`DURABLE`](BatchMachine::DURABLE), start the node
/// with [`Builder::open`](crate::Builder::open), and follow three rules:
///
/// 1. Keep all files in [`Place::dir`](crate::Place::dir).
/// 2. Store the [records](Applied::records) of each batch **in the same transaction** as its commands. The records hold
///    the applied log position and the sessions. A crash may lose the most recent transactions, but never part of one.
/// 3. Once [`make_durable`](BatchMachine::make_durable) returns, everything applied so far must survive a crash.
///
/// At startup, the node then replays only the commands that the database lacks. New code should implement
/// `typed::Durable` instead.
#[diagnostic::on_unimplemented(
    note = "for a `typed::StateMachine`, import `Node`, `Builder` and `Group` from `kontiki_embed::typed`"
)]
pub trait BatchMachine: Send + Sized + 'static {
    /// True if the state machine persists its own state. Otherwise the node saves its snapshots, and the state machine
    /// **must be empty at every startup**, because it receives the last snapshot and all later commands.
    #[deprecated(since = "0.1.3", note = "implement `typed::Durable`, which the compiler checks")]
    const DURABLE: bool = false;

    /// Executes committed commands in order. The implementation must end with [`Batch::finish`] or
    /// [`Batch::apply_each`].
    ///
    /// The state and the results may depend only on the commands and their indexes. Batch boundaries differ between
    /// members, so they must not affect the outcome. A durable state machine also receives batches that contain only
    /// records and no commands.
    ///
    /// # Errors
    /// If **this member** cannot execute a command, for example because its disk is full or its application version is
    /// too old. This replica then stops, and retries after a restart; other members and other groups keep running. A
    /// command that every member rejects is not an error: return the rejection as its result.
    fn apply_batch(&mut self, batch: Batch<'_>) -> Result<Applied, Failure>;

    /// Returns the complete current state. Commands are blocked until this returns, so write a large state in
    /// [`Snapshot::write_later`].
    ///
    /// For a durable state machine, this is called only to send a snapshot to another member or to write an export, and
    /// the output is streamed as it is written. The snapshot may omit the records.
    ///
    /// # Errors
    /// If a snapshot cannot be taken right now. For a durable state machine, the call is retried later; any other state
    /// machine stops.
    fn save_snapshot(&self) -> Result<Snapshot, Failure>;

    /// Loads a state that [`BatchMachine::save_snapshot`] returned on this or another member. `self` is new and empty.
    /// This method does not need to sync, as long as [`make_durable`](BatchMachine::make_durable) covers what it
    /// writes.
    ///
    /// # Errors
    /// If the snapshot cannot be read or stored.
    fn load_snapshot(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure>;

    /// Returns the last [`Record`] stored under each key, in any order. A new state machine returns no records.
    ///
    /// # Errors
    /// If the records cannot be read.
    #[deprecated(since = "0.1.3", note = "implement `typed::Durable`, which the compiler checks")]
    fn stored_records(&mut self) -> Result<Vec<Record>, Failure> {
        Err("a durable state machine must implement BatchMachine::stored_records".into())
    }

    /// Makes all applied batches durable, so that they survive a power failure. The log can then be compacted up to the
    /// last of them.
    ///
    /// # Errors
    /// If the batches cannot be made durable. The replica stops, and the commands remain in the log.
    #[deprecated(since = "0.1.3", note = "implement `typed::Durable`, which the compiler checks")]
    fn make_durable(&mut self) -> Result<(), Failure> {
        Err("a durable state machine must implement BatchMachine::make_durable".into())
    }

    /// A checksum that all encodings of this command share, if there can be several.
    #[doc(hidden)]
    fn normalized_checksum(&self, _command: &[u8]) -> Option<u32> {
        None
    }

    /// Same as [`StateMachine::split`]. A durable state machine cannot be split.
    ///
    /// # Errors
    /// The reason why the state cannot be split as requested. The state must then remain unchanged.
    fn split_state(&mut self, new: GroupId, argument: &[u8]) -> Result<Self, String> {
        let _ = (new, argument);
        Err("this state machine cannot be split: implement BatchMachine::split_state".to_owned())
    }
}

impl<M: StateMachine> BatchMachine for M {
    fn apply_batch(&mut self, batch: Batch<'_>) -> Result<Applied, Failure> {
        batch.apply_each(|command| {
            Ok(Outcome { result: self.apply(command.bytes), digest: self.state_digest(), effect: Effect::default() })
        })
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

/// Byte-level API; new code uses [`typed::Context`](crate::typed::Context).
///
/// A committed command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Command<'a> {
    /// The command's log index, which is the same on all members. Indexes increase, but may have gaps.
    pub index: Index,
    /// The proposed bytes.
    pub bytes: &'a [u8],
    pub(crate) moment: Moment,
    pub(crate) purpose: Purpose,
}

/// What a typed state machine must do with an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Execute the command, and return its result for a caller or a session.
    Answer,
    /// Execute the command. Nobody on this member needs its result.
    Replicate,
    /// Only check the deadline.
    Tick,
}

/// The failure of a state machine at a particular command.
#[derive(Debug, thiserror::Error)]
#[error("at command {}: {source}", index.0)]
struct AtCommand {
    index: Index,
    source: Failure,
}

/// Byte-level API; new code uses [`typed::StateMachine::Output`](crate::typed::StateMachine::Output).
///
/// The outcome of a command. Anything that converts into [`Bytes`] also converts into this type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    pub(crate) result: Bytes,
    pub(crate) digest: Option<u64>,
    pub(crate) effect: Effect,
}

impl Outcome {
    /// Adds a hash of the state after the command, or of the command's changes. Members compare these hashes, and
    /// report the first index at which they [differ](crate::Divergence).
    #[must_use]
    pub fn with_digest(self, digest: u64) -> Outcome {
        Outcome { digest: Some(digest), ..self }
    }
}

impl<B: Into<Bytes>> From<B> for Outcome {
    fn from(result: B) -> Outcome {
        Outcome { result: result.into(), digest: None, effect: Effect::default() }
    }
}

/// A few bytes of metadata that a durable state machine stores for the node. A record replaces any earlier record with
/// the same key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Record {
    /// The record's key. Keys are sparse, so do not use them as positions in an array.
    pub key: u32,
    /// The record's value, which may be empty.
    pub value: Vec<u8>,
}

/// Byte-level API; new code uses [`typed::StateMachine::apply`](crate::typed::StateMachine::apply).
///
/// A sequence of committed commands. Duplicates from session retries are omitted.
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

    /// Completes the batch with the outcome of each command.
    ///
    /// # Panics
    /// If the number of outcomes differs from the number of commands.
    pub fn finish(self, outcomes: impl IntoIterator<Item = impl Into<Outcome>>) -> Applied {
        let outcomes: Vec<Outcome> = outcomes.into_iter().map(Into::into).collect();
        assert_eq!(outcomes.len(), self.commands.len(), "Batch::finish needs one outcome for each command");
        Applied { records: (self.finish)(outcomes), deadline: None }
    }

    /// Calls `apply` for each command, and completes the batch.
    ///
    /// # Errors
    /// The first error that `apply` returns.
    pub fn apply_each<O: Into<Outcome>>(
        self,
        mut apply: impl FnMut(Command<'a>) -> Result<O, Failure>,
    ) -> Result<Applied, Failure> {
        let mut outcomes = Vec::with_capacity(self.commands.len());
        for command in self.commands {
            outcomes.push(apply(*command).map_err(|source| AtCommand { index: command.index, source })?.into());
        }
        Ok(Applied { records: (self.finish)(outcomes), deadline: None })
    }
}

impl fmt::Debug for Batch<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batch").field("commands", &self.commands.len()).finish_non_exhaustive()
    }
}

/// Byte-level API; new code uses [`typed::Durable::commit`](crate::typed::Durable::commit).
///
/// A completed batch. Callers receive their results when [`BatchMachine::apply_batch`] returns this value.
#[derive(Debug)]
#[must_use = "return it from `apply_batch`"]
pub struct Applied {
    records: Vec<Record>,
    /// The next deadline of a typed state machine.
    pub(crate) deadline: Option<Timestamp>,
}

impl Applied {
    /// The records that a durable state machine must store in the same transaction as the commands. Empty for other
    /// state machines.
    #[must_use]
    pub fn records(&self) -> &[Record] {
        &self.records
    }
}
