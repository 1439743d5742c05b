//! Changes of users, roles and leases. They have no revisions, so each is saved as a note on the revision that follows
//! it. Like the newest changes of keys, every member keeps the newest notes in memory.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use kontiki_backups::Host;
use kontiki_code_size::CollectTree;
use kontiki_kv::{AuthCommand, Command, JournalEntry};
use kontiki_store::{RecordedChange, Store};
use kontiki_sync::{Mutex, MutexGuard};
use prost::{Message, Oneof};

use crate::error::BackupError;

/// The time of a note is late by at most this much.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Above this many notes in memory, they are replaced by a statement of all users, roles and leases.
const NOTES_MAX: usize = 1 << 16;

/// A change of users, roles or leases, or a statement of all of them.
#[derive(Clone, PartialEq, Message)]
pub struct Note {
    /// The index of its entry in the log. A snapshot with this index or a later one contains the change.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// When the member saw it.
    #[prost(uint64, tag = "2")]
    pub time: u64,
    /// The revision that follows it, or that it made.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// True if it made that revision: it is the end of a lease that had keys.
    #[prost(bool, tag = "4")]
    pub made_revision: bool,
    #[prost(oneof = "What", tags = "5, 6, 7, 8")]
    what: Option<What>,
}

#[derive(Clone, PartialEq, Oneof)]
enum What {
    #[prost(bytes = "bytes", tag = "5")]
    Auth(Bytes),
    #[prost(message, tag = "6")]
    Accounts(Accounts),
    #[prost(message, tag = "7")]
    Lease(Lease),
    #[prost(message, tag = "8")]
    Leases(Leases),
}

#[derive(Clone, PartialEq, Message)]
struct Accounts {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    commands: Vec<Bytes>,
}

/// A lease.
#[derive(Clone, PartialEq, Message)]
pub struct Lease {
    /// Its ID.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Its time to live. None if it has ended.
    #[prost(int64, optional, tag = "2")]
    pub ttl: Option<i64>,
}

#[derive(Clone, PartialEq, Message)]
struct Leases {
    #[prost(btree_map = "int64, int64", tag = "1")]
    ttls: BTreeMap<i64, i64>,
}

impl Note {
    fn of(entry: JournalEntry, time: u64) -> Note {
        let JournalEntry { index, revision, made_revision, command, .. } = entry;
        let what = match command {
            Command::LeaseGrant { id, ttl } => What::Lease(Lease { id, ttl: Some(ttl) }),
            Command::LeaseRevoke { id } => What::Lease(Lease { id, ttl: None }),
            command => What::Auth(command.encode()),
        };
        Note { index, time, revision: revision + i64::from(!made_revision), made_revision, what: Some(what) }
    }

    /// Roughly the memory that it takes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Note>() + self.encoded_len()
    }

    /// True if it is about leases, and false if it is about users and roles.
    pub fn is_of_leases(&self) -> bool {
        matches!(self.what, Some(What::Lease(_) | What::Leases(_)))
    }

    /// True if it turns authentication on, or states that it is on.
    pub fn closes(&self) -> bool {
        let enable = Command::Auth(AuthCommand::Enable).encode();
        match &self.what {
            Some(What::Auth(command)) => *command == enable,
            Some(What::Accounts(all)) => all.commands.contains(&enable),
            Some(What::Lease(_) | What::Leases(_)) | None => false,
        }
    }

    /// The form that a restore needs.
    pub fn recorded(self) -> Result<RecordedChange, BackupError> {
        let unknown = || BackupError::UnknownChange(self.revision);
        let auth = |bytes: &Bytes| match Command::decode(bytes) {
            Ok(Command::Auth(command)) => Ok(command),
            Ok(_) | Err(_) => Err(unknown()),
        };
        Ok(match self.what.ok_or_else(unknown)? {
            What::Auth(command) => RecordedChange::Auth(auth(&command)?),
            What::Accounts(all) => RecordedChange::Accounts(all.commands.iter().map(auth).collect::<Result<_, _>>()?),
            What::Lease(Lease { id, ttl }) => RecordedChange::Lease(id, ttl),
            What::Leases(all) => RecordedChange::Leases(all.ttls),
        })
    }
}

