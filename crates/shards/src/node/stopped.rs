//! Reads the data directory of a stopped store, for `kontiki check` and `kontiki dump`. Nothing is changed, and meanwhile the store
//! cannot start.
#![allow(missing_docs)]

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kontiki_code_size::ColdSort;
use kontiki_engine::{FIRST_STATE, Payload, decode_payload};
use kontiki_log::{Finding, Inspection, LogError, What};
use kontiki_raft::GroupId;
use kontiki_txn::{Fault, KeyChange, LockInfo, Read, Reply, Timestamp, key};
use kontiki_world::{DirectoryLock, Disk, ReadOnlyDisk};

use super::directory::{check_data, read_identity};
use super::error::{NodeError, io};
use super::identity::Identity;
use crate::api::{Column, Descriptor, RangeId, Span, StoreId};
use crate::command::Command;
use crate::raw_value::RawValue;
use crate::record::Record;
use crate::settings::Settings;
use crate::storage::meta::{self, Kind};
use crate::storage::{RangeRows, Storage, foreign_log};
use crate::thresholds::Thresholds;

const NOTHING: &str = "no action is needed: this is normal after a crash, and the store repairs it at the next start";
const START: &str = "start the store: it will repair this data from a second copy, unless the data is no longer \
    needed. Monitor the disk, because the corruption may indicate that it is failing";
const FETCH: &str = "start the store while the other stores are running, so that it can fetch the missing data from \
    them. If it holds the only replica, restore a backup with `kontiki ranges backups restore`. Monitor the disk";
const OBSOLETE: &str = "no action is needed: the store removes the obsolete segments at the next start";
const REPLACE: &str = "do not start this store, and keep its data directory. Start a replacement with an empty data \
    directory, --join and --replace; it fetches the ranges from the other stores. If the other stores do not form a \
    quorum, run `kontiki ranges recover`. If there is no other store, restore a backup";

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// A crash leaves files like this.
    Note,
    /// The store repairs it, alone or with data from the others.
    Repairable,
    Fatal,
}

