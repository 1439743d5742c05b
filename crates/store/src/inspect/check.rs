//! Checks the data directory of a stopped member: the identity, every record of the log, every block, row and index of
//! the state, and if log and state fit together.

use std::collections::BTreeMap;
use std::path::Path;

use kontiki_engine::{Payload, decode_payload, is_tombstone};
use kontiki_kv::{KvError, StateReport};
use kontiki_log::{Finding as LogFinding, Inspection, LogError, Recovered, Seen, What, inspect};
use kontiki_raft::{Configuration, GroupId, Index, Term};

use super::{InspectError, StoppedMember, describe};
use crate::bootstrap;
use crate::catalog::DIRECTORY;
use crate::data_dir::{FOREIGN_STATE, FOREIGN_STATE_ADVICE, Identity, is_foreign_state, log_identity};
use crate::entry::GROUP;
use crate::error::StartError;

/// Most unreadable entries that are reported one by one.
const UNREADABLE_MAX: u64 = 20;

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Not damage: a crash leaves files like this.
    Note,
    /// The member repairs it, alone or with data from the others.
    Repairable,
    /// The member cannot start with this.
    Fatal,
}

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Its severity.
    pub severity: Severity,
    /// What is wrong, and where.
    pub what: String,
    /// What to do about it.
    pub advice: &'static str,
}

/// Figures of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogFigures {
    /// Its files.
    pub segments: u64,
    /// Its batches.
    pub batches: u64,
    /// The records in them.
    pub records: u64,
    /// Its entries, including those that were replaced or compacted later.
    pub entries: u64,
    /// Bytes of all batches.
    pub bytes: u64,
    /// The last entry that is no longer in the log.
    pub compacted: u64,
    /// The last entry.
    pub last: u64,
    /// The term of the last entry. Operators compare logs by it, so it is not the member's current term, which is higher
    /// if the member has taken part in later elections without receiving their entries.
    pub term: u64,
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckReport {
    /// Name, member ID and cluster ID, if the identity can be read.
    pub identity: Option<(String, u64, u64)>,
    /// The log, if it can be read.
    pub log: Option<LogFigures>,
    /// The state, if it can be read.
    pub state: Option<StateReport>,
    /// Everything that is wrong.
    pub findings: Vec<Finding>,
}

impl CheckReport {
    /// True if nothing is damaged.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.findings.iter().all(|finding| finding.severity == Severity::Note)
    }

    fn find(&mut self, severity: Severity, what: impl ToString, advice: &'static str) {
        self.findings.push(Finding { severity, what: what.to_string(), advice });
    }
}

/// The progress of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckStep {
    /// The log is being read.
    Log {
        /// The current segment.
        segment: u64,
    },
    /// The state is being read.
    State {
        /// Blocks that are finished.
        done: u64,
        /// All blocks.
        total: u64,
    },
}

// Advice for each kind of finding.
const NOTHING: &str =
    "no action is needed: this is normal after a crash, and the member repairs it at the next startup";
const START: &str = "start the member, which repairs the corruption from the redundant copy. The disk may be failing, \
    so monitor it";
const WATCH: &str = "no action is needed: the corrupt data is no longer in use. The disk may be failing, so monitor it";
const FETCH: &str = "start the member while a majority of the other members is running. The member fetches the missing \
    data from its peers before it rejoins the cluster. If the cluster has no other member, restore a backup with \
    `kontiki backup restore` or `kontiki snapshot restore`";
const FETCH_TENANT: &str = "start the member while a majority of the other members is running. The member fetches this \
    tenant's data from its peers. If the cluster has no other member, restore the tenant with `kontiki tenant restore \
    --replace --latest`";
const OBSOLETE: &str = "no action is needed: the member removes the obsolete segments at the next startup";
const REPLACE: &str = "do not start this member, and keep its data directory, which may hold the only copy of the data. \
    If the other members have a quorum, move the directory aside, remove the member from the cluster and add it again \
    (`etcdctl member remove`, then `etcdctl member add`). Otherwise, restore a snapshot on all members with `kontiki \
    snapshot restore`";
