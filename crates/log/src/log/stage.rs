//! Staging changes. They take effect in memory at once, and become durable with the batch that is being filled.

use kontiki_raft::{GroupId, LogPosition, Ticket};

use crate::group::GroupLog;
use crate::log::Log;
use crate::read::recent::Recent;
use crate::types::Write;

impl Log {
    /// Stages a hard state and entries. They become durable together.
    ///
    /// # Panics
    /// If the entries are not contiguous, leave a gap after the log's last entry, or replace compacted ones.
    pub fn save(&mut self, write: Write) {
        let Write { group, ticket, hard_state, entries } = write;
        let Some(log) = self.touch(group, Some(ticket)) else { return };
        if let Some(hard_state) = hard_state {
            log.set_hard_state(hard_state);
            self.staged.hard_state(group, hard_state);
        }
        for pair in entries.windows(2) {
            assert!(pair[0].index.next() == pair[1].index, "entries to save are contiguous");
            assert!(pair[0].term <= pair[1].term, "terms in a log do not go back");
        }
        let Some(log) = self.groups.get_mut(&group) else { return };
        for run in entries.chunk_by(|a, b| a.term == b.term) {
            let payloads: usize = run.iter().map(|entry| entry.payload.len()).sum();
            let bytes = u32::try_from(payloads).expect("a batch is smaller than 4 GiB");
            let appended = log.append(run[0].term, run[0].index, run.len() as u32, bytes, &mut self.shared);
            appended.unwrap_or_else(|misfit| panic!("{group}: {misfit}"));
            self.staged.entries(group, run, false);
        }
        for entry in entries {
            log.keep(entry, &mut self.shared.cache);
        }
    }

    /// Stages the removal of entries up to `up_to`. Does nothing if they are already compacted.
    ///
    /// # Panics
    /// If the log does not contain this position.
    pub fn compact(&mut self, group: GroupId, up_to: LogPosition) {
        if self.groups.get(&group).is_none_or(|log| up_to.index <= log.compacted().index) {
            return;
        }
        if self.touch(group, None).is_none() {
            return;
        }
        if let Some(log) = self.groups.get_mut(&group) {
            log.compact(up_to, &mut self.shared).unwrap_or_else(|misfit| panic!("{group}: {misfit}"));
            self.ahead.compacted(group, up_to.index);
            self.staged.compacted(group, up_to);
        }
    }

    /// Stages an empty log that begins after `position`, because a snapshot has replaced the entries.
    pub fn reset(&mut self, group: GroupId, position: LogPosition) {
        if self.touch(group, None).is_none() {
            return;
        }
        if let Some(log) = self.groups.get_mut(&group) {
            log.reset(position, &mut self.shared);
            self.staged.reset(group, position);
        }
    }

    /// Frees memory of a group in which nothing happens. Its durable entries are read from disk if they are needed.
    pub fn relax(&mut self, group: GroupId) {
        if let Some(log) = self.groups.get_mut(&group) {
            log.relax(&mut self.shared.cache);
            self.shared.cache.relax();
        }
    }

    /// Frees memory that helps when many groups read their entries, because none does now.
    pub fn relax_reading(&mut self) {
        self.recent = Recent::default();
    }

    /// Adds the group to the batch that is being filled. `None` after a failed write.
    pub(crate) fn touch(&mut self, group: GroupId, ticket: Option<Ticket>) -> Option<&mut GroupLog> {
        if self.has_failed() {
            return None;
        }
        let log = self.groups.entry(group).or_default();
        self.staged.touch(group, log, ticket);
        Some(log)
    }
}
