//! Reads the logs and the state files of the survivors. A corrupt file is reported and passed over.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_code_size::{ColdSort, CollectTree};
use kontiki_engine::is_tombstone;
use kontiki_kv::{Inspection, KvError};
use kontiki_log::{Entry, Identity as LogIdentity, LogError, Recovered, Seen, What, inspect};
use kontiki_raft::{GroupId, Index, LogPosition, Term};
use kontiki_world::Disk;

use super::error::RecoveryError;
use super::merge::Merge;
use super::output::Output;
use super::report::{Group, GroupReport, Outcome, Report};
use crate::data_dir::StateDir;
use crate::entry::GROUP;
use crate::inspect::{InspectError, StoppedMember};

/// The data directory of a stopped member.
#[derive(Debug)]
pub struct Survivor {
    pub(super) dir: PathBuf,
    pub(super) member: StoppedMember,
    /// The member, which its logs must name as their owner.
    pub(super) owner: LogIdentity,
}

impl Survivor {
    /// The files in the directory `member` of any disk. The caller must make sure that no process uses them.
    #[must_use]
    pub fn on_disk(disk: Arc<dyn Disk>, member_dir: &Path, owner: LogIdentity) -> Survivor {
        Survivor { dir: member_dir.to_owned(), member: StoppedMember::on_disk(disk, member_dir), owner }
    }

    /// The files of one of its groups.
    pub(super) fn files(&self, group: GroupId) -> StoppedMember {
        if group == GROUP { self.member.default_tenant() } else { self.member.tenant(group.0) }
    }

    /// Gives every record of the log that contains a group to `each`. The inner error means that the log is corrupt.
    pub(super) fn read_log(
        &self,
        group: GroupId,
        each: &mut dyn FnMut(Seen),
    ) -> Result<Result<BTreeMap<GroupId, Recovered>, LogError>, RecoveryError> {
        let StoppedMember { disk, paths, .. } = self.files(group);
        let io = |source| InspectError::Io { action: "access", path: paths.log.clone(), source };
        if !disk.exists(&paths.log).map_err(io)? {
            return Ok(Ok(BTreeMap::new()));
        }
        let log = match inspect(disk, &paths.log, each) {
            Ok(log) => log,
            Err(error @ LogError::Damaged { .. }) => return Ok(Err(error)),
            Err(error) => return Err(error.into()),
        };
        if log.identity.is_some_and(|found| found != self.owner) {
            return Err(RecoveryError::ForeignLog { dir: self.dir.clone(), log: paths.log });
        }
        Ok(Ok(log.groups))
    }

    /// Opens the state of a group. The inner error means that the file is corrupt.
    pub(super) fn open_state(&self, group: GroupId) -> Result<Result<Option<Inspection>, KvError>, RecoveryError> {
        match self.files(group).state() {
            Ok(state) => Ok(Ok(state.filter(|state| !state.opaque().is_empty()))),
            // Another version can read such a file, so passing it over would lose data for no reason.
            Err(error @ InspectError::State { source: KvError::Format { .. }, .. }) => Err(error.into()),
            Err(InspectError::State { source, .. }) => Ok(Err(source)),
            Err(error) => Err(error.into()),
        }
    }
}

/// The checkpoint that was copied for a group.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Checkpoint {
    /// The survivor that it comes from, and its position. `None` if no survivor has an intact one.
    pub taken: Option<(usize, LogPosition)>,
    /// The position of the newest checkpoint, intact or not.
    pub newest: LogPosition,
}

impl Checkpoint {
    /// Describes the copy that consists of this checkpoint and these entries.
    pub fn report(&self, group: Group, merge: &Merge) -> GroupReport {
        let last = merge.last();
        let newest = merge.newest.max(self.newest);
        GroupReport {
            group,
            outcome: if newest > last { Outcome::Incomplete { newest } } else { Outcome::Complete },
            state_from: self.taken.map(|(survivor, _)| survivor),
            entries_from: merge.steps.iter().map(|step| step.survivor).collect_set(),
            last,
        }
    }
}

/// One log of each survivor: the default tenant's, or the one that all other groups share.
pub(super) struct Sources<'a> {
    pub survivors: &'a [Survivor],
    /// The groups in each survivor's log.
    pub logs: Vec<BTreeMap<GroupId, Recovered>>,
    /// The survivors whose log is corrupt or lost as a whole.
    pub unreadable: Vec<usize>,
    /// A group in that log.
    group: GroupId,
}

