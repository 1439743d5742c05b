//! Writes a state to a file, from which a new cluster can be [bootstrapped](crate::import).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_engine::FIRST_STATE;
use kontiki_raft::{GroupId, Index, LogPosition, SnapshotMeta};
use kontiki_world::data_dir::give_name;
use kontiki_world::{Disk, RealDisk};

use crate::adapter::common::Common;
use crate::batch::{BatchMachine, Failure};
use crate::call_error::{CallError, Cause};
use crate::calls::Caller;
use crate::checked::Writer;
use crate::import::open_export;
use crate::interrupt::Interrupt;
use crate::leftovers::{ExportNote, PARTIAL_EXTENSION};
use crate::machine::Snapshot;
use crate::state::State;
use crate::states::head::Head;
use crate::states::save::write_whole;

impl<M: BatchMachine> Caller<M> {
    pub async fn export(&self, path: impl AsRef<Path>) -> Result<Index, CallError> {
        self.until_created().await;
        let replica = Arc::clone(self.replica()?);
        let export = Export {
            common: Arc::clone(&self.context.common),
            group: self.id(),
            path: path.as_ref().to_owned(),
            cancelled: Interrupt::default(),
        };
        let _cancel = export.cancelled.on_drop();
        let capture = move |state: &State<M>| {
            let position = LogPosition { term: FIRST_STATE.term, index: replica.status().applied };
            state.export(SnapshotMeta { position, configuration: Arc::default() })
        };
        let write = move |captured: Result<(Head, Snapshot), Failure>| {
            let (head, snapshot) = captured?;
            export.write(&head, snapshot)
        };
        let written = self.read_state_apart(capture, write).await?;
        written.map_err(|error| CallError::Export { path: path.as_ref().to_owned(), source: Cause::new(error) })
    }
}

struct Export<M> {
    common: Arc<Common<M>>,
    group: GroupId,
    path: PathBuf,
    cancelled: Interrupt,
}

impl<M> Export<M> {
    fn disk(&self) -> &dyn Disk {
        self.common.machines.export_disk.as_deref().unwrap_or(&RealDisk)
    }

    fn write(&self, head: &Head, snapshot: Snapshot) -> Result<Index, Failure> {
        if self.disk().exists(&self.path)? && !self.may_replace() {
            return Err("the file exists and is not an export: choose a different file name".into());
        }
        let mut partial = self.path.clone().into_os_string();
        let token = self.common.entropy.draw() as u32;
        partial.push(format!(".{token:08x}.{PARTIAL_EXTENSION}"));
        let partial = PathBuf::from(partial);
        // An export must work without its note, because it is how data is rescued from a full disk.
        let _note = ExportNote::write(&*self.common.states.disk, &self.common.states.dir, token, &partial);
        if let Err(error) = self.write_through(&partial, head, snapshot) {
            _ = self.disk().remove(&partial); // it may never have been created
            return Err(error);
        }
        Ok(head.meta.position.index)
    }

    fn write_through(&self, partial: &Path, head: &Head, snapshot: Snapshot) -> Result<(), Failure> {
        let stopping = &self.common.machines.stopping;
        let snapshot = self.cancelled.snapshot(stopping.snapshot(snapshot));
        write_whole(Writer::create(self.disk(), partial)?, self.group, head, snapshot)?;
        // Under this lock, a cancelled export cannot replace the newer file that its retry has written.
        let _renaming = self.common.renaming_export.lock();
        self.cancelled.check()?;
        Ok(give_name(self.disk(), partial, &self.path)?)
    }

    fn may_replace(&self) -> bool {
        // An empty file is a name that somebody has reserved.
        if self.path.metadata().is_ok_and(|about| about.is_file() && about.len() == 0) {
            return true;
        }
        let reader = open_export(self.common.machines.export_disk.as_deref(), &self.path);
        reader.and_then(|mut reader| Head::read_any(&mut reader)).is_ok_and(|(_, head)| head.is_export())
    }
}
