//! How a command looks as an entry of the log.
//!
//! In front of the command are the engine's tag, the member where a client waits for the result, a token for that
//! client, and the proposer: the user in whose name the command is. While authentication is off, the proposer takes no
//! bytes. In a tenant that has been [fenced](crate::fence), the client's epoch precedes the proposer.

use bytes::{Buf, BufMut, Bytes};
use kontiki_engine::COMMAND;
use kontiki_kv::standby::StandbyCommand;
use kontiki_kv::{Command, DecodeError, Proposer, Subject};

use crate::{bootstrap, fence, timelines};

/// The one Raft group of a store.
pub const GROUP: kontiki_raft::GroupId = kontiki_raft::GroupId(1);

/// Bytes before the proposer: the engine's tag, the member and the token.
pub(crate) const HEADER_BYTES: usize = 17;

/// The payload of an entry in a store without a fence.
#[cfg(test)]
pub fn encode_entry(member: u64, token: u64, proposer: &Proposer, command: &Command, cost: u64) -> Bytes {
    encode_entry_in(0, member, token, proposer, command, cost)
}

/// The payload of an entry, for a client that was admitted in an epoch of its tenant. `cost` is the command's
/// [cost](kontiki_kv::cost), which is about its length.
pub(crate) fn encode_entry_in(
    epoch: u64,
    member: u64,
    token: u64,
    proposer: &Proposer,
    command: &Command,
    cost: u64,
) -> Bytes {
    let mut out = Vec::with_capacity(HEADER_BYTES + cost as usize);
    write_header(&mut out, epoch, member, token, proposer);
    command.append_to(&mut out);
    Bytes::from(out)
}

/// The same for the command of a standby.
pub(crate) fn encode_standby_entry(
    epoch: u64,
    member: u64,
    token: u64,
    proposer: &Proposer,
    command: &StandbyCommand,
) -> Bytes {
    let mut out = Vec::new();
    write_header(&mut out, epoch, member, token, proposer);
    out.put_u8(STANDBY);
    out.put_slice(&command.encode());
    Bytes::from(out)
}

fn write_header(out: &mut Vec<u8>, epoch: u64, member: u64, token: u64, proposer: &Proposer) {
    out.put_u8(COMMAND);
    out.put_u64_le(member);
    out.put_u64_le(token);
    if epoch > 0 {
        out.put_u8(EPOCH);
        out.put_u64_le(epoch);
    }
    write_proposer(out, proposer);
}

/// Reads the payload of an entry: the member and the token of the client that waits for the result, and the command.
/// None for Raft's own entries, for the one that founds the tenants, for fences and timelines, and for the commands of a standby.
///
/// # Errors If the bytes are not a command of this version.
pub fn decode_entry(payload: &Bytes) -> Result<Option<(u64, u64, Command)>, DecodeError> {
    if payload.first() != Some(&COMMAND)
        || payload.len() < HEADER_BYTES
        || bootstrap::decode_entry(&payload[1..]).is_some()
        || fence::decode_entry(&payload[1..]).is_some()
        || timelines::decode_entry(&payload[1..]).is_some()
    {
        return Ok(None);
    }
    match Proposal::read(payload.slice(1..)) {
        Ok(Proposal { member, token, command, .. }) => Ok(Some((member, token, command))),
        Err(_) if StandbyProposal::read(payload.slice(1..)).is_some() => Ok(None),
        Err(error) => Err(error),
    }
}

/// A command with all that is in front of it.
pub(crate) struct Proposal<C = Command> {
    /// The member where a client waits for the result.
    pub member: u64,
    /// Identifies that client.
    pub token: u64,
    /// The epoch in which that client was admitted to its tenant.
    pub epoch: u64,
    pub proposer: Proposer,
    pub command: C,
}

impl Proposal {
    /// Reads an entry without the engine's tag.
    pub fn read(bytes: Bytes) -> Result<Proposal, DecodeError> {
        let Proposal { member, token, epoch, proposer, command } = read_header(bytes)?;
        Ok(Proposal { member, token, epoch, proposer, command: Command::decode(&command)? })
    }
}

/// The command of a standby, with all that is in front of it.
pub(crate) struct StandbyProposal {
    /// Its command is the encoded one.
    pub header: Proposal<Bytes>,
    pub command: StandbyCommand,
}

impl StandbyProposal {
    /// Reads an entry without the engine's tag. None for other entries.
    pub fn read(bytes: Bytes) -> Option<StandbyProposal> {
        let header = read_header(bytes).ok()?;
        let command = StandbyCommand::decode(header.command.strip_prefix(&[STANDBY])?)?;
        Some(StandbyProposal { header, command })
    }
}

/// True if an entry without the engine's tag is a proposal of either kind.
pub(crate) fn is_proposal(bytes: &Bytes) -> bool {
    Proposal::read(bytes.clone()).is_ok() || StandbyProposal::read(bytes.clone()).is_some()
}

/// True if an entry without the engine's tag adds data, and so must not be accepted by a full disk.
pub(crate) fn takes_space(bytes: &Bytes) -> bool {
    match Proposal::read(bytes.clone()) {
        Ok(proposal) => kontiki_kv::cost(&proposal.command) > 0,
        Err(_) => StandbyProposal::read(bytes.clone()).is_some_and(|proposal| proposal.command.cost() > 0),
    }
}

