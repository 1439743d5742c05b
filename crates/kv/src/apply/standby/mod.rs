//! Applies the commands of a standby. `replay.rs` writes the source's revisions, `phases.rs` has the steps of a copy and
//! of a cutover, `transitions.rs` their rules, and `staging.rs` collects commands that are too large for one log entry.

mod phases;
mod replay;
mod staging;
#[cfg(test)]
mod tests;
mod transitions;

use std::sync::Arc;

use crate::apply::auth::{self, Proposer};
use crate::apply::lease;
use crate::apply::state::{SOURCE_PLACE_ROW, STANDBY_ROW, State, decode_place};
use crate::error::{Failure, KvError};
use crate::request::check::LEASE_TTL_MAX;
use crate::request::standby::{self, Action, EncodedPlace, Fence, Phase, Record, Refusal, Report, StandbyCommand};
use crate::request::{Accounts, Alarm, Command, Event};
use crate::rows::digest::DigestInput;
use crate::table::Table;

pub use replay::UNKNOWN_TTL;
pub use transitions::Candidate;

/// The longest text in a record.
pub const TEXT_BYTES_MAX: usize = 4 << 10;

/// The result of a [`StandbyCommand`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandbyOutcome {
    /// The response to the sender.
    pub result: Result<(), Refusal>,
    /// The store's revision afterwards.
    pub revision: i64,
    /// Each new revision with its events, or with none if they are too many. Empty during a copy.
    pub events: Vec<(i64, Option<Vec<Event>>)>,
    /// The record afterwards.
    pub record: Option<Arc<Record>>,
}

/// Why a command ends early.
enum Stop {
    Refused(Refusal),
    Storage(KvError),
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Stop {
        Stop::Refused(refusal)
    }
}

impl From<KvError> for Stop {
    fn from(error: KvError) -> Stop {
        Stop::Storage(error)
    }
}

/// A command that is being applied.
struct Applying<'s> {
    state: &'s mut State,
    events: Vec<(i64, Option<Vec<Event>>)>,
}

impl State {
    /// Applies an entry with a standby's command. `encoded` is the command as the log has it.
    pub(crate) fn apply_standby(
        &mut self,
        (index, term): (u64, u64),
        proposer: &Proposer,
        encoded: &[u8],
        command: &StandbyCommand,
    ) -> Result<StandbyOutcome, KvError> {
        if self.stopped {
            return Err(KvError::Stopped);
        }
        self.advance(index, term);
        let mut applying = Applying { state: self, events: Vec::new() };
        let executed = applying.authorize(proposer).and_then(|()| applying.execute(command));
        let events = applying.events;
        let result = match executed {
            Ok(()) => Ok(()),
            Err(Stop::Refused(refusal)) => Err(refusal),
            Err(Stop::Storage(error)) => {
                self.stopped = true;
                return Err(error);
            }
        };
        // A replay is checked against the keys that it replaces, so the command and its result determine its effects.
        let checksum = u64::from(crc32c::crc32c(encoded));
        let words = [index, self.revision as u64, self.compacted as u64, u64::from(result.is_ok()), checksum];
        match &mut self.digest {
            Some(digest) => digest.words(words),
            None => self.view.active.write().digest_backlog.words(words),
        }
        Ok(StandbyOutcome { result, revision: self.revision, events, record: self.standby.clone() })
    }

    pub(crate) fn is_refused_by_standby(&self, command: &Command) -> bool {
        self.standby.as_ref().is_some_and(|record| record.refuses(command))
    }

    /// The fences that cutovers have raised on this store.
    pub(crate) fn fences(&self) -> Vec<Fence> {
        let corrupt = self.alarms.iter().filter(|(alarm, _)| *alarm == Alarm::Corrupt);
        corrupt.filter_map(|(_, member)| Fence::read(*member)).collect()
    }

    pub(crate) fn source_place(&self) -> Result<Option<EncodedPlace>, KvError> {
        self.view.get(Table::Cluster, SOURCE_PLACE_ROW)?.map(|row| decode_place(&row)).transpose()
    }

    /// True if the store has never had a key, and has no leases, users or roles.
    pub(crate) fn is_empty(&self) -> Result<bool, KvError> {
        let has_accounts = !self.auth.users.is_empty() || !self.auth.roles.is_empty();
        Ok(self.revision == 1 && !has_accounts && lease::page(&self.view, i64::MIN, 1)?.is_empty())
    }
}

