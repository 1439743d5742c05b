//! Makes the state file as small as its content, in the background. A checkpoint is written to a second file, which
//! then replaces the first.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_engine::{CheckpointJob, MachineError};
use kontiki_kv::Kv;
use kontiki_raft::SnapshotMeta;
use kontiki_sync::Mutex;

use crate::data_dir::StateDir;
use crate::machine::{Done, failure, kv_failure};

/// Counts how often the state was replaced. If that happens while the file is being rewritten, the rewritten file must
/// not be used.
#[derive(Clone, Debug, Default)]
pub struct StateGeneration(Arc<Mutex<u64>>);

impl StateGeneration {
    /// Replaces the state by calling `replace`.
    pub fn replace<T>(&self, replace: impl FnOnce() -> T) -> T {
        let mut generation = self.0.lock();
        *generation += 1;
        replace()
    }

    /// The number of the current state.
    pub fn present(&self) -> u64 {
        *self.0.lock()
    }

    /// Calls a function unless the state was replaced since `begun`.
    fn unless_replaced<T>(&self, begun: u64, act: impl FnOnce() -> T) -> Option<T> {
        let generation = self.0.lock();
        (*generation == begun).then(act)
    }
}

/// The work of a checkpoint that rewrites the file. None if another checkpoint is running.
pub fn begin(
    kv: &mut Kv,
    dir: &StateDir,
    generation: &StateGeneration,
    meta: SnapshotMeta,
    opaque: Bytes,
    salt: u64,
) -> Option<CheckpointJob<Done>> {
    let shrink = kv.begin_shrink(opaque)?;
    let (dir, generation, begun) = (dir.clone(), generation.clone(), generation.present());
    Some(Box::new(move || {
        let target = match dir.create_smaller() {
            Ok(target) => target,
            Err(error) => {
                kept(&error);
                let kv = shrink.without_rewriting().run().map_err(kv_failure)?;
                return Ok(Done { meta, kv, rewritten: false });
            }
        };
        let mut replaced = false;
        let install = || {
            generation.unless_replaced(begun, || dir.install_smaller()).unwrap_or_else(|| {
                replaced = true;
                Err(std::io::Error::other("the state file was replaced during the rewrite"))
            })
        };
        match shrink.run(target, salt, install) {
            Ok(shrunk) => {
                if let Some(error) = &shrunk.kept {
                    kept(error);
                    dir.discard_smaller();
                }
                Ok(Done { meta, kv: shrunk.done, rewritten: shrunk.kept.is_none() })
            }
            // The engine has given up this checkpoint, as it does after damage.
            Err(error) if replaced => Err(MachineError { damaged: true, ..failure(error) }),
            Err(error) => Err(kv_failure(error)),
        }
    }))
}

fn kept(error: &dyn std::fmt::Display) {
    tracing::warn!(%error, "could not shrink the state file; continuing with the existing file");
}
