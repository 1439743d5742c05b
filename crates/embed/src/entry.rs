//! How a request looks as an entry of the log (docs/internals/formats/embed.md). In front of a command are the engine's tag, the
//! member that has proposed it, and the token of the caller that waits there. All other entries have a zero before the member.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kontiki_engine::{COMMAND, LATER_COMMAND};
use kontiki_raft::{GroupId, NodeId};
use kontiki_transport::FRAME_BYTES_MAX;

/// Bytes of the member and the token.
const PROPOSER_BYTES: usize = 16;

/// No member has the number zero.
const NO_COMMAND: [u8; 8] = [0; 8];
/// In the place of the new group of a split. No group has this number.
const SESSION: u64 = u64::MAX;
/// What follows it.
const OPEN: u64 = 1;
const CLOSE: u64 = 2;
const ONCE: u64 = 3;

/// Longest command. A message with it and all else must fit into a frame.
pub const COMMAND_BYTES_MAX: usize = FRAME_BYTES_MAX / 4;

/// Who waits for the result of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proposer {
    pub member: NodeId,
    pub token: u64,
}

/// What an entry asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request<'a> {
    Apply(&'a [u8]),
    /// The new group, and the caller's argument.
    Split(GroupId, &'a [u8]),
    OpenSession,
    CloseSession(u64),
    ApplyOnce {
        session: u64,
        serial: u64,
        command: &'a [u8],
    },
}

impl<'a> Request<'a> {
    /// What the caller has given.
    pub fn bytes(self) -> &'a [u8] {
        match self {
            Request::Apply(bytes) | Request::Split(_, bytes) | Request::ApplyOnce { command: bytes, .. } => bytes,
            Request::OpenSession | Request::CloseSession(_) => &[],
        }
    }
}

/// The entry for a request. A member from before sessions would take theirs for splits, so they have a tag that stops it.
pub fn encode(proposer: Proposer, request: Request<'_>) -> Bytes {
    let Proposer { member: NodeId(member), token } = proposer;
    let (tag, numbers): (u8, &[u64]) = match request {
        Request::Apply(_) => (COMMAND, &[member, token]),
        Request::Split(group, _) => (COMMAND, &[0, member, token, group.0]),
        Request::OpenSession => (LATER_COMMAND, &[0, member, token, SESSION, OPEN]),
        Request::CloseSession(session) => (LATER_COMMAND, &[0, member, token, SESSION, CLOSE, session]),
        Request::ApplyOnce { session, serial, .. } => {
            (LATER_COMMAND, &[0, member, token, SESSION, ONCE, session, serial])
        }
    };
    let mut entry = BytesMut::with_capacity(1 + size_of_val(numbers) + request.bytes().len());
    entry.put_u8(tag);
    numbers.iter().for_each(|number| entry.put_u64_le(*number));
    entry.put_slice(request.bytes());
    entry.freeze()
}

/// Reads the proposer from the first bytes of an entry, without the engine's tag.
pub fn proposer(entry: &[u8]) -> Option<Proposer> {
    let mut numbers = entry.strip_prefix(&NO_COMMAND).unwrap_or(entry);
    Some(Proposer { member: NodeId(numbers.try_get_u64_le().ok()?), token: numbers.try_get_u64_le().ok()? })
}

/// Divides an entry, without the engine's tag, into the proposer and the request. `None` if this version cannot read it.
pub fn decode(entry: &[u8]) -> Option<(Proposer, Request<'_>)> {
    let proposer = proposer(entry)?;
    let Some(other) = entry.strip_prefix(&NO_COMMAND) else {
        return Some((proposer, Request::Apply(&entry[PROPOSER_BYTES..])));
    };
    let mut rest = &other[PROPOSER_BYTES..];
    let mut next = || rest.try_get_u64_le().ok();
    let request = match next()? {
        SESSION => match next()? {
            OPEN => Request::OpenSession,
            CLOSE => Request::CloseSession(next()?),
            ONCE => Request::ApplyOnce { session: next()?, serial: next()?, command: rest },
            _ => return None,
        },
        group => Request::Split(GroupId(group), rest),
    };
    Some((proposer, request))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_comes_back_with_its_proposer() {
        let proposer = Proposer { member: NodeId(3), token: u64::MAX };
        let old = [Request::Apply(b"pay"), Request::Apply(b""), Request::Split(GroupId(9), b"m")];
        let once = Request::ApplyOnce { session: 4, serial: 5, command: b"pay" };
        for request in old.into_iter().chain([Request::OpenSession, Request::CloseSession(4), once]) {
            let entry = encode(proposer, request);
            assert_eq!((entry[0] == COMMAND, decode(&entry[1..])), (old.contains(&request), Some((proposer, request))));
            assert_eq!(decode(&entry[1..entry.len() - request.bytes().len() - 1]), None);
            let refused = &entry[1..entry.len().min(kontiki_transport::REFUSED_HEAD_BYTES)];
            assert_eq!(super::proposer(refused), Some(proposer));
        }
    }
}
