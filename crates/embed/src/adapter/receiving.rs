//! A snapshot that arrives from another member. It is written, checked and read on another thread, so the engine only
//! has to give the file its name. A durable state machine reads it only after that, because the old state must go first.
//!
//! A snapshot that does not descend from what this replica has committed is refused. Its sender was elected by older copies of
//! the other members, and this replica may have the only copy of acknowledged commands.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_engine::MachineError;
use kontiki_history::{Place, Relation};
use kontiki_raft::{GroupId, Index, SnapshotMeta};
use kontiki_sync::Mutex;
use kontiki_world::{File, OpenMode, is_full, steady};

use crate::adapter::common::Common;
use crate::adapter::opening::LoadError;
use crate::adapter::reading::Saved;
use crate::batch::BatchMachine;
use crate::checked::{Problem, Reader};
use crate::state::State;
use crate::states::head::Head;
use crate::states::{Checkpoint, Unusable, disk_failure};

/// A snapshot that is being received.
pub struct Receiving<M> {
    /// Identifies the snapshot.
    meta: SnapshotMeta,
    /// The place that it must descend from.
    expected: Option<Place>,
    /// The index of that place, if it does not. The engine must not wait for a part that is being written to read this.
    fork: Mutex<Option<Index>>,
    progress: Mutex<Progress<M>>,
}

struct Progress<M> {
    /// Opened for the first part.
    file: Option<Arc<dyn File>>,
    bytes: u64,
    /// Set after the last part.
    ready: Option<(Received<M>, Saved)>,
}

/// A snapshot that is complete.
pub enum Received<M> {
    State(State<M>),
    /// For a durable state machine.
    File(Box<Checkpoint>),
}

impl<M: BatchMachine> Received<M> {
    pub fn place(&self) -> Option<Place> {
        match self {
            Received::State(state) => state.place(),
            Received::File(file) => file.head.history.place(),
        }
    }
}

fn read<M: BatchMachine>(
    common: &Common<M>,
    group: GroupId,
    file: Checkpoint,
) -> Result<(Received<M>, Saved), LoadError> {
    if !common.is_durable() {
        return common.load(group, file).map(|(state, saved)| (Received::State(state), saved));
    }
    let checked = file.reader.again().and_then(Reader::finish);
    checked.map_err(|problem| LoadError::File(Unusable { path: file.path.clone(), problem }))?;
    let saved = Saved { meta: file.head.meta.clone(), bytes: file.reader.bytes() };
    Ok((Received::File(Box::new(file)), saved))
}

impl<M: BatchMachine> Receiving<M> {
    pub fn new(meta: SnapshotMeta, expected: Option<Place>) -> Receiving<M> {
        let progress = Mutex::new(Progress { file: None, bytes: 0, ready: None });
        Receiving { meta, expected, fork: Mutex::default(), progress }
    }

    /// The index of the command that the snapshot has lacked, once.
    pub fn take_fork(&self) -> Option<Index> {
        self.fork.lock().take()
    }

    fn descends(&self, group: GroupId, head: &Head) -> bool {
        let Some(lacking) = self.expected.filter(|place| head.history.relation(*place) != Relation::Ancestor) else {
            return true;
        };
        tracing::error!(
            group = group.0,
            index = lacking.index,
            "discarded a snapshot that lacks a command committed on this member: either the other members were \
             started from older copies of their data, or this member has missed too many leader changes and must be \
             replaced"
        );
        *self.fork.lock() = Some(Index(lacking.index));
        false
    }

    /// Writes a part. After the last one, reads the new state. False if the transfer must be given up, because the disk
    /// is full or the snapshot cannot be used.
    pub fn take(&self, common: &Common<M>, group: GroupId, part: &Bytes, last: bool) -> Result<bool, MachineError> {
        let path = common.states.received_path(group);
        let mut progress = self.progress.lock();
        match progress.write(common, &path, part, last) {
            Ok(()) if last => {}
            Ok(()) => return Ok(true),
            Err(error) if is_full(&error) => return Ok(false),
            Err(error) => return Err(disk_failure(group, &path, &error)),
        }
        let reader = Reader::open(&*common.states.disk, &path).and_then(|reader| reader.ok_or(Problem::Damaged(0)));
        let file = Checkpoint::begin(reader, group, path).map_err(LoadError::File);
        if file.as_ref().is_ok_and(|file| !self.descends(group, &file.head)) {
            return Ok(false);
        }
        match file.and_then(|file| read(common, group, file)) {
            Ok((received, saved)) if saved.meta == self.meta => {
                progress.ready = Some((received, saved));
                Ok(true)
            }
            Ok(_) => {
                tracing::warn!(
                    group = group.0,
                    "the metadata in a received snapshot does not match the metadata sent at the start of the transfer"
                );
                Ok(false)
            }
            Err(_) if common.machines.stopping.is_raised() => Ok(false),
            Err(LoadError::File(file)) if file.problem.is_damage() => {
                tracing::warn!(
                    group = group.0,
                    problem = %file.problem,
                    "a received snapshot is corrupt or incomplete"
                );
                Ok(false)
            }
            Err(LoadError::File(file)) => Err(file.of(group)),
            Err(LoadError::Refused(_, error) | LoadError::Machine(error)) => {
                tracing::error!(
                    group = group.0,
                    %error,
                    "the state machine cannot read a snapshot from another member, although the snapshot is intact; \
                     run the same version of the application on all members"
                );
                Ok(false)
            }
        }
    }

    /// The snapshot, once everything has arrived.
    pub fn take_ready(&self) -> Option<(Received<M>, Saved)> {
        self.progress.lock().ready.take()
    }
}

impl<M> Progress<M> {
    fn write(&mut self, common: &Common<M>, path: &Path, part: &Bytes, last: bool) -> std::io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => {
                common.states.disk.create_dir_all(path.parent().unwrap_or(path))?;
                let file = common.states.disk.open(path, OpenMode::ExistingOrNew)?;
                file.set_len(0)?;
                self.file.insert(file)
            }
        };
        steady::write_at(&**file, part, self.bytes)?;
        self.bytes += part.len() as u64;
        if last { file.sync_data() } else { Ok(()) }
    }
}
