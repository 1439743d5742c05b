//! The file in which a process records the forks that it has detected.
//!
//! A fork is detectable only while the leader still has the surrounding entries. After a restart, the leader may send a
//! snapshot instead, which would overwrite the very data that the replica has isolated itself to preserve.
//!
//! Each line holds a group, the leader that revealed the fork, and the index of the fork, in decimal. The file is
//! created for the first fork. It is emptied rather than removed after the last one, so that a copy of the directory
//! overwrites the file in an earlier copy.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_raft::{GroupId, Index, NodeId};
use kontiki_world::data_dir::read_file;
use kontiki_world::{Disk, OpenMode};

const NAME: &str = "forks";
const NEW_NAME: &str = "forks.new";

/// For each group, the leader and the index.
pub(crate) type Forks = BTreeMap<GroupId, (NodeId, Index)>;

pub(crate) struct ForksFile {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

impl ForksFile {
    pub fn open(disk: Arc<dyn Disk>, dir: &Path) -> io::Result<(ForksFile, Forks)> {
        let path = dir.join(NAME);
        let bytes = if disk.exists(&path)? { read_file(&*disk, &path, u64::MAX)? } else { Vec::new() };
        let fork = |line: &str| {
            let numbers: Vec<u64> = line.split(' ').map(|word| word.parse().ok()).collect::<Option<_>>()?;
            let [group, leader, at] = numbers[..] else { return None };
            Some((GroupId(group), (NodeId(leader), Index(at))))
        };
        let forks = String::from_utf8_lossy(&bytes).lines().map(fork).collect::<Option<Forks>>().ok_or_else(|| {
            io::Error::other(format!(
                "{} is corrupt. This file records that this node's log has diverged from its leader's (split brain). \
                 Make a copy of the data directory, then delete the file and restart",
                path.display()
            ))
        })?;
        Ok((ForksFile { disk, dir: dir.to_owned() }, forks))
    }

    /// Replaces the content, atomically and durably.
    pub fn save(&self, forks: &Forks) -> io::Result<()> {
        let (path, new) = (self.dir.join(NAME), self.dir.join(NEW_NAME));
        if !forks.is_empty() || self.disk.exists(&path)? {
            let lines = forks.iter().map(|(group, (leader, at))| format!("{} {} {}\n", group.0, leader.0, at.0));
            let (text, file) = (lines.collect::<String>(), self.disk.open(&new, OpenMode::ExistingOrNew)?);
            file.write_all_at(text.as_bytes(), 0)?;
            file.set_len(text.len() as u64)?;
            file.sync_data()?;
            self.disk.rename(&new, &path)?;
        }
        self.disk.sync_dir(&self.dir)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]
mod tests {
    use kontiki_world::SimDisk;

    use super::*;

    #[test]
    fn the_file_stays_after_the_last_fork_so_that_it_overwrites_an_earlier_copy() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let dir = Path::new("/member");
        disk.create_dir_all(dir).unwrap();
        let (file, _) = ForksFile::open(Arc::clone(&disk), dir).unwrap();
        file.save(&[(GroupId(1), (NodeId(2), Index(3)))].into()).unwrap();
        file.save(&Forks::new()).unwrap();
        assert_eq!(disk.list(dir).unwrap(), [NAME]);
        assert_eq!(ForksFile::open(disk, dir).unwrap().1, Forks::new());
    }
}
