//! A hash over the effects of all commands, by which members notice that their states differ. It is cheap enough to be
//! updated with every command, and does not depend on how a member stores its state.
//!
//! It covers what a command did and found, not the request: the events with the metadata of the versions that they
//! replace, refusals, leases and alarms.

use bytes::Bytes;
use kontiki_checksummed_file::lock::read;

use crate::apply::recorder::Replaced;
use crate::error::{KvError, OperationError};
use crate::read::versions;
use crate::read::view::View;
use crate::request::codec::{alarm_byte, encode_member};
use crate::request::{AuthReply, Command, Event, EventKind, KeyValue, Outcome, Reply};
use crate::rows::key;
use crate::rows::large_value::SMALL_BYTES_MAX;

/// An odd number with about half of its bits set. The choice was arbitrary, but it is part of the format.
const FACTOR: u64 = 0x9e6c_63d0_876a_3f6b;

/// The digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Digest(u64);

impl Digest {
    /// Continues from a value.
    pub(crate) fn of(value: u64) -> Digest {
        Digest(value)
    }

    pub(crate) fn value(self) -> u64 {
        self.0
    }

    /// Adds a command that was applied. `compacted` is the compacted revision after it. Only the first `shown` events
    /// are used. The other changes are read from `view`, and `replaced` has their previous versions.
    pub(crate) fn add(
        &mut self,
        index: u64,
        compacted: i64,
        command: &Command,
        outcome: &Outcome,
        (shown, replaced): (usize, &[Replaced]),
        view: &View,
    ) -> Result<(), KvError> {
        self.words([index, outcome.revision as u64, compacted as u64]);
        match &outcome.result {
            Ok(reply) => self.reply(reply, command),
            Err(refusal) => self.words([u64::MAX, refusal_code(*refusal)]),
        }
        self.word((shown + replaced.len()) as u64);
        outcome.events[..shown].iter().for_each(|event| self.event(event, event.prev_kv.as_ref()));
        if replaced.is_empty() {
            return Ok(());
        }
        let memtable = read(&view.active);
        let changes = &memtable.versions()[memtable.versions().len() - replaced.len()..];
        assert_eq!(changes[0].stored.place, (outcome.revision, shown as u32), "each change has written one version");
        for (change, replaced) in changes.iter().zip(replaced) {
            let key = Bytes::from(key::user_key(memtable.prefix(change)));
            let previous = replaced.key_value(&key);
            self.event(&versions::open(&view.base, &change.stored, true)?.event(key), previous.as_ref());
        }
        Ok(())
    }

    /// Adds the parts of a response that the events do not contain.
    fn reply(&mut self, reply: &Reply, command: &Command) {
        match reply {
            Reply::Put(_) => self.word(1),
            Reply::DeleteRange(reply) => self.words([2, reply.deleted as u64]),
            Reply::Txn(reply) => self.words([3, u64::from(reply.succeeded)]),
            Reply::Compact => self.word(4),
            Reply::LeaseGrant { id, ttl } => self.words([5, *id as u64, *ttl as u64]),
            Reply::LeaseRevoke => self.word(6),
            Reply::Alarm(changed) => {
                self.word(7);
                changed.iter().for_each(|(member, alarm)| self.words([*member, u64::from(alarm_byte(*alarm))]));
            }
            Reply::MemberAttributes => self.word(8),
            Reply::LeaseCheckpoint => self.word(50),
            Reply::ClusterVersion => self.word(52),
            Reply::Downgrade => self.word(53),
            Reply::Auth(AuthReply::Done) => self.word(9),
            Reply::Auth(AuthReply::Issued { index }) => self.words([10, *index]),
            Reply::Membership => self.word(40),
        }
        match command {
            Command::MemberAttributes(member) => self.bytes(&encode_member(member)),
            Command::LeaseRevoke { id } | Command::LeaseExpire { id, .. } => self.word(*id as u64),
            Command::LeaseCheckpoint { .. } | Command::ClusterVersion(_) | Command::Downgrade(_) => {
                self.bytes(&command.encode());
            }
            Command::Auth(_) | Command::Membership(_) => self.bytes(&command.encode()),
            Command::Put(_)
            | Command::DeleteRange(_)
            | Command::Txn(_)
            | Command::Compact { .. }
            | Command::LeaseGrant { .. }
            | Command::Alarm { .. } => {} // the response, the revisions and the events contain everything
        }
    }

