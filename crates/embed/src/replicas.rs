//! The groups that a node has now, and those that come and go.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use kontiki_code_size::CollectTree;
use kontiki_raft::{GroupId, NodeId};
use kontiki_sync::Mutex;
use kontiki_world::NumberHashing;
use tokio::sync::Notify;

use crate::call_error::CallError;
use crate::replica::Replica;

/// The replicas of all groups of a node.
pub struct Replicas<M> {
    table: Mutex<Table<M>>,
    several: AtomicBool,
    released: Notify,
}

struct Table<M> {
    present: HashMap<GroupId, Arc<Replica<M>>, NumberHashing>,
    /// Those of them that have failed.
    failed: BTreeSet<GroupId>,
    /// Groups that are being created, with their replicas once those are [prepared](Replicas::prepare).
    reserved: BTreeMap<GroupId, Weak<Replica<M>>>,
    /// Groups that are being removed.
    leaving: BTreeMap<GroupId, Arc<Replica<M>>>,
    removed: BTreeSet<GroupId>,
}

impl<M> Default for Replicas<M> {
    fn default() -> Replicas<M> {
        let table = Table {
            present: HashMap::default(),
            failed: BTreeSet::new(),
            reserved: BTreeMap::new(),
            leaving: BTreeMap::new(),
            removed: BTreeSet::new(),
        };
        Replicas { table: Mutex::new(table), several: AtomicBool::new(false), released: Notify::new() }
    }
}

impl<M> Replicas<M> {
    pub fn get(&self, group: GroupId) -> Option<Arc<Replica<M>>> {
        self.table.lock().present.get(&group).cloned()
    }

    /// All replicas, in no certain order.
    pub fn all(&self) -> Vec<Arc<Replica<M>>> {
        self.table.lock().present.values().cloned().collect()
    }

    /// The members of all groups.
    pub fn members(&self) -> BTreeSet<NodeId> {
        self.all().iter().flat_map(|replica| replica.configuration().members()).collect_set()
    }

    /// True if the node has had more than one group at a time since it started.
    pub fn are_several(&self) -> bool {
        self.several.load(Relaxed)
    }

    /// Gives the caller the sole right to create a group, and so to touch its files, until it [releases](Replicas::release) it.
    /// Returns true if the group was removed from this node before.
    pub fn reserve(&self, group: GroupId) -> Result<bool, CallError> {
        let mut table = self.table.lock();
        if table.leaving.contains_key(&group) {
            return Err(CallError::GroupBusy { group });
        }
        if table.present.contains_key(&group) || table.reserved.contains_key(&group) {
            return Err(CallError::GroupExists { group });
        }
        table.reserved.insert(group, Weak::new());
        Ok(table.removed.contains(&group))
    }

    /// The state machine of a reserved group is open, so it must be closed if the node stops before the engine takes it.
    pub fn prepare(&self, replica: &Arc<Replica<M>>) {
        let reservation = self.table.lock().reserved.insert(replica.id, Arc::downgrade(replica));
        assert!(reservation.is_some(), "only the holder of a reservation opens a group");
    }

    pub fn was_removed(&self, group: GroupId) -> bool {
        self.table.lock().removed.contains(&group)
    }

    pub fn release(&self, group: GroupId) {
        self.table.lock().reserved.remove(&group);
        self.released.notify_waiters();
    }

    /// Waits while somebody has the right to create this group.
    pub async fn until_released(&self, group: GroupId) {
        self.wait_while(|table| table.reserved.contains_key(&group)).await;
    }

    /// Waits while this group is being created or removed.
    pub async fn until_settled(&self, group: GroupId) {
        self.wait_while(|table| table.reserved.contains_key(&group) || table.leaving.contains_key(&group)).await;
    }

    async fn wait_while(&self, condition: impl Fn(&Table<M>) -> bool) {
        loop {
            let released = self.released.notified(); // before the table is read, so that nothing is missed
            if !condition(&self.table.lock()) {
                return;
            }
            released.await;
        }
    }

    pub fn insert(&self, replica: Arc<Replica<M>>) {
        let mut table = self.table.lock();
        table.removed.remove(&replica.id);
        table.present.insert(replica.id, replica);
        self.several.fetch_or(table.present.len() > 1, Relaxed);
    }

    /// Takes note that a replica has failed. True if no other one is left.
    pub fn fail(&self, group: GroupId) -> bool {
        let mut table = self.table.lock();
        table.present.contains_key(&group) && table.failed.insert(group) && table.failed.len() == table.present.len()
    }

    /// A caller wants to remove a group, so it takes no more calls. False if there is none.
    pub fn close(&self, group: GroupId) -> bool {
        let mut table = self.table.lock();
        let Some(replica) = table.present.remove(&group) else { return false };
        table.failed.remove(&group);
        table.leaving.insert(group, Arc::clone(&replica));
        drop(table);
        replica.close();
        true
    }

    /// The data of a group is deleted.
    pub fn remove(&self, group: GroupId) {
        let mut table = self.table.lock();
        table.removed.insert(group);
        table.leaving.remove(&group);
        drop(table);
        self.released.notify_waiters();
    }

    /// Drops all state machines, because the node has stopped.
    pub fn close_task_queues(&self) {
        let leaving = std::mem::take(&mut self.table.lock().leaving).into_values();
        let prepared: Vec<_> = self.table.lock().reserved.values().filter_map(Weak::upgrade).collect();
        self.all().into_iter().chain(leaving).chain(prepared).for_each(|replica| replica.close_task_queue());
        self.released.notify_waiters();
    }
}
