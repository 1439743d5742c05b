//! The changes from a backup to the moment that is restored.

use std::collections::VecDeque;
use std::fmt::Write as _;

use crate::bug::{self, planted};
use crate::error::BackupError;
use crate::names::SegmentName;
use crate::notes::Note;
use crate::plan::{Chain, Target};
use crate::repository::Repository;
use crate::segment::{self, Draft, Record};
use kontiki_backups::time;
use kontiki_kv::Reader;
use kontiki_store::RecordedChange;

/// Reads the changes. One segment is in memory at a time.
pub struct Changes<'c> {
    repository: &'c Repository,
    chain: &'c Chain,
    segments: std::slice::Iter<'c, SegmentName>,
    records: std::vec::IntoIter<Record>,
    /// The notes after the last segment.
    last_notes: Option<Result<Vec<Record>, BackupError>>,
    target: Target,
    /// `--log-index`.
    until_index: Option<u64>,
    ready: VecDeque<RecordedChange>,
    has_ended: bool,
    /// The last revision that was returned, or that of the backup.
    pub revision: i64,
    /// Its time, and whether it was recorded late.
    time: (u64, bool),
    /// The same for the first revision after the target time, if one was seen.
    next: Option<(u64, bool)>,
    /// The indexes of the last notes in the state: on users and roles, and on leases.
    noted: [u64; 2],
    /// The `--log-index` that gives the same state, if `--revision` alone may not.
    pub same_index: Option<u64>,
    /// The first revision since which changes of users and roles may be missing.
    unrecorded: Option<i64>,
    /// True if authentication is on in the state.
    is_closed: bool,
}

