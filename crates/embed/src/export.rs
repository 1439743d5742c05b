//! A state as a file, from which a new cluster can begin. It has the bytes of a checkpoint, without sessions.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_engine::FIRST_STATE;
use kontiki_raft::{Configuration, GroupId, Index, LogPosition, SnapshotMeta};
use kontiki_world::data_dir::give_name;
use kontiki_world::{Disk, RealDisk};

use crate::adapter::common::Common;
use crate::batch::{BatchMachine, Failure};
use crate::checked::{Reader, Writer};
use crate::error::{Error, StartError};
use crate::group::Group;
use crate::machine::Snapshot;
use crate::state::State;
use crate::states::Checkpoint;
use crate::states::head::{Content, Head};
use crate::states::save::write_whole;

impl<M: BatchMachine> Group<M> {
    /// Writes the state to a local file, as a backup or for [`Builder::import`](crate::Builder::import), and returns
    /// the index of the last entry that it includes. The file contains everything that was acknowledged before the
    /// call. The group keeps executing commands in the meantime, and writing has no timeout. The file appears at `path`
    /// only once it is complete and durable. It replaces an existing export with the same name, but never any other
    /// file.
    ///
    /// # Errors
    /// Same as [`Group::read`], plus [`Error::Rejected`] if the file cannot be written.
    pub async fn export(&self, path: impl AsRef<Path>) -> Result<Index, Error> {
        self.until_created().await;
        let (path, replica, id) = (path.as_ref().to_owned(), Arc::clone(self.replica()?), self.id());
        let (shown, mut partial) = (path.display().to_string(), path.clone().into_os_string());
        partial.push(format!(".{:08x}.partial", self.context.common.entropy.draw() as u32));
        let capture = move |machine: &M| {
            let position = LogPosition { term: FIRST_STATE.term, index: replica.status().applied };
            let head = Head::of_state(SnapshotMeta { position, configuration: Arc::default() }, Vec::new());
            machine.save_snapshot().map(|snapshot| (head, snapshot))
        };
        let write = move |captured: Result<(Head, Snapshot), Failure>| {
            let ((head, snapshot), partial) = (captured?, PathBuf::from(partial));
            if RealDisk.exists(&path)? && !is_export(&path) {
                return Err("the file exists and is not an export: choose a different file name".into());
            }
            let written = write_whole(Writer::create(&RealDisk, &partial)?, id, &head, snapshot);
            let named = written.and_then(|()| Ok(give_name(&RealDisk, &partial, &path)?));
            named.map(|()| head.meta.position.index).inspect_err(|_| drop(RealDisk.remove(&partial)))
        };
        let written: Result<Index, Failure> = self.read_apart(capture, write).await?;
        written.map_err(|error| Error::Rejected { reason: format!("cannot export to {shown}: {error}") })
    }
}

fn is_export(path: &Path) -> bool {
    let read = |file| Reader::of_file(file).and_then(|mut reader| Head::read_any(&mut reader)).ok();
    let has_no_members = |(_, head): (_, Head)| head.meta.configuration.voters.is_empty();
    // An empty file is a name that somebody has reserved.
    let is_empty = path.metadata().is_ok_and(|about| about.is_file() && about.len() == 0);
    is_empty || std::fs::File::open(path).ok().and_then(read).is_some_and(has_no_members)
}

/// Opens an export of a group, and checks all of it.
pub fn open(group: GroupId, path: PathBuf) -> Result<Checkpoint, StartError> {
    let wrong = |what: String| StartError::Settings(format!("Builder::import: {} {what}", path.display()));
    // An export is the user's file: it may be a link, or read-only.
    let file = std::fs::File::open(&path).map_err(|error| wrong(format!("cannot be opened: {error}")))?;
    let read = Reader::of_file(file).and_then(|mut reader| {
        reader.again()?.finish()?;
        Ok((Head::read_any(&mut reader)?, reader))
    });
    match read {
        Err(problem) => Err(wrong(format!("{problem}: use a complete file written by Group::export"))),
        Ok(((found, _), _)) if found != group => {
            Err(wrong(format!("contains group {}, not group {}", found.0, group.0)))
        }
        Ok(((_, head), _)) if head.content != Content::State => {
            Err(wrong("was not written by Group::export".to_owned()))
        }
        Ok(((_, head), reader)) => Ok(Checkpoint { head, reader, path }),
    }
}

/// The first state of a group of these members.
pub fn load<M: BatchMachine>(
    common: &Common<M>,
    group: GroupId,
    members: &Arc<Configuration>,
    mut export: Checkpoint,
) -> Result<State<M>, StartError> {
    export.head =
        Head::of_state(SnapshotMeta { position: FIRST_STATE, configuration: Arc::clone(members) }, Vec::new());
    common.load(group, export).map(|(state, _)| state).map_err(|error| error.at_start(group))
}
