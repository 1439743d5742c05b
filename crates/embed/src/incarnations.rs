//! The incarnation of each replica. It is that of the data directory, unless the group was removed from the node and has returned.
//! Such a replica has forgotten its votes and entries, so the other members must not take it for the one before.

use std::collections::BTreeMap;
use std::path::PathBuf;

use kontiki_code_size::CollectTree;
use kontiki_raft::{GroupId, Incarnation};
use kontiki_sync::Mutex;
use kontiki_world::Disk;

use crate::checked::{read_rows, write_rows};
use crate::error::{StartError, io};

pub struct Incarnations {
    directory: Incarnation,
    returned: Mutex<BTreeMap<GroupId, Incarnation>>,
    /// Locked while the file is written, so that the others need not wait for the disk.
    path: Mutex<PathBuf>,
}

impl Incarnations {
    pub fn open(disk: &dyn Disk, path: PathBuf, directory: Incarnation) -> Result<Incarnations, StartError> {
        let rows = read_rows(disk, &path).map_err(|problem| {
            StartError::Storage(format!(
                "{} {problem}: restore the file from a backup, or keep the directory and, if the other members have \
                 a quorum, replace this member with a new one",
                path.display()
            ))
        })?;
        let returned =
            rows.into_iter().map(|[group, incarnation]| (GroupId(group), Incarnation(incarnation))).collect_map();
        Ok(Incarnations { directory, returned: Mutex::new(returned), path: Mutex::new(path) })
    }

    pub fn of(&self, group: GroupId) -> Incarnation {
        self.returned.lock().get(&group).copied().unwrap_or(self.directory)
    }

    /// Sets the incarnation of a replica that does not exist yet, durably.
    pub fn set(&self, disk: &dyn Disk, group: GroupId, incarnation: Incarnation) -> Result<(), StartError> {
        if self.of(group) == incarnation {
            return Ok(());
        }
        let path = self.path.lock();
        let mut returned = self.returned.lock().clone();
        returned.insert(group, incarnation);
        let written = write_rows(disk, &path, returned.iter().map(|(group, incarnation)| [group.0, incarnation.0]));
        written.map_err(io("write", path.display()))?;
        *self.returned.lock() = returned;
        Ok(())
    }
}
