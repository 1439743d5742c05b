//! Collects the parts of a command that is too large for one log entry, such as a revision that deletes a million keys.
//! The parts are rows of the state, so they survive checkpoints and snapshots, and the command is still atomic.

use bytes::Bytes;

use super::{Applying, Stop};
use crate::apply::state::STAGED_ROWS;
use crate::error::KvError;
use crate::read::row_scan::RowScan;
use crate::request::standby::{Action, Refusal, StandbyCommand};
use crate::table::Table;

const ROW_BYTES: usize = 64 << 10;

fn row_key(offset: u64) -> Vec<u8> {
    [STAGED_ROWS, &offset.to_be_bytes()].concat()
}

impl Applying<'_> {
    /// Parts that are missing, repeated or mixed with those of another command fail the checksum later.
    pub(super) fn stage(&mut self, offset: u64, bytes: &Bytes) -> Result<(), Stop> {
        self.phase_of_standby()?;
        if offset == 0 {
            self.discard_staged()?;
        }
        for start in (0..bytes.len()).step_by(ROW_BYTES) {
            let row = bytes.slice(start..bytes.len().min(start + ROW_BYTES));
            self.state.write_row(Table::Cluster, &row_key(offset.saturating_add(start as u64)), Some(row));
        }
        Ok(())
    }

    /// Removes the parts, and returns their command.
    pub(super) fn take_staged(&mut self, checksum: u32) -> Result<StandbyCommand, Stop> {
        let whole = self.discard_staged()?;
        if whole.is_empty() || crc32c::crc32c(&whole) != checksum {
            return Err(Refusal::Superseded.into());
        }
        let command = StandbyCommand::decode(&whole).ok_or(Refusal::Malformed)?;
        if !matches!(command.action, Action::Replay(_) | Action::Accounts { .. }) {
            return Err(Refusal::Malformed.into());
        }
        Ok(command)
    }

    /// Removes the parts, and returns their bytes.
    pub(super) fn discard_staged(&mut self) -> Result<Vec<u8>, KvError> {
        let end = [&row_key(u64::MAX)[..], &[0]].concat();
        let mut keys = Vec::new();
        let mut whole = Vec::new();
        for row in RowScan::new(&self.state.view, Table::Cluster, &row_key(0), Some(&end)) {
            let (key, part) = row?;
            keys.push(key);
            whole.extend_from_slice(&part);
        }
        for key in keys {
            self.state.write_row(Table::Cluster, &key, None);
        }
        Ok(whole)
    }
}
