//! Configures a node before it starts, and validates the configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_code_size::CollectTree;
use kontiki_engine::level::LevelPolicy;
use kontiki_log::Options as LogOptions;
use kontiki_raft::{GroupId, NodeId};
use kontiki_tls::{Acceptor, Connector};
use kontiki_world::{Disk, RealClock, RealDisk, RealEntropy, SimDisk, entropy};

use crate::adapter::common::Kind;
use crate::batch::BatchMachine;
use crate::error::StartError;
use crate::interrupt::Interrupt;
use crate::limits::Limits;
use crate::network::Network;
use crate::settings::Settings;
use crate::storage::{Environment, Plan};
use crate::transport::{OwnTransport, Transport};
use crate::workers::Workers;

/// The directory of a node on its disk in memory.
const MEMORY_DIR: &str = "/node";
/// Size of the log's files in memory.
const MEMORY_SEGMENT_BYTES: u64 = 1 << 20;
/// Length of a segment of the log on disk for each group, if there are many.
const SEGMENT_BYTES_PER_GROUP: u64 = 640;
/// This is not a setting: with few threads, long reads would hold up the snapshots for lagging members.
const READER_THREADS: usize = 512;
/// Limit for the length of a segment.
const SEGMENT_BYTES_MAX: u64 = 512 << 20;

/// Byte-level API; new code uses [`typed::Builder`](crate::typed::Builder).
///
/// Configures a node and [starts](Builder::start) it. Created by [`Node::builder`](crate::Node::builder).
///
/// Choose the storage with [`data_dir`](Builder::data_dir) or [`in_memory`](Builder::in_memory). Everything else has a
/// default: a node without peers forms a single-node cluster with group 1.
#[derive(Debug)]
#[must_use = "a node begins with `start`"]
pub struct Builder<M> {
    pub(crate) member: NodeId,
    storage: Option<Storage>,
    pub(crate) disk: Option<Arc<dyn Disk>>,
    pub(crate) cluster: u64,
    pub(crate) listen: Option<String>,
    pub(crate) advertise: Option<String>,
    pub(crate) peers: BTreeMap<NodeId, String>,
    pub(crate) tls: Option<Arc<dyn ReadTls>>,
    pub(crate) network: Option<Network>,
    pub(crate) transport: Option<OwnTransport>,
    groups: BTreeSet<GroupId>,
    expected_groups: usize,
    joins: bool,
    forced: bool,
    holds_level: bool,
    imports: BTreeMap<GroupId, PathBuf>,
    pub(crate) settings: Settings,
    pub(crate) limits: Limits,
    pub(crate) kind: Kind,
    machine: PhantomData<fn() -> M>,
}

/// Reads the files for TLS. Only the feature `tls` has something that does.
pub(crate) trait ReadTls: std::fmt::Debug + Send + Sync {
    fn read(&self) -> Result<(Arc<Acceptor>, Arc<Connector>), StartError>;
}

#[derive(Debug)]
enum Storage {
    Directory(PathBuf),
    Memory,
}

impl<M: BatchMachine> Builder<M> {
    pub(crate) fn new(member: NodeId) -> Builder<M> {
        Builder {
            member,
            storage: None,
            disk: None,
            cluster: 1,
            listen: None,
            advertise: None,
            peers: BTreeMap::new(),
            tls: None,
            network: None,
            transport: None,
            groups: BTreeSet::from([GroupId(1)]),
            expected_groups: 0,
            joins: false,
            forced: false,
            holds_level: false,
            imports: BTreeMap::new(),
            settings: Settings::default(),
            limits: Limits::default(),
            kind: Kind::of::<M>(),
            machine: PhantomData,
        }
    }

    /// Stores the data in this directory, which is created if necessary. Only one node can use the directory at a time.
    pub fn data_dir(mut self, path: impl AsRef<Path>) -> Self {
        self.storage = Some(Storage::Directory(path.as_ref().to_owned()));
        self
    }

    /// Keeps the cluster's feature level from rising while this node is a member, so that all members can be rolled back
    /// after an upgrade of this library or of your application. New kinds of commands are refused meanwhile.
    pub fn hold_feature_level(mut self) -> Self {
        self.holds_level = true;
        self
    }

