//! How a request looks as an entry of the log (docs/internals/formats/embed.md). In front of a command are the engine's tag, the
//! member that has proposed it, and the token of the caller that waits there. All other entries have a zero before the member.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kontiki_engine::{COMMAND, LATER_COMMAND};
use kontiki_raft::{GroupId, NodeId, Term};
use kontiki_transport::FRAME_BYTES_MAX;

use crate::time::Timestamp;

/// Bytes of the member and the token.
const PROPOSER_BYTES: usize = 16;

/// No member has the number zero.
const NO_COMMAND: [u8; 8] = [0; 8];
/// In the place of the new group of a split. No group has this number.
const SESSION: u64 = u64::MAX;
/// The kinds of entries that follow it. The upper bits of the same number hold the time, if the kind has one.
const OPEN: u64 = 1;
const CLOSE: u64 = 2;
const ONCE: u64 = 3;
const OPEN_WITHIN: u64 = 4;
const RESOLVE: u64 = 5;
const TIMED: u64 = 6;
const TIMED_IN_TERM: u64 = 7;
const TIMED_ONCE: u64 = 8;
const TICK: u64 = 9;
const BEGIN_TIMELINE: u64 = 10;
const KIND_BITS: u32 = 16;
/// Where the time is in a payload: after the tag, four numbers and the kind.
const TIME_BYTES: std::ops::Range<usize> = 35..41;
const _: () = assert!(TIME_BYTES.start >= kontiki_transport::REFUSED_HEAD_BYTES, "a stamp keeps a proposal's identity");

/// Longest command. A message with it and all else must fit into a frame.
pub const COMMAND_BYTES_MAX: usize = FRAME_BYTES_MAX / 4;

/// Who waits for the result of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proposer {
    pub member: NodeId,
    pub token: u64,
}

impl Proposer {
    /// For an entry for which nobody waits.
    pub const NOBODY: Proposer = Proposer { member: NodeId(0), token: 0 };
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
    /// Opens a session, and keeps at most this many.
    OpenSessionWithin(u64),
    /// Returns the result of a session's command, or makes sure that the command is never executed.
    Resolve {
        session: u64,
        serial: u64,
    },
    /// A command of the typed API. The leader [stamps](stamp) it.
    Timed {
        time: Timestamp,
        condition: Condition,
        command: &'a [u8],
    },
    /// Only advances the group's time.
    Tick(Timestamp),
    /// Precedes a leader's first command, and has a random ID for the group's [history](crate::ancestry).
    BeginTimeline(u64),
}

/// When a command may be executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Always,
    /// Only if the leader of this term has appended it.
    InTerm(Term),
    Once {
        session: u64,
        serial: u64,
    },
}

impl<'a> Request<'a> {
    /// What the caller has given.
    pub fn bytes(self) -> &'a [u8] {
        match self {
            Request::Apply(bytes)
            | Request::Split(_, bytes)
            | Request::ApplyOnce { command: bytes, .. }
            | Request::Timed { command: bytes, .. } => bytes,
            Request::OpenSession
            | Request::OpenSessionWithin(_)
            | Request::CloseSession(_)
            | Request::Resolve { .. }
            | Request::Tick(_)
            | Request::BeginTimeline(_) => &[],
        }
    }

    pub fn time(self) -> Option<Timestamp> {
        match self {
            Request::Timed { time, .. } | Request::Tick(time) => Some(time),
            _ => None,
        }
    }
}

/// The entry for a request. A member from before sessions would take theirs for splits, so they have a tag that stops it.
pub fn encode(proposer: Proposer, request: Request<'_>) -> Bytes {
    let Proposer { member: NodeId(member), token } = proposer;
    let time = request.time().unwrap_or_default().as_millis() << KIND_BITS;
    let (tag, numbers): (u8, &[u64]) = match request {
        Request::Apply(_) => (COMMAND, &[member, token]),
        Request::Split(group, _) => (COMMAND, &[0, member, token, group.0]),
        Request::OpenSession => (LATER_COMMAND, &[0, member, token, SESSION, OPEN]),
        Request::CloseSession(session) => (LATER_COMMAND, &[0, member, token, SESSION, CLOSE, session]),
        Request::ApplyOnce { session, serial, .. } => {
            (LATER_COMMAND, &[0, member, token, SESSION, ONCE, session, serial])
        }
        Request::OpenSessionWithin(limit) => (LATER_COMMAND, &[0, member, token, SESSION, OPEN_WITHIN, limit]),
        Request::Resolve { session, serial } => (LATER_COMMAND, &[0, member, token, SESSION, RESOLVE, session, serial]),
        Request::Timed { condition: Condition::Always, .. } => {
            (LATER_COMMAND, &[0, member, token, SESSION, time | TIMED])
        }
        Request::Timed { condition: Condition::InTerm(term), .. } => {
            (LATER_COMMAND, &[0, member, token, SESSION, time | TIMED_IN_TERM, term.0])
        }
        Request::Timed { condition: Condition::Once { session, serial }, .. } => {
            (LATER_COMMAND, &[0, member, token, SESSION, time | TIMED_ONCE, session, serial])
        }
        Request::Tick(_) => (LATER_COMMAND, &[0, member, token, SESSION, time | TICK]),
        Request::BeginTimeline(timeline) => (LATER_COMMAND, &[0, member, token, SESSION, BEGIN_TIMELINE, timeline]),
    };
    let mut entry = BytesMut::with_capacity(1 + size_of_val(numbers) + request.bytes().len());
    entry.put_u8(tag);
    numbers.iter().for_each(|number| entry.put_u64_le(*number));
    entry.put_slice(request.bytes());
    entry.freeze()
}