const LOG_GONE: &str = "if the write-ahead log is in a separate directory, specify that directory with --wal-dir. If \
    the log is lost, do not start this member, because it could vote twice in the same term. If the other members have \
    a quorum, move its data directory aside, remove it from the cluster and add it again (`etcdctl member remove`, then \
    `etcdctl member add`). Otherwise, keep the directory and restore a snapshot on all members with `kontiki snapshot \
    restore`";
const DISK: &str = "check the disk before you start the member again; the system log may have details";
const UPGRADE: &str = "use the version of Kontiki that wrote the file";
const RIGHT_DIR: &str = "put this member's own write-ahead log in that directory, or correct --wal-dir";

/// Checks a data directory. `wal_dir` is the directory of the log, if it is elsewhere.
///
/// # Errors
/// If nothing can be checked: the directory is not a data directory, is in use, or cannot be read. Damage is not an
/// error, but part of the report.
pub fn check(
    dir: &Path,
    wal_dir: Option<&Path>,
    progress: &mut dyn FnMut(CheckStep),
) -> Result<CheckReport, InspectError> {
    let member = StoppedMember::open(dir, wal_dir)?;
    let mut report = CheckReport::default();
    let identity = check_identity(&member, &mut report)?;
    let mut logged = Logged::new();
    let log = check_log(&member, identity.as_ref(), &mut logged, &mut report, progress)?;
    let state = check_state(&member, &mut report, progress)?;
    check_fit(&member, &mut report, log.as_ref(), state)?;
    check_tenants(&member, identity.as_ref(), &mut report, progress)?;
    if let (Some(identity), Some((index, _)), Ok(Some(state))) = (identity, state, member.state())
        && let Some((configuration, _)) = bootstrap::decode_checkpoint(state.opaque())
        && is_foreign_state(&identity, (Index(index), &configuration), || logged.into_iter().collect())
    {
        report.find(
            Severity::Fatal,
            format!("{}: {FOREIGN_STATE}", member.state_path().display()),
            FOREIGN_STATE_ADVICE,
        );
    }
    Ok(report)
}

/// Checks the log of the tenants, and the state of each. Only findings go into the report; its figures are the default tenant's.
fn check_tenants(
    member: &StoppedMember,
    identity: Option<&Identity>,
    report: &mut CheckReport,
    progress: &mut dyn FnMut(CheckStep),
) -> Result<(), InspectError> {
    let (directory, names, mut part) = (member.tenant(DIRECTORY), member.tenant_names(), CheckReport::default());
    let mut take = |part: &mut CheckReport, of: &str| {
        let named = |finding: Finding| Finding { what: format!("{of}: {}", finding.what), ..finding };
        report.findings.extend(part.findings.drain(..).map(named));
    };
    let log = check_log(&directory, identity, &mut Logged::new(), &mut part, progress)?;
    let state = check_state(&directory, &mut part, progress)?;
    check_fit(&directory, &mut part, log.as_ref(), state)?;
    take(&mut part, "tenants");
    // A directory whose group the log does not have, or has removed, is cleared at the next start.
    let is_tenant = |(id, group): &(&GroupId, &Recovered)| id.0 != DIRECTORY && !is_tombstone(&group.hard_state);
    let ids: Vec<u64> = log.iter().flatten().filter(is_tenant).map(|(id, _)| id.0).collect();
    for id in &ids {
        let tenant = member.tenant(*id);
        let state = check_state(&tenant, &mut part, &mut |_| ())?;
        check_fit(&tenant, &mut part, log.as_ref(), state)?;
        part.findings.iter_mut().filter(|it| it.advice == FETCH).for_each(|it| it.advice = FETCH_TENANT);
        take(&mut part, &names.get(id).map_or_else(|| format!("tenant {id:016x}"), |name| format!("tenant {name}")));
    }
    if !ids.is_empty() {
        let what = format!("the other tenants ({}) were checked too", ids.len());
        report.find(Severity::Note, what, "the statistics in this report cover only the default tenant");
    }
    Ok(())
}

