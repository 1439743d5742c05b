//! Recovers the tenant directory, and then every tenant that it lists.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_code_size::ColdSort;
use kontiki_engine::{FIRST_STATE, Payload, decode_payload};
use kontiki_kv::{Command, KeyRange, Proposer, PutRequest, RangeRequest, RequestOp, TxnRequest};
use kontiki_log::Entry;
use kontiki_raft::{GroupId, Index, LogPosition};

use super::error::{RecoveryError, state_error, write_error};
use super::merge::Merge;
use super::output::Output;
use super::report::{Group, GroupReport, Outcome, Report};
use super::sources::{Checkpoint, Sources, Survivor};
use crate::backup_tokens::BackupTokens;
use crate::catalog::{Catalog, DIRECTORY, Key, Limits, Record, STARTED, State};
use crate::data_dir::StateDir;
use crate::entry::{Proposal, encode_entry_in};
use crate::inspect::InspectError;
use crate::tenants::recovered::{copy_note, create_first_state};

const DIRECTORY_GROUP: GroupId = GroupId(DIRECTORY);

/// Writes the newest surviving copy of the tenant directory and of every tenant to a member that is not running, in
/// place of the tenants that it has. `progress` gets the number of tenants that are done.
///
/// # Errors
/// If a survivor cannot be read for another reason than corruption, or if the output cannot be written.
pub fn recover_tenants(
    survivors: &[Survivor],
    output: &Output,
    progress: &mut dyn FnMut(u64),
) -> Result<Report, RecoveryError> {
    let dir = output.member_dir.join("tenants");
    output.clear(&dir).map_err(write_error(&dir))?;
    let mut report = Report::default();
    let sources = Sources::read(survivors, DIRECTORY_GROUP, &mut report)?;
    if sources.unreadable.is_empty() && sources.logs.iter().all(BTreeMap::is_empty) {
        return Ok(report);
    }
    let mut recovery = Recovery { sources, output, dir, report, merges: BTreeMap::new(), lost: Vec::new() };
    recovery.run(progress)?;
    Ok(recovery.report)
}

struct Recovery<'a> {
    sources: Sources<'a>,
    output: &'a Output,
    /// The new directory of all tenants.
    dir: PathBuf,
    report: Report,
    /// The tenants whose checkpoint is in place, with the entries that follow it.
    merges: BTreeMap<GroupId, Merge>,
    /// The tenants without a copy.
    lost: Vec<GroupId>,
}