/// Writes the leader's time into a payload, if its kind has one.
pub fn stamp(payload: &mut Bytes, now: impl FnOnce() -> Timestamp) {
    let Some(entry) = payload.strip_prefix(&[LATER_COMMAND]) else { return };
    if decode(entry).is_some_and(|(_, request)| request.time().is_some()) {
        // This copies the payload only if it is shared, as a forwarded one is.
        let mut stamped = BytesMut::from(std::mem::take(payload));
        stamped[TIME_BYTES].copy_from_slice(&now().as_millis().to_le_bytes()[..TIME_BYTES.len()]);
        *payload = stamped.freeze();
    }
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
            OPEN_WITHIN => Request::OpenSessionWithin(next()?),
            RESOLVE => Request::Resolve { session: next()?, serial: next()? },
            BEGIN_TIMELINE => Request::BeginTimeline(next()?),
            kind_and_time => decode_timed(kind_and_time, rest)?,
        },
        group => Request::Split(GroupId(group), rest),
    };
    Some((proposer, request))
}

fn decode_timed(kind_and_time: u64, mut rest: &[u8]) -> Option<Request<'_>> {
    let time = Timestamp::from_millis(kind_and_time >> KIND_BITS);
    let mut next = || rest.try_get_u64_le().ok();
    let condition = match kind_and_time % (1 << KIND_BITS) {
        TIMED => Condition::Always,
        TIMED_IN_TERM => Condition::InTerm(Term(next()?)),
        TIMED_ONCE => Condition::Once { session: next()?, serial: next()? },
        TICK => return Some(Request::Tick(time)),
        _ => return None,
    };
    Some(Request::Timed { time, condition, command: rest })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_changes_only_the_time() {
        let proposer = Proposer { member: NodeId(3), token: 1 };
        let now = Timestamp::from_millis(0xf123_4567_89ab);
        for condition in [Condition::Always, Condition::InTerm(Term(4)), Condition::Once { session: 5, serial: 6 }] {
            let request = |time| Request::Timed { time, condition, command: b"pay" };
            let mut payload = encode(proposer, request(Timestamp::from_millis(77)));
            stamp(&mut payload, || now);
            assert_eq!(decode(&payload[1..]), Some((proposer, request(now))));
        }
        stamp(&mut encode(proposer, Request::CloseSession(4)), || panic!("this entry has no time"));
    }

    #[test]
    fn a_request_comes_back_with_its_proposer() {
        let proposer = Proposer { member: NodeId(3), token: u64::MAX };
        let old = [Request::Apply(b"pay"), Request::Apply(b""), Request::Split(GroupId(9), b"m")];
        let once = Request::ApplyOnce { session: 4, serial: 5, command: b"pay" };
        for request in old.into_iter().chain([
            Request::OpenSession,
            Request::CloseSession(4),
            once,
            Request::OpenSessionWithin(9),
            Request::Resolve { session: 4, serial: 5 },
            Request::Tick(Timestamp::from_millis(7)),
            Request::BeginTimeline(6),
        ]) {
            let entry = encode(proposer, request);
            assert_eq!((entry[0] == COMMAND, decode(&entry[1..])), (old.contains(&request), Some((proposer, request))));
            assert_eq!(decode(&entry[1..entry.len() - request.bytes().len() - 1]), None);
            let refused = &entry[1..entry.len().min(kontiki_transport::REFUSED_HEAD_BYTES)];
            assert_eq!(super::proposer(refused), Some(proposer));
        }
    }
}
