//! Receives a snapshot in parts, beside the current state that it will replace.
//!
//! The snapshot counts only when all parts have arrived, agree with their totals and are durable. Then its file is
//! renamed. So after a crash there is a complete state, and perhaps an unfinished file that the next start removes.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_kv::{KvError, SnapshotSink};
use kontiki_sync::Mutex;
use kontiki_world::is_full;

use crate::data_dir::StateDir;

/// A transfer. The work that writes its parts on another thread shares it. A new transfer has an object of its own, so
/// late work for an old one cannot harm it.
#[derive(Clone, Debug, Default)]
pub struct Receiving(Arc<Mutex<Stage>>);

/// The stage of a transfer.
#[derive(Debug, Default)]
enum Stage {
    /// There is none, or it was given up.
    #[default]
    None,
    /// The file will be created with the first part, with this salt.
    Begun(StateDir, u64),
    /// Parts are written to the file, which is in this directory.
    Open(StateDir, Box<SnapshotSink>),
}

impl Receiving {
    /// Begins a transfer into a new file in `dir`. `salt` is part of its checksums.
    #[must_use]
    pub fn begin(dir: &StateDir, salt: u64) -> Receiving {
        Receiving(Arc::new(Mutex::new(Stage::Begun(dir.clone(), salt))))
    }

    /// Writes a part. With `last`, it makes all parts durable instead. False if a part is damaged or missing, or if the
    /// disk is full; the transfer is then over.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn take(&self, rows: &Bytes, last: bool) -> Result<bool, String> {
        let mut stage = self.0.lock();
        let (dir, sink) = match std::mem::take(&mut *stage) {
            Stage::None => return Ok(false),
            Stage::Begun(dir, salt) => {
                let sink = create(&dir, salt)?;
                (dir, sink)
            }
            Stage::Open(dir, sink) => (dir, Some(sink)),
        };
        let done = match sink {
            None => false,
            Some(sink) if last => taken(sink.finish())?.is_some(),
            Some(mut sink) => {
                let written = taken(sink.write(rows))?.is_some();
                if written {
                    *stage = Stage::Open(dir.clone(), sink);
                }
                written
            }
        };
        if !done {
            dir.discard_incoming();
        }
        Ok(done)
    }
}

/// Creates the file. None if the disk is full.
fn create(dir: &StateDir, salt: u64) -> Result<Option<Box<SnapshotSink>>, String> {
    match dir.create_incoming() {
        Ok(file) => Ok(taken(SnapshotSink::create(file, salt))?.map(Box::new)),
        Err(error) if is_full(&error) => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

/// None if the transfer must be given up, and the member continues without it.
fn taken<T>(step: Result<T, KvError>) -> Result<Option<T>, String> {
    match step {
        Ok(done) => Ok(Some(done)),
        Err(error) if matches!(error, KvError::Snapshot { .. }) || error.is_full() => {
            tracing::warn!(
                %error,
                "discarded an incoming snapshot, because it was corrupted in transit or the disk is full"
            );
            Ok(None)
        }
        Err(error) => Err(error.to_string()),
    }
}