/// The configurations in a log.
type Logged = BTreeMap<Index, Configuration>;

fn check_identity(member: &StoppedMember, report: &mut CheckReport) -> Result<Option<Identity>, InspectError> {
    match member.identity() {
        Ok(Some(identity)) => {
            report.identity = Some((identity.name.clone(), identity.member_id, identity.cluster_id));
            Ok(Some(identity))
        }
        Ok(None) => {
            let what = format!("{}: the identity file is missing", member.paths.identity.display());
            report.find(Severity::Fatal, what, REPLACE);
            Ok(None)
        }
        Err(error @ StartError::Damaged { .. }) => {
            report.find(Severity::Fatal, error, REPLACE);
            Ok(None)
        }
        Err(error) => Err(error.into()),
    }
}

/// Checks the records of the log.
fn check_log(
    member: &StoppedMember,
    identity: Option<&Identity>,
    logged: &mut Logged,
    report: &mut CheckReport,
    progress: &mut dyn FnMut(CheckStep),
) -> Result<Option<BTreeMap<GroupId, Recovered>>, InspectError> {
    let missing = |source| InspectError::Io { action: "access", path: member.paths.log.clone(), source };
    if !member.disk.exists(&member.paths.log).map_err(missing)? {
        return Ok(Some(BTreeMap::new())); // `check_fit` finds out if there should be one
    }
    let (mut segment, mut unreadable) = (0, Vec::new());
    let inspected = inspect(member.disk.clone(), &member.paths.log, &mut |seen| {
        if seen.segment != segment {
            segment = seen.segment;
            progress(CheckStep::Log { segment });
        }
        look_at_entries(&seen, logged, &mut unreadable);
    });
    for what in unreadable {
        report.find(Severity::Fatal, what, UPGRADE);
    }
    match inspected {
        Ok(inspection) => {
            let groups = inspection.groups.clone();
            take_log(member, identity, inspection, report);
            Ok(Some(groups))
        }
        Err(error @ LogError::Io { .. }) => Err(error.into()),
        Err(error @ (LogError::OlderFormat { .. } | LogError::NewerFormat { .. })) => Err(error.into()),
        Err(error) => {
            report.find(Severity::Fatal, error, REPLACE);
            Ok(None)
        }
    }
}

fn look_at_entries(seen: &Seen, logged: &mut Logged, unreadable: &mut Vec<String>) {
    let What::Entries { entries: Some(entries), .. } = &seen.what else { return };
    if seen.group != GROUP {
        return;
    }
    for entry in entries {
        drop(logged.split_off(&entry.index)); // it replaces these
        if let Ok(Payload::Configuration(configuration)) = decode_payload(&entry.payload) {
            logged.insert(entry.index, configuration);
        }
        if (unreadable.len() as u64) < UNREADABLE_MAX
            && let Err(reason) = describe::payload(&entry.payload)
        {
            unreadable.push(format!(
                "log: entry {} (segment {}, offset {}): {reason}",
                entry.index, seen.segment, seen.offset
            ));
        }
    }
}

fn take_log(member: &StoppedMember, identity: Option<&Identity>, inspection: Inspection, report: &mut CheckReport) {
    let own = identity.map(log_identity);
    if let (Some(found), Some(own)) = (inspection.identity, own)
        && found != own
    {
        let what =
            format!("log: {} belongs to {found}, but the identity file specifies {own}", member.paths.log.display());
        report.find(Severity::Fatal, what, RIGHT_DIR);
    }
    let group = inspection.groups.get(&GROUP);
    report.log = Some(LogFigures {
        segments: inspection.segments,
        batches: inspection.batches,
        records: inspection.records,
        entries: inspection.entries,
        bytes: inspection.bytes,
        compacted: group.map_or(0, |group| group.compacted.index.0),
        last: group.map_or(0, |group| group.last.0),
        term: group.map_or(0, |group| group.runs.last().map_or(group.compacted.term, |run| run.term).0),
    });
    for finding in &inspection.findings {
        let (severity, advice) = match finding {
            LogFinding::Cut { .. } => (Severity::Note, NOTHING),
            LogFinding::Needless { .. } if finding.is_left_by_copy() => (Severity::Note, OBSOLETE),
            LogFinding::Lost { needed: false, .. } | LogFinding::Needless { .. } => (Severity::Repairable, WATCH),
            LogFinding::Lost { needed: true, .. } | LogFinding::Short { .. } => (Severity::Repairable, FETCH),
            LogFinding::Restored { .. } | LogFinding::Ledger { .. } => (Severity::Repairable, START),
            LogFinding::Unreadable { .. } | LogFinding::Unrepaired { .. } => (Severity::Repairable, DISK),
        };
        report.find(severity, finding, advice);
    }
}