impl<'a> Sources<'a> {
    /// Finds out how far the groups go in the logs that contain `group`.
    pub fn read(survivors: &'a [Survivor], group: GroupId, report: &mut Report) -> Result<Sources<'a>, RecoveryError> {
        let mut sources = Sources { survivors, logs: Vec::new(), unreadable: Vec::new(), group };
        for (number, survivor) in survivors.iter().enumerate() {
            let StoppedMember { disk, paths, .. } = survivor.files(group);
            let io = |source| InspectError::Io { action: "access", path: paths.started.clone(), source };
            let has_started = disk.exists(&paths.started).map_err(io)?;
            let log = survivor.read_log(group, &mut |_| ())?;
            let problem = match &log {
                Ok(groups) if groups.is_empty() && has_started => Some("the write-ahead log is missing".to_owned()),
                Ok(_) => None,
                Err(LogError::Damaged { damage, .. }) => Some(format!("the write-ahead log is corrupt: {damage}")),
                Err(error) => Some(error.to_string()),
            };
            if let Some(problem) = problem {
                report.problems.push(format!("{}: {problem}", paths.log.display()));
                report.has_unreadable_log = true;
                sources.unreadable.push(number);
            }
            let groups = log.unwrap_or_default();
            if groups.values().any(|group| !group.gaps.is_empty()) {
                report.problems.push(format!("{}: some log entries are corrupt", paths.log.display()));
            }
            sources.logs.push(groups);
        }
        Ok(sources)
    }

    /// Whether a survivor has removed its replica, which it does only after the tenant was permanently deleted.
    pub fn was_removed(&self, group: GroupId) -> bool {
        self.logs.iter().filter_map(|groups| groups.get(&group)).any(|log| is_tombstone(&log.hard_state))
    }

    /// Copies the newest intact checkpoint of a group to `target`.
    pub fn copy_checkpoint(
        &self,
        group: GroupId,
        output: &Output,
        target: &StateDir,
        report: &mut Report,
    ) -> Result<Checkpoint, RecoveryError> {
        let mut pass_over = |survivor: usize, error: KvError| {
            let path = self.survivors[survivor].files(group).state_path();
            report.problems.push(format!("{}: {error}", path.display()));
        };
        let mut states = Vec::new();
        for (number, survivor) in self.survivors.iter().enumerate() {
            match survivor.open_state(group)? {
                Ok(state) => states.extend(state.map(|state| (number, state))),
                Err(error) => pass_over(number, error),
            }
        }
        states.cold_sort_by_key(|(survivor, state)| (Reverse(state.applied().0), *survivor));

        let mut checkpoint = Checkpoint::default();
        for (survivor, state) in states {
            let (index, term) = state.applied();
            let position = LogPosition { term: Term(term), index: Index(index) };
            checkpoint.newest = checkpoint.newest.max(position);
            match output.copy_state(state.snapshot(), target)? {
                Ok(()) => return Ok(Checkpoint { taken: Some((survivor, position)), ..checkpoint }),
                Err(error) => pass_over(survivor, error),
            }
        }
        Ok(checkpoint)
    }

    /// Chooses the entries that follow a position.
    pub fn merge(&self, group: GroupId, base: LogPosition) -> Merge {
        let logs: Vec<Option<&Recovered>> = self.logs.iter().map(|groups| groups.get(&group)).collect();
        Merge::new(base, &logs)
    }

    /// Reads the chosen entries of these groups, in one pass over each log. Only entries that no checkpoint contains are
    /// kept in memory.
    pub fn entries(&self, merges: &BTreeMap<GroupId, Merge>) -> Result<BTreeMap<GroupId, Vec<Entry>>, RecoveryError> {
        let mut found: BTreeMap<(GroupId, Index), Entry> = BTreeMap::new();
        for (number, survivor) in self.survivors.iter().enumerate() {
            if !merges.values().flat_map(|merge| &merge.steps).any(|step| step.survivor == number) {
                continue;
            }
            let mut keep = |seen: Seen| {
                let What::Entries { entries: Some(entries), .. } = seen.what else { return };
                let Some(merge) = merges.get(&seen.group) else { return };
                for entry in entries {
                    if merge.step(entry.index).is_some_and(|step| step.survivor == number && step.term == entry.term) {
                        found.insert((seen.group, entry.index), entry);
                    }
                }
            };
            survivor.read_log(self.group, &mut keep)??;
        }
        let mut all = BTreeMap::new();
        for (group, merge) in merges {
            let take =
                |index| found.remove(&(*group, Index(index))).ok_or(RecoveryError::Unsteady { group: group.0, index });
            let entries = (merge.base.index.0 + 1..=merge.last().index.0).map(take);
            all.insert(*group, entries.collect::<Result<Vec<Entry>, RecoveryError>>()?);
        }
        Ok(all)
    }

    /// Chooses and reads the entries of one group.
    pub fn merge_and_read(&self, group: GroupId, base: LogPosition) -> Result<(Merge, Vec<Entry>), RecoveryError> {
        let mut merges = std::iter::once((group, self.merge(group, base))).collect_map();
        let entries = self.entries(&merges)?.remove(&group).unwrap_or_default();
        Ok((merges.remove(&group).expect("it was inserted above"), entries))
    }
}
