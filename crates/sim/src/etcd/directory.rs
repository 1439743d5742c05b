//! The directory of running processes, to which clients connect.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kontiki_raft::NodeId;
use kontiki_store::{StopReason, Store};
use tokio::sync::watch;

use crate::executor::Scope;

/// The current process of each member, if it is running. Clones are the same directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Directory(Arc<Mutex<BTreeMap<NodeId, Option<Resident>>>>);

/// A running process.
#[derive(Debug)]
struct Resident {
    store: Store,
    life: u64,
    scope: Scope,
    failed: watch::Receiver<Option<StopReason>>,
    /// Dropped when the process ends.
    end: watch::Sender<()>,
}

/// A connection from a client to a process.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    pub(crate) store: Store,
    /// The number of the process, counted for each member.
    pub(crate) life: u64,
    /// Tasks with this scope run in the process.
    pub(crate) scope: Scope,
    end: watch::Receiver<()>,
}

impl Connection {
    /// Waits until the member has caught up after its start. Until then a server sends nothing to its clients, because
    /// the state is old.
    pub(crate) async fn accepted(&self) {
        // An error means that the store has stopped. Then the connection is about to end.
        let _ = self.store.caught_up().wait_for(|caught_up| *caught_up).await;
    }

    /// Waits until the process has ended.
    pub(crate) async fn broken(&mut self) {
        while self.end.changed().await.is_ok() {}
    }
}

impl Directory {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Option<Resident>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The process of a member has started.
    pub(crate) fn began(&self, member: NodeId, life: u64, scope: Scope, store: Store) {
        let resident = Resident { failed: store.failed(), store, life, scope, end: watch::Sender::new(()) };
        let former = self.lock().insert(member, Some(resident));
        drop(former); // the end of this process may not have been reported
    }

    /// The process of a member has ended, and so have its connections.
    pub(crate) fn ended(&self, member: NodeId) {
        let gone = self.lock().get_mut(&member).and_then(Option::take);
        drop(gone); // not while locked: this wakes other tasks
    }

    /// The reason for which the process of a member must stop, if there is one.
    pub(crate) fn stop_reason(&self, member: NodeId) -> Option<String> {
        let directory = self.lock();
        let reason = directory.get(&member)?.as_ref()?.failed.borrow();
        reason.as_ref().map(ToString::to_string)
    }

    /// Connects to a member. `None` if its process is not running.
    pub(crate) fn connect(&self, member: NodeId) -> Option<Connection> {
        let directory = self.lock();
        let resident = directory.get(&member)?.as_ref()?;
        Some(Connection {
            store: resident.store.clone(),
            life: resident.life,
            scope: resident.scope,
            end: resident.end.subscribe(),
        })
    }

    /// All members that have ever had a process, sorted.
    pub(crate) fn members(&self) -> Vec<NodeId> {
        self.lock().keys().copied().collect()
    }
}