    /// Keeps the data in memory, for tests and experiments. The data is lost when the node stops, so the member cannot
    /// rejoin its cluster afterwards: remove it, and add a new member.
    pub fn in_memory(mut self) -> Self {
        self.storage = Some(Storage::Memory);
        self
    }

    /// Accepts connections from other members on this address (`host:port`). With port 0, the operating system chooses
    /// a port, which [`Node::address`](crate::Node::address) returns.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = Some(address.into());
        self
    }

    /// Sets the address at which other members reach this node, if it differs from the [`listen`](Builder::listen)
    /// address. Members that were not configured with this address learn it from the node, for example when the node
    /// [joins](Builder::join) or has moved.
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.advertise = Some(address.into());
        self
    }

    /// Adds another member and its address (`host:port`). On their first start, all members must list the same initial
    /// members. A joining node needs only one peer. Nodes learn and remember the remaining addresses, including the new
    /// addresses of members that move.
    pub fn peer(mut self, member: NodeId, address: impl Into<String>) -> Self {
        self.peers.insert(member, address.into());
        self
    }

    /// Connects the node to other nodes in this process. Use this instead of [`listen`](Builder::listen) and
    /// [`peer`](Builder::peer).
    pub fn network(mut self, network: &Network) -> Self {
        self.network = Some(network.clone());
        self
    }

    /// Connects the node to the other members through a custom transport. Use this instead of
    /// [`listen`](Builder::listen) and [`peer`](Builder::peer). On their first start, all members must pass the same
    /// `members`.
    pub fn transport(mut self, transport: impl Transport, members: impl IntoIterator<Item = NodeId>) -> Self {
        self.transport = Some(OwnTransport { transport: Arc::new(transport), members: members.into_iter().collect() });
        self
    }

    /// Sets the groups that all members bootstrap together at startup. The default is group 1 only. You can list more
    /// groups on a later start. A node also keeps all of its existing groups until they are
    /// [removed](crate::Node::remove_group).
    ///
    /// ```
    /// # use kontiki_embed::{Node, NodeId, GroupId, StateMachine};
    /// # fn describe<M: StateMachine>() -> kontiki_embed::Builder<M> {
    /// Node::builder(NodeId(1)).groups((1..=1_000).map(GroupId))
    /// # }
    /// ```
    pub fn groups(mut self, groups: impl IntoIterator<Item = GroupId>) -> Self {
        self.groups = groups.into_iter().collect();
        self
    }

    /// Sets the approximate number of groups that the node will have, if most of them are created later. This is not a
    /// limit: it only tunes timers and file sizes.
    pub fn expected_groups(mut self, number: usize) -> Self {
        self.expected_groups = number;
        self
    }

    /// Joins an existing cluster. The node waits until [`Group::add_learner`](crate::Group::add_learner) adds it to its
    /// groups.
    pub fn join(mut self) -> Self {
        self.joins = true;
        self
    }

    /// Makes this node the only member of all its groups, keeping its current data. This is the last resort if a
    /// majority of the members is permanently lost or has diverged ([split brain](crate::Conflict)). Commands that only
    /// the other members had are lost: call [`inspect`](Builder::inspect) first to see which commands may be affected.
    ///
    /// Stop all other members first, and never restart them with their old data directories. The call takes effect only
    /// once: it is ignored on later starts, until the node has been started without it.
    pub fn force_new_cluster(mut self) -> Self {
        self.forced = true;
        self
    }

    /// Initializes a group from a file written by [`Group::export`](crate::Group::export). This bootstraps a new
    /// cluster: the node needs an empty data directory, and is initially the only member. Other nodes then
    /// [join](Builder::join) it.
    ///
    /// The import is atomic: if it is interrupted, the node refuses to start until you repeat it. Once it has finished,
    /// the call has no effect, even if the file is gone; only a different export is an error. Log indexes continue above
    /// those of the old cluster, at the current time in microseconds.
    pub fn import(mut self, group: GroupId, export: impl Into<PathBuf>) -> Self {
        self.imports.insert(group, export.into());
        self
    }

    /// Sets the cluster ID; the default is 1. Members of clusters with different IDs refuse to connect to each other.
    /// Separate clusters with the same ID do not mix their data either, but report a [`Conflict`](crate::Conflict) if
    /// they connect.
    pub fn cluster(mut self, number: u64) -> Self {
        self.cluster = number;
        self
    }

    /// Sets the timeouts and intervals.
    pub fn settings(mut self, settings: Settings) -> Self {
        self.settings = settings;
        self
    }

    /// Sets the limits for checkpoints, the retained log, sessions, threads and shutdown.
    pub fn limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Checks everything that can be wrong without looking at disks and sockets.
    pub(crate) fn plan(&self) -> Result<Plan, StartError> {
        self.settings.check()?;
        self.limits.check()?;
        let me = self.member;
        let wrong = |text: String| Err(StartError::Settings(text));
        if me.0 == 0 {
            return wrong("NodeId(0) is not a valid member ID: IDs start at 1".to_owned());
        }
        if self.groups.contains(&GroupId(u64::MAX)) {
            return wrong("Builder::groups: the highest group ID is reserved: choose a different ID".to_owned());
        }
        if self.peers.contains_key(&me) {
            return wrong(format!("{me} is listed as its own peer: pass only the other members to Builder::peer"));
        }
        let addresses = self.peers.iter().map(|(id, address)| (format!("Builder::peer for {id}"), address));
        let own = self.listen.iter().map(|address| ("Builder::listen".to_owned(), address));
        let advertised = self.advertise.iter().map(|address| ("Builder::advertise".to_owned(), address));
        for (place, address) in addresses.chain(own).chain(advertised) {
            if !has_port(address) {
                return wrong(format!("{place}: {address:?} is not a valid address: expected host:port"));
            }
        }
        if self.tls.is_some() && (self.network.is_some() || self.transport.is_some()) {
            return wrong(
                "Builder::tls applies only to the built-in TCP transport: omit it when using an in-memory network or a \
                 custom transport"
                    .to_owned(),
            );
        }
        let others = self.others().map_err(StartError::Settings)?;
        if self.joins && others.is_empty() {
            return wrong(format!("{me} has no cluster to join: list the existing members with Builder::peer"));
        }
        let mut engine = self.settings.engine(self.groups.len().max(self.expected_groups));
        engine.trailing_entries = self.limits.retained_entries;
        engine.trailing_bytes = self.limits.retained_bytes;
        let founders = if self.joins { Vec::new() } else { others.into_iter().chain([me]).collect() };
        Ok(Plan {
            cluster: self.cluster,
            member: me,
            founders,
            groups: self.groups.iter().copied().filter(|group| !self.imports.contains_key(group)).collect_set(),
            engine,
            sleep_after: self.settings.sleep_after,
            incarnation: None,
            force_new_cluster: self.forced,
            imports: self.imports.clone(),
            kind: self.kind,
            limits: self.limits,
            level: LevelPolicy { is_held: self.holds_level, ..LevelPolicy::default() },
        })
    }

    /// The other members that the node knows at its start.
    fn others(&self) -> Result<Vec<NodeId>, String> {
        let me = self.member;
        let has_addresses = self.listen.is_some() || !self.peers.is_empty();
        let (members, place): (BTreeSet<&NodeId>, _) = match (&self.network, &self.transport, has_addresses) {
            (Some(network), None, false) => (network.members().iter().collect_set(), "Network::new"),
            (None, Some(own), false) => (own.members.iter().collect_set(), "Builder::transport"),
            (None, None, true) if self.listen.is_none() => {
                return Err(format!(
                    "{me} has peers, but no address at which they can reach it: set one with Builder::listen"
                ));
            }
            (None, None, _) => (self.peers.keys().chain([&me]).collect_set(), "Builder::peer"),
            _ => {
                return Err(format!(
                    "{me} must use only one kind of transport: network addresses, an in-memory network, or a custom \
                     transport"
                ));
            }
        };
        if members.contains(&NodeId(0)) {
            return Err(format!("{place}: NodeId(0) is not a valid member ID: IDs start at 1"));
        }
        if !self.joins && !members.contains(&me) {
            return Err(format!("{me} is not listed in {place}: add it to the list, or call Builder::join"));
        }
        Ok(members.into_iter().copied().filter(|id| *id != me).collect())
    }

    /// Where the data is.
    pub(crate) fn environment(&self, new_pool: impl Fn(usize) -> Arc<dyn Workers>) -> Result<Environment, StartError> {
        let (disk, dir, log): (Arc<dyn Disk>, _, _) = match &self.storage {
            None => {
                return Err(StartError::Settings(format!(
                    "{} has no storage configured: call Builder::data_dir, or Builder::in_memory for a test",
                    self.member
                )));
            }
            Some(Storage::Directory(dir)) => {
                let disk = self.disk.clone().unwrap_or_else(|| Arc::new(RealDisk));
                (disk, dir.clone(), log_options(self.groups.len().max(self.expected_groups)))
            }
            Some(Storage::Memory) => {
                let small = LogOptions {
                    segment_bytes: MEMORY_SEGMENT_BYTES,
                    spare_segments: 0,
                    reserve: false,
                    ..LogOptions::default()
                };
                (Arc::new(SimDisk::new(entropy())), PathBuf::from(MEMORY_DIR), small)
            }
        };
        let (clock, entropy) = (Arc::new(RealClock::default()), Arc::new(RealEntropy));
        let has_real_files = matches!(self.storage, Some(Storage::Directory(_)));
        Ok(Environment {
            disk,
            dir,
            log,
            clock,
            entropy,
            workers: new_pool(self.limits.threads),
            readers: new_pool(READER_THREADS),
            stopping: Interrupt::default(),
            export_disk: None,
            has_real_files,
        })
    }
}

