//! What the changes of a standby's [`Phase`] do to the state. `transitions.rs` decides which of them are allowed.

use super::{Applying, Candidate, Stop, TEXT_BYTES_MAX};
use crate::apply::lease;
use crate::apply::state::SOURCE_PLACE_ROW;
use crate::request::Alarm;
use crate::request::check::NUMBER_MAX;
use crate::request::standby::{Action, Phase, Record, Refusal, Role, Takeover};
use crate::table::Table;

impl Applying<'_> {
    pub(super) fn begin(&mut self, action: &Action) -> Result<(), Stop> {
        if let Action::Begin { peer, prefix, next_epoch, .. } = action
            && (*next_epoch == 0 || peer.endpoints.len().max(prefix.len()) > TEXT_BYTES_MAX)
        {
            return Err(Refusal::Malformed.into());
        }
        let candidate = Candidate {
            record: self.record().ok(),
            revision: self.state.revision,
            is_empty: self.state.is_empty()?,
            fences: self.state.fences(),
        };
        let record = candidate.begin(action)?;
        if candidate.steps_down_for(record.role) {
            for fence in candidate.fences {
                self.state.alarm(false, fence.member(), Alarm::Corrupt);
            }
            // Clients renew their leases at the source from now on, so the remaining times here become wrong.
            lease::reset_all(self.state)?;
        }
        if self.state.source_place()?.is_some() {
            self.state.write_row(Table::Cluster, SOURCE_PLACE_ROW, None);
        }
        self.write_record(Some(record));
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

    /// A step that changes nothing but the record.
    pub(super) fn change_phase(&mut self, action: &Action) -> Result<(), Stop> {
        let record = self.record()?.after(action, self.state.revision)?;
        self.write_record(record);
        Ok(())
    }

    pub(super) fn promote(&mut self, bump: u64, takeover: Takeover) -> Result<(), Stop> {
        let former = self.record()?;
        let is_own = former.role == Role::Standby;
        let revision = self.state.revision.saturating_add_unsigned(if is_own { bump } else { 0 });
        let record = former.clone().after(&Action::Promote { bump, takeover }, revision)?;
        if is_own {
            if revision >= NUMBER_MAX {
                return Err(Refusal::Malformed.into());
            }
            self.discard_staged()?;
            if let Phase::Copying { floor } = former.phase {
                self.hide_holes(floor);
            }
            self.state.revision = revision;
            if takeover != Takeover::Drained && bump > 0 {
                self.state.compacted = revision;
            }
            // The journal has missed the standby's changes of leases and users. Its reader begins a new one.
            self.state.journal.end();
        }
        self.write_record(record);
        Ok(())
    }
}
