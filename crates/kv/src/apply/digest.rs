//! A hash over the effects of all commands, by which members notice that their states differ. It is cheap enough to be
//! updated with every command, and does not depend on how a member stores its state.
//!
//! It covers what a command did and found, not the request: the events with the metadata of the versions that they
//! replace, refusals, leases and alarms.

use bytes::Bytes;

use crate::apply::recorder::Recorder;
use crate::apply::state::State;
use crate::error::{KvError, OperationError};
use crate::memory::digest_backlog::DigestBacklog;
use crate::memory::range_tombstone::RangeTombstone;
use crate::read::deleted_keys::DeletedKeys;
use crate::read::versions;
use crate::request::codec::{alarm_byte, encode_member};
use crate::request::{AuthReply, Command, Event, EventKind, KeyValue, Outcome, Reply};
use crate::rows::digest::{self, Digest, DigestInput};
use crate::rows::key;

impl State {
    /// Adds the command that was just applied to the digest, or to the backlog if the digest cannot be computed yet.
    pub(crate) fn add_to_digest(
        &mut self,
        command: &Command,
        outcome: &Outcome,
        recorder: &Recorder,
    ) -> Result<(), KvError> {
        let mut backlog = match self.digest {
            Some(mut digest) if recorder.range_tombstones.is_empty() => {
                self.feed(&mut digest, command, outcome, recorder, |_, _| ())?;
                self.digest = Some(digest);
                return Ok(());
            }
            Some(digest) => DigestBacklog::starting_at(digest),
            None => std::mem::take(&mut self.view.active.write().digest_backlog),
        };
        self.digest = None;
        let fed = self.feed(&mut backlog, command, outcome, recorder, DigestBacklog::push_deletions);
        self.view.active.write().digest_backlog = backlog;
        fed
    }

    /// Only the events that show previous values are used. The other changes are read from the active layer.
    fn feed<I: DigestInput>(
        &self,
        input: &mut I,
        command: &Command,
        outcome: &Outcome,
        recorder: &Recorder,
        add_deletions: impl Fn(&mut I, &RangeTombstone),
    ) -> Result<(), KvError> {
        input.words([self.index, outcome.revision as u64, self.compacted as u64]);
        match &outcome.result {
            Ok(reply) => add_reply(input, reply, command),
            Err(refusal) => input.words([u64::MAX, refusal_code(*refusal)]),
        }
        input.word(recorder.changes());
        outcome.events[..recorder.shown].iter().for_each(|event| add_event(input, event, event.prev_kv.as_ref()));
        let mut tombstones = recorder.range_tombstones.iter().peekable();
        if !recorder.replaced.is_empty() {
            let memtable = self.view.active.read();
            let mut versions = memtable.since((outcome.revision, recorder.shown as u32));
            for replaced in &recorder.replaced {
                let change = versions.next().expect("each of these changes has written one version");
                while let Some(tombstone) = tombstones.next_if(|range| range.first < change.stored.place) {
                    add_deletions(input, tombstone);
                }
                let key = Bytes::from(key::user_key(memtable.prefix(change)));
                let previous = replaced.key_value(&key);
                let version = versions::open(&self.view.base, &change.stored, true)?;
                add_event(input, &version.event(key), previous.as_ref());
            }
        }
        tombstones.for_each(|tombstone| add_deletions(input, tombstone));
        Ok(())
    }

    /// Hashes the backlog, if checkpoints have written all range tombstones.
    pub(crate) fn catch_up_digest(&mut self) {
        if self.digest.is_some() || self.is_stand_in || self.view.frozen.is_some() {
            return;
        }
        if self.view.active.read().range_tombstones().is_empty() {
            self.digest = Some(self.compute_digest().expect("only range tombstones make this read the file"));
            self.view.active.write().digest_backlog = DigestBacklog::default();
        }
    }

    /// The digest, even if that requires reading all keys that range tombstones have deleted. The caller's lock of the
    /// state must keep all writers away from the memtables, because this locks them recursively.
    pub(crate) fn compute_digest(&self) -> Result<Digest, KvError> {
        if let Some(digest) = self.digest {
            return Ok(digest);
        }
        assert!(!self.is_stand_in, "the backlog has commands that a stand-in does not know of");
        let mut digest = Digest::of(self.view.base.mark().digest);
        for memtable in self.view.frozen.iter().chain([&self.view.active]) {
            digest = memtable.read_without_writers().digest_backlog.replay(digest, |digest, tombstone| {
                let mut keys = DeletedKeys::new(&self.view, tombstone, false);
                while let Some(deleted) = keys.next()? {
                    digest.deletion(&key::user_key(deleted.prefix), tombstone.revision(), deleted.previous);
                }
                Ok::<(), KvError>(())
            })?;
        }
        Ok(digest)
    }
}

/// Adds the parts of a response that the events do not contain.
fn add_reply(input: &mut impl DigestInput, reply: &Reply, command: &Command) {
    match reply {
        Reply::Put(_) => input.word(1),
        Reply::DeleteRange(reply) => input.words([2, reply.deleted as u64]),
        Reply::Txn(reply) => input.words([3, u64::from(reply.succeeded)]),
        Reply::Compact => input.word(4),
        Reply::LeaseGrant { id, ttl } => input.words([5, *id as u64, *ttl as u64]),
        Reply::LeaseRevoke => input.word(6),
        Reply::Alarm(changed) => {
            input.word(7);
            changed.iter().for_each(|(member, alarm)| input.words([*member, u64::from(alarm_byte(*alarm))]));
        }
        Reply::MemberAttributes => input.word(8),
        Reply::LeaseCheckpoint => input.word(50),
        Reply::ClusterVersion => input.word(52),
        Reply::Downgrade => input.word(53),
        Reply::Auth(AuthReply::Done) => input.word(9),
        Reply::Auth(AuthReply::Issued { index }) => input.words([10, *index]),
        Reply::Membership => input.word(40),
    }
    match command {
        Command::MemberAttributes(member) => input.bytes(&encode_member(member)),
        Command::LeaseRevoke { id } | Command::LeaseExpire { id, .. } => input.word(*id as u64),
        Command::LeaseCheckpoint { .. } | Command::ClusterVersion(_) | Command::Downgrade(_) => {
            input.bytes(&command.encode());
        }
        Command::Auth(_) | Command::Membership(_) => input.bytes(&command.encode()),
        Command::Put(_)
        | Command::DeleteRange(_)
        | Command::Txn(_)
        | Command::Compact { .. }
        | Command::LeaseGrant { .. }
        | Command::Alarm { .. } => {} // the response, the revisions and the events contain everything
    }
}

fn add_event(input: &mut impl DigestInput, event: &Event, previous: Option<&KeyValue>) {
    input.word(match event.kind {
        EventKind::Put => digest::PUT,
        EventKind::Delete => digest::DELETE,
    });
    input.key_value(&event.kv, &event.kv.value);
    match previous {
        // The previous value is not included, because not every member has read it. So the digest does not notice if a
        // value changed in the memory of one member and is then replaced.
        Some(previous) => input.key_value(previous, &[]),
        None => input.word(u64::MAX),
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
