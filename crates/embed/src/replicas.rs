//! The groups that a node has now.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use kontiki_raft::{GroupId, NodeId};
use kontiki_world::NumberHashing;

use crate::replica::Replica;
use crate::waiting::lock;

/// The replicas of all groups of a node.
pub struct Replicas<M> {
    table: Mutex<HashMap<GroupId, Arc<Replica<M>>, NumberHashing>>,
    /// Groups that are being removed, with the token of the caller.
    leaving: Mutex<BTreeMap<GroupId, u64>>,
    several: AtomicBool,
}

impl<M> Default for Replicas<M> {
    fn default() -> Replicas<M> {
        Replicas { table: Mutex::default(), leaving: Mutex::default(), several: AtomicBool::new(false) }
    }
}

impl<M> Replicas<M> {
    pub fn get(&self, group: GroupId) -> Option<Arc<Replica<M>>> {
        lock(&self.table).get(&group).cloned()
    }

    /// All replicas, in no certain order.
    pub fn all(&self) -> Vec<Arc<Replica<M>>> {
        lock(&self.table).values().cloned().collect()
    }

    /// The members of all groups.
    pub fn members(&self) -> BTreeSet<NodeId> {
        self.all().iter().flat_map(|replica| replica.configuration().members()).collect()
    }

    /// True if the node has had more than one group at a time since it started.
    pub fn are_several(&self) -> bool {
        self.several.load(Relaxed)
    }

    pub fn insert(&self, replica: Arc<Replica<M>>) {
        let mut table = lock(&self.table);
        table.insert(replica.id, replica);
        self.several.fetch_or(table.len() > 1, Relaxed);
    }

    /// A caller wants to remove a group, so it takes no more calls. False if there is none.
    pub fn close(&self, group: GroupId, caller: u64) -> bool {
        let Some(replica) = lock(&self.table).remove(&group) else { return false };
        replica.close();
        lock(&self.leaving).insert(group, caller);
        true
    }

    /// The data of a group is deleted. Returns the caller that waits for this.
    pub fn remove(&self, group: GroupId) -> Option<u64> {
        lock(&self.leaving).remove(&group)
    }
}
