//! The interface that a state machine implements, and its snapshots.

use std::fmt;
use std::io::{Read, Write};

use bytes::Bytes;
use kontiki_raft::GroupId;

use crate::panics::catch;

/// The same type as [`typed::Failure`](crate::typed::Failure).
///
/// An error in reading or writing a snapshot. Any error converts into this type, so `?` works.
pub type RestoreError = Box<dyn std::error::Error + Send + Sync>;

/// Byte-level API; new code uses [`typed::StateMachine`](crate::typed::StateMachine).
///
/// A replicated state machine. Every member has its own copy.
///
/// This example is a set of words. Each command returns whether its word is new:
///
/// ```
/// use std::collections::BTreeSet;
/// use std::io::Read;
/// use kontiki_embed::{Bytes, RestoreError, Snapshot, StateMachine};
///
/// #[derive(Default)]
/// struct Words(BTreeSet<String>);
///
/// impl StateMachine for Words {
///     fn apply(&mut self, command: &[u8]) -> Bytes {
///         // Every member gets this command, so every member must treat it in the same way, even if it is malformed.
///         let Ok(word) = std::str::from_utf8(command) else { return "not a word".into() };
///         if self.0.insert(word.to_owned()) { "new".into() } else { "known".into() }
///     }
///
///     fn snapshot(&self) -> Snapshot {
///         let words = self.0.clone(); // the rest happens on another thread
///         Snapshot::write_later(move |file| {
///             for word in words {
///                 writeln!(file, "{word}")?;
///             }
///             Ok(())
///         })
///     }
///
///     fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
///         let mut text = String::new();
///         snapshot.read_to_string(&mut text)?;
///         self.0 = text.lines().map(str::to_owned).collect();
///         Ok(())
///     }
/// }
/// ```
pub trait StateMachine: Send + 'static {
    /// Executes a committed command, and returns the result for the caller that proposed it.
    ///
    /// All members call this with the same commands in the same order. The new state and the result may depend only on
    /// the current state and the command, not on the time, random numbers, the iteration order of a hash map, or any
    /// external input. After a restart, the commands since the last checkpoint are replayed.
    ///
    /// This method runs on one of the node's threads, and may block. A slow command delays only its own group's
    /// commands and reads.
    ///
    /// If every member rejects a command, return the rejection as the result. If the command can fail on just this
    /// member, because it writes a file or the application version may be too old, implement
    /// [`BatchMachine`](crate::BatchMachine), which can return errors. A panic stops the node.
    fn apply(&mut self, command: &[u8]) -> Bytes;

    /// Returns the complete current state, for a checkpoint.
    ///
    /// The group is blocked until this returns. If the state is large, copy only what is necessary, and write it in
    /// [`Snapshot::write_later`].
    fn snapshot(&self) -> Snapshot;

    /// Loads a state that [`StateMachine::snapshot`] returned on this or another member. `self` is always newly created
    /// by the function passed to [`Builder::start`](crate::Builder::start).
    ///
    /// Snapshots are checksummed, so corrupt data is never accepted. A snapshot may come from another version of your
    /// application.
    ///
    /// # Errors
    /// If the snapshot cannot be read.
    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError>;

    /// Returns a hash of the state, or of the last command's changes. If a hash is provided, members compare it after
    /// each command, and report the first index at which they [differ](crate::Divergence). The hash should therefore be
    /// cheap to compute and, unlike Rust's default hasher, stable across application and compiler versions.
    fn state_digest(&self) -> Option<u64> {
        None
    }

    /// Moves part of the state into a new state machine for the group `new`. Needed only for
    /// [`Group::split`](crate::Group::split), whose argument selects the part to move.
    ///
    /// A split is a command like any other, and must be as deterministic as [`StateMachine::apply`]. Record `new` in
    /// the state, so that you can tell clients where the data has moved.
    ///
    /// # Errors
    /// The reason why the state cannot be split as requested. The state must then remain unchanged.
    fn split(&mut self, new: GroupId, argument: &[u8]) -> Result<Self, String>
    where
        Self: Sized,
    {
        let _ = (new, argument);
        Err("this state machine cannot be split: implement StateMachine::split".to_owned())
    }
}

/// Writes a snapshot.
type WriteLater = Box<dyn FnOnce(&mut dyn Write) -> Result<(), RestoreError> + Send>;

/// The complete state of a state machine: bytes, or a function that writes them later.
pub struct Snapshot {
    pub(crate) content: Content,
    /// Returns the schema of the encoded type, if the state is one.
    #[cfg_attr(not(feature = "serde"), allow(dead_code, reason = "only the typed API has schemas"))]
    pub(crate) schema: Option<fn() -> std::rc::Rc<[u8]>>,
}

/// The two kinds of snapshots.
pub(crate) enum Content {
    Ready(Bytes),
    Later(WriteLater),
}

impl Snapshot {
    /// Creates a snapshot that is written on another thread while the state machine keeps running. `write` must write
    /// the state as it was when [`StateMachine::snapshot`](crate::typed::StateMachine::snapshot) was called, so it
    /// needs a copy or immutable data.
    ///
    /// If `write` fails for a checkpoint, the replica stops. If it fails for the initial state of a group that is being
    /// created, the node stops.
    pub fn write_later(write: impl FnOnce(&mut dyn Write) -> Result<(), RestoreError> + Send + 'static) -> Snapshot {
        Snapshot { content: Content::Later(Box::new(write)), schema: None }
    }

    /// The same snapshot, after these bytes.
    pub(crate) fn after(self, first: Vec<u8>) -> Snapshot {
        Snapshot::write_later(move |out| {
            out.write_all(&first)?;
            self.write(out)
        })
    }

    /// Writes the state.
    pub(crate) fn write(self, out: &mut dyn Write) -> Result<(), RestoreError> {
        match self.content {
            Content::Ready(bytes) => out.write_all(&bytes).map_err(Into::into),
            Content::Later(write) => catch(|| write(out)),
        }
    }
}

impl<B: Into<Bytes>> From<B> for Snapshot {
    fn from(bytes: B) -> Snapshot {
        Snapshot { content: Content::Ready(bytes.into()), schema: None }
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.content {
            Content::Ready(bytes) => write!(f, "Snapshot({} bytes)", bytes.len()),
            Content::Later(_) => write!(f, "Snapshot(written later)"),
        }
    }
}
