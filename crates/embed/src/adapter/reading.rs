//! Reads checkpoints: to send them to another member, and to search for damage.

use std::path::PathBuf;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use kontiki_engine::{MachineError, ScrubbedState, SnapshotSource};
use kontiki_raft::{Configuration, GroupId, Index, LogPosition, SnapshotMeta};

use crate::checked::Reader;
use crate::states::{Checkpoint, States, Unusable};

/// How much of a checkpoint is checked at a time.
const SCRUB_BYTES: u64 = 1 << 20;

/// A durable checkpoint.
#[derive(Clone, Debug)]
pub struct Saved {
    pub meta: SnapshotMeta,
    /// Its length.
    pub bytes: u64,
}

impl Default for Saved {
    /// There is no checkpoint. All groups without one share this configuration.
    fn default() -> Saved {
        static NOBODY: LazyLock<Arc<Configuration>> = LazyLock::new(Arc::default);
        let meta = SnapshotMeta { position: LogPosition::START, configuration: Arc::clone(&NOBODY) };
        Saved { meta, bytes: 0 }
    }
}

/// Checks the next part of the checkpoint at `saved`, or of a newer one.
pub fn check_part(
    states: &States,
    group: GroupId,
    saved: Index,
    scrub: &mut Option<Checkpoint>,
) -> Result<ScrubbedState, Unusable> {
    let Checkpoint { reader, path, .. } = match scrub {
        Some(checkpoint) => checkpoint,
        None => scrub.insert(states.open(group, saved)?),
    };
    let bytes = reader.read_on(SCRUB_BYTES).map_err(|problem| Unusable { path: path.clone(), problem })?;
    let total = reader.bytes();
    if bytes < SCRUB_BYTES {
        *scrub = None; // the end, so the next round begins
    }
    Ok(ScrubbedState { bytes, total })
}

/// A checkpoint that is being sent to another member. It is checked at the same time.
pub struct Parts {
    reader: Reader,
    group: GroupId,
    path: PathBuf,
}

impl Parts {
    /// Opens the checkpoint at `saved`. A newer one may be durable before the engine knows it, so this also returns what
    /// the checkpoint contains.
    pub fn open(states: &States, group: GroupId, saved: Index) -> Result<(SnapshotMeta, Parts), Unusable> {
        let Checkpoint { head, reader, path } = states.open(group, saved)?;
        match reader.again() {
            Ok(reader) => Ok((head.meta, Parts { reader, group, path })),
            Err(problem) => Err(Unusable { path, problem }),
        }
    }
}

impl SnapshotSource for Parts {
    fn next_rows(&mut self, bytes_max: usize) -> Result<Option<Bytes>, MachineError> {
        self.reader.next_part(bytes_max).map_err(|problem| Unusable { path: self.path.clone(), problem }.of(self.group))
    }
}
