//! One of the two clusters, as clients and commands reach it.

use std::cell::Cell;
use std::time::Duration;

use kontiki_raft::NodeId;
use kontiki_store::Store;
use tokio::sync::oneshot;

use crate::etcd::directory::{Connection, Directory};
use crate::executor::Spawner;

/// The names of the two clusters in traces and messages. The first one is the first source.
pub const NAMES: [&str; 2] = ["A", "B"];

pub struct Site {
    directory: Directory,
    /// Runs tasks in the cluster.
    spawner: Spawner,
    pub members: u64,
    /// The commands cannot reach the cluster. Its clients still can.
    pub is_partitioned: Cell<bool>,
    /// What etcd's metrics would show: the requests about keys and leases, and the open watches.
    pub requests: Cell<u64>,
    pub watches: Cell<u64>,
}

impl Site {
    pub fn new(directory: Directory, spawner: Spawner, members: u64) -> Site {
        let is_partitioned = Cell::new(false);
        Site { directory, spawner, members, is_partitioned, requests: Cell::new(0), watches: Cell::new(0) }
    }

    /// None if the member is down or has not caught up after its start.
    pub fn connect(&self, member: NodeId) -> Option<Connection> {
        connect(&self.directory, member)
    }

    pub fn leader(&self) -> Option<NodeId> {
        let leads = |connection: Connection| connection.store.leadership().borrow().is_leader;
        (1..=self.members).map(NodeId).find(|member| self.connect(*member).is_some_and(leads))
    }

    pub fn count_request(&self) {
        self.requests.set(self.requests.get() + 1);
    }

    /// Runs a request in a member's process after a delay, even if its sender no longer waits by then. The channel is
    /// closed if the member is down, or if its process exits first.
    pub fn send<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        member: NodeId,
        delay: Duration,
        serve: impl FnOnce(Store) -> F + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, response) = oneshot::channel();
        let directory = self.directory.clone();
        let spawner = self.spawner.clone();
        self.spawner.spawn(async move {
            spawner.sleep(delay).await;
            let Some(Connection { store, scope, .. }) = connect(&directory, member) else {
                return;
            };
            spawner.spawn_in(scope, Box::pin(async move { drop(sender.send(serve(store).await)) }));
        });
        response
    }
}

fn connect(directory: &Directory, member: NodeId) -> Option<Connection> {
    directory.connect(member).filter(|connection| *connection.store.caught_up().borrow())
}
