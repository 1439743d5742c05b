//! Bootstraps groups from exports, atomically (docs/internals/formats/embed.md).
//!
//! An import runs before the node contacts anybody, in three steps:
//!
//! 1. The file `imports` records the groups as unfinished. A later start must repeat or undo their import.
//! 2. Each export becomes its group's checkpoint, and the group's log begins after it, as after a Raft snapshot.
//! 3. Once all state machines have loaded their checkpoints, `imports` records the groups as finished.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_code_size::CollectTree;
use kontiki_engine::FIRST_STATE;
use kontiki_log::{Log, Write};
use kontiki_raft::{Configuration, GroupId, HardState, Index, LogPosition, SnapshotMeta, Ticket};
use kontiki_world::Disk;

use crate::adapter::common::Common;
use crate::batch::BatchMachine;
use crate::checked::{Problem, Reader, read_rows, write_rows};
use crate::error::{StartError, io};
use crate::machine::Snapshot;
use crate::states::head::{Content, Head};

const FILE: &str = "imports";

/// What the data directory records about the import of one group.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Receipt {
    fingerprint: Fingerprint,
    is_finished: bool,
}

/// Identifies the contents of an export.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Fingerprint {
    bytes: u64,
    checksum: u64,
}

/// A verified export. Its reader is behind the head.
struct Export {
    head: Head,
    reader: Reader,
    fingerprint: Fingerprint,
}

/// The imports of one start of a node.
pub struct Imports {
    dir: PathBuf,
    paths: BTreeMap<GroupId, PathBuf>,
    receipts: BTreeMap<GroupId, Receipt>,
    /// The exports that have not been installed yet.
    exports: BTreeMap<GroupId, Export>,
}

impl Imports {
    /// Decides which exports must be imported, and verifies them. This writes nothing, so a wrong path leaves no data
    /// directory behind. The exports are on `source`, or in the operating system's file system. `listed` has the groups
    /// that this start would otherwise bootstrap as empty.
    pub fn prepare(
        disk: &dyn Disk,
        dir: &Path,
        source: Option<&dyn Disk>,
        wanted: &BTreeMap<GroupId, PathBuf>,
        listed: &BTreeSet<GroupId>,
    ) -> Result<Imports, StartError> {
        let receipts = read_receipts(disk, dir)?;
        if let Some((group, _)) = receipts
            .iter()
            .find(|(group, receipt)| !receipt.is_finished && !wanted.contains_key(group) && listed.contains(group))
        {
            return Err(StartError::UnfinishedImport { dir: dir.to_owned(), group: *group });
        }
        let mut exports = BTreeMap::new();
        for (group, path) in wanted {
            let reader = open_export(source, path);
            let Some(receipt) = receipts.get(group).filter(|receipt| receipt.is_finished) else {
                exports.insert(*group, verify(*group, path, reader)?);
                continue;
            };
            // The export is no longer needed, and may be gone. But a different one must not seem to have been restored.
            if reader.and_then(|reader| fingerprint(&reader)).is_ok_and(|found| found != receipt.fingerprint) {
                return Err(StartError::Settings(format!(
                    "Builder::import: group {} already exists on this node, and was imported from a different export \
                     than {}. To keep the group's data, remove the call; to restore this export, use an empty data \
                     directory",
                    group.0,
                    path.display()
                )));
            }
        }
        Ok(Imports { dir: dir.to_owned(), paths: wanted.clone(), receipts, exports })
    }

    pub fn has_work(&self) -> bool {
        !self.exports.is_empty()
    }

    pub fn is_unfinished(&self, group: GroupId) -> bool {
        self.receipts.get(&group).is_some_and(|receipt| !receipt.is_finished)
    }

    /// Step 1, which may be repeated. The directory must be locked. `exists` says whether the node has a group.
    pub fn begin(&mut self, disk: &dyn Disk, exists: impl Fn(GroupId) -> bool) -> Result<(), StartError> {
        let stored = read_receipts(disk, &self.dir)?;
        if stored != self.receipts {
            // Another process has used the directory since `prepare`.
            return Err(StartError::Locked { dir: self.dir.clone() });
        }
        for (group, export) in &self.exports {
            if exists(*group) && !self.is_unfinished(*group) {
                return Err(StartError::Settings(format!(
                    "Builder::import: group {} already exists or once existed on this node. To keep the group's data, \
                     remove the call; to restore the export, use an empty data directory",
                    group.0
                )));
            }
            self.receipts.insert(*group, Receipt { fingerprint: export.fingerprint, is_finished: false });
        }
        if stored == self.receipts { Ok(()) } else { self.save(disk) }
    }

