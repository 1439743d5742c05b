//! What a forced recovery needs to know about the files of a tenant.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use kontiki_kv::Options as KvOptions;
use kontiki_raft::{Configuration, LogPosition};
use kontiki_world::Disk;

use super::files::Files;
use crate::data_dir::StateDir;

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

/// Copies the note of a dormant tenant, if it describes the checkpoint at this position.
pub(crate) fn copy_note(source: Location, target: Location, state: &StateDir, position: LogPosition) {
    if let Some(note) = files(source, state).read_note().filter(|note| note.meta.position == position) {
        files(target, state).write_note(&note);
    }
}
