//! What a restore needs besides its snapshot: the settings that a tenant gets back, and the permission to overwrite
//! one tenant with another tenant's data.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_code_size::CollectTree;
use serde::{Deserialize, Serialize};

use super::admin::{Change, Port};
use super::error::TenantError;
use super::host::Host;
use super::identity::{CertificateChange, Identities};
use super::plan::Plan;
use crate::catalog::{Catalog, Key, Limits, Record, State, lineage};
use crate::snapshot_file::SnapshotHeader;

/// The lineages of the IDs that a cluster gives to tenants.
const LINEAGES: std::ops::Range<u64> = 1 << 30..1 << 31;

/// The settings that a tenant had in the cluster that it was backed up from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RestoredSettings {
    /// The [`lineage`] of its ID. The restored tenant keeps it, and so is recognized as the same customer.
    pub lineage: u64,
    /// Its port numbers, which may have differed from member to member.
    pub ports: BTreeSet<u16>,
    /// Whether the restore fails if the port is unavailable. Otherwise the tenant is restored without a port.
    pub requires_port: bool,
    /// Its limits.
    pub limits: Limits,
    /// The names and lineages of the tenants that it admitted.
    pub admits: BTreeMap<String, u64>,
    /// The same for the tenants that admitted it. An admission returns with whichever of its two tenants is restored
    /// last, so tenants can be restored in any order.
    pub admitted_by: BTreeMap<String, u64>,
    /// The records about certificates that the cluster adds to its own before it serves the tenant.
    pub identities: Identities,
}

/// The options of a restore.
#[derive(Clone, Debug, Default)]
pub struct RestoreTerms {
    /// How much to add to the revision.
    pub bump_revision: u64,
    /// The tenant that must have the name. Without this, it is whichever has the name when the restore begins.
    pub replaced_id: Option<u64>,
    /// Whether the snapshot may come from another tenant than the one that it replaces.
    pub allows_other_tenant: bool,
    /// These apply only if the name is free. A tenant that replaces another one takes over that tenant's settings.
    pub settings: Option<RestoredSettings>,
}

/// Whether a snapshot comes from the tenant with this ID, or from a tenant that it has replaced. A snapshot that was
/// converted from etcd's format names no source, and is accepted for any tenant.
#[must_use]
pub fn is_snapshot_of(header: &SnapshotHeader, id: u64) -> bool {
    header.cluster_id == 0 || lineage(header.cluster_id) == lineage(id)
}

impl Host {
    /// Rejects a snapshot that would overwrite the tenant `replaced` with the data of another tenant.
    pub(super) fn check_source(&self, name: &str, replaced: u64, header: &SnapshotHeader) -> Result<(), TenantError> {
        let source = self.record(header.cluster_id);
        // A replaced tenant that is undeleted under another name keeps its lineage.
        let has_other_name = source.as_ref().is_some_and(|it| it.state == State::Serving && it.name != name);
        if is_snapshot_of(header, replaced) && !has_other_name {
            return Ok(());
        }
        let source = match source {
            Some(record) => format!("tenant {:?}", record.name),
            None if header.cluster_id == self.site.identity.cluster_id => "the default tenant".to_owned(),
            None => format!("another tenant or cluster (ID {:x})", header.cluster_id),
        };
        Err(TenantError::Invalid(format!(
            "cannot replace tenant {name:?}: the snapshot was taken from {source}. To give that data to the clients of \
             {name:?} anyway, confirm with allow_other_tenant=true"
        )))
    }

    /// Rejects settings that cannot be applied, before the snapshot is copied to all members.
    pub(super) async fn check_restored_settings(
        &self,
        record: &Record,
        settings: &RestoredSettings,
    ) -> Result<(), TenantError> {
        if !LINEAGES.contains(&settings.lineage) {
            return Err(TenantError::Invalid(format!("{} is not a valid tenant lineage ID", settings.lineage)));
        }
        let bound = settings.identities.bound_to(&record.name, settings.lineage);
        let names = (!bound.is_empty()).then_some(&bound);
        self.until_enforced(&CertificateChange { names, bind: None, unbind: None, since_ms: None }).await?;
        let port = settings.ports.first().map(|number| Port::Number(*number));
        drop(self.await_ports(&Change { port, ..Change::default() }).await);
        self.restored_port(record, settings, &self.catalog()).map(drop)
    }

    /// The former port of a tenant, if it is available.
    fn restored_port(
        &self,
        record: &Record,
        settings: &RestoredSettings,
        catalog: &Catalog,
    ) -> Result<Option<Port>, TenantError> {
        let mut refusal = None;
        for &number in &settings.ports {
            let port = Port::Number(number);
            match self.change_port(&mut record.clone(), port, catalog, &mut Plan::default()) {
                Ok(()) => return Ok(Some(port)),
                Err(error) => refusal = refusal.or(Some((number, error))),
            }
        }
        match refusal {
            Some((number, error)) if settings.requires_port => {
                Err(TenantError::Invalid(format!("cannot give tenant {:?} its port {number}: {error}", record.name)))
            }
            Some(_) | None => Ok(None),
        }
    }

    /// Plans to give a restored tenant its settings. They take effect in the transaction that starts to serve the
    /// tenant, so an interrupted restore never leaves a tenant without them.
    pub(super) fn restore_settings(
        &self,
        record: &mut Record,
        settings: &RestoredSettings,
        catalog: &Catalog,
        plan: &mut Plan,
    ) -> Result<(), TenantError> {
        record.limits = settings.limits;
        if let Some(port) = self.restored_port(record, settings, catalog)? {
            self.change_port(record, port, catalog, plan)?;
        }
        // In this cluster, the name may belong to another customer, who must not gain or grant access.
        let find = |name: &str, wanted: u64| catalog.named(name).filter(|(other, _)| lineage(other.id) == wanted);
        // The plan is stale if one of these tenants is restored or deleted meanwhile.
        for name in settings.admits.keys().chain(settings.admitted_by.keys()) {
            match catalog.named(name) {
                Some((other, revision)) => plan.expect(&Key::Tenant(other.id), *revision),
                None => plan.expect(&Key::Name(name.clone()), 0),
            }
        }
        for (name, wanted) in &settings.admits {
            if find(name, *wanted).is_some() || *name == record.name {
                record.admits.insert(name.clone());
            }
        }
        for (name, wanted) in &settings.admitted_by {
            if let Some((other, revision)) = find(name, *wanted) {
                let mut other = Record::clone(other);
                other.admits.insert(record.name.clone());
                plan.write(&other, *revision);
            }
        }
        Ok(())
    }

    /// The port numbers that the members use for this position in their ranges.
    #[must_use]
    pub fn port_numbers(&self, position: u16) -> BTreeSet<u16> {
        let members = self.roster.borrow().configuration.members();
        let catalog = self.catalog();
        members.into_iter().filter_map(|member| catalog.last_port_layout(member.0)?.port(position)).collect_set()
    }
}
