//! The state that commands change.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_code_size::CollectTree;

use crate::apply::auth::{Auth, SharedAuth};
use crate::apply::journal::Journal;
use crate::error::KvError;
use crate::file::base::{Base, Mark};
use crate::memory::arena::Arena;
use crate::planted::{bug, planted};
use crate::read::count::Fences;
use crate::read::moment::Moment;
use crate::read::row_scan::RowScan;
use crate::read::view::View;
use crate::request::codec::{alarm_of, decode_level};
use crate::request::standby::{self, Phase, Record};
use crate::request::{Alarm, FeatureLevel};
use crate::rows::digest::Digest;
use crate::table::Table;

/// The row with the version that all members support.
pub(crate) const VERSION_ROW: &[u8] = b"version";
/// The row with the version to which a downgrade is allowed.
pub(crate) const DOWNGRADE_ROW: &[u8] = b"downgrade";
/// The row with the [`Record`] of a standby.
pub(crate) const STANDBY_ROW: &[u8] = b"standby";
/// The prefix of the rows with the parts of a standby's large command.
pub(crate) const STAGED_ROWS: &[u8] = b"standby/";
/// The place in its source's history that a standby has recorded.
pub(crate) const SOURCE_PLACE_ROW: &[u8] = b"standby-place";

/// Everything that commands change.
#[derive(Debug)]
pub(crate) struct State {
    pub view: View,
    /// Index of the last applied entry.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// The store's revision.
    pub revision: i64,
    /// The compacted revision, or −1 if there was no compaction.
    pub compacted: i64,
    pub fences: Fences,
    /// Memory for the rows of new versions.
    pub arena: Arena,
    /// The digest of everything that was applied. None while a layer in memory has a range tombstone.
    pub digest: Option<Digest>,
    /// Users, roles and tokens. They are also in their tables.
    pub auth: SharedAuth,
    /// The alarms that are raised. They are also in their table, but every command needs them.
    pub alarms: BTreeSet<(Alarm, u64)>,
    /// The replication of a standby. It is also in its table, but every command needs it.
    pub standby: Option<Arc<Record>>,
    /// The newest changes of users, roles and leases, if somebody follows them.
    pub journal: Journal,
    /// True if events show every previous value, even if it has to be read from the file.
    pub shows_previous: bool,
    /// The most events that the outcome of a command has.
    pub events_max: usize,
    /// The number of events that were left out because of this, since somebody last asked.
    pub unlisted: u64,
    /// A deletion of at least this many keys uses a range tombstone. None if no deletion does.
    pub range_tombstone_keys_min: Option<u32>,
    /// True after a command failed half way. Nothing more may be applied.
    pub stopped: bool,
    /// True if this only serves reads while another thread applies commands to the real state.
    pub is_stand_in: bool,
}

impl State {
    /// The state at the checkpoint.
    pub(crate) fn open(base: Base) -> Result<State, KvError> {
        let Mark { index, term, revision, compacted, digest, .. } = *base.mark();
        let view = View::of_base(Arc::new(base));
        let fences = Fences::load(&view)?;
        let alarms = alarms(&view)?.into_iter().map(|(member, alarm)| (alarm, member)).collect_set();
        let digest = Some(Digest::of(digest));
        let auth = SharedAuth(Arc::new(Auth::load(&view)?));
        let standby = view.get(Table::Cluster, STANDBY_ROW)?.map(|row| decode_record(&row)).transpose()?.map(Arc::new);
        let (shows_previous, stopped) = (true, false);
        let arena = Arena::default();
        Ok(State {
            view,
            index,
            term,
            revision,
            compacted,
            fences,
            arena,
            digest,
            auth,
            events_max: usize::MAX,
            unlisted: 0,
            range_tombstone_keys_min: None,
            alarms,
            standby,
            journal: Journal::default(),
            shows_previous,
            stopped,
            is_stand_in: false,
        })
    }

    /// A state for readers that stays at the present revision.
    pub(crate) fn stand_in(&self) -> State {
        State {
            view: self.view.clone(),
            fences: self.fences.for_readers(),
            arena: Arena::default(),
            auth: self.auth.clone(),
            alarms: self.alarms.clone(),
            standby: self.standby.clone(),
            journal: Journal::default(),
            is_stand_in: true,
            ..*self
        }
    }

