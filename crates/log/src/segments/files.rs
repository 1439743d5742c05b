//! The two files of a segment.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_world::{Disk, File};

use crate::error::{LogError, io};
use crate::format::names::FileKind;

/// Names of a segment's file and of its ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentNames {
    pub(crate) log: PathBuf,
    pub(crate) ledger: PathBuf,
}

impl SegmentNames {
    pub(crate) fn new(disk: &dyn Disk, dir: &Path, kinds: [FileKind; 2], number: u64) -> SegmentNames {
        let [log, ledger] = kinds.map(|kind| disk.join(dir, &kind.name(number)));
        SegmentNames { log, ledger }
    }
}

/// An open file, and its name for error messages.
#[derive(Clone, Debug)]
pub(crate) struct OpenFile {
    pub(crate) file: Arc<dyn File>,
    pub(crate) path: PathBuf,
}

/// The open files of a segment.
#[derive(Clone, Debug, Default)]
pub(crate) struct SegmentFiles {
    pub(crate) log: Option<Arc<dyn File>>,
    pub(crate) ledger: Option<Arc<dyn File>>,
}

/// Removes a file if it exists.
pub(crate) fn remove_if_exists(disk: &dyn Disk, path: &Path) -> Result<(), LogError> {
    if disk.exists(path).map_err(io("check for", path))? {
        disk.remove(path).map_err(io("remove", path))?;
    }
    Ok(())
}

/// Removes both files of a segment if they exist. The ledger goes first: a ledger without its segment would mean that
/// the segment is lost.
pub(crate) fn remove_both(disk: &dyn Disk, names: &SegmentNames) -> Result<(), LogError> {
    remove_if_exists(disk, &names.ledger)?;
    remove_if_exists(disk, &names.log)
}
