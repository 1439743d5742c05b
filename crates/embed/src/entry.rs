//! How a command looks as an entry of the log. In front of it are the engine's tag, the member that has proposed it,
//! and the token of the caller that waits there. A split has a zero before the member, and the new group after the token.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kontiki_engine::COMMAND;
use kontiki_raft::{GroupId, NodeId};
use kontiki_transport::FRAME_BYTES_MAX;

/// Bytes of the member and the token.
const PROPOSER_BYTES: usize = 16;

/// No member has the number zero.
const SPLIT: [u8; 8] = [0; 8];

/// Longest command. A message with it and all else must fit into a frame.
pub const COMMAND_BYTES_MAX: usize = FRAME_BYTES_MAX / 4;

/// Who waits for the result of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proposer {
    pub member: NodeId,
    pub token: u64,
}

/// What an entry asks of the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command<'a> {
    Apply(&'a [u8]),
    /// The new group, and the caller's argument.
    Split(GroupId, &'a [u8]),
}

impl<'a> Command<'a> {
    /// What the caller has given.
    pub fn bytes(self) -> &'a [u8] {
        let (Command::Apply(bytes) | Command::Split(_, bytes)) = self;
        bytes
    }
}

/// The entry for a command.
pub fn encode(proposer: Proposer, command: Command<'_>) -> Bytes {
    let Proposer { member, token } = proposer;
    let numbers: &[u64] = match command {
        Command::Apply(_) => &[member.0, token],
        Command::Split(group, _) => &[0, member.0, token, group.0],
    };
    let mut entry = BytesMut::with_capacity(1 + size_of_val(numbers) + command.bytes().len());
    entry.put_u8(COMMAND);
    numbers.iter().for_each(|number| entry.put_u64_le(*number));
    entry.put_slice(command.bytes());
    entry.freeze()
}

/// Reads the proposer from the first bytes of an entry, without the engine's tag.
pub fn proposer(entry: &[u8]) -> Option<Proposer> {
    let mut numbers = entry.strip_prefix(&SPLIT).unwrap_or(entry);
    Some(Proposer { member: NodeId(numbers.try_get_u64_le().ok()?), token: numbers.try_get_u64_le().ok()? })
}

/// Divides an entry, without the engine's tag, into the proposer and the command. `None` if it is too short.
pub fn decode(entry: &[u8]) -> Option<(Proposer, Command<'_>)> {
    let proposer = proposer(entry)?;
    let Some(split) = entry.strip_prefix(&SPLIT) else {
        return Some((proposer, Command::Apply(&entry[PROPOSER_BYTES..])));
    };
    let (group, argument) = split[PROPOSER_BYTES..].split_first_chunk()?;
    Some((proposer, Command::Split(GroupId(u64::from_le_bytes(*group)), argument)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_comes_back_with_its_proposer() {
        let proposer = Proposer { member: NodeId(3), token: u64::MAX };
        for command in [Command::Apply(b"pay"), Command::Apply(b""), Command::Split(GroupId(9), b"m")] {
            let entry = encode(proposer, command);
            assert_eq!((entry[0], decode(&entry[1..])), (COMMAND, Some((proposer, command))));
            assert_eq!(decode(&entry[1..entry.len() - command.bytes().len() - 1]), None);
            let refused = &entry[1..entry.len().min(kontiki_transport::REFUSED_HEAD_BYTES)];
            assert_eq!(super::proposer(refused), Some(proposer));
        }
    }
}
