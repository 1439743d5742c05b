//! Commands and their results, between a caller and the state machine.

use bytes::Bytes;
use kontiki_raft::Index;

use crate::batch::Failure;
use crate::call_error::{CallError, Cause};
use crate::encoding::{self, ANY_DEPTH, COMMAND_DEPTH_MAX, MARKER, RoundTrip, Unverified, Versioned, shape, whole};
use crate::typed::machine::StateMachine;

/// The first bytes of an encoded result, and of the reason why a result could not be encoded.
const RESULT: [u8; 2] = [0xff, b'R'];
const UNENCODABLE: [u8; 2] = [0xff, b'U'];

/// The output of a command or a read, and its position in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Reply<T> {
    /// What the command or the read has returned.
    pub output: T,
    /// The command's index, or that of the last entry that the read has seen. Pass it to
    /// [`Group::read_after`](super::Group::read_after) or [`Group::subscribe`](super::Group::subscribe) on any member.
    pub index: Index,
}

/// The result of a proposal to the state machine `M`.
pub type ProposeResult<M> = Result<Reply<<M as StateMachine>::Output>, ProposeError<<M as StateMachine>::Error>>;

/// Why a proposal has no output. `E` is your state machine's [error type](StateMachine::Error).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError<E> {
    /// The state machine has rejected the command.
    #[error("the state machine rejected the command: {0:?}")]
    Rejected(E),
    /// The call has failed, so the state machine's answer is not known.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl<E> ProposeError<E> {
    /// See [`CallError::is_retryable`]. A rejection is final.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, ProposeError::Call(error) if error.is_retryable())
    }

    /// See [`CallError::may_have_taken_effect`]. A rejected command has no effect.
    #[must_use]
    pub fn may_have_taken_effect(&self) -> bool {
        matches!(self, ProposeError::Call(error) if error.may_have_taken_effect())
    }
}

/// A command that cannot be decoded would stop all members, so it is refused here.
pub fn encode_command<M: StateMachine>(command: &M::Command) -> Result<Vec<u8>, CallError> {
    const { assert!(M::VERSION > 0, "StateMachine::VERSION starts at 1") };
    let encoded = encoding::encode(MARKER, M::VERSION, command, COMMAND_DEPTH_MAX);
    let verified = encoded.and_then(Unverified::verify::<M::Command>);
    verified.map_err(|error| CallError::Encoding { source: Cause::new(RoundTrip(error)) })
}

pub fn decode_command<M: StateMachine>(bytes: &[u8]) -> Result<M::Command, Failure> {
    let encoded = Versioned::parse(bytes);
    if encoded.version() != M::VERSION {
        return M::convert(&encoded);
    }
    encoded.decode().map_err(|error| {
        format!("cannot decode the command ({error}): upgrade this member to the proposer's application version").into()
    })
}

/// The checksum by which a session recognizes an equal command from another version or with another order in its maps.
/// `None` if the checksum of the bytes will do.
pub fn normalized_checksum<M: StateMachine>(bytes: &[u8]) -> Option<u32> {
    let command = decode_command::<M>(bytes).ok()?;
    let converted = || {
        let is_converted = Versioned::parse(bytes).version() != M::VERSION;
        Some(crc32c::crc32c(&is_converted.then(|| encode_command::<M>(&command))?.ok()?))
    };
    shape::unordered_checksum(&command).or_else(converted)
}

/// The version of the application that has encoded a result.
pub fn result_version(result: &[u8]) -> Option<u16> {
    Some(u16::from_le_bytes(*result.strip_prefix(&RESULT)?.first_chunk()?))
}

/// The same result as one of `M`'s version, which must have the same types.
pub fn with_own_version<M: StateMachine>(result: &[u8]) -> Bytes {
    [&RESULT, &M::VERSION.to_le_bytes(), &result[RESULT.len() + size_of::<u16>()..]].concat().into()
}

/// This never fails: the command has been applied, so only its caller is affected.
pub fn encode_result<M: StateMachine>(index: Index, result: &Result<M::Output, M::Error>) -> Bytes {
    let encoded = encoding::encode(RESULT, M::VERSION, &(index, result), ANY_DEPTH);
    let verified = encoded.and_then(Unverified::verify::<(Index, Result<M::Output, M::Error>)>);
    verified.unwrap_or_else(|error| [&UNENCODABLE, error.to_string().as_bytes()].concat()).into()
}

pub fn decode_result<M: StateMachine>(bytes: &[u8]) -> ProposeResult<M> {
    let decoded = match bytes.split_first_chunk() {
        Some((&RESULT, rest)) => match rest.strip_prefix(&M::VERSION.to_le_bytes()) {
            Some(result) => whole(result).map_err(|error| Cause::new(RoundTrip(error))),
            None => Err(Cause::new("the session's cached result is from another version of the application")),
        },
        Some((&UNENCODABLE, reason)) => Err(Cause::new(RoundTrip(String::from_utf8_lossy(reason).into()))),
        _ => Err(Cause::new("the session's cached result is from the byte-level API")),
    };
    match decoded {
        Ok((index, Ok(output))) => Ok(Reply { output, index }),
        Ok((_, Err(rejection))) => Err(ProposeError::Rejected(rejection)),
        Err(source) => Err(CallError::UnreadableResult { source }.into()),
    }
}
