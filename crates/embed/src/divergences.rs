//! Stores the divergences that the [digests](crate::digests) have revealed. A restart does not repair a replica, and the
//! command that differed is usually never compared again.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use kontiki_raft::{Configuration, GroupId, Index, NodeId};
use kontiki_world::Disk;

use crate::checked::{read_rows, write_rows};
use crate::digests::Divergence;
use crate::error::StartError;
use crate::waiting::lock;

pub struct Divergences {
    known: Mutex<BTreeMap<GroupId, Known>>,
    is_unsaved: AtomicBool,
    disk: Arc<dyn Disk>,
    /// Locked while the file is written, so that an older list cannot replace a newer one.
    path: Mutex<PathBuf>,
}

#[derive(Clone, Copy)]
struct Known {
    divergence: Divergence,
    /// The commit index at the time of detection. Earlier configurations may predate the other member.
    noticed: Index,
}

impl Divergences {
    pub fn open(disk: Arc<dyn Disk>, path: PathBuf) -> Result<Divergences, StartError> {
        let rows = read_rows(&*disk, &path).map_err(|problem| {
            StartError::Storage(format!(
                "{} {problem}: the file lists the groups whose state has diverged between members. Look for those \
                 groups in the logs, and then delete the file",
                path.display()
            ))
        })?;
        let mut known = BTreeMap::new();
        for [group, index, member, noticed] in rows {
            let divergence = Divergence { index: Index(index), member: NodeId(member) };
            known.insert(GroupId(group), Known { divergence, noticed: Index(noticed) });
        }
        Ok(Divergences { known: Mutex::new(known), is_unsaved: AtomicBool::new(false), disk, path: Mutex::new(path) })
    }

    pub fn of(&self, group: GroupId) -> Option<Divergence> {
        lock(&self.known).get(&group).map(|known| known.divergence)
    }

    /// Keeps the earliest divergence of a group. True if this one is new.
    pub fn add(&self, group: GroupId, divergence: Divergence, noticed: Index) -> bool {
        let mut all = lock(&self.known);
        let is_new = all.get(&group).is_none_or(|known| divergence.index < known.divergence.index);
        if is_new {
            all.insert(group, Known { divergence, noticed });
            self.is_unsaved.store(true, SeqCst);
        }
        is_new
    }

    /// True if the configuration at `index` shows that the member which differs has been removed.
    pub fn is_resolved_by(&self, group: GroupId, index: Index, members: &Configuration) -> bool {
        lock(&self.known)
            .get(&group)
            .is_some_and(|known| index > known.noticed && !members.is_member(known.divergence.member))
    }

    pub fn remove(&self, group: GroupId) {
        if lock(&self.known).remove(&group).is_some() {
            self.is_unsaved.store(true, SeqCst);
        }
    }

    /// Writes the file if the list has changed. After a failure, the next checkpoint or the shutdown tries again.
    pub fn save(&self) {
        let path = lock(&self.path);
        if !self.is_unsaved.swap(false, SeqCst) {
            return;
        }
        let known = lock(&self.known).clone();
        let rows = known.iter().map(|(group, Known { divergence, noticed })| {
            [group.0, divergence.index.0, divergence.member.0, noticed.0]
        });
        let written: io::Result<()> = write_rows(&*self.disk, &path, rows);
        if let Err(error) = written {
            tracing::warn!(path = %path.display(), %error, "cannot save the list of diverged groups; will try again");
            self.is_unsaved.store(true, SeqCst);
        }
    }
}
