//! Makes the state file as small as its content in one go: a checkpoint, and then all steps of a [`Rewrite`].
//!
//! Commands and reads continue meanwhile. Other checkpoints wait, so everything that commands write stays in memory
//! until the new file is ready. For a large state, use [`Rewrite`] directly.

use std::io;

use redb::StorageBackend;

use crate::error::KvError;
use crate::file::checkpoint::{Checkpoint, CheckpointDone};
use crate::whole::rewrite::Rewrite;

/// A checkpoint and the new file, to be written on any thread that has time.
#[derive(Debug)]
#[must_use = "a checkpoint that does not run blocks those after it"]
pub struct Shrink {
    pub(crate) checkpoint: Checkpoint,
}

/// The result. There is a checkpoint in every case.
#[derive(Debug)]
pub struct Shrunk {
    /// The checkpoint, to be given back to the state machine.
    pub done: CheckpointDone,
    /// The reason why the old file is still used, if it is. For example, the disk may be full.
    pub kept: Option<KvError>,
}

impl Shrink {
    /// The last log entry in the checkpoint: index and term.
    #[must_use]
    pub fn applied(&self) -> (u64, u64) {
        self.checkpoint.applied()
    }

    /// Only the checkpoint. The file keeps its size.
    pub fn without_rewriting(self) -> Checkpoint {
        self.checkpoint
    }

    /// Writes the checkpoint to the old file, and then everything to `target`, an empty file. `install` must durably
    /// replace the old file with it and open it. `salt` is a random number for the new file. After a crash at any point
    /// there is one of the two files, and both have this checkpoint.
    ///
    /// # Errors
    /// If the checkpoint cannot be written, or the new file cannot replace the old one. As for any checkpoint, these
    /// errors are final. If the new file cannot be filled, the old one stays in use.
    pub fn run<C: StorageBackend>(
        self,
        target: impl StorageBackend,
        salt: u64,
        install: impl FnOnce() -> io::Result<C>,
    ) -> Result<Shrunk, KvError> {
        let done = self.checkpoint.run()?;
        match copy(&done, target, salt) {
            Ok(rewrite) => Ok(Shrunk { done: rewrite.install(&done, install)?, kept: None }),
            Err(error) if done.base.file().sealed().damage().is_some() => Err(error),
            Err(error) => Ok(Shrunk { done, kept: Some(error) }),
        }
    }
}

fn copy(done: &CheckpointDone, target: impl StorageBackend, salt: u64) -> Result<Rewrite, KvError> {
    let mut rewrite = Rewrite::begin(done, target, salt)?;
    while !rewrite.advance(done, &mut || ())? {}
    Ok(rewrite)
}