/// The notes for some revisions.
pub struct Found {
    /// In order.
    pub notes: Vec<Note>,
    /// The member does not know what happened before this revision or an earlier one.
    pub unknown_until: i64,
}

/// The newest notes. They begin with a statement of all users and roles, and one of all leases.
#[derive(Debug)]
pub struct Journal {
    host: Host,
    notes: Mutex<Vec<Note>>,
    /// The memory that the notes after the statements take.
    bytes: AtomicUsize,
    /// Above this, they are replaced by new statements.
    pub bytes_max: usize,
}

impl Journal {
    pub fn new(host: &Host, bytes_max: usize) -> Journal {
        Journal { host: host.clone(), notes: Mutex::default(), bytes: AtomicUsize::new(0), bytes_max }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Note>> {
        self.notes.lock()
    }

    /// Notes the changes as they happen. Never returns.
    pub async fn follow(&self, store: &Store) {
        let _ = store.caught_up().wait_for(|caught_up| *caught_up).await; // after an error the member stops anyway
        loop {
            drop(self.updated(store)); // a state that cannot be read is repaired, or the member stops
            self.host.pause(LOOK_EVERY).await;
        }
    }

    /// Adds what has happened since the last call.
    fn updated(&self, store: &Store) -> Result<MutexGuard<'_, Vec<Note>>, BackupError> {
        let mut notes = self.lock();
        if let Some(entries) = store.reader().take_journal().filter(|_| !notes.is_empty()) {
            for entry in entries {
                let note = Note::of(entry, self.host.time_of_day_ms());
                self.bytes.fetch_add(note.memory_bytes(), Relaxed);
                notes.push(note);
            }
            if notes.len() <= NOTES_MAX && self.bytes.load(Relaxed) <= self.bytes_max {
                return Ok(notes);
            }
        }
        // Also after a start, and after the member has received another one's state.
        notes.clear();
        self.bytes.store(0, Relaxed);
        *notes = statements(store, self.host.time_of_day_ms())?.into();
        Ok(notes)
    }

    /// Adds what has happened, and returns the index of the newest note.
    pub fn last_index(&self, store: &Store) -> Result<u64, BackupError> {
        Ok(self.updated(store)?.last().map_or(0, |note| note.index))
    }

    /// The time of the first note on this revision that is after an index.
    pub fn first_after(&self, store: &Store, index: u64, revision: i64) -> Result<Option<u64>, BackupError> {
        let kept = self.updated(store)?;
        let later = &kept[kept.partition_point(|note| note.index <= index || note.revision < revision)..];
        Ok(later.first().map(|note| note.time))
    }

    /// Lets the notes begin again, with new statements.
    pub fn restate(&self) {
        self.lock().clear();
    }

    /// The notes on these revisions, with those of `earlier` before them.
    pub fn on(&self, store: &Store, revisions: RangeInclusive<i64>, earlier: &[Note]) -> Result<Found, BackupError> {
        let kept = self.updated(store)?;
        let accounts = &kept[0];
        let mut notes = earlier.to_vec();
        // Nobody knows since when authentication has been on. It must not be off in a revision that had it.
        if *revisions.start() < accounts.revision && accounts.closes() {
            notes.push(Note { revision: *revisions.start(), ..accounts.clone() });
        }
        let known =
            [false, true].map(|kind| earlier.iter().rfind(|note| note.is_of_leases() == kind).map(|note| note.index));
        let is_wanted = |note: &&Note| {
            revisions.contains(&note.revision) && Some(note.index) > known[usize::from(note.is_of_leases())]
        };
        notes.extend(kept.iter().filter(is_wanted).cloned());
        Ok(Found { notes, unknown_until: accounts.revision - 1 })
    }
}

fn statements(store: &Store, time: u64) -> Result<[Note; 2], BackupError> {
    let start = store.reader().begin_journal().inspect_err(|error| store.read_failed(error))?;
    let commands = start.accounts.commands().into_iter().map(|command| Command::Auth(command).encode()).collect();
    let index = start.index;
    let revision = start.revision + 1;
    let note = |what| Note { index, time, revision, made_revision: false, what: Some(what) };
    Ok([What::Accounts(Accounts { commands }), What::Leases(Leases { ttls: start.leases.into_iter().collect_map() })]
        .map(note))
}
