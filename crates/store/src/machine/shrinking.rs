//! Makes the state file as small as its content, in the background. Checkpoints follow each other without a pause, and each
//! one is followed by a step of a [`Rewrite`] into a second file, which finally replaces the first.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_engine::MachineError;
use kontiki_kv::{CheckpointDone, KvError, Rewrite};
use kontiki_sync::Mutex;

use crate::data_dir::StateDir;
use crate::machine::{StoreMachine, failure, kv_failure};

/// How long a step may pause in all. The next checkpoint waits for it.
pub const RESTS_MAX: Duration = Duration::from_millis(500);

const NO_ROOM: &str = "the disk has no room for a second copy of the database; free up space, and defragment again";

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

/// How far a step has come.
#[derive(Debug)]
pub enum Shrinking {
    /// The next checkpoint takes another step.
    Continues(Box<Rewrite>),
    /// The new file has replaced the old one.
    Installed,
    /// The old file stays.
    GivenUp,
}

/// The step that follows a checkpoint.
pub struct Step {
    /// None before the first step.
    rewrite: Option<Box<Rewrite>>,
    dir: StateDir,
    generation: StateGeneration,
    begun: u64,
    salt: u64,
}

impl Step {
    /// If it installs the new file, it replaces `done` with the same checkpoint in that file.
    pub fn run(mut self, done: &mut CheckpointDone, rest: &mut dyn FnMut()) -> Result<Shrinking, MachineError> {
        let rewrite = match self.advance(done, rest) {
            // The engine drops the result of a replaced state, on a thread that must not wait for a file to close.
            Ok((rewrite, false)) if self.generation.present() != self.begun => {
                drop(rewrite);
                self.dir.discard_smaller();
                return Ok(Shrinking::GivenUp);
            }
            Ok((rewrite, false)) => return Ok(Shrinking::Continues(rewrite)),
            Ok((rewrite, true)) => rewrite,
            Err(error) => {
                self.dir.discard_smaller();
                if done.is_damaged() {
                    return Err(MachineError { damaged: true, ..error });
                }
                tracing::warn!(
                    path = %self.dir.current().display(),
                    error = error.reason,
                    "could not shrink the state file; continuing with the existing file"
                );
                return Ok(Shrinking::GivenUp);
            }
        };
        let mut replaced = false;
        let install = || {
            self.generation.unless_replaced(self.begun, || self.dir.install_smaller()).unwrap_or_else(|| {
                replaced = true;
                Err(std::io::Error::other("the state file was replaced during the rewrite"))
            })
        };
        *done = match rewrite.install(done, install) {
            Ok(installed) => installed,
            // The engine has given up this checkpoint, as it does after damage.
            Err(error) if replaced => {
                self.dir.discard_smaller();
                return Err(MachineError { damaged: true, ..failure(error) });
            }
            Err(error) => return Err(kv_failure(error)),
        };
        Ok(Shrinking::Installed)
    }

    fn advance(&mut self, done: &CheckpointDone, rest: &mut dyn FnMut()) -> Result<(Box<Rewrite>, bool), MachineError> {
        // If a snapshot or a repair has replaced the state since the last step, the copy starts over.
        let mut rewrite = match self.rewrite.take().filter(|rewrite| rewrite.follows(done)) {
            Some(rewrite) => rewrite,
            None => {
                let target = self.dir.create_smaller().map_err(failure)?;
                Box::new(Rewrite::begin(done, target, self.salt).map_err(copy_failure)?)
            }
        };
        let is_complete = self.dir.has_smaller() && rewrite.advance(done, rest).map_err(copy_failure)?;
        let is_intact = if is_complete { self.dir.keep_smaller() } else { self.dir.has_smaller() };
        if !is_intact {
            return Err(failure(NO_ROOM));
        }
        Ok((rewrite, is_complete))
    }
}

/// The state's own message for a full disk advises a restart, which a copy does not need.
fn copy_failure(error: KvError) -> MachineError {
    if error.is_full() { failure(NO_ROOM) } else { kv_failure(error) }
}

impl StoreMachine {
    /// True while a defragmentation is waiting or running. It survives the replacement of the state, and keeps a tenant open.
    pub(crate) fn is_shrinking(&self) -> bool {
        self.has_begun_shrinking || self.link.shrink_wanted.load(Relaxed)
    }

    pub(super) fn begin_shrinking_step(&mut self) -> Step {
        // A request that arrives during a copy gets another one, because what it wants removed may have been copied.
        if self.rewrite.is_none() {
            self.link.shrink_wanted.store(false, Relaxed);
        }
        self.has_begun_shrinking = true;
        Step {
            rewrite: self.rewrite.take(),
            dir: self.options.state.clone(),
            generation: self.generation.clone(),
            begun: self.generation.present(),
            salt: self.options.entropy.draw(),
        }
    }

    pub(super) fn finish_shrinking_step(&mut self, shrinking: Shrinking) {
        match shrinking {
            Shrinking::Continues(rewrite) => {
                self.rewrite = Some(rewrite);
                return;
            }
            Shrinking::Installed => {
                self.scrub = Arc::new(Mutex::new(self.kv.scrub()));
                let reader = self.kv.reader();
                self.link.peak_bytes.store(reader.size().1, Relaxed);
                let path = self.options.state.current();
                tracing::info!(path = %path.display(), file_bytes = reader.file_bytes(), "rewrote the state file");
            }
            Shrinking::GivenUp => {}
        }
        self.has_begun_shrinking = false;
    }
}