    /// Replaces this state by a stand-in that shows the present revision, and returns the real state. This takes
    /// constant time. The two share the active memtable, in which readers ignore versions above their revision.
    pub(crate) fn detach(&mut self) -> State {
        assert!(!self.is_stand_in, "one thread at a time applies commands");
        // The journal stays with the readers, so that it never shows more than the state that they see.
        let stand_in = State { journal: std::mem::take(&mut self.journal), ..self.stand_in() };
        let real = std::mem::replace(self, stand_in);
        real.journal.begin(); // a reader may begin the stand-in's journal meanwhile
        real
    }

    /// Exchanges this stand-in with the real state.
    pub(crate) fn attach(&mut self, real: &mut State) {
        assert!(self.is_stand_in && Arc::ptr_eq(&self.view.active, &real.view.active), "it stands in for this state");
        self.journal.extend(real.journal.take());
        std::mem::swap(self, real);
        let stand_in = real;
        std::mem::swap(&mut self.journal, &mut stand_in.journal);
        // A checkpoint may have finished meanwhile. That changes where rows are found, but not the rows.
        std::mem::swap(&mut self.view, &mut stand_in.view);
        self.catch_up_digest();
    }

    /// What reads see between two commands.
    pub(crate) fn moment(&self) -> Moment<'_> {
        Moment { view: &self.view, revision: self.revision, compacted: self.unreadable_below() }
    }

    /// Commands must not read below this revision. It is the one that the log has compacted, which is the same on every
    /// member, not the one up to which this member's file has lost its history.
    pub(crate) fn unreadable_below(&self) -> i64 {
        if planted(bug::COMPACTION_TAKEN_FROM_CHECKPOINT) { self.view.base.mark().compacted } else { self.compacted }
    }

    /// The compacted revision for those who read the history. While a standby copies a snapshot, the history has holes
    /// that no compaction hides yet.
    pub(crate) fn history_begins(&self) -> i64 {
        match self.standby.as_ref().map(|record| record.phase) {
            Some(Phase::Copying { floor }) if floor > 0 => self.compacted.max(floor),
            _ => self.compacted,
        }
    }

    /// Records that everything up to an entry is applied.
    pub(crate) fn advance(&mut self, index: u64, term: u64) {
        assert!(!self.is_stand_in, "entries are applied to the real state");
        let next = if planted(bug::LAST_ENTRY_APPLIED_AGAIN) && index == self.index { index } else { self.index + 1 };
        assert_eq!(index, next, "entries are applied in order, each once");
        self.index = index;
        self.term = term;
    }

    /// Writes a row of a table without history.
    pub(crate) fn write_row(&mut self, table: Table, key: &[u8], value: Option<Bytes>) {
        self.view.active.write().put(table, key.into(), value);
    }
}

/// The alarms that are raised, by kind, then member.
pub(crate) fn alarms(view: &View) -> Result<Vec<(u64, Alarm)>, KvError> {
    RowScan::all(view, Table::Alarms).map(|row| decode_alarm(&row?.0)).collect()
}

/// Decodes the key of a row in the table `alarms`.
pub(crate) fn decode_alarm(row_key: &[u8]) -> Result<(u64, Alarm), KvError> {
    let alarm = row_key.split_first().and_then(|(kind, member)| {
        let member = u64::from_be_bytes(member.try_into().ok()?);
        Some((member, alarm_of(*kind)?))
    });
    alarm.ok_or(KvError::Damaged { table: Table::Alarms, what: "unknown key" })
}

/// A version in the table `cluster`.
pub(crate) fn cluster_row(view: &View, row: &[u8]) -> Result<Option<FeatureLevel>, KvError> {
    view.get(Table::Cluster, row)?.as_ref().map(decode_version).transpose()
}

/// Checks that a row of the table `cluster` can be decoded.
pub(crate) fn check_cluster_row(key: &[u8], row: &[u8]) -> Result<(), KvError> {
    match key {
        STANDBY_ROW => decode_record(row).map(drop),
        SOURCE_PLACE_ROW => decode_place(row).map(drop),
        _ if key.starts_with(STAGED_ROWS) => Ok(()),
        _ => decode_version(&Bytes::copy_from_slice(row)).map(drop),
    }
}

pub(crate) fn decode_place(row: &[u8]) -> Result<standby::EncodedPlace, KvError> {
    row.try_into().map_err(|_| KvError::Damaged { table: Table::Cluster, what: "unreadable place of the source" })
}

fn decode_record(row: &[u8]) -> Result<Record, KvError> {
    standby::decode(row).ok_or(KvError::Damaged { table: Table::Cluster, what: "unreadable standby record" })
}

fn decode_version(row: &Bytes) -> Result<FeatureLevel, KvError> {
    decode_level(row).map_err(|_| KvError::Damaged { table: Table::Cluster, what: "unreadable version" })
}
