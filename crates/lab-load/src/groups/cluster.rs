//! The members, all in this process, with real files and sockets.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;
use futures_util::future::{join_all, try_join_all};
use kontiki_cli::Failure;
use kontiki_embed::{Builder, GroupId, Node, NodeId, StartError};
use kontiki_world::Disk;
use tempfile::TempDir;

use super::counter::Counter;

/// Members of each group.
pub const MEMBERS: u64 = 3;
/// How often to look for something that is not reported.
pub const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// Longest time until all groups must have leaders.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Longest time until the port of a member that has ended is free.
const PORT_TIMEOUT: Duration = Duration::from_secs(5);

/// The members and their groups.
pub struct Cluster {
    /// The members that run, in the order of their IDs.
    pub nodes: Vec<Node<Counter>>,
    /// Number of groups. Their IDs begin with 1.
    pub groups: u64,
    addresses: Vec<String>,
    dir: TempDir,
}

impl Cluster {
    /// Starts all members at the same time.
    pub fn start(groups: u64) -> LocalBoxFuture<'static, Result<Cluster, Failure>> {
        Box::pin(async move {
            let dir =
                tempfile::tempdir().map_err(|error| Failure::io(format!("cannot create a data directory: {error}")))?;
            let mut addresses = Vec::new();
            for _ in 0..MEMBERS {
                // The port is free again when the member binds it.
                let port = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
                addresses.push(
                    port.map_err(|error| Failure::io(format!("cannot find a free port on 127.0.0.1: {error}")))?
                        .to_string(),
                );
            }
            let mut cluster = Cluster { nodes: Vec::new(), groups, addresses, dir };
            cluster.start_all().await?;
            Ok(cluster)
        })
    }

    /// Ends all members without a word, and starts them again. Returns the seconds from then until all groups have a leader.
    pub fn restart_all(&mut self) -> LocalBoxFuture<'_, Result<f64, Failure>> {
        Box::pin(async move {
            let nodes = std::mem::take(&mut self.nodes).into_iter();
            join_all(nodes.map(|node| tokio::task::spawn_blocking(move || drop(node)))).await;
            let begin = Instant::now();
            self.start_all().await?;
            self.elect().await?;
            Ok(begin.elapsed().as_secs_f64())
        })
    }

    async fn start_all(&mut self) -> Result<(), Failure> {
        self.nodes = try_join_all((1..=MEMBERS).map(|id| self.start_one(NodeId(id), None))).await?;
        Ok(())
    }

    /// Starts a member that has ended. Without a disk it uses the system's.
    pub async fn restart(&mut self, id: NodeId, disk: Option<Arc<dyn Disk>>) -> Result<(), Failure> {
        let node = self.start_one(id, disk).await?;
        let place = self.nodes.partition_point(|other| other.id() < id);
        self.nodes.insert(place, node);
        Ok(())
    }

    async fn start_one(&self, id: NodeId, disk: Option<Arc<dyn Disk>>) -> Result<Node<Counter>, Failure> {
        let begin = Instant::now();
        loop {
            let mut builder = self.describe(id);
            if let Some(disk) = &disk {
                builder = builder.disk(Arc::clone(disk));
            }
            match builder.start(|_group| Counter::default()).await {
                Err(StartError::Listen { .. }) if begin.elapsed() < PORT_TIMEOUT => {
                    tokio::time::sleep(LOOK_AGAIN).await;
                }
                started => return started.map_err(|error| Failure::io(error.to_string())),
            }
        }
    }

    fn describe(&self, own: NodeId) -> Builder<Counter> {
        let data = self.dir.path().join(own.0.to_string());
        let builder = Node::builder(own).data_dir(data).groups(self.ids());
        (1..).map(NodeId).zip(&self.addresses).fold(builder, |builder, (id, address)| {
            if id == own { builder.listen(address) } else { builder.peer(id, address) }
        })
    }

    /// Waits until every group has a leader.
    pub fn elect(&self) -> LocalBoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let begin = Instant::now();
            // Looking at all groups again and again would take the processor from them.
            let mut waiting = self.ids().peekable();
            loop {
                while waiting.next_if(|id| self.leader(*id).is_some()).is_some() {}
                if waiting.peek().is_none() {
                    return Ok(());
                }
                if begin.elapsed() > TIMEOUT {
                    let left = waiting.filter(|id| self.leader(*id).is_none()).count();
                    return Err(Failure::error(format!(
                        "{left} of {} groups have no leader after {TIMEOUT:?}",
                        self.groups
                    ))
                    .advising(Some(
                        "this machine is too slow for this many groups; use a smaller --groups".to_owned(),
                    )));
                }
                tokio::time::sleep(LOOK_AGAIN).await;
            }
        })
    }

    /// All groups.
    pub fn ids(&self) -> impl Iterator<Item = GroupId> + Clone + use<> {
        (1..=self.groups).map(GroupId)
    }

    /// The member that leads a group.
    pub fn leader(&self, group: GroupId) -> Option<&Node<Counter>> {
        self.nodes.iter().find(|node| leads(node, group))
    }

    /// The groups that a member leads.
    pub fn led_by(&self, id: NodeId) -> Vec<GroupId> {
        let node = self.nodes.iter().find(|node| node.id() == id);
        node.map_or_else(Vec::new, |node| self.ids().filter(|group| leads(node, *group)).collect())
    }

    /// Removes a member from those that run, so that the caller can end it.
    pub fn take(&mut self, id: NodeId) -> Option<Node<Counter>> {
        let place = self.nodes.iter().position(|node| node.id() == id)?;
        Some(self.nodes.remove(place))
    }
}

fn leads(node: &Node<Counter>, group: GroupId) -> bool {
    node.group(group).status().is_ok_and(|status| status.leads)
}
