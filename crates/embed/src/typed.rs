//! Commands and results as Rust types, in the format of the crate `postcard` after a marker and a version.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::batch::{Applied, Batch, BatchMachine, Command, Failure, Outcome};
use crate::error::Error;
use crate::group::Group;
use crate::session::Session;

/// The first bytes of a typed command. No text in UTF-8 begins like this.
const MARKER: [u8; 2] = [0xff, b'T'];

/// A command with a type. Needs the feature `serde`.
///
/// # Changing the format in a running cluster
///
/// The bytes have no names, only the order of fields and variants. So the only safe change of a type is a new variant at the end of
/// an enum. For any other, keep the old type, write a new one with the next [`VERSION`](TypedCommand::VERSION), and convert in
/// [`from_older`](TypedCommand::from_older). Either way, upgrade in two steps:
///
/// 1. Install a program that executes the new commands, but still proposes the old ones, on all members.
/// 2. Only then propose the new ones.
///
/// A member that meets a command from its future stops its replica and says so. It loses nothing, and goes on after its upgrade.
/// Keep reading the old version until all members have made a [checkpoint](Group::checkpoint) after its last command.
pub trait TypedCommand: Serialize + DeserializeOwned {
    /// The result. Old and new versions of a command must have the same.
    type Output: Serialize + DeserializeOwned;

    /// The version of this type's format.
    const VERSION: u16 = 1;

    /// Reads a command of an older version.
    ///
    /// # Errors
    /// If this program can no longer read it.
    fn from_older(older: Encoded<'_>) -> Result<Self, Failure> {
        Err(format!(
            "this application cannot read commands of version {}: implement TypedCommand::from_older",
            older.version
        )
        .into())
    }

    /// The bytes of the command, for example for [`Group::propose_once`].
    ///
    /// # Errors
    /// If they cannot be written, or not be read again. Such a command would stop all members.
    fn encode(&self) -> Result<Vec<u8>, Error> {
        let head = [MARKER, Self::VERSION.to_le_bytes()].concat();
        let bytes = postcard::to_extend(self, head).map_err(Failure::from);
        let checked = bytes.and_then(|bytes| whole::<Self>(&bytes[4..]).map(|_| bytes));
        checked.map_err(|error| Error::Rejected {
            reason: format!(
                "the command does not survive a serialization round trip: {error}; do not use serde's skip, flatten or \
                 untagged attributes"
            ),
        })
    }

    /// Reads the result of such a command.
    ///
    /// # Errors
    /// [`Error::Unknown`] if it is no `Output`. The command was executed, but nobody can say how.
    fn decode_output(result: &[u8]) -> Result<Self::Output, Error> {
        whole(result).map_err(|error| {
            tracing::error!(%error, "the result of a command does not match its TypedCommand::Output type");
            Error::Unknown
        })
    }
}

/// A command of some version.
#[derive(Clone, Copy, Debug)]
pub struct Encoded<'a> {
    version: u16,
    bytes: &'a [u8],
}

impl Encoded<'_> {
    /// The version with which it was proposed.
    #[must_use]
    pub fn version(&self) -> u16 {
        self.version
    }

    /// Reads it as a `C`, which converts it if it is older.
    ///
    /// # Errors
    /// If it is newer than `C`, or does not fit it.
    pub fn decode<C: TypedCommand>(self) -> Result<C, Failure> {
        let newer = |what: &dyn std::fmt::Display| {
            format!("{what}: upgrade this member to a version of the application that can read the proposed type")
                .into()
        };
        match self.version.cmp(&C::VERSION) {
            std::cmp::Ordering::Less => C::from_older(self),
            std::cmp::Ordering::Equal => {
                whole(self.bytes).map_err(|error| newer(&format_args!("the command does not match its type ({error})")))
            }
            std::cmp::Ordering::Greater => {
                Err(newer(&format_args!("the command has version {}, not {}", self.version, C::VERSION)))
            }
        }
    }
}

/// Bytes that are left over belong to a field that this program does not know.
fn whole<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Failure> {
    match postcard::take_from_bytes(bytes)? {
        (value, []) => Ok(value),
        (_, rest) => Err(format!("{} unexpected trailing bytes", rest.len()).into()),
    }
}

impl<'a> Command<'a> {
    /// `None` if the command was proposed as plain bytes.
    #[must_use]
    pub fn typed(&self) -> Option<Encoded<'a>> {
        let (version, bytes) = self.bytes.strip_prefix(&MARKER)?.split_first_chunk()?;
        Some(Encoded { version: u16::from_le_bytes(*version), bytes })
    }
}

impl Outcome {
    /// The outcome of a typed command.
    ///
    /// # Errors
    /// If `output` cannot be written.
    pub fn typed(output: &impl Serialize) -> Result<Outcome, Failure> {
        Ok(postcard::to_stdvec(output)?.into())
    }
}

impl Batch<'_> {
    /// Like [`Batch::apply_each`], for typed commands. One that was proposed as plain bytes does nothing, on all members, and its
    /// result is a text that says so.
    ///
    /// # Errors
    /// The first error of `apply`, or if this program cannot read a command.
    pub fn apply_typed<C: TypedCommand>(
        self,
        mut apply: impl FnMut(C) -> Result<C::Output, Failure>,
    ) -> Result<Applied, Failure> {
        self.apply_each(|command| match command.typed() {
            Some(encoded) => Outcome::typed(&apply(encoded.decode()?)?),
            None => Ok(Bytes::from_static(b"this group takes only typed commands").into()),
        })
    }
}

impl<M: BatchMachine> Group<M> {
    /// [`Group::propose`] for a typed command.
    ///
    /// # Errors
    /// As there.
    pub async fn propose_typed<C: TypedCommand>(&self, command: C) -> Result<C::Output, Error> {
        C::decode_output(&self.propose(command.encode()?).await?)
    }
}

impl<M: BatchMachine> Session<M> {
    /// [`Session::propose`] for a typed command.
    ///
    /// # Errors
    /// As there.
    pub async fn propose_typed<C: TypedCommand>(&mut self, command: C) -> Result<C::Output, Error> {
        C::decode_output(&self.propose(command.encode()?).await?)
    }
}
