//! What a forced recovery and the restore of a whole cluster need to know about the files of a tenant.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use kontiki_kv::{Command, Options as KvOptions};
use kontiki_raft::{Configuration, LogPosition};
use kontiki_world::Disk;

use super::files::Files;
use super::identity::Identities;
use super::plan::Plan;
use crate::backup_tokens::BackupTokens;
use crate::catalog::{Key, Record};
use crate::data_dir::StateDir;
use crate::snapshot_file::{SnapshotError, SnapshotFile};

/// A disk, and the directory of a tenant on it.
type Location = (Arc<dyn Disk>, PathBuf);

fn files((disk, dir): Location, state: &StateDir) -> Files {
    Files::new(disk, state, dir)
}

/// Creates a first state without keys. `state` is any state directory on the target's disk.
pub(crate) fn create_first_state(
    target: Location,
    state: &StateDir,
    founders: Configuration,
    options: KvOptions,
) -> io::Result<()> {
    files(target, state).create(&Arc::new(founders), options).map(drop).map_err(io::Error::other)
}

/// Makes a snapshot the first state.
pub(crate) fn restore_first_state(
    target: Location,
    state: &StateDir,
    snapshot: &SnapshotFile,
    founders: Configuration,
    bump_revision: u64,
    salt: u64,
) -> Result<(), SnapshotError> {
    files(target, state).restore(snapshot, &Arc::new(founders), bump_revision, salt)
}

/// Creates the first state of a tenant directory that serves these tenants.
pub(crate) fn create_directory(
    target: Location,
    state: &StateDir,
    founders: Configuration,
    options: KvOptions,
    records: &[Record],
    identities: &Identities,
) -> io::Result<()> {
    let mut plan = Plan::default();
    for record in records {
        plan.put(&Key::Tenant(record.id), record);
        plan.put(&Key::Name(record.name.clone()), &record.id);
        // Another restore of the same state gives the tenant the same ID, and may have backups already.
        plan.put(&Key::BackupTokens(record.id), &BackupTokens::of_no_cluster());
        record.port.into_iter().for_each(|position| plan.put(&Key::Port(position), &record.id));
    }
    if let Some(last) = records.iter().filter_map(|record| record.port).max() {
        plan.put(&Key::LastPort, &last);
    }
    identities.entries().iter().for_each(|(key, value)| plan.put(key, value));
    let command = Command::Txn(plan.into_request());
    files(target, state).create_with(&Arc::new(founders), options, Some(&command)).map(drop).map_err(io::Error::other)
}

/// Copies the note of a dormant tenant, if it describes the checkpoint at this position.
pub(crate) fn copy_note(source: Location, target: Location, state: &StateDir, position: LogPosition) {
    if let Some(note) = files(source, state).read_note().filter(|note| note.meta.position == position) {
        files(target, state).write_note(&note);
    }
}
