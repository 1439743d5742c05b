//! Which [`Record`] follows a command. These are pure functions, so that the model of the cutover can call them.

use crate::request::standby::{Action, Fence, Phase, Record, Refusal, Report, Role, Takeover};
use crate::request::{Alarm, Command};

/// The number of cutovers whose epochs are kept.
const CUTOVERS_MAX: usize = 16;

/// The state of a store that is asked to begin a replication.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The record of its present or last replication.
    pub record: Option<Record>,
    /// Its revision.
    pub revision: i64,
    /// True if it has never had a key, and has no leases, users or roles.
    pub is_empty: bool,
    /// The fences that cutovers have raised on it.
    pub fences: Vec<Fence>,
}

fn remember_cutover(cutovers: &mut Vec<u64>, epoch: u64) {
    cutovers.retain(|known| *known != epoch);
    if cutovers.len() == CUTOVERS_MAX {
        cutovers.remove(0);
    }
    cutovers.push(epoch);
}

/// An abort lifts the fences of all cutovers in its record, so the next record must not list one that has succeeded.
fn inherited_cutovers(former: &Record) -> Vec<u64> {
    let has_succeeded = |epoch: u64| former.is_promoted() && epoch == former.epoch;
    former.cutovers.iter().copied().filter(|epoch| !has_succeeded(*epoch)).collect()
}

impl Candidate {
    /// True if the store stops being a primary with this role. The record then takes over from its fences in the same
    /// step, so no write gets in between.
    #[must_use]
    pub fn steps_down_for(&self, role: Role) -> bool {
        role == Role::Standby && !self.record.as_ref().is_some_and(Record::is_standby)
    }

    /// The record after [`Action::Begin`].
    ///
    /// # Errors
    /// If the store cannot take that role now, or the action is another one.
    pub fn begin(&self, action: &Action) -> Result<Record, Refusal> {
        let &Action::Begin { role, ref peer, ref prefix, revision, next_epoch } = action else {
            return Err(Refusal::Malformed);
        };
        if let Some(former) = &self.record {
            let is_at_rest = former.phase == Phase::Following || former.is_promoted();
            // A new record would forget that the former source has yet to be sealed.
            if !is_at_rest || former.is_contested() || (role == Role::SourceOfEtcd && former.is_standby()) {
                return Err(Refusal::Superseded);
            }
        }
        if role == Role::Standby && revision != self.revision {
            return Err(Refusal::Superseded);
        }
        let mut phase = Phase::Following;
        let mut cutovers = self.record.as_ref().map(inherited_cutovers).unwrap_or_default();
        if self.steps_down_for(role) {
            if self.is_empty {
                phase = Phase::Copying { floor: 0 };
            } else if self.fences.is_empty() {
                return Err(Refusal::NotEmpty);
            }
            for fence in &self.fences {
                remember_cutover(&mut cutovers, fence.epoch());
            }
        }
        Ok(Record {
            role,
            peer: peer.clone(),
            prefix: prefix.clone(),
            phase,
            epoch: next_epoch,
            cutovers,
            accounts_mark: None,
            copied_revision: 0,
            report: Report::default(),
        })
    }
}

impl Record {
    /// The record after a step of a cutover, or none if the step removes it. `revision` is the store's revision afterwards.
    ///
    /// # Errors
    /// If the step is not due, or the action is no such step.
    pub fn after(mut self, action: &Action, revision: i64) -> Result<Option<Record>, Refusal> {
        self.phase = match (action, self.phase) {
            (&Action::BeginCutover { next_epoch }, Phase::Following)
                if next_epoch != 0 && self.difference().is_none() =>
            {
                remember_cutover(&mut self.cutovers, next_epoch);
                self.epoch = next_epoch;
                Phase::Fencing
            }
            (Action::Drained, Phase::Fencing | Phase::Drained) => Phase::Drained,
            (Action::Abort, Phase::Fencing | Phase::Drained | Phase::Aborting) => Phase::Aborting,
            (Action::Resume, Phase::Aborting) => Phase::Following,
            (&Action::Promote { takeover, .. }, _) if self.is_due_for(takeover) => {
                self.report.trouble = None;
                Phase::Promoted { revision, takeover }
            }
            (Action::Settle, Phase::Promoted { revision, takeover: Takeover::Contested | Takeover::Forced }) => {
                Phase::Promoted { revision, takeover: Takeover::Forced }
            }
            // Without its record, a cutover could be neither finished nor undone.
            (Action::Forget, Phase::Following) if self.role == Role::SourceOfEtcd => return Ok(None),
            _ => return Err(Refusal::Superseded),
        };
        Ok(Some(self))
    }

    fn is_due_for(&self, takeover: Takeover) -> bool {
        if takeover == Takeover::Drained { self.phase == Phase::Drained } else { self.is_standby() }
    }

    /// True if the command of a client or of the leader would make a standby differ from its source, or would raise a
    /// fence where none belongs.
    #[must_use]
    pub fn refuses(&self, command: &Command) -> bool {
        if let Command::Alarm { raise: true, member, alarm: Alarm::Corrupt } = command
            && let Some(fence) = Fence::read(*member)
        {
            // A fence on a standby would stop no writes, because its source accepts them.
            let is_outdated = self.has_cutover_of(fence) && !fence.is_of(self.epoch);
            return self.is_standby() || is_outdated;
        }
        self.is_standby() && command.changes_data()
    }
}
