//! The directory of tenants is a store like each of them. These are its keys and values (`docs/internals/formats/tenants.md`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_raft::{Attributes, Configuration, Incarnation, NodeId};
use serde::{Deserialize, Serialize};

use crate::backup_tokens::BackupTokens;
use crate::certificates::{Binding, NameHistory};

/// The group of the directory.
pub(crate) const DIRECTORY: u64 = 2;
/// Beside the directory of the tenants. It exists once their log has something, which the member must then never forget.
pub(crate) const STARTED: &str = "tenants-started";
/// The longest name. With its prefix it still fits into the common name of a certificate.
pub const NAME_BYTES_MAX: usize = 48;

/// A tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The number of its Raft group, and the cluster ID that its clients see. It is random, and never used again.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// When it was created, in milliseconds since 1970.
    pub created_ms: u64,
    /// Whether it is served.
    pub state: State,
    /// Its position in each member's range of ports, if it has a port.
    pub port: Option<u16>,
    /// Other tenants whose certificates may use it.
    pub admits: BTreeSet<String>,
    /// While it is deleted: the IDs of the tenants that admitted it until then.
    #[serde(default)]
    pub(crate) admitted_by: Vec<u64>,
    /// What it may use.
    pub limits: Limits,
    /// The first members of its group, with their disks.
    pub(crate) founders: Vec<(u64, Option<u64>)>,
    /// True if its first state is a snapshot, which no member can create for itself.
    pub(crate) is_restored: bool,
    /// Grows with each change that takes access away. The tenant serves no member whose record has an epoch below its fence.
    #[serde(default)]
    pub epoch: u64,
}

/// Asks all members to raise the fence of a tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FenceRequest {
    pub epoch: u64,
    /// The fence is committed in the tenant's log.
    pub is_recorded: bool,
    /// The members that have tried in vain, because the tenant had no leader there.
    pub leaderless_at: BTreeSet<u64>,
}

/// How a member maps the positions of tenants to its ports. Positions wrap around, so the highest ones lie below the origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PortLayout {
    /// The port of position 0. It stays when the range is resized.
    pub origin: u16,
    pub first: u16,
    pub last: u16,
}

impl PortLayout {
    pub fn starting_at_first(range: &RangeInclusive<u16>) -> PortLayout {
        PortLayout { origin: *range.start(), first: *range.start(), last: *range.end() }
    }

    pub fn port(self, position: u16) -> Option<u16> {
        Some(self.origin.wrapping_add(position)).filter(|port| (self.first..=self.last).contains(port))
    }

    pub fn position(self, port: u16) -> Option<u16> {
        (self.first..=self.last).contains(&port).then(|| port.wrapping_sub(self.origin))
    }

    pub fn positions(&self) -> impl Iterator<Item = u16> + use<> {
        let origin = self.origin;
        (self.first..=self.last).map(move |port| port.wrapping_sub(origin))
    }

    /// The number of ports that it shares with a range.
    pub fn overlap(self, range: &RangeInclusive<u16>) -> usize {
        (self.first.max(*range.start())..=self.last.min(*range.end())).len()
    }
}

/// Whether a tenant is served. Times are in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// It is.
    Serving,
    /// Its data is being copied to all members.
    Restoring {
        /// When it is removed if that has not ended.
        until_ms: u64,
    },
    /// It can still be brought back.
    Deleted {
        /// When it was deleted.
        since_ms: u64,
        /// When it is removed.
        until_ms: u64,
    },
}

/// What a tenant may use at each member. Zero means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Limits {
    /// The size of its data. None means the member's `--quota-backend-bytes`.
    pub quota_bytes: Option<u64>,
    /// Calls in a second.
    pub requests_per_second: u32,
    /// Bytes of requests and responses in a second.
    pub bytes_per_second: u64,
    /// The share of one core that its calls may take.
    pub cpu_percent: u32,
    /// Watches at the same time.
    pub watches: u32,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            quota_bytes: None,
            requests_per_second: 1_000,
            bytes_per_second: 64 << 20,
            cpu_percent: 20,
            watches: 10_000,
        }
    }
}