impl Applying<'_> {
    fn authorize(&self, proposer: &Proposer) -> Result<(), Stop> {
        // Like a compaction, these commands need the role root.
        match auth::authorize(&self.state.auth, &self.state.view, proposer, &Command::Compact { revision: 0 }) {
            Ok(()) => Ok(()),
            Err(Failure::Operation(_)) => Err(Refusal::Denied.into()),
            Err(Failure::Storage(error)) => Err(error.into()),
        }
    }

    fn execute(&mut self, command: &StandbyCommand) -> Result<(), Stop> {
        if command.epoch != self.state.standby.as_ref().map_or(0, |record| record.epoch) {
            return Err(Refusal::Superseded.into());
        }
        match &command.action {
            action @ Action::Begin { .. } => self.begin(action),
            Action::BeginCopy { floor, next_epoch } => self.begin_copy(*floor, *next_epoch),
            Action::FinishCopy => self.finish_copy(),
            Action::Replay(replay) => self.replay(replay),
            Action::Leases { granted, ended } => self.change_leases(granted, ended),
            Action::Accounts { accounts, mark } => self.replace_accounts(accounts.as_ref(), *mark),
            Action::Compact { revision } => self.compact(*revision),
            Action::Report(report) => self.report(report),
            action @ (Action::BeginCutover { .. }
            | Action::Drained
            | Action::Abort
            | Action::Resume
            | Action::Settle
            | Action::Forget) => self.change_phase(action),
            Action::Promote { bump, takeover } => self.promote(*bump, *takeover),
            Action::SourcePlace(place) => self.record_source_place(place),
            Action::Stage { offset, bytes } => self.stage(*offset, bytes),
            Action::ApplyStaged { checksum } => {
                let staged = self.take_staged(*checksum)?;
                self.execute(&staged)
            }
        }
    }

    fn record(&self) -> Result<Record, Refusal> {
        self.state.standby.as_deref().cloned().ok_or(Refusal::Superseded)
    }

    fn write_record(&mut self, record: Option<Record>) {
        self.state.write_row(Table::Cluster, STANDBY_ROW, record.as_ref().map(standby::encode));
        self.state.standby = record.map(Arc::new);
    }

    /// The phase, if the source's data may be written to this store.
    fn phase_of_standby(&self) -> Result<Phase, Refusal> {
        let accepts_data = |record: &&Arc<Record>| record.is_standby() && record.difference().is_none();
        let record = self.state.standby.as_ref().filter(accepts_data).ok_or(Refusal::Superseded)?;
        if self.state.alarms.iter().any(|(alarm, _)| *alarm == Alarm::Corrupt) {
            return Err(Refusal::Corrupt);
        }
        Ok(record.phase)
    }

    fn change_leases(&mut self, granted: &[(i64, i64)], ended: &[i64]) -> Result<(), Stop> {
        self.phase_of_standby()?;
        if granted.iter().any(|(id, ttl)| *id == 0 || !(1..=LEASE_TTL_MAX).contains(ttl)) {
            return Err(Refusal::Malformed.into());
        }
        for (id, ttl) in granted {
            lease::load(self.state, *id, *ttl);
        }
        // The list of leases can be ahead of the revisions. The deletion of the keys follows then.
        for id in ended {
            lease::remove_if_unused(self.state, *id)?;
        }
        Ok(())
    }

    fn replace_accounts(&mut self, accounts: Option<&Accounts>, mark: u64) -> Result<(), Stop> {
        let record = self.record()?;
        if let Some(accounts) = accounts {
            self.phase_of_standby()?;
            auth::replace(self.state, accounts).map_err(|_| Refusal::Malformed)?;
        }
        self.write_record(Some(Record { accounts_mark: Some(mark), ..record }));
        Ok(())
    }

    fn record_source_place(&mut self, place: &EncodedPlace) -> Result<(), Stop> {
        self.phase_of_standby()?;
        // A request that arrives late must not shorten the record. The encoding begins with the index.
        let index = |place: &EncodedPlace| place.first_chunk().copied().map(u64::from_le_bytes);
        if self.state.source_place()?.is_none_or(|known| index(&known) < index(place)) {
            self.state.write_row(Table::Cluster, SOURCE_PLACE_ROW, Some(place.to_vec().into()));
        }
        Ok(())
    }

    fn compact(&mut self, revision: i64) -> Result<(), Stop> {
        if matches!(self.phase_of_standby()?, Phase::Copying { .. }) || revision > self.state.revision {
            return Err(Refusal::Superseded.into());
        }
        self.state.compacted = self.state.compacted.max(revision);
        Ok(())
    }

    fn report(&mut self, report: &Report) -> Result<(), Stop> {
        let difference = report.comparison.as_ref().and_then(|comparison| comparison.difference.as_ref());
        if report.trouble.iter().chain(difference).any(|text| text.len() > TEXT_BYTES_MAX) {
            return Err(Refusal::Malformed.into());
        }
        let record = self.record()?;
        let comparison = record.difference().or(report.comparison.as_ref()).cloned();
        self.write_record(Some(Record { report: Report { comparison, ..report.clone() }, ..record }));
        Ok(())
    }
}
