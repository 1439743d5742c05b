//! Where a durable state machine keeps its files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_engine::level::Levels;
use kontiki_raft::GroupId;
use kontiki_world::Disk;

use crate::batch::Failure;

/// Tells the function passed to [`Builder::open`](crate::typed::Builder::open) which state machine to open, and where.
#[derive(Debug)]
pub struct Place<'a> {
    pub(crate) group: GroupId,
    /// `None` unless the state machine is durable.
    pub(crate) dir: Option<PathBuf>,
    pub(crate) disk: &'a Arc<dyn Disk>,
    pub(crate) is_real: bool,
    #[cfg_attr(not(feature = "serde"), allow(dead_code, reason = "only the typed API depends on the level"))]
    pub(crate) levels: &'a Levels,
}

impl Place<'_> {
    /// The group.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// Returns an existing directory inside the node's data directory that is reserved for this state machine. The node
    /// empties it before the state machine loads a snapshot, and when the group is removed; the old state machine is
    /// dropped first.
    ///
    /// # Errors
    /// If the state machine is not durable, or the node has no real disk.
    pub fn dir(&self) -> Result<&Path, Failure> {
        let (_, dir) = self.disk()?;
        match self.is_real {
            true => Ok(dir),
            false => Err(
                "this node does not use the real file system: use Builder::data_dir, or Place::disk in the simulator"
                    .into(),
            ),
        }
    }

    /// Returns the same directory, and the disk that holds it. A state machine that does all of its I/O through this
    /// disk also works in memory, and in the simulator, which injects power failures and corruption.
    ///
    /// # Errors
    /// If the state machine is not durable.
    pub fn disk(&self) -> Result<(&Arc<dyn Disk>, &Path), Failure> {
        let dir =
            self.dir.as_deref().ok_or("only a durable state machine has a directory: set `type Storage = OnDisk`")?;
        Ok((self.disk, dir))
    }
}