/// What the ID of a tenant has in common with those of the tenants that it has replaced by restores. So their backups can be told
/// from those of another customer with the same name, also when the cluster is lost.
#[must_use]
pub fn lineage(id: u64) -> u64 {
    id >> 32
}

/// An ID with the lineage of `former`.
pub(crate) fn successor(former: u64, random: u64) -> u64 {
    lineage(former) << 32 | random & u64::from(u32::MAX)
}

impl Record {
    pub(crate) fn founders(&self) -> Configuration {
        let mut founders = Configuration::of(self.founders.iter().map(|(id, _)| NodeId(*id)));
        for (id, disk) in &self.founders {
            founders.set_attributes(
                NodeId(*id),
                Attributes { incarnation: disk.map(Incarnation), ..Attributes::default() },
            );
        }
        founders
    }

    /// When its data is removed, unless it is served.
    pub(crate) fn expiry_ms(&self) -> Option<u64> {
        match self.state {
            State::Serving => None,
            State::Restoring { until_ms } | State::Deleted { until_ms, .. } => Some(until_ms),
        }
    }
}

/// A key of the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Key {
    /// The record of a tenant.
    Tenant(u64),
    /// The ID of the tenant that is served under a name.
    Name(String),
    /// The ID of the tenant that has a port.
    Port(u16),
    /// The port that was given out last.
    LastPort,
    /// A member's range of ports.
    Ports(u64),
    /// A member that is about to be removed.
    Leaving(u64),
    /// A member's [`PortLayout`].
    PortLayout(u64),
    /// The [`FenceRequest`] of a tenant.
    Fence(u64),
    /// The [`Binding`] of a certificate's common name.
    Certificate(String),
    /// The [`NameHistory`] of a tenant's name.
    NameHistory(String),
    /// All members have run release 0.1.3, which writes this key instead of raising the feature level.
    LegacyFences,
    /// The [`BackupTokens`] of a tenant.
    BackupTokens(u64),
}

impl Key {
    pub fn bytes(&self) -> Bytes {
        Bytes::from(match self {
            Key::Tenant(id) => format!("tenant/{id:x}"),
            Key::Name(name) => format!("name/{name}"),
            Key::Port(port) => format!("port/{port}"),
            Key::LastPort => "last-port/".to_owned(),
            Key::Ports(member) => format!("ports/{member:x}"),
            Key::Leaving(member) => format!("leaving/{member:x}"),
            Key::PortLayout(member) => format!("port-layout/{member:x}"),
            Key::Fence(id) => format!("fence/{id:x}"),
            Key::Certificate(name) => format!("certificate/{name}"),
            Key::NameHistory(name) => format!("name-history/{name}"),
            Key::LegacyFences => "has-fences/".to_owned(),
            Key::BackupTokens(id) => format!("backup-tokens/{id:x}"),
        })
    }

    /// None for a key that this release does not use.
    pub fn read(key: &[u8]) -> Option<Key> {
        let (kind, rest) = std::str::from_utf8(key).ok()?.split_once('/')?;
        let id = || u64::from_str_radix(rest, 16).ok();
        match kind {
            "tenant" => id().map(Key::Tenant),
            "name" => Some(Key::Name(rest.to_owned())),
            "port" => rest.parse().ok().map(Key::Port),
            "last-port" => Some(Key::LastPort),
            "ports" => id().map(Key::Ports),
            "leaving" => id().map(Key::Leaving),
            "port-layout" => id().map(Key::PortLayout),
            "fence" => id().map(Key::Fence),
            "certificate" => Some(Key::Certificate(rest.to_owned())),
            "name-history" => Some(Key::NameHistory(rest.to_owned())),
            "has-fences" => Some(Key::LegacyFences),
            "backup-tokens" => id().map(Key::BackupTokens),
            _ => None,
        }
    }
}

