//! Follows the changes of users, roles and leases.

use crate::apply::journal::JournalEntry;
use crate::apply::lease;
use crate::error::KvError;
use crate::reader::Reader;
use crate::request::Accounts;

/// Users, roles and leases at the moment when a journal begins.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JournalStart {
    /// The index of the last applied entry.
    pub index: u64,
    /// The store's revision.
    pub revision: i64,
    /// Users and roles.
    pub accounts: Accounts,
    /// The ID of each lease, with the time to live that it was granted.
    pub leases: Vec<(i64, i64)>,
}

impl Reader {
    /// Begins to keep the changes of users, roles and leases for [`Reader::take_journal`], and returns what they start
    /// from. A state has one journal, so this ends an earlier one.
    ///
    /// # Errors
    /// If the state file cannot be read.
    pub fn begin_journal(&self) -> Result<JournalStart, KvError> {
        let state = self.state.read();
        state.journal.begin();
        let (index, revision) = (state.index, state.revision);
        let (accounts, view) = (Accounts::of(&state.auth), state.view.clone());
        drop(state);
        // The view still shows what is applied meanwhile. A lease that was granted since then is in the journal.
        let rows = lease::page(&view, i64::MIN, usize::MAX)?;
        let leases = rows.into_iter().filter(|(_, row)| row.granted <= index).map(|(id, row)| (id, row.ttl)).collect();
        Ok(JournalStart { index, revision, accounts, leases })
    }

    /// The changes since the last call. None if no journal was begun for this state, or if it has ended because too
    /// many changes were not taken.
    #[must_use]
    pub fn take_journal(&self) -> Option<Vec<JournalEntry>> {
        self.state.read().journal.take()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use crate::request::{AuthCommand, Command, PutRequest};
    use crate::tests::Disk;
    use crate::{Kv, Options};

    #[test]
    fn a_journal_has_the_changes_without_revisions_until_too_many_wait() {
        let mut kv = Kv::open(Disk::default(), Options::default()).unwrap();
        let reader = kv.reader();
        let mut apply = |command: Command| {
            let index = kv.applied().0 + 1;
            kv.batch().apply(index, 1, &command).unwrap();
        };
        apply(Command::LeaseGrant { id: 7, ttl: 60 });
        assert_eq!(reader.take_journal(), None);
        assert_eq!(reader.begin_journal().unwrap().leases, [(7, 60)]);

        let role = Command::Auth(AuthCommand::RoleAdd { name: "crew".into() });
        apply(role.clone());
        apply(role.clone()); // refused
        apply(Command::Put(PutRequest { key: "k".into(), lease: 7, ..PutRequest::default() }));
        apply(Command::LeaseExpire { applied: 4, id: 7 });
        let entries = reader.take_journal().unwrap().into_iter();
        let entries: Vec<_> = entries.map(|it| (it.index, it.revision, it.made_revision, it.command)).collect();
        assert_eq!(entries, [(2, 1, false, role), (5, 3, true, Command::LeaseRevoke { id: 7 })]);

        (1..20).for_each(|id| apply(Command::LeaseGrant { id, ttl: 60 }));
        assert_eq!(reader.take_journal(), None);
    }
}
