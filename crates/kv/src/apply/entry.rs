//! Applies an entry of the log: checks that it is allowed, and carries out the command.

use bytes::Bytes;

use crate::apply::auth::{self, Proposer};
use crate::apply::mvcc::RevisionWriter;
use crate::apply::recorder::Recorder;
use crate::apply::state::{DOWNGRADE_ROW, State, VERSION_ROW};
use crate::apply::txn::{self, Path};
use crate::apply::{lease, membership};
use crate::error::{Failure, KvError, OperationError};
use crate::request::codec::{alarm_byte, encode_level};
use crate::request::{Alarm, Command, DeleteRangeRequest, Outcome, PutRequest, Reply, TxnRequest, check};
use crate::table::Table;

impl State {
    /// Applies an entry that was proposed for a client or by a member. If no client awaits the response, its large
    /// parts are left out.
    pub(crate) fn apply(
        &mut self,
        index: u64,
        term: u64,
        proposer: &Proposer,
        command: &Command,
        awaited: bool,
    ) -> Result<Outcome, KvError> {
        if self.stopped {
            return Err(KvError::Stopped);
        }
        self.advance(index, term);
        let mut recorder = Recorder::new(awaited).limited(self.events_max);
        let result = match self.execute(proposer, command, &mut recorder) {
            Ok(reply) => Ok(reply),
            Err(Failure::Operation(refusal)) => Err(refusal),
            Err(Failure::Storage(error)) => {
                self.stopped = true;
                return Err(error);
            }
        };
        let events = std::mem::take(&mut recorder.events);
        self.unlisted += recorder.changes() - events.len() as u64;
        let mut outcome = Outcome { result, revision: self.revision, events };
        if let Err(error) = self.add_to_digest(command, &outcome, &recorder) {
            self.stopped = true;
            return Err(error);
        }
        self.journal.note(index, command, &outcome);
        for event in recorder.left_out {
            outcome.events[event].prev_kv = None;
        }
        if awaited && recorder.response.is_exceeded() {
            outcome.result = Err(OperationError::AnswerTooLarge); // the changes are the same on every member
        }
        Ok(outcome)
    }

    fn execute(&mut self, proposer: &Proposer, command: &Command, recorder: &mut Recorder) -> Result<Reply, Failure> {
        auth::authorize(&self.auth, &self.view, proposer, command)?;
        if self.is_refused_by_standby(command) {
            return Err(OperationError::PermissionDenied.into());
        }
        self.check_alarms(command)?;
        match command {
            Command::Put(request) => self.put(request, recorder),
            Command::DeleteRange(request) => self.delete_range(request, recorder),
            Command::Txn(request) => self.txn(request, recorder),
            Command::Compact { revision } => Ok(self.compact(*revision)?),
            Command::LeaseGrant { id, ttl } => lease::grant(self, *id, *ttl),
            Command::LeaseRevoke { id } => lease::revoke(self, *id, recorder),
            Command::Alarm { raise, member, alarm } => Ok(self.alarm(*raise, *member, *alarm)),
            Command::MemberAttributes(member) => membership::describe(self, member),
            Command::Membership(command) => membership::apply(self, command),
            Command::LeaseExpire { applied, id } => lease::expire(self, *applied, *id, recorder),
            Command::LeaseCheckpoint { applied, leases } => lease::checkpoint(self, *applied, leases),
            Command::ClusterVersion(level) => {
                self.write_row(Table::Cluster, VERSION_ROW, Some(encode_level(*level)));
                Ok(Reply::ClusterVersion)
            }
            Command::Downgrade(target) => {
                self.write_row(Table::Cluster, DOWNGRADE_ROW, target.map(encode_level));
                Ok(Reply::Downgrade)
            }
            Command::Auth(command) => Ok(Reply::Auth(auth::apply(self, command)?)),
        }
    }

    /// Makes history before a revision unreadable.
    fn compact(&mut self, revision: i64) -> Result<Reply, OperationError> {
        if revision <= self.compacted {
            return Err(OperationError::Compacted);
        }
        if revision > self.revision {
            return Err(OperationError::FutureRevision);
        }
        self.compacted = revision;
        Ok(Reply::Compact)
    }

    fn check_alarms(&self, command: &Command) -> Result<(), OperationError> {
        if self.alarms.is_empty() {
            return Ok(());
        }
        let raised = |wanted| self.alarms.iter().any(|(alarm, _)| *alarm == wanted);
        let mutates = match command {
            Command::Put(_)
            | Command::DeleteRange(_)
            | Command::Txn(_)
            | Command::Compact { .. }
            | Command::LeaseGrant { .. }
            | Command::LeaseRevoke { .. }
            | Command::LeaseExpire { .. } => true,
            // These are allowed. Otherwise an alarm could never be cleared.
            Command::Alarm { .. }
            | Command::MemberAttributes(_)
            | Command::LeaseCheckpoint { .. }
            | Command::ClusterVersion(_)
            | Command::Downgrade(_)
            | Command::Auth(_)
            | Command::Membership(_) => false,
        };
        if mutates && raised(Alarm::Corrupt) {
            return Err(OperationError::Corrupt);
        }
        if check::cost(command) > 0 && raised(Alarm::NoSpace) {
            return Err(OperationError::NoSpace);
        }
        Ok(())
    }

    fn put(&mut self, request: &PutRequest, recorder: &mut Recorder) -> Result<Reply, Failure> {
        txn::verify_lease(self.moment(), request)?;
        txn::verify_kept(self.moment(), request)?;
        let mut writer = RevisionWriter::new(self, recorder);
        let previous = writer.put_key(request)?;
        writer.finish()?;
        Ok(Reply::Put(previous))
    }

    fn delete_range(&mut self, request: &DeleteRangeRequest, recorder: &mut Recorder) -> Result<Reply, Failure> {
        let mut writer = RevisionWriter::new(self, recorder);
        let reply = writer.delete_keys(request)?;
        writer.finish()?;
        Ok(Reply::DeleteRange(reply))
    }

    fn txn(&mut self, request: &TxnRequest, recorder: &mut Recorder) -> Result<Reply, Failure> {
        let path = Path::choose(self.moment(), request)?;
        path.verify(self.moment(), request)?;
        let mut writer = RevisionWriter::new(self, recorder);
        let reply = path.execute(request, &mut writer)?;
        writer.finish()?;
        Ok(Reply::Txn(reply))
    }

    pub(crate) fn alarm(&mut self, raise: bool, member: u64, alarm: Alarm) -> Reply {
        let changed = if raise { self.alarms.insert((alarm, member)) } else { self.alarms.remove(&(alarm, member)) };
        if !changed {
            // As in etcd, raising an alarm again has the same response as the first time; clearing it again has an
            // empty one.
            return Reply::Alarm(if raise { vec![(member, alarm)] } else { Vec::new() });
        }
        let mut row = [alarm_byte(alarm); 9];
        row[1..].copy_from_slice(&member.to_be_bytes());
        self.write_row(Table::Alarms, &row, raise.then(Bytes::new));
        Reply::Alarm(vec![(member, alarm)])
    }
}
