//! The list of tenants with their settings, as a backup contains it (`docs/internals/formats/backups.md`).

use std::collections::{BTreeMap, BTreeSet};

use kontiki_code_size::{ColdSort, CollectTree};
use serde::{Deserialize, Serialize};

use super::host::Host;
use super::identity::Identities;
use super::restored_settings::RestoredSettings;
use crate::catalog::{Limits, State, lineage};

/// Most tenants that stay listed as deleted after the cluster has forgotten them.
const FORGOTTEN_MAX: usize = 10_000;

/// A tenant in a file of settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the others are the fields of `Record`")]
pub struct SavedTenant {
    pub id: u64,
    pub name: String,
    /// When it was deleted or replaced.
    pub deleted_ms: Option<u64>,
    /// The number of the branch directory that has its backups.
    pub branch: u32,
    /// Its port numbers at all members.
    pub ports: BTreeSet<u16>,
    pub limits: Limits,
    pub admits: BTreeSet<String>,
}

/// The content of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedSettings {
    /// In the order of their IDs.
    pub tenants: Vec<SavedTenant>,
    /// Which certificates belong to which tenant.
    #[serde(default)]
    pub identities: Identities,
    /// Only in a file of `backup now --all`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manual: Option<ManualBackups>,
}

/// The names of the backups that one `backup now --all` has taken.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManualBackups {
    /// That of the default tenant.
    pub default: String,
    /// Those of the other tenants, by the tenants' names.
    pub tenants: BTreeMap<String, String>,
}

impl SavedSettings {
    /// The settings as a member knows them.
    #[must_use]
    pub fn of(host: &Host) -> SavedSettings {
        let mut tenants = Vec::new();
        for record in host.records() {
            let deleted_ms = match record.state {
                State::Serving => None,
                State::Deleted { since_ms, .. } => Some(since_ms),
                State::Restoring { .. } => continue,
            };
            tenants.push(SavedTenant {
                id: record.id,
                name: record.name.clone(),
                deleted_ms,
                branch: host.backup_tokens(record.id).branch,
                ports: record.port.map(|position| host.port_numbers(position)).unwrap_or_default(),
                limits: record.limits,
                admits: record.admits.clone(),
            });
        }
        SavedSettings { tenants, identities: host.identities(), manual: None }
    }

    /// Adds the tenants of an earlier file that the cluster has removed since. Their backups outlive them, and a
    /// restore must be able to say that they were deleted.
    pub fn remember(&mut self, earlier: &SavedSettings, now: u64) {
        let known: BTreeSet<u64> = self.tenants.iter().map(|tenant| tenant.id).collect_set();
        let mut forgotten: Vec<SavedTenant> =
            earlier.tenants.iter().filter(|tenant| !known.contains(&tenant.id)).cloned().collect();
        for tenant in &mut forgotten {
            tenant.deleted_ms.get_or_insert(now);
        }
        forgotten.cold_sort_by_key(|tenant| std::cmp::Reverse(tenant.deleted_ms));
        forgotten.truncate(FORGOTTEN_MAX);
        self.tenants.extend(forgotten);
        self.tenants.cold_sort_by_key(|tenant| tenant.id);
    }

    /// The tenants that were not deleted.
    pub fn served(&self) -> impl Iterator<Item = &SavedTenant> {
        self.tenants.iter().filter(|tenant| tenant.deleted_ms.is_none())
    }

    /// The names of deleted tenants that no other tenant has taken.
    #[must_use]
    pub fn deleted_names(&self) -> BTreeSet<&str> {
        let served: BTreeSet<&str> = self.served().map(|tenant| tenant.name.as_str()).collect_set();
        self.tenants.iter().map(|tenant| tenant.name.as_str()).filter(|name| !served.contains(name)).collect_set()
    }

    /// Whether a tenant has this ID, deleted or not.
    #[must_use]
    pub fn lists(&self, id: u64) -> bool {
        self.tenants.iter().any(|tenant| tenant.id == id)
    }

    /// The last tenant with this name that has the ID, or that descends from the same tenant through restores.
    #[must_use]
    pub fn successor(&self, name: &str, id: u64) -> Option<&SavedTenant> {
        let related = self.tenants.iter().filter(|tenant| tenant.name == name && lineage(tenant.id) == lineage(id));
        related.max_by_key(|tenant| tenant.deleted_ms.unwrap_or(u64::MAX))
    }

    /// What a restore gives back to one of the tenants.
    #[must_use]
    pub fn restored(&self, tenant: &SavedTenant) -> RestoredSettings {
        let identify = |other: &SavedTenant| (other.name.clone(), lineage(other.id));
        let is_served = tenant.deleted_ms.is_none();
        // The port of a deleted tenant may have gone to a tenant that has yet to be restored.
        let is_reassigned = !is_served && self.served().any(|other| !other.ports.is_disjoint(&tenant.ports));
        RestoredSettings {
            lineage: lineage(tenant.id),
            ports: if is_reassigned { BTreeSet::new() } else { tenant.ports.clone() },
            requires_port: false,
            limits: tenant.limits,
            identities: self.identities.of_tenants(|name| name == tenant.name),
            // The names in a deleted tenant's list may have passed to other customers since.
            admits: self
                .served()
                .filter(|other| is_served && tenant.admits.contains(&other.name))
                .map(identify)
                .collect_map(),
            admitted_by: self
                .served()
                .filter(|other| is_served && other.admits.contains(&tenant.name))
                .map(identify)
                .collect_map(),
        }
    }
}
