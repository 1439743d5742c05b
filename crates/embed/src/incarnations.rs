//! The incarnation of each replica. It is that of the data directory, unless the group was removed from the node and has returned.
//! Such a replica has forgotten its votes and entries, so the other members must not take it for the one before.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;

use bytes::{Buf, BufMut};
use kontiki_raft::{GroupId, Incarnation};
use kontiki_world::Disk;

use crate::checked::{Problem, Reader, replace};
use crate::error::{StartError, io};
use crate::waiting::lock;

pub struct Incarnations {
    directory: Incarnation,
    returned: Mutex<BTreeMap<GroupId, Incarnation>>,
    /// Locked while the file is written, so that the others need not wait for the disk.
    path: Mutex<PathBuf>,
}

impl Incarnations {
    pub fn open(disk: &dyn Disk, path: PathBuf, directory: Incarnation) -> Result<Incarnations, StartError> {
        let read = || -> Result<_, Problem> {
            let (mut reader, mut returned) = (Reader::open(disk, &path)?, BTreeMap::new());
            while let Some(mut block) = reader.as_mut().map_or(Ok(None), Reader::next_block)? {
                returned
                    .extend(block.try_get_u64_le().map(GroupId).ok().zip(block.try_get_u64_le().map(Incarnation).ok()));
            }
            Ok(returned)
        };
        let returned = read().map_err(|problem| {
            StartError::Storage(format!(
                "{} {problem}: restore the file from a backup, or keep the directory and, if the other members have \
                 a quorum, replace this member with a new one",
                path.display()
            ))
        })?;
        Ok(Incarnations { directory, returned: Mutex::new(returned), path: Mutex::new(path) })
    }

    pub fn of(&self, group: GroupId) -> Incarnation {
        lock(&self.returned).get(&group).copied().unwrap_or(self.directory)
    }

    /// Sets the incarnation of a replica that does not exist yet, durably.
    pub fn set(&self, disk: &dyn Disk, group: GroupId, incarnation: Incarnation) -> Result<(), StartError> {
        if self.of(group) == incarnation {
            return Ok(());
        }
        let path = lock(&self.path);
        let mut returned = lock(&self.returned).clone();
        returned.insert(group, incarnation);
        let written = replace(disk, &path, |writer| {
            returned.iter().try_for_each(|(group, incarnation)| {
                let mut block = Vec::new();
                [group.0, incarnation.0].into_iter().for_each(|number| block.put_u64_le(number));
                writer.write_block(&block)
            })
        });
        written.map_err(io("write", path.display()))?;
        *lock(&self.returned) = returned;
        Ok(())
    }
}
