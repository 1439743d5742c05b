//! A state as a file, from which a new cluster can begin. It has the bytes of a checkpoint, without sessions.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_engine::FIRST_STATE;
use kontiki_raft::{Index, LogPosition, SnapshotMeta};
use kontiki_world::data_dir::give_name;
use kontiki_world::{Disk, RealDisk};

use crate::batch::{BatchMachine, Failure};
use crate::call_error::{CallError, Cause};
use crate::calls::Caller;
use crate::checked::{Reader, Writer};
use crate::machine::Snapshot;
use crate::states::head::Head;
use crate::states::save::write_whole;

impl<M: BatchMachine> Caller<M> {
    pub async fn export(&self, path: impl AsRef<Path>) -> Result<Index, CallError> {
        self.until_created().await;
        let (path, replica, id) = (path.as_ref().to_owned(), Arc::clone(self.replica()?), self.id());
        let (shown, mut partial) = (path.clone(), path.clone().into_os_string());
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
        written.map_err(|error| CallError::Export { path: shown, source: Cause::new(error) })
    }
}

fn is_export(path: &Path) -> bool {
    let read = |file| Reader::of_file(file).and_then(|mut reader| Head::read_any(&mut reader)).ok();
    let has_no_members = |(_, head): (_, Head)| head.meta.configuration.voters.is_empty();
    // An empty file is a name that somebody has reserved.
    let is_empty = path.metadata().is_ok_and(|about| about.is_file() && about.len() == 0);
    is_empty || std::fs::File::open(path).ok().and_then(read).is_some_and(has_no_members)
}
