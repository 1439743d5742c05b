//! The interface that a state machine implements, and its snapshots.

use std::fmt;
use std::io::{Read, Write};

use bytes::Bytes;
use kontiki_raft::GroupId;

use crate::panics::catch;

/// Why a snapshot cannot be read or written: any error, so `?` works with all of them.
pub type RestoreError = Box<dyn std::error::Error + Send + Sync>;

/// A replicated state machine. Every member has its own copy.
///
/// Here is a set of words. It answers whether a word is new:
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
    /// Executes a committed command, and returns the result for whoever proposed it.
    ///
    /// All members call this with the same commands in the same order. The new state and the result may depend only on
    /// the present state and the command, not on time, random numbers, the order of a hash map, or anything outside.
    /// After a restart, the commands since the last checkpoint are executed again.
    ///
    /// This runs on a thread of the node, and may block. A slow command delays only the commands and reads of its group.
    ///
    /// If every member refuses a command, return the refusal as the result. If only this one may be unable to execute it, because
    /// it writes a file or its program may be too old, implement [`BatchMachine`](crate::BatchMachine), which can fail. A panic
    /// stops the node.
    fn apply(&mut self, command: &[u8]) -> Bytes;

    /// Returns the complete present state, for a checkpoint.
    ///
    /// Nothing else happens in this group until this returns. If the state is large, copy only what is necessary, and
    /// write it in [`Snapshot::write_later`].
    fn snapshot(&self) -> Snapshot;

    /// Reads a state that [`StateMachine::snapshot`] has returned, here or on another member. `self` is always new, as
    /// the function given to [`Builder::start`](crate::Builder::start) has made it.
    ///
    /// The bytes are checked, so damaged ones are never accepted. They may come from another version of your program.
    ///
    /// # Errors
    /// If this is not a state that `self` can read.
    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError>;

    /// A hash of the state, or of what the last command has changed. If there is one, members compare it after each command, and
    /// report the first index at which they [differ](crate::Divergence). So it should be cheap, and not depend on the version of
    /// the program or the compiler, as Rust's default hasher does.
    fn state_digest(&self) -> Option<u64> {
        None
    }

    /// Moves a part of the state into a new state machine, for the group `new`. Only needed for
    /// [`Group::split`](crate::Group::split), whose argument says which part.
    ///
    /// This is a command like any other, and must be as deterministic as [`StateMachine::apply`]. Remember `new`, so that
    /// you can tell clients where the part has gone.
    ///
    /// # Errors
    /// The reason why the state cannot be split like this. It must then stay as it is.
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
pub struct Snapshot(pub(crate) Content);

/// The two kinds of snapshots.
pub(crate) enum Content {
    Ready(Bytes),
    Later(WriteLater),
}

impl Snapshot {
    /// A snapshot that is written on another thread, while the state machine continues. `write` must write the state
    /// as it was when [`StateMachine::snapshot`] was called, so it needs a copy, or data that does not change.
    ///
    /// If `write` fails for a checkpoint, the node stops.
    pub fn write_later(write: impl FnOnce(&mut dyn Write) -> Result<(), RestoreError> + Send + 'static) -> Snapshot {
        Snapshot(Content::Later(Box::new(write)))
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
        match self.0 {
            Content::Ready(bytes) => out.write_all(&bytes).map_err(Into::into),
            Content::Later(write) => catch(|| write(out)),
        }
    }
}

impl<B: Into<Bytes>> From<B> for Snapshot {
    fn from(bytes: B) -> Snapshot {
        Snapshot(Content::Ready(bytes.into()))
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Content::Ready(bytes) => write!(f, "Snapshot({} bytes)", bytes.len()),
            Content::Later(_) => write!(f, "Snapshot(written later)"),
        }
    }
}