    /// Step 2. Returns the groups whose logs have changed.
    pub fn install<M: BatchMachine>(
        &mut self,
        common: &Common<M>,
        log: &mut Log,
        has_live_groups: bool,
        now_ms: u64,
    ) -> Result<Vec<GroupId>, StartError> {
        self.drop_abandoned(common, log, has_live_groups)?;
        let groups: Vec<GroupId> = self.exports.keys().copied().collect();
        if groups.is_empty() {
            return Ok(groups);
        }
        let written = self.write_checkpoints(common, log, has_live_groups, now_ms);
        // An import that can never succeed must not keep the node's other groups from starting.
        if written.is_err() && has_live_groups {
            self.roll_back(common, groups.iter().copied().filter(|group| log.recovered(*group).is_none()))?;
        }
        for (group, position) in written? {
            let hard_state = Some(HardState { term: position.term, voted_for: None });
            log.reset(group, position);
            log.save(Write { group, ticket: Ticket(1), hard_state, entries: Vec::new() });
        }
        let mut durable = 0;
        while let Some(job) = log.start_write() {
            durable += log.finish_write(job.run().map_err(storage)?).len();
        }
        if durable < groups.len() {
            return Err(no_space());
        }
        Ok(groups)
    }

    /// Handles unfinished imports that this start does not repeat. Only a node with other data may go on without them.
    fn drop_abandoned<M: BatchMachine>(
        &mut self,
        common: &Common<M>,
        log: &Log,
        has_live_groups: bool,
    ) -> Result<(), StartError> {
        let is_abandoned = |group: &GroupId| self.is_unfinished(*group) && !self.exports.contains_key(group);
        let abandoned: Vec<GroupId> = self.receipts.keys().copied().filter(is_abandoned).collect();
        if abandoned.is_empty() {
            return Ok(());
        }
        if let Some(group) = abandoned.iter().find(|group| !has_live_groups || log.recovered(**group).is_some()) {
            return Err(StartError::UnfinishedImport { dir: self.dir.clone(), group: *group });
        }
        tracing::warn!(groups = ?abandoned, "discarding an interrupted import that is no longer requested");
        self.roll_back(common, abandoned.into_iter())
    }

    /// With `loads`, this also proves that the state machines accept the checkpoints, while the import can be undone.
    fn write_checkpoints<M: BatchMachine>(
        &mut self,
        common: &Common<M>,
        log: &Log,
        loads: bool,
        now_ms: u64,
    ) -> Result<BTreeMap<GroupId, LogPosition>, StartError> {
        let members = common.share(Configuration::of([common.member]));
        let mut positions = BTreeMap::new();
        for (group, export) in std::mem::take(&mut self.exports) {
            assert!(self.is_unfinished(group), "only a group that has never run is overwritten");
            let index = first_index(export.head.meta.position.index.max(log.last(group)), now_ms);
            let position = LogPosition { term: FIRST_STATE.term, index };
            write_checkpoint(common, group, SnapshotMeta { position, configuration: Arc::clone(&members) }, export)?;
            if loads {
                let checkpoint = common.states.open(group, index).map_err(|file| storage(file.of(group)))?;
                common.load(group, checkpoint).map_err(|error| self.name_export(group, error.at_start(group)))?;
            }
            positions.insert(group, position);
        }
        Ok(positions)
    }

    /// Deletes groups that the log does not know. Their receipts go last, so a crash leaves the import unfinished.
    fn roll_back<M: BatchMachine>(
        &mut self,
        common: &Common<M>,
        groups: impl Iterator<Item = GroupId>,
    ) -> Result<(), StartError> {
        let states = &common.states;
        for group in groups {
            common.clear_machine(group).map_err(storage)?;
            states.remove_file(group, &states.path(group)).map_err(storage)?;
            states.complete(group, &states.request(group, None)).map_err(storage)?.ok_or_else(no_space)?;
            self.receipts.remove(&group);
        }
        self.save(&*states.disk)
    }

    /// Makes an error name the user's export instead of its copy in the data directory.
    pub fn name_export(&self, group: GroupId, error: StartError) -> StartError {
        match (error, self.paths.get(&group)) {
            (StartError::Unreadable { source, .. }, Some(path)) => {
                StartError::Unreadable { path: path.clone(), source }
            }
            (error, _) => error,
        }
    }

    /// Step 3.
    pub fn finish(mut self, disk: &dyn Disk) -> Result<(), StartError> {
        assert!(!self.has_work(), "all exports are installed");
        if self.receipts.values().all(|receipt| receipt.is_finished) {
            return Ok(());
        }
        for receipt in self.receipts.values_mut() {
            receipt.is_finished = true;
        }
        self.save(disk)
    }