/// Reads everything but the command.
fn read_header(mut bytes: Bytes) -> Result<Proposal<Bytes>, DecodeError> {
    let length = bytes.len();
    if length < HEADER_BYTES - 1 {
        return Err(DecodeError::Length { offset: length });
    }
    let (member, token) = (bytes.get_u64_le(), bytes.get_u64_le());
    let mut epoch = 0;
    if bytes.first() == Some(&EPOCH) {
        bytes.advance(1);
        epoch = bytes.try_get_u64_le().map_err(|_| DecodeError::Length { offset: HEADER_BYTES })?;
    }
    let mut proposer = Proposer::Anonymous;
    if bytes.first() == Some(&PROPOSER) {
        bytes.advance(1);
        proposer = read_proposer(&mut bytes).ok_or(DecodeError::Length { offset: length - bytes.len() })?;
    }
    Ok(Proposal { member, token, epoch, proposer, command: bytes })
}

/// Begins the command of a standby, where another command would begin with its version.
const STANDBY: u8 = 0x84;
/// Begins an epoch, where a command would begin with its version.
const EPOCH: u8 = 0x83;
/// Begins a proposer, where a command would begin with its version.
const PROPOSER: u8 = 0x80;
const MEMBER: u8 = 1;
const USER: u8 = 2;

/// Appends a proposer.
fn write_proposer(out: &mut Vec<u8>, proposer: &Proposer) {
    match proposer {
        Proposer::Anonymous => {}
        Proposer::Member => out.put_slice(&[PROPOSER, MEMBER]),
        Proposer::User(subject) => {
            out.put_slice(&[PROPOSER, USER]);
            out.put_u64_le(subject.revision);
            let length = u32::try_from(subject.user.len()).expect("names come in requests of bounded size");
            out.put_u32_le(length);
            out.put_slice(subject.user.as_bytes());
        }
    }
}

fn read_proposer(rest: &mut Bytes) -> Option<Proposer> {
    match rest.try_get_u8().ok()? {
        MEMBER => Some(Proposer::Member),
        USER => {
            let revision = rest.try_get_u64_le().ok()?;
            let length = usize::try_from(rest.try_get_u32_le().ok()?).ok()?;
            if length > rest.len() {
                return None;
            }
            let user = std::str::from_utf8(&rest.split_to(length)).ok()?.into();
            Some(Proposer::User(Subject { user, revision }))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn read_body(body: &Bytes) -> Result<(Proposer, Command), DecodeError> {
        let proposal = Proposal::read([&[0; HEADER_BYTES - 1][..], body].concat().into())?;
        Ok((proposal.proposer, proposal.command))
    }

    #[test]
    fn the_entry_of_a_standby_is_told_from_other_commands_and_from_truncated_entries() {
        let command = StandbyCommand { epoch: 9, action: kontiki_kv::standby::Action::Compact { revision: 300 } };
        let payload = encode_standby_entry(5, 3, 4, &Proposer::Member, &command);
        assert_eq!(payload[HEADER_BYTES + 11..], [STANDBY, 1, 9, 6, 0xd8, 4], "the format has changed");
        let read = StandbyProposal::read(payload.slice(1..)).unwrap();
        assert_eq!((read.header.member, read.header.token, read.header.epoch, read.command), (3, 4, 5, command));
        assert_eq!(decode_entry(&payload).unwrap(), None);
        for length in 1..payload.len() {
            assert!(!is_proposal(&payload.slice(1..length)), "{length}");
        }
    }

    #[test]
    fn proposers_come_back_and_bad_bytes_are_refused() {
        let command = Command::LeaseRevoke { id: 7 };
        let user = Proposer::User(Subject { user: "alice".into(), revision: 9 });
        for proposer in [Proposer::Anonymous, Proposer::Member, user] {
            let mut out = Vec::new();
            write_proposer(&mut out, &proposer);
            command.append_to(&mut out);
            let whole = Bytes::from(out);
            assert_eq!(read_body(&whole).unwrap(), (proposer, command.clone()));
            for length in 0..whole.len() {
                assert!(read_body(&whole.slice(..length)).is_err(), "{length}");
            }
        }
        let long = [&[PROPOSER, USER][..], &[0; 8], &[0xff; 4], b"alice"].concat();
        assert!(read_body(&long.into()).is_err());
        assert!(read_body(&Bytes::from_static(&[PROPOSER, 9, 1, 6, 2])).is_err());
    }

    #[test]
    fn an_entry_from_before_there_were_users_is_nobodys() {
        let (proposer, _) = read_body(&Command::LeaseRevoke { id: 7 }.encode()).unwrap();
        assert_eq!(proposer, Proposer::Anonymous);
    }

    #[test]
    fn an_entry_is_read_with_its_client() {
        let command = Command::LeaseRevoke { id: 7 };
        let payload = encode_entry(3, 4, &Proposer::Member, &command, 0);
        assert_eq!(decode_entry(&payload).unwrap(), Some((3, 4, command)));
        assert_eq!(decode_entry(&payload.slice(..HEADER_BYTES - 1)).unwrap(), None);
        assert!(decode_entry(&payload.slice(..HEADER_BYTES)).is_err(), "the command is missing");
        for foreign in [Bytes::new(), Bytes::from(vec![COMMAND + 1; 40])] {
            assert_eq!(decode_entry(&foreign).unwrap(), None, "one of Raft's own entries");
        }
        assert!(Proposal::read(payload.slice(1..HEADER_BYTES - 1)).is_err());
        assert!(Proposal::read(payload.slice(1..)).is_ok());
    }
}