impl<'c> Changes<'c> {
    /// Reads the last notes at once, because a cluster that still runs soon replaces their file.
    pub fn of(repository: &'c Repository, chain: &'c Chain, target: Target, until_index: Option<u64>) -> Changes<'c> {
        Changes {
            repository,
            chain,
            segments: chain.segments.iter(),
            records: Vec::new().into_iter(),
            last_notes: chain.notes.map(|name| segment::read(repository, &name)),
            target,
            until_index,
            ready: VecDeque::new(),
            has_ended: false,
            revision: chain.base.name.revision,
            time: (chain.base.name.time, true),
            next: None,
            noted: [0; 2],
            same_index: None,
            unrecorded: None,
            is_closed: false,
        }
    }

    /// Skips the notes that are in a snapshot with this index.
    pub fn begin_after(&mut self, index: u64) {
        self.noted = [index; 2];
    }

    /// The next change for this state, or none at the end.
    pub fn next(&mut self, state: &Reader) -> Result<Option<RecordedChange>, BackupError> {
        self.is_closed = state.auth_status().0;
        while self.ready.is_empty() && !self.has_ended {
            self.advance(state)?;
        }
        Ok(self.ready.pop_front())
    }

    fn advance(&mut self, state: &Reader) -> Result<(), BackupError> {
        let is_reached = self.target == Target::Revision(self.revision);
        let record = match self.next_record() {
            // The revision before a damaged file can still be restored.
            Err(_) if is_reached && self.until_index.is_none_or(|index| index == 0) => None,
            record => record?,
        };
        let Some(mut record) = record else {
            self.has_ended = true;
            return Ok(());
        };
        self.check_link(&record, state)?;
        let notes = std::mem::take(&mut record.notes);
        if record.revision <= self.revision {
            // It is in the backup, or in the segment before.
            return self.add(notes);
        }
        let (after, before): (Vec<Note>, Vec<Note>) = notes.into_iter().partition(|note| note.made_revision);
        let is_later = matches!(self.target, Target::Time(moment) if record.time > moment)
            && !planted(bug::RESTORE_PASSES_ITS_TIME);
        if is_reached || is_later || !record.is_revision() {
            self.next = (is_later && record.is_revision()).then_some((record.time, record.is_late));
            self.has_ended = true;
            return self.add_last(before);
        }
        self.add(before)?;
        if !record.has_all_notes {
            self.unrecorded.get_or_insert(record.revision);
        }
        (self.revision, self.time) = (record.revision, (record.time, record.is_late));
        self.ready.push_back(RecordedChange::Revision(record.recorded()));
        self.add(after)
    }

    fn next_record(&mut self) -> Result<Option<Record>, BackupError> {
        loop {
            if let Some(record) = self.records.next() {
                return Ok(Some(record));
            }
            let records = self.segments.next().map(|name| segment::read(self.repository, name));
            let Some(records) = records.or_else(|| self.last_notes.take()) else { return Ok(None) };
            self.records = records?.into_iter();
        }
    }

    /// Checks that a record is from the history of the state. Heads cannot tell apart two machines that were cloned while they
    /// ran, and earlier releases write none.
    fn check_link(&self, record: &Record, state: &Reader) -> Result<(), BackupError> {
        // Every cluster begins with revision 1, which has no changes.
        let is_relevant = self.revision > 1 && self.target != Target::Revision(self.revision);
        let Some(expected) = record.fingerprint_of(self.revision).filter(|_| is_relevant) else { return Ok(()) };
        let base = self.chain.base.name;
        match Draft::of_history(state, self.revision, self.revision)? {
            Some(own) if own[0].fingerprint() != expected && self.revision == base.revision => {
                Err(BackupError::ForeignChanges(base.number))
            }
            Some(own) if own[0].fingerprint() != expected => Err(BackupError::BrokenLink(self.revision)),
            Some(_) | None => Ok(()),
        }
    }

    /// Adds those of the notes after the last revision that belong to the target.
    fn add_last(&mut self, mut notes: Vec<Note>) -> Result<(), BackupError> {
        notes.retain(|note| self.is_new(note));
        if notes.is_empty() || planted(bug::RESTORE_OMITS_LAST_NOTES) {
            return Ok(());
        }
        let last = match (self.until_index, self.target) {
            (Some(index), _) => index,
            (None, Target::Latest) => notes.iter().map(|note| note.index).max().unwrap_or(0),
            (None, Target::Time(moment)) => {
                notes.iter().take_while(|note| note.time <= moment).map(|note| note.index).max().unwrap_or(0)
            }
            // If the cluster was closed while it had exactly these keys, it stays closed.
            (None, Target::Revision(_)) => {
                notes.iter().find(|note| !self.is_closed && note.closes()).map_or(0, |note| note.index)
            }
        };
        self.same_index = Some(last);
        notes.retain(|note| note.index <= last);
        self.add(notes)
    }

    fn is_new(&self, note: &Note) -> bool {
        note.index > self.noted[usize::from(note.is_of_leases())]
    }

    fn add(&mut self, notes: Vec<Note>) -> Result<(), BackupError> {
        for note in notes {
            if self.is_new(&note) {
                self.noted[usize::from(note.is_of_leases())] = note.index;
                let change = note.recorded()?;
                if matches!(change, RecordedChange::Accounts(_)) {
                    self.unrecorded = None;
                }
                self.ready.push_back(change);
            }
        }
        Ok(())
    }

    /// False if the change log does not record when some users, roles or leases changed.
    #[must_use]
    pub fn has_exact_accounts(&self) -> bool {
        self.unrecorded.is_none()
    }

    /// Says exactly what was restored.
    pub fn describe(&self) -> String {
        let access = if self.is_closed {
            "Authentication is enabled.\n"
        } else {
            "Authentication is disabled: anyone who can connect can read and write all keys.\n"
        };
        self.describe_data(false) + access
    }

    /// The same for a tenant, which certificates may protect. `is_complete` says that no later change is known.
    pub fn describe_tenant(&self, is_complete: bool) -> String {
        let state = if self.is_closed { "enabled" } else { "disabled" };
        format!("{}Authentication with the tenant's own users is {state}.\n", self.describe_data(is_complete))
    }

    fn describe_data(&self, is_complete: bool) -> String {
        let base = self.chain.base.name;
        let revision = self.revision;
        let when = |(moment, is_late)| format!("at {}{}", if is_late { "or before " } else { "" }, time::show(moment));
        let mut text = format!(
            "The keys are as of revision {revision}, which was committed {}. Source: backup {} (revision {}). \
             Revisions replayed from the change log: {}.\n",
            when(self.time),
            base.number,
            base.revision,
            revision - base.revision
        );
        let _ = match (self.next, self.target) {
            (Some(next @ (_, true)), target) => writeln!(
                text,
                "WARNING: the next revision was committed {}. Its exact time was not recorded, so {target} may include \
                 that revision. Use --revision to restore a later revision.",
                when(next)
            ),
            (Some(next), target) => writeln!(text, "This is {target}. The next revision was committed {}.", when(next)),
            (None, Target::Revision(_)) => Ok(()),
            (None, Target::Latest | Target::Time(_)) if is_complete => {
                writeln!(text, "The change log has every write that was made before this command started.")
            }
            (None, Target::Latest | Target::Time(_)) => {
                writeln!(text, "The change log ends here. Any later writes to the cluster are not restored.")
            }
        };
        let _ = match self.unrecorded {
            Some(first) => writeln!(
                text,
                "WARNING: from revision {first} on, the change log does not record when users, roles and leases \
                 changed. Verify the restored users, roles and leases before clients connect."
            ),
            None => writeln!(text, "Users, roles and leases are restored to the same point in time."),
        };
        text
    }
}
