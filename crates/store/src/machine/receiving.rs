//! Receives a snapshot in parts, beside the current state that it will replace.
//!
//! The snapshot counts only when all parts have arrived, agree with their totals and are durable. Then its file is
//! renamed. So after a crash there is a complete state, and perhaps an unfinished file that the next start removes.
//!
//! A snapshot that does not descend from what this replica has committed is discarded. Its sender was elected by older copies
//! of the other members, and this replica may have the only copy of acknowledged writes.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_history::{Place, Relation, TIMELINES_MAX};
use kontiki_kv::{KvError, SnapshotSink};
use kontiki_raft::Index;
use kontiki_sync::Mutex;
use kontiki_world::is_full;

use crate::data_dir::StateDir;
use crate::timelines;

/// A transfer. The work that writes its parts on another thread shares it. A new transfer has an object of its own, so
/// late work for an old one cannot harm it.
#[derive(Clone, Debug, Default)]
pub struct Receiving {
    stage: Arc<Mutex<Stage>>,
    /// The place that the snapshot must descend from.
    expected: Option<Place>,
    /// This is not part of the stage, because the engine must not wait for a part that is being written.
    verdict: Arc<Mutex<Option<Verdict>>>,
}

/// What the history of a complete snapshot has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// The snapshot is at this place.
    Descends(Option<Place>),
    /// It does not descend from the command with this index.
    Forks(Index),
}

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
    pub fn begin(dir: &StateDir, salt: u64, expected: Option<Place>) -> Receiving {
        let stage = Arc::new(Mutex::new(Stage::Begun(dir.clone(), salt)));
        Receiving { stage, expected, verdict: Arc::default() }
    }

    /// The index of the command that the snapshot has lacked, once.
    pub fn take_fork(&self) -> Option<Index> {
        let mut verdict = self.verdict.lock();
        let Some(Verdict::Forks(at)) = *verdict else { return None };
        *verdict = None;
        Some(at)
    }

    /// The place of the snapshot, once it has been accepted.
    pub fn place(&self) -> Option<Place> {
        let Some(Verdict::Descends(place)) = *self.verdict.lock() else { return None };
        place
    }

    /// Compares the history in the metadata of a complete snapshot.
    fn descends(&self, metadata: &[u8]) -> bool {
        let Some((_, history)) = timelines::split_checkpoint(metadata) else { return false };
        let lacking = self.expected.filter(|place| history.relation(*place) != Relation::Ancestor);
        if let Some(place) = lacking {
            tracing::error!(
                index = place.index,
                "discarded a snapshot that lacks an entry committed on this member: either the other members are \
                 running on older copies of their data, or this member has missed more than {TIMELINES_MAX} leader \
                 changes and must be replaced"
            );
        }
        let verdict = lacking.map_or(Verdict::Descends(history.place()), |place| Verdict::Forks(Index(place.index)));
        *self.verdict.lock() = Some(verdict);
        lacking.is_none()
    }

    /// Writes a part. With `last`, it makes all parts durable instead. False if a part is damaged or missing, or if the
    /// disk is full; the transfer is then over.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn take(&self, rows: &Bytes, last: bool) -> Result<bool, String> {
        let mut stage = self.stage.lock();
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
            Some(sink) if last => taken(sink.finish_with_opaque())?.is_some_and(|metadata| self.descends(&metadata)),
            Some(mut sink) => {
                let written = taken(sink.write(rows))?.is_some();
                if written {
                    dir.disk().yield_to_log(rows.len() as u64);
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