/// The content of the directory, in memory.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    /// With the revision of their last change.
    pub records: BTreeMap<u64, (Arc<Record>, i64)>,
    /// Tenants whose records a later version has written. Their replicas stay.
    pub unreadable: BTreeSet<u64>,
    pub names: BTreeMap<String, u64>,
    pub ports: BTreeMap<u16, u64>,
    pub last_port: Option<u16>,
    pub port_ranges: BTreeMap<u64, RangeInclusive<u16>>,
    pub port_layouts: BTreeMap<u64, PortLayout>,
    pub leaving: BTreeSet<u64>,
    /// With the revision of their last change.
    pub fences: BTreeMap<u64, (FenceRequest, i64)>,
    /// By common name, with the revision of their last change.
    pub bindings: BTreeMap<String, (Binding, i64)>,
    /// With the revision of their last change.
    pub name_histories: BTreeMap<String, (NameHistory, i64)>,
    pub has_legacy_fences: bool,
    /// With the revision of their last change.
    pub backup_tokens: BTreeMap<u64, (BackupTokens, i64)>,
}

impl Catalog {
    /// Takes note of a key's value and revision. No value means that it was deleted.
    pub fn set(&mut self, key: Key, value: Option<&[u8]>, revision: i64) {
        fn read<T: serde::de::DeserializeOwned>(value: Option<&[u8]>) -> Option<T> {
            serde_json::from_slice(value?).ok()
        }
        fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
            match value {
                Some(value) => map.insert(key, value),
                None => map.remove(&key),
            };
        }
        match key {
            Key::Tenant(id) => {
                let record = read::<Record>(value).map(|record| (Arc::new(record), revision));
                self.unreadable.remove(&id);
                if value.is_some() && record.is_none() {
                    tracing::error!(
                        tenant_id = format_args!("{id:x}"),
                        "cannot decode a tenant's record; upgrade this member"
                    );
                    self.unreadable.insert(id);
                }
                set(&mut self.records, id, record);
            }
            Key::Name(name) => set(&mut self.names, name, read(value)),
            Key::Port(port) => set(&mut self.ports, port, read(value)),
            Key::LastPort => self.last_port = read(value),
            Key::Ports(member) => set(&mut self.port_ranges, member, read(value).map(|(first, last)| first..=last)),
            Key::Leaving(member) if value.is_some() => drop(self.leaving.insert(member)),
            Key::Leaving(member) => drop(self.leaving.remove(&member)),
            Key::PortLayout(member) => set(&mut self.port_layouts, member, read(value)),
            Key::Fence(id) => set(&mut self.fences, id, read(value).map(|request| (request, revision))),
            Key::Certificate(name) => set(&mut self.bindings, name, read(value).map(|binding| (binding, revision))),
            Key::NameHistory(name) => set(&mut self.name_histories, name, read(value).map(|it| (it, revision))),
            Key::LegacyFences => self.has_legacy_fences = value.is_some(),
            Key::BackupTokens(id) => set(&mut self.backup_tokens, id, read(value).map(|tokens| (tokens, revision))),
        }
    }

    /// The layout of a member that has a range of ports.
    pub fn port_layout(&self, member: u64) -> Option<PortLayout> {
        let plain = PortLayout::starting_at_first(self.port_ranges.get(&member)?);
        // Release 0.1.2 announces only the range.
        let is_current = |layout: &PortLayout| (layout.first, layout.last) == (plain.first, plain.last);
        Some(self.port_layouts.get(&member).copied().filter(is_current).unwrap_or(plain))
    }

    /// The same, or else the layout that the member had when it last had a range.
    pub fn last_port_layout(&self, member: u64) -> Option<PortLayout> {
        self.port_layout(member).or_else(|| self.port_layouts.get(&member).copied())
    }

    pub fn has(&self, id: u64) -> bool {
        id == DIRECTORY || self.records.contains_key(&id) || self.unreadable.contains(&id)
    }

    /// The tenant that is served under a name.
    pub fn named(&self, name: &str) -> Option<&(Arc<Record>, i64)> {
        self.records.get(self.names.get(name)?)
    }
}
