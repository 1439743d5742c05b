//! The changes of a standby's [`Phase`].

use bytes::Bytes;

use super::{Applying, Stop, TEXT_BYTES_MAX};
use crate::apply::lease;
use crate::request::Alarm;
use crate::request::check::NUMBER_MAX;
use crate::request::standby::{Peer, Phase, Record, Refusal, Report, Role};

/// The number of cutovers whose epochs are kept.
const CUTOVERS_MAX: usize = 16;

fn remember_cutover(cutovers: &mut Vec<u64>, epoch: u64) {
    cutovers.retain(|known| *known != epoch);
    if cutovers.len() == CUTOVERS_MAX {
        cutovers.remove(0);
    }
    cutovers.push(epoch);
}

/// An abort lifts the fences of all cutovers in its record, so the next record must not list one that has succeeded.
fn inherited_cutovers(mut former: Record) -> Vec<u64> {
    if former.is_promoted() {
        former.cutovers.retain(|epoch| *epoch != former.epoch);
    }
    former.cutovers
}

impl Applying<'_> {
    pub(super) fn begin(
        &mut self,
        role: Role,
        peer: &Peer,
        prefix: &Bytes,
        revision: i64,
        epoch: u64,
    ) -> Result<(), Stop> {
        if epoch == 0 || peer.endpoints.len().max(prefix.len()) > TEXT_BYTES_MAX {
            return Err(Refusal::Malformed.into());
        }
        let former = self.record().ok();
        if former.as_ref().is_some_and(|record| record.phase != Phase::Following && !record.is_promoted()) {
            return Err(Refusal::Superseded.into());
        }
        let is_standby = former.as_ref().is_some_and(Record::is_standby);
        let mut phase = Phase::Following;
        let mut cutovers = former.map(inherited_cutovers).unwrap_or_default();
        match role {
            Role::SourceOfEtcd if is_standby => return Err(Refusal::Superseded.into()),
            Role::SourceOfEtcd => {}
            Role::Standby if revision != self.state.revision => return Err(Refusal::Superseded.into()),
            Role::Standby if is_standby => {} // it only gets another source
            Role::Standby => {
                let is_empty = self.state.is_empty()?;
                let fences = self.state.fences();
                if !is_empty && fences.is_empty() {
                    return Err(Refusal::NotEmpty.into());
                }
                // The record takes over from the fences in the same step, so no write gets in between.
                for fence in fences {
                    self.state.alarm(false, fence.member(), Alarm::Corrupt);
                    remember_cutover(&mut cutovers, fence.epoch());
                }
                // Clients renew their leases at the source from now on, so the remaining times here become wrong.
                lease::reset_all(self.state)?;
                if is_empty {
                    phase = Phase::Copying { floor: 0 };
                }
            }
        }
        self.write_record(Some(Record {
            role,
            peer: peer.clone(),
            prefix: prefix.clone(),
            phase,
            epoch,
            cutovers,
            accounts_mark: None,
            copied_revision: 0,
            report: Report::default(),
        }));
        Ok(())
    }

    pub(super) fn begin_copy(&mut self, floor: i64, epoch: u64) -> Result<(), Stop> {
        if epoch == 0 || floor >= NUMBER_MAX {
            return Err(Refusal::Malformed.into());
        }
        match self.phase_of_standby()? {
            // An interrupted copy may have left holes up to its own floor, which an older snapshot would not fill.
            Phase::Copying { floor: earlier } if earlier > floor.max(self.state.revision) => {
                return Err(Refusal::Superseded.into());
            }
            Phase::Copying { .. } | Phase::Following => {}
            _ => return Err(Refusal::Superseded.into()),
        }
        let record = Record { phase: Phase::Copying { floor }, epoch, ..self.record()? };
        self.write_record(Some(record));
        Ok(())
    }

    pub(super) fn finish_copy(&mut self) -> Result<(), Stop> {
        match self.phase_of_standby()? {
            Phase::Copying { floor } if floor <= self.state.revision => self.hide_holes(floor),
            _ => return Err(Refusal::Superseded.into()),
        }
        let record = Record { phase: Phase::Following, copied_revision: self.state.revision, ..self.record()? };
        self.write_record(Some(record));
        Ok(())
    }

    /// Compacts the history up to the floor of a copy, as far as the store has come.
    pub(super) fn hide_holes(&mut self, floor: i64) {
        if floor > 0 {
            self.state.compacted = self.state.compacted.max(floor.min(self.state.revision));
        }
    }

    pub(super) fn begin_cutover(&mut self, epoch: u64) -> Result<(), Stop> {
        let mut record = self.record()?;
        if record.phase != Phase::Following || record.difference().is_some() || epoch == 0 {
            return Err(Refusal::Superseded.into());
        }
        remember_cutover(&mut record.cutovers, epoch);
        self.write_record(Some(Record { phase: Phase::Fencing, epoch, ..record }));
        Ok(())
    }

    pub(super) fn change_phase(&mut self, from: &[Phase], phase: Phase) -> Result<(), Stop> {
        let record = self.record()?;
        if !from.contains(&record.phase) {
            return Err(Refusal::Superseded.into());
        }
        self.write_record(Some(Record { phase, ..record }));
        Ok(())
    }

    pub(super) fn promote(&mut self, bump: u64, forced: bool) -> Result<(), Stop> {
        let mut record = self.record()?;
        let is_due = if forced { record.is_standby() } else { record.phase == Phase::Drained };
        if !is_due {
            return Err(Refusal::Superseded.into());
        }
        if record.role == Role::Standby {
            let bumped = self.state.revision.saturating_add_unsigned(bump);
            if bumped >= NUMBER_MAX {
                return Err(Refusal::Malformed.into());
            }
            self.discard_staged()?;
            if let Phase::Copying { floor } = record.phase {
                self.hide_holes(floor);
            }
            self.state.revision = bumped;
            if forced && bump > 0 {
                self.state.compacted = bumped;
            }
            // The journal has missed the standby's changes of leases and users. Its reader begins a new one.
            self.state.journal.end();
        }
        record.report.trouble = None;
        let phase = Phase::Promoted { revision: self.state.revision, forced };
        self.write_record(Some(Record { phase, ..record }));
        Ok(())
    }

    pub(super) fn forget(&mut self) -> Result<(), Stop> {
        let record = self.record()?;
        // Without its record, a cutover could be neither finished nor undone.
        if record.role != Role::SourceOfEtcd || record.phase != Phase::Following {
            return Err(Refusal::Superseded.into());
        }
        self.write_record(None);
        Ok(())
    }
}