    fn event(&mut self, event: &Event, previous: Option<&KeyValue>) {
        self.word(match event.kind {
            EventKind::Put => 1,
            EventKind::Delete => 2,
        });
        self.key_value(&event.kv);
        match previous {
            // The previous value is not included, because not every member has read it. So the digest does not notice
            // if a value changed in the memory of one member and is then replaced.
            Some(previous) => self.version(previous, &[]),
            None => self.word(u64::MAX),
        }
    }

    fn key_value(&mut self, kv: &KeyValue) {
        self.version(kv, &kv.value);
    }

    fn version(&mut self, kv: &KeyValue, value: &[u8]) {
        self.bytes(&kv.key);
        if value.len() > SMALL_BYTES_MAX {
            self.words([value.len() as u64, u64::from(crc32c::crc32c(value))]);
        } else {
            self.bytes(value);
        }
        self.words([kv.create_revision, kv.mod_revision, kv.version, kv.lease].map(|number| number as u64));
    }

    /// The length is included, so that no byte can move from one string to the next unnoticed.
    fn bytes(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        let (words, rest) = bytes.as_chunks::<8>();
        words.iter().for_each(|&word| self.word(u64::from_le_bytes(word)));
        if !rest.is_empty() {
            let mut last = [0; 8];
            last[..rest.len()].copy_from_slice(rest);
            self.word(u64::from_le_bytes(last));
        }
    }

    fn words<const N: usize>(&mut self, words: [u64; N]) {
        words.into_iter().for_each(|word| self.word(word));
    }

    /// Both steps can be reversed, so a difference is never lost at once. Only later words could hide it, by chance.
    fn word(&mut self, word: u64) {
        let mixed = (self.0 ^ word).wrapping_mul(FACTOR);
        self.0 = (mixed ^ (mixed >> 29)).wrapping_add(FACTOR);
    }
}

/// A number for each refusal: the texts may differ between releases that run side by side.
fn refusal_code(refusal: OperationError) -> u64 {
    match refusal {
        OperationError::EmptyKey => 1,
        OperationError::KeyNotFound => 2,
        OperationError::ValueProvided => 3,
        OperationError::LeaseProvided => 4,
        OperationError::TooManyOps => 5,
        OperationError::DuplicateKey => 6,
        OperationError::InvalidSortOption => 7,
        OperationError::Compacted => 8,
        OperationError::FutureRevision => 9,
        OperationError::LeaseTtlTooLarge => 10,
        OperationError::NoSpace => 11,
        OperationError::LeaseNotFound => 12,
        OperationError::LeaseExists => 13,
        OperationError::Corrupt => 14,
        OperationError::UserEmpty => 15,
        OperationError::RoleEmpty => 16,
        OperationError::AuthFailed => 17,
        OperationError::NoPasswordUser => 18,
        OperationError::PermissionNotGiven => 19,
        OperationError::InvalidAuthManagement => 20,
        OperationError::AuthOldRevision => 21,
        OperationError::RootUserNotExist => 22,
        OperationError::RootRoleNotExist => 23,
        OperationError::UserAlreadyExists => 24,
        OperationError::UserNotFound => 25,
        OperationError::RoleAlreadyExists => 26,
        OperationError::RoleNotFound => 27,
        OperationError::RoleNotGranted => 28,
        OperationError::PermissionNotGranted => 29,
        OperationError::AuthNotEnabled => 30,
        OperationError::PermissionDenied => 31,
        OperationError::InvalidAuthToken => 32,
        OperationError::PasswordTooLong => 33,
        OperationError::PeerUrlExists => 40,
        OperationError::TooManyLearners => 41,
        OperationError::MemberExists => 42,
        OperationError::MemberNotFound => 43,
        OperationError::AnswerTooLarge => 44, // never added: it is about the response, not about what the command did
    }
}
