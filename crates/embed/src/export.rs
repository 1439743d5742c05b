//! Reads an export.

use std::path::PathBuf;
use std::sync::Arc;

use kontiki_engine::FIRST_STATE;
use kontiki_raft::{Configuration, GroupId, SnapshotMeta};
use kontiki_world::Disk;

use crate::adapter::common::Common;
use crate::batch::BatchMachine;
use crate::checked::Reader;
use crate::error::StartError;
use crate::state::State;
use crate::states::Checkpoint;
use crate::states::head::{Content, Head};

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
