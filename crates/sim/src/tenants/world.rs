//! What the members, the operator and the clients of this profile share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kontiki_etcd_recovery::names::{BackupName, RepositoryName};
use kontiki_lincheck::{Operation, RegisterInput, RegisterOutput};
use kontiki_raft::{Incarnation, NodeId};
use kontiki_store::TokenText;
use kontiki_store::tenants::{Host, Roster};
use kontiki_world::DirectoryLock;
use tokio::sync::watch;

use crate::backups::Backups;
use crate::executor::Scope;
use crate::marks::SharedMarks;

/// A write or a read of the key.
pub type Request = Operation<RegisterInput<u64, String>, RegisterOutput<String>>;

/// The acknowledged deletion of a tenant.
pub struct Deletion {
    /// The epoch of its fence.
    pub epoch: u64,
    /// A revision of the directory that contains it.
    pub directory_revision: i64,
    /// The time of the acknowledgement in microseconds.
    pub acknowledged: u64,
}

/// What clients have tried to write in other histories.
#[derive(Clone, Default)]
pub struct Elsewhere {
    pub values: BTreeSet<String>,
    /// Each with the ID of its tenant.
    pub roles: BTreeSet<(u64, String)>,
}

/// A running process.
pub struct Resident {
    pub host: Arc<Host>,
    pub scope: Scope,
    /// Requests that have not ended.
    pub working: usize,
    pub _lock: Arc<DirectoryLock>,
}

/// What the members, the operator and the clients share.
#[derive(Default)]
pub struct World {
    pub residents: BTreeMap<NodeId, Resident>,
    pub roster: watch::Sender<Roster>,
    /// The member that the operator wants to remove.
    pub leaving: Option<NodeId>,
    /// A member whose disk is lost.
    pub wiped: Option<NodeId>,
    /// The member that has continued alone.
    pub forced: Option<NodeId>,
    /// The members that it has left behind.
    pub former_members: BTreeSet<u64>,
    /// Its incarnation, if its volume was recovered from several survivors.
    pub recovered: Option<Incarnation>,
    /// The revision of each tenant that one of those survivors had.
    pub surviving_revisions: BTreeMap<u64, i64>,
    /// The tenants of which none of them had a copy. The operator deletes these.
    pub lost: BTreeSet<u64>,
    /// The requests since the member has continued alone.
    pub history: Vec<Request>,
    /// The values that clients have tried to write before.
    pub values_before_force: BTreeSet<String>,
    /// Tenants whose creation was confirmed, with their names.
    pub created: BTreeMap<u64, String>,
    /// Names that somebody has tried to delete.
    pub doomed: BTreeSet<String>,
    /// The last acknowledged deletion of each tenant.
    pub ended: BTreeMap<u64, Deletion>,
    /// A request that a member has served for such a tenant.
    pub served_after_end: Option<String>,
    /// The settings of the backups, if the members make any.
    pub backups: Option<Backups>,
    /// The backups that a copy of the cluster has added.
    pub backups_of_copy: BTreeSet<(RepositoryName, BackupName)>,
    /// The number of forced recoveries in this cluster's past.
    pub recoveries: u64,
    /// True in a cluster that runs on copied disks. Its members have the incarnations in its roster.
    pub is_copy: bool,
    /// What other clusters with the same past have done since they parted from this one. `None` while there are none.
    pub elsewhere: Option<Elsewhere>,
    /// The values of acknowledged writes, by their tenant and their revision.
    pub written: BTreeMap<(u64, i64), String>,
    /// The roles whose creation was acknowledged, by their tenant and their name, with the tenant's revision then.
    pub roles: BTreeMap<(u64, String), i64>,
    /// The quotas that somebody has tried to set, each with the name of the tenant.
    pub quotas: BTreeSet<(String, u64)>,
    /// How a restored tenant differs from the one that was backed up.
    pub restored_wrongly: Option<String>,
    /// Tokens that were issued, with the ID of their tenant.
    pub tokens: Vec<(u64, TokenText)>,
    /// What a client has seen of another tenant.
    pub crossed: Option<String>,
    /// The highest revision that each member has shown of each tenant, in any of its processes.
    pub shown: BTreeMap<(NodeId, u64), i64>,
    /// How a member has shown a lower revision after that.
    pub went_back: Option<String>,
    pub marks: SharedMarks,
    /// No new work begins.
    pub rests: bool,
    /// Every tenant is read at every member, for the last time.
    pub is_closing: bool,
    pub last_reads: BTreeSet<(NodeId, u64)>,
}

/// The world, for the tasks.
#[derive(Clone, Default)]
pub struct SharedWorld(Arc<Mutex<World>>);

impl SharedWorld {
    /// No code panics while it holds this lock.
    pub fn lock(&self) -> MutexGuard<'_, World> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl World {
    pub fn hosts(&self) -> impl Iterator<Item = (NodeId, &Arc<Host>)> {
        self.residents.iter().filter(|(id, _)| !self.is_removed(**id)).map(|(id, resident)| (*id, &resident.host))
    }

    pub fn lineage(&self) -> u64 {
        1 + self.recoveries
    }

    pub fn working(&self) -> usize {
        self.residents.values().map(|resident| resident.working).sum()
    }

    pub fn is_removed(&self, member: NodeId) -> bool {
        self.roster.borrow().removed.contains(&member.0)
    }

    pub fn remove(&self, member: NodeId) {
        self.roster.send_modify(|roster| {
            roster.removed.insert(member.0);
            Arc::make_mut(&mut roster.configuration).voters.retain(|id| *id != member);
        });
    }
}
