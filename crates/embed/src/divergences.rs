//! Stores the divergences that the [digests](crate::digests) have revealed. A restart does not repair a replica, and the
//! command that differed is usually never compared again.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use kontiki_raft::{Configuration, GroupId, Index, NodeId};
use kontiki_sync::Mutex;
use kontiki_world::Disk;

use crate::checked::{read_rows, write_rows};
use crate::digests::Divergence;
use crate::error::StartError;

pub struct Divergences {
    known: Mutex<BTreeMap<GroupId, Vec<Known>>>,
    is_unsaved: AtomicBool,
    disk: Arc<dyn Disk>,
    /// Locked while the file is written, so that an older list cannot replace a newer one.
    path: Mutex<PathBuf>,
}

#[derive(Clone, Copy)]
struct Known {
    divergence: Divergence,
    /// A configuration after this index that lacks the other member resolves the divergence.
    resolvable_after: Index,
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
        let mut known = BTreeMap::<GroupId, Vec<Known>>::new();
        for [group, index, member, resolvable_after] in rows {
            let divergence = Divergence { index: Index(index), member: NodeId(member) };
            known
                .entry(GroupId(group))
                .or_default()
                .push(Known { divergence, resolvable_after: Index(resolvable_after) });
        }
        Ok(Divergences { known: Mutex::new(known), is_unsaved: AtomicBool::new(false), disk, path: Mutex::new(path) })
    }

    /// The earliest divergence of a group.
    pub fn of(&self, group: GroupId) -> Option<Divergence> {
        self.known.lock().get(&group)?.iter().map(|known| known.divergence).min_by_key(|divergence| divergence.index)
    }

    /// Keeps the earliest divergence from each member. True if this one is new.
    pub fn add(&self, group: GroupId, divergence: Divergence, resolvable_after: Index) -> bool {
        let mut groups = self.known.lock();
        let all = groups.entry(group).or_default();
        let is_same_member = |known: &Known| known.divergence.member == divergence.member;
        if all.iter().any(|known| is_same_member(known) && known.divergence.index <= divergence.index) {
            return false;
        }
        all.retain(|known| !is_same_member(known));
        all.push(Known { divergence, resolvable_after });
        self.is_unsaved.store(true, SeqCst);
        true
    }

    /// Forgets the divergences that the configuration at `index` resolves. True if there were any.
    pub fn resolve(&self, group: GroupId, index: Index, members: &Configuration) -> bool {
        let mut groups = self.known.lock();
        let Some(all) = groups.get_mut(&group) else { return false };
        let before = all.len();
        all.retain(|known| index <= known.resolvable_after || members.is_member(known.divergence.member));
        self.is_unsaved.fetch_or(all.len() < before, SeqCst);
        all.len() < before
    }

    pub fn remove(&self, group: GroupId) {
        if self.known.lock().remove(&group).is_some() {
            self.is_unsaved.store(true, SeqCst);
        }
    }

    /// Writes the file if the list has changed. After a failure, the next checkpoint or the shutdown tries again.
    pub fn save(&self) {
        let path = self.path.lock();
        if !self.is_unsaved.swap(false, SeqCst) {
            return;
        }
        let mut rows = Vec::new();
        for (group, all) in self.known.lock().iter() {
            for Known { divergence, resolvable_after } in all {
                rows.push([group.0, divergence.index.0, divergence.member.0, resolvable_after.0]);
            }
        }
        if let Err(error) = write_rows(&*self.disk, &path, rows.into_iter()) {
            tracing::warn!(path = %path.display(), %error, "cannot save the list of diverged groups; will try again");
            self.is_unsaved.store(true, SeqCst);
        }
    }
}