/// Each segment of the log begins with a record of some 60 bytes for each group. With many groups the segments are longer,
/// so that this is a small part of what is written.
fn log_options(groups: usize) -> LogOptions {
    let usual = LogOptions::default();
    let bytes =
        (groups as u64).saturating_mul(SEGMENT_BYTES_PER_GROUP).min(SEGMENT_BYTES_MAX).next_multiple_of(1 << 20);
    LogOptions { segment_bytes: usual.segment_bytes.max(bytes), ..usual }
}

fn has_port(address: &str) -> bool {
    let parts = address.rsplit_once(':');
    parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{Inline, Log};

    fn builder(id: u64) -> Builder<Log> {
        Builder::new(NodeId(id)).in_memory()
    }

    #[track_caller]
    fn refused(builder: Builder<Log>, words: &str) {
        let Err(error) = builder.plan().and_then(|_| builder.environment(|_| Arc::new(Inline))) else {
            panic!("this should be refused")
        };
        assert!(error.to_string().contains(words), "{error}");
    }

    #[test]
    fn what_cannot_work_is_refused_with_advice() {
        let network = Network::new([NodeId(1), NodeId(2)]);
        refused(Builder::new(NodeId(1)), "n1 has no storage configured: call Builder::data_dir");
        refused(builder(0), "IDs start at 1");
        refused(builder(1).groups([GroupId(u64::MAX)]), "is reserved");
        refused(builder(1).listen("a:1").peer(NodeId(1), "b:1"), "listed as its own peer");
        refused(builder(1).peer(NodeId(2), "b:1"), "Builder::listen");
        refused(builder(1).listen("a:1").peer(NodeId(2), "b"), "Builder::peer for n2: \"b\" is not a valid address");
        refused(builder(1).listen(":1"), "expected host:port");
        refused(builder(1).network(&network).listen("a:1"), "use only one");
        refused(builder(3).network(&network), "n3 is not listed in Network::new");
        refused(builder(1).join(), "no cluster to join");
        refused(builder(1).limits(Limits::default().threads(0)), "Limits::threads is 0");
        refused(builder(1).limits(Limits::default().sessions(0)), "Limits::sessions is 0");
    }

    #[test]
    fn the_first_members_are_the_peers_and_the_node_itself() {
        let plan = builder(2).listen("b:1").peer(NodeId(3), "c:1").peer(NodeId(1), "[::1]:1").plan().unwrap();
        assert_eq!(plan.founders, [1, 3, 2].map(NodeId));
        assert_eq!(plan.groups, BTreeSet::from([GroupId(1)]));
        let network = Network::new([NodeId(1), NodeId(2)]);
        assert!(builder(3).network(&network).join().plan().unwrap().founders.is_empty(), "it waits to be added");
    }
}
