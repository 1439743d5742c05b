//! Configures and starts a node with typed groups.

use std::fmt;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;

use kontiki_engine::Holding;
use kontiki_raft::{GroupId, NodeId};
use kontiki_world::Disk;

use crate::adapter::common::Make;
use crate::batch::Failure;
use crate::error::StartError;
use crate::limits::Limits;
use crate::network::Network;
use crate::place::Place;
use crate::settings::Settings;
use crate::transport::Transport;
use crate::typed::erased::Erased;
use crate::typed::machine::{InMemory, StateMachine};
use crate::typed::node::Node;

/// Configures a node and starts it. Created by [`Node::builder`].
///
/// Only [`data_dir`](Builder::data_dir) or [`in_memory`](Builder::in_memory) is required. A node without peers forms a
/// single-node cluster with group 1.
#[must_use = "call `start` or `open` to run the node"]
pub struct Builder<M> {
    inner: crate::builder::Builder<Erased>,
    machine: PhantomData<fn() -> M>,
}

impl<M> fmt::Debug for Builder<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("member", &self.inner.member).finish_non_exhaustive()
    }
}

impl<M: StateMachine> Node<M> {
    /// Returns a builder for a node. IDs start at 1, and must never be reused in a cluster.
    pub fn builder(id: NodeId) -> Builder<M> {
        let mut inner = crate::builder::Builder::new(id);
        inner.kind = Erased::kind::<M>();
        Builder { inner, machine: PhantomData }
    }
}