/// The result of [`StoppedStore::check`].
#[derive(Debug, Default)]
pub struct Report {
    /// The cluster and the store.
    pub identity: Option<(u64, StoreId)>,
    pub log: Option<Inspection>,
    /// The replicas at the last checkpoint, without placement, with their rows and the bytes of these.
    pub state: Option<(u64, u64, u64)>,
    /// What is wrong and where, and what to do.
    pub findings: Vec<(Severity, String, &'static str)>,
}

/// A part of the state.
#[derive(Debug)]
pub enum Item {
    /// The items after it are those of this replica, which has applied its log up to this index.
    Range(Descriptor, u64),
    /// A raw key, its value, and the second in which it expires.
    Raw(Bytes, Bytes, Option<u64>),
    Version(KeyChange),
    Lock(LockInfo),
}

/// An entry of the log.
#[derive(Debug)]
pub struct Logged {
    pub range: RangeId,
    pub index: u64,
    pub term: u64,
    /// What it does, in a word, and in detail.
    pub kind: &'static str,
    pub detail: String,
    /// The rows that it sets or deletes, with their keys as they are stored.
    pub rows: Vec<(Column, Bytes, Option<Bytes>)>,
}

#[derive(Debug)]
pub struct StoppedStore {
    dir: PathBuf,
    disk: Arc<dyn Disk>,
    _lock: Option<DirectoryLock>,
}

impl StoppedStore {
    pub fn open(dir: &Path) -> Result<StoppedStore, String> {
        let lock = DirectoryLock::observe(dir).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => {
                let holder = DirectoryLock::holder(dir).map(|pid| format!(" by process {pid}")).unwrap_or_default();
                format!(
                    "{} is in use{holder}: stop that store first, because its files are still changing. A running \
                     store checks its own files automatically, and `kontiki ranges` shows the results",
                    dir.display()
                )
            }
            _ => io("check the lock on", dir)(error).to_string(),
        })?;
        Ok(StoppedStore { dir: dir.to_owned(), disk: Arc::new(ReadOnlyDisk), _lock: lock })
    }

    /// Reads everything. Damage is no error, but part of the report. `progress` gets the bytes of rows so far.
    pub fn check(&self, progress: &mut dyn FnMut(u64)) -> Result<Report, String> {
        let mut report = Report::default();
        let fatal = |mut report: Report, what: String| {
            report.findings.push((Severity::Fatal, what, REPLACE));
            Ok(report)
        };
        let identity = match self.identity() {
            Ok(identity) => identity,
            Err(NodeError::Damaged { dir, reason }) => return fatal(report, format!("{}: {reason}", dir.display())),
            Err(error) => return Err(error.to_string()),
        };
        report.identity = identity.store.map(|store| (identity.cluster, store));
        if !identity.has_data {
            return Ok(report);
        }
        let log = match kontiki_log::inspect(self.disk.clone(), &self.dir.join("log"), &mut drop) {
            Ok(log) => log,
            Err(error @ (LogError::Io { .. } | LogError::OlderFormat { .. } | LogError::NewerFormat { .. })) => {
                return Err(error.to_string());
            }
            Err(error) => return fatal(report, error.to_string()),
        };
        report.findings.extend(log.findings.iter().map(|finding| match finding {
            Finding::Cut { .. } => (Severity::Note, finding.to_string(), NOTHING),
            Finding::Needless { .. } if finding.is_left_by_copy() => (Severity::Note, finding.to_string(), OBSOLETE),
            Finding::Lost { needed: true, .. } | Finding::Short { .. } => {
                (Severity::Repairable, finding.to_string(), FETCH)
            }
            _ => (Severity::Repairable, finding.to_string(), START),
        }));
        let own = report.identity.map(|(cluster_id, store)| kontiki_log::Identity { cluster_id, member_id: store.0 });
        if let Some((found, own)) = log.identity.zip(own).filter(|(found, own)| found != own) {
            return fatal(report, format!("the log {}", foreign_log(found, own)));
        }
        report.log = Some(log);
        let storage = match self.storage(&identity)? {
            Ok(storage) => storage,
            Err(what) => return fatal(report, what),
        };
        match check_state(&storage, &mut report, progress) {
            Ok(()) => Ok(report),
            Err(Fault(what)) => fatal(report, what),
        }
    }

    /// A store that was removed can still be read.
    fn identity(&self) -> Result<Identity, NodeError> {
        let identity = Identity { removed: false, ..read_identity(&self.dir)?.unwrap_or_default() };
        check_data(&self.dir, &identity).map(|()| identity)
    }

    /// The inner error is damage.
    fn storage(&self, identity: &Identity) -> Result<Result<Storage, String>, String> {
        if !identity.has_tables {
            return Err(format!(
                "{} contains no tables, or uses the format of an earlier release: start the store once with this \
                 release",
                self.dir.display()
            ));
        }
        match Storage::open(&self.disk, &self.dir, &Settings::default(), &Thresholds::SHIPPED, 0) {
            Ok((storage, _)) => Ok(Ok(storage)),
            Err(error) if error.damaged => Ok(Err(error.reason)),
            Err(error) => Err(error.reason),
        }
    }

    /// Lists the entries in the order in which they were written, until `each` returns false.
    pub fn entries(&self, each: &mut dyn FnMut(Logged) -> bool) -> Result<(), String> {
        let mut goes_on = true;
        let read = kontiki_log::inspect(self.disk.clone(), &self.dir.join("log"), &mut |seen| {
            let (range, What::Entries { term, first, last, entries, .. }) = (RangeId(seen.group.0), seen.what) else {
                return;
            };
            let Some(entries) = entries else {
                let detail = format!("up to entry {}", last.0);
                goes_on = goes_on
                    && each(Logged { range, index: first.0, term: term.0, kind: "lost", detail, rows: Vec::new() });
                return;
            };
            goes_on = goes_on && entries.iter().all(|entry| each(describe(range, entry)));
        });
        read.map(drop).map_err(|error| error.to_string())
    }

    /// Lists the replicas at the last checkpoint with their keys, until `each` returns false.
    pub fn items(&self, is_wanted: impl Fn(RangeId) -> bool, each: &mut dyn FnMut(Item) -> bool) -> Result<(), String> {
        let storage = self.storage(&self.identity().map_err(|error| error.to_string())?)??;
        let mut records: Vec<_> = records(&storage).map_err(|fault| fault.0)?.into_iter().collect();
        records.cold_sort_by(|(_, one), (_, other)| one.bounds.span.start.cmp(&other.bounds.span.start));
        for (id, record) in records.iter().filter(|(id, _)| *id != RangeId::PLACEMENT && is_wanted(*id)) {
            let goes_on = each(Item::Range(record.descriptor(*id), record.applied.index.0))
                && list(&record.rows(storage.view()), each).map_err(|Fault(what)| format!("range {id}: {what}"))?;
            if !goes_on {
                break;
            }
        }
        Ok(())
    }
}

fn records(storage: &Storage) -> Result<BTreeMap<RangeId, Record>, Fault> {
    let view = storage.view();
    let read = |(key, shape): (Bytes, Bytes)| {
        let id = RangeId(meta::number(&key));
        Ok((id, Record::decode(&shape, &view.get(&Kind::Applied.of(id))?.unwrap_or_default())?))
    };
    view.scan(Kind::Shape.all(), false).map(|row| row.and_then(read)).collect()
}

