//! The newest changes of users, roles and leases. They have no revisions, so neither the history nor a watch shows
//! them. The journal is only in memory, is kept only after somebody has asked for it, and has no effect on the state.

use kontiki_sync::{Mutex, MutexGuard};

use crate::request::{AuthCommand, Command, Outcome};

/// If this many entries were not taken, the journal ends.
const ENTRIES_MAX: usize = if cfg!(test) { 8 } else { 1 << 16 };

/// A change of users, roles or leases.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JournalEntry {
    /// The index of its entry in the log.
    pub index: u64,
    /// The store's revision after it.
    pub revision: i64,
    /// True if it made this revision: it ended a lease that had keys.
    pub made_revision: bool,
    /// A command with the same effect.
    pub command: Command,
}

/// The entries that were not taken yet. None while no journal is kept.
#[derive(Debug, Default)]
pub(crate) struct Journal(Mutex<Option<Vec<JournalEntry>>>);

impl Journal {
    fn lock(&self) -> MutexGuard<'_, Option<Vec<JournalEntry>>> {
        self.0.lock()
    }

    pub(crate) fn begin(&self) {
        *self.lock() = Some(Vec::new());
    }

    pub(crate) fn end(&self) {
        *self.lock() = None;
    }

    pub(crate) fn take(&self) -> Option<Vec<JournalEntry>> {
        self.lock().as_mut().map(std::mem::take)
    }

    /// Adds the entries of another journal. `None` means that the other journal has overflowed.
    pub(crate) fn extend(&mut self, later: Option<Vec<JournalEntry>>) {
        let kept = self.0.get_mut();
        match (kept.as_mut(), later) {
            (Some(entries), Some(later)) if entries.len() + later.len() <= ENTRIES_MAX => entries.extend(later),
            _ => *kept = None,
        }
    }

    /// Adds a command that was applied, if it belongs here.
    pub(crate) fn note(&mut self, index: u64, command: &Command, outcome: &Outcome) {
        let kept = self.0.get_mut();
        let Some(entries) = kept.as_mut().filter(|_| outcome.result.is_ok()) else { return };
        let command = match command {
            // A token is valid only in the cluster that issued it.
            Command::Auth(
                AuthCommand::IssueToken { .. } | AuthCommand::RenewToken { .. } | AuthCommand::ExpireTokens { .. },
            ) => return,
            Command::Auth(_) | Command::LeaseGrant { .. } | Command::LeaseRevoke { .. } => command.clone(),
            Command::LeaseExpire { id, .. } => Command::LeaseRevoke { id: *id },
            _ => return,
        };
        let made_revision = !outcome.events.is_empty();
        entries.push(JournalEntry { index, revision: outcome.revision, made_revision, command });
        if entries.len() > ENTRIES_MAX {
            *kept = None;
        }
    }
}