/// Returns index and term of the checkpoint. None if the state cannot be used.
fn check_state(
    member: &StoppedMember,
    report: &mut CheckReport,
    progress: &mut dyn FnMut(CheckStep),
) -> Result<Option<(u64, u64)>, InspectError> {
    let Some(file) = member.state_file()? else { return Ok(Some((0, 0))) };
    let path = member.state_path();
    match kontiki_kv::check_state(member.kept(), file, &mut |done, total| progress(CheckStep::State { done, total })) {
        Ok(state) => {
            for what in &state.findings {
                report.find(Severity::Repairable, format!("{}: {what}", path.display()), FETCH);
            }
            if state.torn > 0 {
                let what = format!(
                    "{}: a crash left {} of the file's blocks partially written; those blocks contain no data",
                    path.display(),
                    state.torn
                );
                report.find(Severity::Note, what, NOTHING);
            }
            let applied = state.applied;
            report.state = Some(state);
            Ok(Some(applied))
        }
        Err(KvError::Empty) => Ok(Some((0, 0))),
        Err(source @ KvError::Format { .. }) => Err(InspectError::State { path, source }),
        Err(error) => {
            report.find(Severity::Repairable, format!("{}: {error}", path.display()), FETCH);
            Ok(None)
        }
    }
}

/// The log and the checkpoint must overlap and agree. A member that has taken part in its cluster must have a log.
fn check_fit(
    member: &StoppedMember,
    report: &mut CheckReport,
    log: Option<&BTreeMap<GroupId, Recovered>>,
    state: Option<(u64, u64)>,
) -> Result<(), InspectError> {
    let Some(groups) = log else { return Ok(()) };
    let path = &member.paths.started;
    let io = |source| InspectError::Io { action: "access", path: path.clone(), source };
    let lived = member.disk.exists(path).map_err(io)?;
    let Some(group) = groups.get(&member.group) else {
        if lived || state.is_some_and(|(index, _)| index > 0) {
            let what = format!(
                "log: {} is empty, but the member has already participated in its cluster",
                member.paths.log.display()
            );
            report.find(Severity::Fatal, what, LOG_GONE);
        }
        return Ok(());
    };
    let Some((index, term)) = state else { return Ok(()) };
    if group.compacted.index.0 > index {
        let (first, last) = (index + 1, group.compacted.index.0);
        let what = format!(
            "entries {first} to {last} are missing from both the log and the state file, which ends at index {index}"
        );
        report.find(Severity::Repairable, what, FETCH);
    } else if index > group.last.0 {
        let last = group.last.0;
        let what = format!(
            "the state file (index {index}) is ahead of the log (index {last}) because a snapshot was installed"
        );
        report.find(Severity::Note, what, NOTHING);
    } else if term_at(group, Index(index)).is_some_and(|known| known.0 != term) {
        let what = format!(
            "the state file contains entry {index} from term {term}, but the log has a different term for that entry"
        );
        report.find(Severity::Note, what, NOTHING);
    }
    Ok(())
}

/// The term of an entry. None if the log does not know it.
fn term_at(group: &Recovered, index: Index) -> Option<Term> {
    if index == group.compacted.index {
        return Some(group.compacted.term);
    }
    let runs = group.runs.iter().take_while(|run| run.first <= index);
    runs.last().map(|run| run.term)
}

#[cfg(test)]
mod tests;