    fn save(&self, disk: &dyn Disk) -> Result<(), StartError> {
        let path = self.dir.join(FILE);
        let rows = self.receipts.iter().map(|(group, Receipt { fingerprint, is_finished })| {
            [group.0, fingerprint.bytes, fingerprint.checksum, u64::from(*is_finished)]
        });
        write_rows(disk, &path, rows).map_err(io("write", path.display()))
    }
}

/// The old cluster has gone on issuing indexes after its export, and so may a cluster from an earlier import of the
/// same file. The time in microseconds exceeds all of them unless a group averaged a million entries per second.
pub fn first_index(last_known: Index, now_ms: u64) -> Index {
    let by_clock = Index(now_ms.saturating_mul(1_000));
    if by_clock <= last_known {
        tracing::warn!(
            "this node's clock is behind the time of an earlier import or forced recovery, so the indexes and fencing \
             tokens of lost commands may be reused"
        );
    }
    last_known.next().max(by_clock)
}

fn write_checkpoint<M>(
    common: &Common<M>,
    group: GroupId,
    meta: SnapshotMeta,
    export: Export,
) -> Result<(), StartError> {
    let states = &common.states;
    // An interrupted attempt may have left the checkpoint of another export.
    states.complete_removal(group, &states.request(group, None)).map_err(storage)?;
    let Export { head, mut reader, .. } = export;
    let copy = Snapshot::write_later(move |out| {
        std::io::copy(&mut reader, out)?;
        Ok(())
    });
    let head = Head { content: head.content, ..Head::of_state(meta, Vec::new()) };
    let request = states.request(group, Some((head, common.machines.stopping.snapshot(copy))));
    match states.complete(group, &request).map_err(storage)? {
        Some(_) => Ok(()),
        None => Err(request.take_failure().map_or_else(no_space, storage)),
    }
}

fn storage(error: impl std::fmt::Display) -> StartError {
    StartError::Storage(format!("Builder::import: {error}"))
}

fn no_space() -> StartError {
    storage("the disk is full: free up disk space, and repeat the import")
}

fn read_receipts(disk: &dyn Disk, dir: &Path) -> Result<BTreeMap<GroupId, Receipt>, StartError> {
    let path = dir.join(FILE);
    let rows = read_rows(disk, &path).map_err(|problem| match problem {
        Problem::Io(error) => io("open", path.display())(error),
        problem => StartError::Storage(format!(
            "{} {problem}: if this node has started successfully since its import, delete the file and remove \
             Builder::import. Otherwise, repeat the import with an empty data directory",
            path.display()
        )),
    })?;
    let receipt = |[group, bytes, checksum, finished]: [u64; 4]| {
        (GroupId(group), Receipt { fingerprint: Fingerprint { bytes, checksum }, is_finished: finished == 1 })
    };
    Ok(rows.into_iter().map(receipt).collect_map())
}

/// Opens a file on a simulated disk, or a user's file, which may be a link or read-only.
pub fn open_export(source: Option<&dyn Disk>, path: &Path) -> Result<Reader, Problem> {
    match source {
        Some(disk) => Reader::open(disk, path)?.ok_or_else(|| Problem::Io(std::io::ErrorKind::NotFound.into())),
        None => Reader::of_file(std::fs::File::open(path).map_err(Problem::Io)?),
    }
}

fn fingerprint(reader: &Reader) -> Result<Fingerprint, Problem> {
    Ok(Fingerprint { bytes: reader.bytes(), checksum: reader.stated_checksum()?.into() })
}

/// Checks every byte of an export.
fn verify(group: GroupId, path: &Path, reader: Result<Reader, Problem>) -> Result<Export, StartError> {
    let wrong = |what: String| StartError::Settings(format!("Builder::import: {} {what}", path.display()));
    let unusable = |problem: Problem| wrong(format!("{problem}: use a complete file written by Group::export"));
    let mut reader = reader.map_err(unusable)?;
    reader.again().and_then(Reader::finish).map_err(unusable)?;
    let (found, head) = Head::read_any(&mut reader).map_err(unusable)?;
    if found != group {
        return Err(wrong(format!("contains group {}, not group {}", found.0, group.0)));
    }
    if head.content != Content::State && !head.is_export() {
        return Err(wrong("was not written by Group::export".to_owned()));
    }
    Ok(Export { fingerprint: fingerprint(&reader).map_err(unusable)?, head, reader })
}