impl<M: StateMachine> Builder<M> {
    /// Starts the node, in a tokio runtime. `machine` creates an empty state machine for a group: at startup, and
    /// whenever a snapshot replaces the state.
    ///
    /// # Errors
    /// If the settings are invalid or the data is unusable. The message says what to do.
    pub async fn start(self, machine: impl Fn(GroupId) -> M + Send + Sync + 'static) -> Result<Node<M>, StartError>
    where
        M: StateMachine<Storage = InMemory>,
    {
        self.open(move |place| Ok(machine(place.group()))).await
    }

    /// Like [`Builder::start`], for a state machine that is [durable](super::Durable) or can fail to open. `machine`
    /// opens the files in [`Place::dir`], or creates them.
    ///
    /// Groups are opened in parallel. A group that cannot be opened [fails](crate::Status::failed), and the others run.
    ///
    /// # Errors
    /// Same as `start`. Also fails if no group can be opened, or one that is being imported or recovered by force.
    pub async fn open(
        self,
        machine: impl Fn(&Place<'_>) -> Result<M, Failure> + Send + Sync + 'static,
    ) -> Result<Node<M>, StartError> {
        let inner = launch(self.inner, Erased::maker(machine)).await?;
        Ok(Node { inner, machine: PhantomData })
    }

    /// Reports what a stopped node has of each group, without contacting other nodes. To [force a new
    /// cluster](Builder::force_new_cluster), choose the survivor with the highest [`Holding::last`].
    ///
    /// # Errors
    /// Same as [`Builder::open`]. Also fails if the directory contains no data.
    pub async fn inspect(
        self,
        machine: impl Fn(&Place<'_>) -> Result<M, Failure> + Send + Sync + 'static,
    ) -> Result<Vec<Holding>, StartError> {
        self.inner.inspect_with(Erased::maker(machine)).await
    }

    /// Stores the data in this directory, which is created if necessary. Only one node can use the directory at a time.
    pub fn data_dir(self, path: impl AsRef<Path>) -> Self {
        Builder { inner: self.inner.data_dir(path), ..self }
    }

    /// Keeps the data in memory, for tests and experiments. The data is lost when the node stops, so the member cannot
    /// rejoin its cluster afterwards: remove it, and add a new member.
    pub fn in_memory(self) -> Self {
        Builder { inner: self.inner.in_memory(), ..self }
    }

    /// Accepts connections from other members on this address (`host:port`). With port 0, the operating system chooses
    /// a port, which [`Node::address`] returns.
    pub fn listen(self, address: impl Into<String>) -> Self {
        Builder { inner: self.inner.listen(address), ..self }
    }

    /// Sets the address at which other members reach this node, if it differs from the [`listen`](Builder::listen)
    /// address. Members that were not configured with this address learn it from the node, for example when the node
    /// [joins](Builder::join) or has moved.
    pub fn advertise(self, address: impl Into<String>) -> Self {
        Builder { inner: self.inner.advertise(address), ..self }
    }

    /// Adds another member and its address (`host:port`). On their first start, all members must list the same initial
    /// members. A joining node needs only one peer. Nodes learn and remember the remaining addresses, including the new
    /// addresses of members that move.
    pub fn peer(self, member: NodeId, address: impl Into<String>) -> Self {
        Builder { inner: self.inner.peer(member, address), ..self }
    }

    /// Connects the node to other nodes in this process. Use this instead of [`listen`](Builder::listen) and
    /// [`peer`](Builder::peer).
    pub fn network(self, network: &Network) -> Self {
        Builder { inner: self.inner.network(network), ..self }
    }

    /// Connects the node to the other members through a custom transport. Use this instead of
    /// [`listen`](Builder::listen) and [`peer`](Builder::peer). On their first start, all members must pass the same
    /// `members`.
    pub fn transport(self, transport: impl Transport, members: impl IntoIterator<Item = NodeId>) -> Self {
        Builder { inner: self.inner.transport(transport, members), ..self }
    }

    /// Sets the groups that all members bootstrap together at startup. The default is group 1 only. You can list more
    /// groups on a later start. A node also keeps all of its existing groups until they are
    /// [removed](super::Node::remove_group).
    pub fn groups(self, groups: impl IntoIterator<Item = GroupId>) -> Self {
        Builder { inner: self.inner.groups(groups), ..self }
    }

    /// Sets the approximate number of groups that the node will have, if most of them are created later. This is not a
    /// limit: it only tunes timers and file sizes.
    pub fn expected_groups(self, number: usize) -> Self {
        Builder { inner: self.inner.expected_groups(number), ..self }
    }

    /// Joins an existing cluster. The node waits until [`Group::add_learner`](super::Group::add_learner) adds it to its
    /// groups.
    pub fn join(self) -> Self {
        Builder { inner: self.inner.join(), ..self }
    }

    /// Makes this node the only member of all its groups, keeping its current data. This is the last resort if a
    /// majority of the members is permanently lost or has diverged ([split brain](crate::Conflict)). Commands that only
    /// the other members had are lost: call [`inspect`](Builder::inspect) first to see which commands may be affected.
    ///
    /// Stop all other members first, and never restart them with their old data directories. The call takes effect only
    /// once: it is ignored on later starts, until the node has been started without it.
    pub fn force_new_cluster(self) -> Self {
        Builder { inner: self.inner.force_new_cluster(), ..self }
    }

    /// Initializes a group from a file written by [`Group::export`](super::Group::export). This bootstraps a new
    /// cluster: the node needs an empty data directory, and is initially the only member. Other nodes then
    /// [join](Builder::join) it.
    ///
    /// The import is atomic: if it is interrupted, the node refuses to start until you repeat it. Once it has finished,
    /// the call has no effect, even if the file is gone; only a different export is an error. Log indexes continue above
    /// those of the old cluster, at the current time in microseconds.
    pub fn import(self, group: GroupId, export: impl Into<PathBuf>) -> Self {
        Builder { inner: self.inner.import(group, export), ..self }
    }

    /// Sets the cluster ID; the default is 1. Members of clusters with different IDs refuse to connect to each other.
    /// Separate clusters with the same ID do not mix their data either, but report a [`Conflict`](crate::Conflict) if
    /// they connect.
    pub fn cluster(self, number: u64) -> Self {
        Builder { inner: self.inner.cluster(number), ..self }
    }

    /// Keeps the cluster's feature level from rising while this node is a member, so that all members can be rolled back
    /// after an upgrade of this library or of your application. New kinds of commands are refused meanwhile.
    pub fn hold_feature_level(self) -> Self {
        Builder { inner: self.inner.hold_feature_level(), ..self }
    }

    /// Sets the timeouts and intervals.
    pub fn settings(self, settings: Settings) -> Self {
        Builder { inner: self.inner.settings(settings), ..self }
    }

    /// Sets the limits for checkpoints, the retained log, sessions, threads and shutdown.
    pub fn limits(self, limits: Limits) -> Self {
        Builder { inner: self.inner.limits(limits), ..self }
    }

    /// Encrypts the connections between members, and accepts only peers that present a certificate. Requires the `tls`
    /// feature.
    #[cfg(feature = "tls")]
    pub fn tls(self, tls: crate::tls::Tls) -> Self {
        Builder { inner: self.inner.tls(tls), ..self }
    }

    /// Sets the disk that holds the [data directory](Builder::data_dir), for example a [`kontiki_world::FaultyDisk`].
    /// The default is the operating system's file system.
    #[doc(hidden)]
    pub fn disk(self, disk: Arc<dyn Disk>) -> Self {
        Builder { inner: self.inner.disk(disk), ..self }
    }
}

type Launch = Pin<Box<dyn Future<Output = Result<crate::node::Node<Erased>, StartError>> + Send>>;

/// Neither generic nor `async`, so that the engine is compiled here and not in the application.
#[inline(never)]
fn launch(builder: crate::builder::Builder<Erased>, make: Make<Erased>) -> Launch {
    Box::pin(builder.launch(make))
}