fn check_state(storage: &Storage, report: &mut Report, progress: &mut dyn FnMut(u64)) -> Result<(), Fault> {
    storage.scrub(u64::MAX);
    let (damage, records) = (storage.damage(), records(storage)?);
    for block in &damage {
        let hit = records.iter().filter(|(_, record)| record.is_damaged(std::slice::from_ref(block)));
        let ranges: Vec<String> = hit.map(|(id, _)| id.to_string()).collect();
        let (affected, advice) = if ranges.is_empty() {
            (String::new(), START)
        } else {
            (format!(". Affected ranges: {}", ranges.join(", ")), FETCH)
        };
        let what =
            format!("{} is corrupt at byte offset {}: {}{affected}", block.path.display(), block.offset, block.what);
        report.findings.push((Severity::Repairable, what, advice));
    }
    if damage.is_empty() && storage.saved().findings() > 0 {
        report.findings.push((
            Severity::Repairable,
            "a block in `tables/` is corrupt, but no data was lost".to_owned(),
            START,
        ));
    }
    let (mut ranges, mut count, mut bytes) = (0, 0, 0);
    for (id, record) in &records {
        if record.applied != FIRST_STATE
            && report.log.as_ref().is_some_and(|log| !log.groups.contains_key(&GroupId(id.0)))
        {
            report.findings.push((
                Severity::Fatal,
                format!("the log of range {id} is missing, although the store has data for that range"),
                REPLACE,
            ));
        }
        ranges += u64::from(*id != RangeId::PLACEMENT);
        let rows = record.rows(storage.view());
        for column in Column::ALL.into_iter().filter(|_| *id != RangeId::PLACEMENT && !record.is_damaged(&damage)) {
            for row in rows.once(column, &Span::default(), false) {
                let (key, value) = row?;
                (count, bytes) = (count + 1, bytes + (key.len() + value.len()) as u64);
            }
            progress(bytes);
        }
    }
    report.state = Some((ranges, count, bytes));
    Ok(())
}

fn list(rows: &RangeRows, each: &mut dyn FnMut(Item) -> bool) -> Result<bool, Fault> {
    for column in [Column::Plain, Column::Encoded, Column::Write] {
        for row in rows.once(column, &Span::default(), false) {
            let (stored, content) = row?;
            let item = if column == Column::Write {
                KeyChange::read(rows, &stored, &content, false)?.map(Item::Version)
            } else {
                let decoded = (column == Column::Encoded).then(|| key::decode(&stored)).flatten();
                let key = decoded.map_or_else(|| stored.clone(), |(key, _)| key.into());
                RawValue::live(Some(content), 1)?.map(|live| Item::Raw(key, live.value, live.expires))
            };
            if !item.is_none_or(&mut *each) {
                return Ok(false);
            }
        }
    }
    let all = Read::Locks { start: "".into(), end: "".into(), until: Timestamp::MAX, limit: u32::MAX };
    let Reply::Locks(locks) = kontiki_txn::read(rows, &all, Timestamp::ZERO)? else { return Ok(true) };
    Ok(locks.into_iter().map(Item::Lock).all(each))
}

fn describe(range: RangeId, entry: &kontiki_log::Entry) -> Logged {
    let only = |kind, detail: String| (kind, detail, Vec::new());
    let (kind, detail, rows) = match decode_payload(&entry.payload) {
        Ok(Payload::Blank) => only("blank", String::new()),
        Ok(Payload::Configuration(members)) => {
            let ids = |ids: &[kontiki_raft::NodeId]| ids.iter().map(|id| id.0).collect::<Vec<_>>();
            only("configuration", format!("voters {:?}, learners {:?}", ids(&members.voters), ids(&members.learners)))
        }
        Ok(Payload::Command(command)) => match Command::decode(&command).map(|(_, command)| command) {
            Ok(Command::Write(rows)) => ("write", String::new(), rows),
            Ok(Command::Collect(rows, safe_point)) => ("collect", format!("safe point {safe_point}"), rows),
            Ok(Command::Swap { row, .. }) => ("swap", String::new(), vec![(row.column, row.key, Some(row.value))]),
            Ok(Command::Absorb { range, rows, .. }) => only("merge", format!("range {range} with {} rows", rows.len())),
            Ok(Command::Split(parts)) => only("split", format!("{parts:?}")),
            Ok(Command::Placement(update)) => only("placement", format!("{update:?}")),
            Ok(other) => only("upkeep", format!("{other:?}")),
            Err(Fault(reason)) => only("unreadable", reason),
        },
        Err(error) => only("unreadable", error.to_string()),
    };
    Logged { range, index: entry.index.0, term: entry.term.0, kind, detail, rows }
}
