//! The keys and values of the objects.

use std::time::Instant;

use bytes::Bytes;
use kontiki_world::Random;

use crate::etcd::stamp::Stamps;

pub const PODS_PER_NODE: u32 = 20;
/// Objects that do not change during a run, such as ConfigMaps and service accounts.
pub const OTHERS_PER_NODE: u32 = 78;
/// With the node itself and its Lease object.
pub const OBJECTS_PER_NODE: u32 = 2 + PODS_PER_NODE + OTHERS_PER_NODE;
/// There is one namespace for this many nodes.
const NODES_PER_NAMESPACE: u32 = 100;

const SMALL_BYTES: usize = 500;
const NODE_BYTES: usize = 6_000;
const POD_BYTES_MIN: usize = 6_000;
const POD_BYTES_MAX: usize = 20_000;

/// A type of object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    Leases,
    Nodes,
    Pods,
    ConfigMaps,
    Events,
}

impl Resource {
    pub const ALL: [Resource; 5] =
        [Resource::Leases, Resource::Nodes, Resource::Pods, Resource::ConfigMaps, Resource::Events];

    /// The API server has no watch cache for events.
    pub fn is_watched(self) -> bool {
        self != Resource::Events
    }

    fn directory(self) -> &'static str {
        match self {
            Resource::Leases => "leases/kube-node-lease",
            Resource::Nodes => "minions",
            Resource::Pods => "pods",
            Resource::ConfigMaps => "configmaps",
            Resource::Events => "events",
        }
    }
}

/// One of a node's objects.
#[derive(Clone, Copy, Debug)]
pub struct Object {
    pub resource: Resource,
    pub node: u32,
    /// Tells it from the node's other objects of this resource.
    pub number: u32,
}

impl Object {
    /// Unique, and in no order, so that consecutive writes do not go to neighboring keys.
    fn hash(self) -> u64 {
        Random::new(u64::from(self.node) << 32 | u64::from(self.number)).next_u64()
    }
}

/// Makes the keys and values of a run.
#[derive(Debug)]
pub struct Objects {
    root: String,
    pub nodes: u32,
    /// Every value is a stamp, followed by a part of these random bytes.
    filler: Bytes,
    pub stamps: Stamps,
    /// Events of an earlier run may still exist.
    run: u64,
}

impl Objects {
    pub fn new(prefix: &str, nodes: u32) -> Objects {
        let run = kontiki_world::entropy();
        let mut random = Random::new(run);
        let filler = (0..2 * POD_BYTES_MAX).map(|_| random.next_u64() as u8).collect();
        Objects { root: format!("{prefix}registry/"), nodes, filler, stamps: Stamps::new(run), run }
    }

    pub fn namespaces(&self) -> u32 {
        self.nodes.div_ceil(NODES_PER_NAMESPACE)
    }

    pub fn key(&self, object: Object) -> Bytes {
        let root = &self.root;
        let directory = object.resource.directory();
        let name = object.hash();
        let namespace = object.node % self.namespaces();
        Bytes::from(match object.resource {
            Resource::Leases | Resource::Nodes => format!("{root}{directory}/{name:016x}"),
            Resource::Pods | Resource::ConfigMaps => format!("{root}{directory}/ns-{namespace}/{name:016x}"),
            Resource::Events => format!("{root}{directory}/ns-{namespace}/{name:016x}.{:x}", self.run),
        })
    }

    /// The key on which the API servers of a cluster agree about compactions.
    pub fn compaction_key(&self) -> Bytes {
        format!("{}compact_rev_key", self.root).into()
    }

    /// The first key and the end of a resource's objects, in one namespace or in all.
    pub fn range(&self, resource: Resource, namespace: Option<u32>) -> (Bytes, Bytes) {
        let namespace = namespace.map(|number| format!("/ns-{number}")).unwrap_or_default();
        let path = format!("{}{}{namespace}", self.root, resource.directory());
        (format!("{path}/").into(), format!("{path}0").into())
    }

    /// A value that is written now.
    pub fn value(&self, object: Object) -> Bytes {
        let mut random = Random::new(object.hash());
        let bytes = match object.resource {
            Resource::Leases | Resource::ConfigMaps | Resource::Events => SMALL_BYTES,
            Resource::Nodes => NODE_BYTES,
            Resource::Pods => POD_BYTES_MIN + random.below((POD_BYTES_MAX - POD_BYTES_MIN) as u64) as usize,
        };
        let start = random.below(POD_BYTES_MAX as u64) as usize;
        self.stamps.stamp(&self.filler.slice(start..start + bytes), Instant::now(), true)
    }
}