impl Recovery<'_> {
    fn run(&mut self, progress: &mut dyn FnMut(u64)) -> Result<(), RecoveryError> {
        let checkpoint = self.copy_checkpoint(DIRECTORY_GROUP)?;
        if checkpoint.taken.is_none() {
            self.create_first_state(DIRECTORY_GROUP)?;
        }
        let base = checkpoint.taken.map_or(FIRST_STATE, |(_, position)| position);
        let (merge, entries) = self.sources.merge_and_read(DIRECTORY_GROUP, base)?;
        let catalog = self.replay_directory(&entries)?;
        let directory = checkpoint.report(Group::Directory, &merge);
        let is_complete = directory.outcome == Outcome::Complete && self.sources.unreadable.is_empty();
        self.report.groups.push(directory);

        let mut records: Vec<&Record> = catalog.records.values().map(|(record, _)| &**record).collect();
        records.cold_sort_by_key(|record| (record.name.clone(), record.id));
        for (done, record) in (1..).zip(records) {
            self.recover_listed(record)?;
            progress(done);
        }
        for id in &catalog.unreadable {
            // A later version wrote the record, so only the ID is known.
            self.recover(*id, Group::Tenant { id: *id, name: format!("{id:x}"), is_deleted: false }, None)?;
        }
        // A complete directory lacks only tenants that were permanently deleted, and those must not come back.
        let registrations = if is_complete { Vec::new() } else { self.recover_unlisted(&catalog)? };

        let mut log = self.output.create_log(&self.dir.join("wal"))?;
        log.add_forced(DIRECTORY_GROUP, &merge, entries, registrations)?;
        for (group, entries) in self.sources.entries(&self.merges)? {
            log.add_forced(group, &self.merges[&group], entries, Vec::new())?;
        }
        for group in &self.lost {
            log.add_without_entries(*group, FIRST_STATE);
        }
        log.finish()?;
        self.output.mark(&self.output.member_dir.join(STARTED))
    }

    fn tenant_dir(&self, group: GroupId) -> PathBuf {
        self.dir.join(format!("{:016x}", group.0))
    }

    fn state_dir(&self, group: GroupId) -> Result<StateDir, RecoveryError> {
        self.output.state_dir(&self.tenant_dir(group))
    }

    fn copy_checkpoint(&mut self, group: GroupId) -> Result<Checkpoint, RecoveryError> {
        let state = self.state_dir(group)?;
        let checkpoint = self.sources.copy_checkpoint(group, self.output, &state, &mut self.report)?;
        if let Some((survivor, position)) = checkpoint.taken {
            // Without its note, a dormant tenant would be opened at the first start, and there can be thousands.
            let source = self.sources.survivors[survivor].files(group);
            let target = (Arc::clone(&self.output.disk), self.tenant_dir(group));
            copy_note((source.disk, source.paths.state), target, &state, position);
        }
        Ok(checkpoint)
    }

    /// Creates the state without keys with which a group begins, unless it was restored from a snapshot.
    fn create_first_state(&self, group: GroupId) -> Result<(), RecoveryError> {
        let dir = self.tenant_dir(group);
        let target = (Arc::clone(&self.output.disk), dir.clone());
        create_first_state(target, &self.state_dir(group)?, self.output.alone(), self.output.kv_options())
            .map_err(write_error(&dir))
    }

    /// The tenant directory as the member will have it after applying these entries. They are applied only in memory.
    fn replay_directory(&self, entries: &[Entry]) -> Result<Catalog, RecoveryError> {
        let state = self.state_dir(DIRECTORY_GROUP)?;
        let failed = state_error(&state.current());
        let mut kv = self.output.open_state(&state)?;
        for Entry { index, term, payload } in entries {
            match decode_payload(payload).map_err(|_| RecoveryError::UnknownEntry(index.0))? {
                Payload::Command(bytes) if crate::timelines::decode_entry(&bytes).is_some() => kv.skip(index.0, term.0),
                Payload::Command(bytes) => {
                    let proposal = Proposal::read(bytes).map_err(|_| RecoveryError::UnknownEntry(index.0))?;
                    let mut batch = kv.batch();
                    batch.apply_as(index.0, term.0, &proposal.proposer, &proposal.command, false).map_err(&failed)?;
                }
                Payload::Blank | Payload::Configuration(_) => kv.skip(index.0, term.0),
            }
        }
        let all = KeyRange { key: Bytes::from_static(&[0]), range_end: Bytes::from_static(&[0]) };
        let rows = match kv.reader().range(&RangeRequest { range: all, ..RangeRequest::default() }) {
            Ok((rows, _)) => rows.kvs,
            Err(kontiki_kv::Failure::Storage(error)) => return Err(failed(error)),
            Err(kontiki_kv::Failure::Operation(error)) => unreachable!("the current revision can be read: {error}"),
        };
        let mut catalog = Catalog::default();
        for row in rows {
            if let Some(key) = Key::read(&row.key) {
                catalog.set(key, Some(&row.value), row.mod_revision);
            }
        }
        Ok(catalog)
    }

    fn recover_listed(&mut self, record: &Record) -> Result<(), RecoveryError> {
        let is_deleted = match record.state {
            State::Serving => false,
            State::Deleted { .. } => true,
            // No client has used it. The member removes the record when it expires.
            State::Restoring { .. } => return Ok(()),
        };
        self.recover(record.id, Group::Tenant { id: record.id, name: record.name.clone(), is_deleted }, Some(record))
    }

    /// Puts the checkpoint of a tenant in place, and chooses the entries that follow it.
    fn recover(&mut self, id: u64, name: Group, record: Option<&Record>) -> Result<(), RecoveryError> {
        let group = GroupId(id);
        if self.sources.was_removed(group) {
            self.give_up(group, name);
            return Ok(());
        }
        let checkpoint = self.copy_checkpoint(group)?;
        let merge = self.sources.merge(group, checkpoint.taken.map_or(FIRST_STATE, |(_, position)| position));
        let report = checkpoint.report(name.clone(), &merge);
        if checkpoint.taken.is_none() {
            let can_rebuild = record.is_some_and(|record| self.has_whole_history(record));
            if !can_rebuild || report.outcome != Outcome::Complete {
                self.give_up(group, name);
                return Ok(());
            }
            self.create_first_state(group)?;
        }
        self.report.groups.push(report);
        self.merges.insert(group, merge);
        Ok(())
    }

    /// Whether a survivor has had a tenant from its empty beginning. A member that was added later and has not received
    /// the tenant yet has no entries either, but says nothing about its data.
    fn has_whole_history(&self, record: &Record) -> bool {
        let knows_beginning =
            |(number, survivor): (usize, &Survivor)| match self.sources.logs[number].get(&GroupId(record.id)) {
                Some(log) => log.last > Index(0),
                // It had not created its replica yet.
                None => {
                    let is_founder = record.founders.iter().any(|(id, _)| *id == survivor.owner.member_id);
                    is_founder && !self.sources.unreadable.contains(&number)
                }
            };
        !record.is_restored && self.sources.survivors.iter().enumerate().any(knows_beginning)
    }

    fn give_up(&mut self, id: GroupId, group: Group) {
        let entries_from = BTreeSet::new();
        let last = LogPosition::START;
        self.report.groups.push(GroupReport { group, outcome: Outcome::Lost, state_from: None, entries_from, last });
        self.lost.push(id);
    }

    /// Recovers the tenants whose records are lost. Returns the commands that give them new ones.
    ///
    /// What is left of an old record may be outdated, and could give one customer's name or port to another customer's
    /// data. So the new record has a name that no certificate has, no port and no admissions.
    fn recover_unlisted(&mut self, catalog: &Catalog) -> Result<Vec<Bytes>, RecoveryError> {
        let mut ids = BTreeSet::new();
        let mut former_names = BTreeMap::new();
        for (number, survivor) in self.sources.survivors.iter().enumerate() {
            former_names.extend(survivor.member.tenant_names());
            ids.extend(self.sources.logs[number].iter().filter(|(_, log)| log.last > Index(0)).map(|(id, _)| id.0));
            if self.sources.unreadable.contains(&number) {
                ids.extend(tenants_with_files(survivor)?);
            }
        }
        ids.retain(|id| !catalog.has(*id) && !self.sources.was_removed(GroupId(*id)));

        let mut commands = Vec::new();
        for id in ids {
            let name = format!("recovered-{id:x}");
            self.recover(id, Group::Unlisted { id, name: name.clone(), former_name: former_names.remove(&id) }, None)?;
            commands.push(self.registration(id, name));
        }
        Ok(commands)
    }

    /// The entry that adds a tenant to the directory.
    fn registration(&self, id: u64, name: String) -> Bytes {
        let record = Record {
            id,
            name: name.clone(),
            created_ms: self.output.now_ms,
            state: State::Serving,
            port: None,
            admits: BTreeSet::new(),
            admitted_by: Vec::new(),
            limits: Limits::default(),
            founders: vec![(self.output.member_id, Some(self.output.incarnation.0))],
            is_restored: true, // so that no member ever creates an empty first state for it
            epoch: 0,
        };
        let put = |key: Key, json: serde_json::Result<Vec<u8>>| {
            let value = json.expect("these are numbers and texts").into();
            RequestOp::Put(PutRequest { key: key.bytes(), value, ..PutRequest::default() })
        };
        let success = vec![
            put(Key::Tenant(id), serde_json::to_vec(&record)),
            put(Key::Name(name), serde_json::to_vec(&id)),
            // The lost members may still use its first backup directory.
            put(Key::BackupTokens(id), serde_json::to_vec(&BackupTokens::of_no_cluster())),
        ];
        let command = Command::Txn(TxnRequest { success, ..TxnRequest::default() });
        encode_entry_in(0, 0, 0, &Proposer::Anonymous, &command, 0)
    }
}

/// The IDs of the tenants that have a subdirectory at a survivor.
fn tenants_with_files(survivor: &Survivor) -> Result<Vec<u64>, InspectError> {
    let dir = survivor.member.paths.member.join("tenants");
    let io = |source| InspectError::Io { action: "read", path: dir.clone(), source };
    if !survivor.member.disk.exists(&dir).map_err(io)? {
        return Ok(Vec::new());
    }
    let names = survivor.member.disk.list_dirs(&dir).map_err(io)?;
    let ids = names.iter().filter_map(|name| u64::from_str_radix(name, 16).ok());
    // A tenant that was removed can leave an empty subdirectory.
    let has_state = |id: &u64| survivor.member.disk.exists(&survivor.files(GroupId(*id)).state_path()).unwrap_or(true);
    Ok(ids.filter(has_state).collect())
}
