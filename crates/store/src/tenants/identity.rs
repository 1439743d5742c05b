//! Decides which [client certificates](crate::certificates) belong to a tenant, and changes that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

use kontiki_code_size::{ColdSort, CollectTree};
use serde::{Deserialize, Serialize};

use super::error::TenantError;
use super::host::Host;
use super::plan::Plan;
use crate::catalog::{Catalog, Key, Record, State, lineage};
use crate::certificates::{Binding, NameHistory};

/// The most common names that can be bound to one tenant.
const NAMES_MAX: usize = 100;
/// X.509 allows 64 characters, but not every CA enforces that.
const COMMON_NAME_BYTES_MAX: usize = 256;
/// The most keys that an import writes in one transaction.
const IMPORT_BATCH: usize = 500;

/// What the directory says about an ordinary common name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Bound {
    /// It has never been bound.
    Never,
    /// It belongs to a tenant that is served.
    To {
        /// The tenant's name.
        tenant: String,
        /// Certificates that are valid from an earlier time are rejected.
        since_ms: u64,
    },
    /// Its binding was removed, or its tenant is deleted.
    Formerly,
}

/// Everything that the directory records about certificates, for backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Identities {
    bindings: BTreeMap<String, Binding>,
    name_histories: BTreeMap<String, NameHistory>,
}

impl Identities {
    /// Whether any common name is or was bound.
    #[must_use]
    pub fn has_bindings(&self) -> bool {
        !self.bindings.is_empty()
    }

    /// All bindings, and the histories of the tenant names that meet a condition.
    #[must_use]
    pub fn with_histories_of(&self, is_wanted: impl Fn(&str) -> bool) -> Identities {
        Identities { bindings: self.bindings.clone(), ..self.of_tenants(is_wanted) }
    }

    /// The name of the tenant to which a common name was bound last, unless that tenant has this lineage.
    #[must_use]
    pub fn other_tenant_of(&self, common_name: &str, lineage: u64) -> Option<&str> {
        self.bindings.get(common_name).filter(|binding| binding.lineage != lineage).map(|binding| &*binding.tenant)
    }

    /// Whether a tenant with another lineage had this name last.
    #[must_use]
    pub fn is_reused(&self, tenant: &str, lineage: u64) -> bool {
        self.name_histories.get(tenant).is_some_and(|history| history.holder() != Some(lineage))
    }

    /// The records that concern the tenants whose names meet a condition.
    #[must_use]
    pub fn of_tenants(&self, is_wanted: impl Fn(&str) -> bool) -> Identities {
        let bindings = self.bindings.iter().filter(|(_, binding)| is_wanted(&binding.tenant));
        let histories = self.name_histories.iter().filter(|(name, _)| is_wanted(name));
        Identities {
            bindings: bindings.map(|(name, it)| (name.clone(), it.clone())).collect_map(),
            name_histories: histories.map(|(name, it)| (name.clone(), it.clone())).collect_map(),
        }
    }

    /// The common names that are bound to the tenant with this name and lineage.
    #[must_use]
    pub fn bound_to(&self, tenant: &str, lineage: u64) -> BTreeSet<String> {
        let is_own = |it: &Binding| !it.is_revoked && it.tenant == tenant && it.lineage == lineage;
        self.bindings.iter().filter(|(_, binding)| is_own(binding)).map(|(name, _)| name.clone()).collect_set()
    }

    pub(super) fn entries(&self) -> Vec<(Key, serde_json::Value)> {
        let bindings = self.bindings.iter().map(|(name, it)| (Key::Certificate(name.clone()), serde_json::json!(it)));
        let histories = self.name_histories.iter();
        bindings.chain(histories.map(|(name, it)| (Key::NameHistory(name.clone()), serde_json::json!(it)))).collect()
    }
}

fn bound(catalog: &Catalog, common_name: &str) -> Bound {
    let Some((binding, _)) = catalog.bindings.get(common_name) else { return Bound::Never };
    match catalog.named(&binding.tenant) {
        Some((record, _)) if binds_to(binding, record) => {
            Bound::To { tenant: record.name.clone(), since_ms: binding.since_ms }
        }
        Some(_) | None => Bound::Formerly,
    }
}

fn binds_to(binding: &Binding, record: &Record) -> bool {
    !binding.is_revoked && binding.tenant == record.name && binding.lineage == lineage(record.id)
}

fn names_of(catalog: &Catalog, record: &Record) -> BTreeSet<String> {
    let own = catalog.bindings.iter().filter(|(_, (binding, _))| binds_to(binding, record));
    own.map(|(name, _)| name.clone()).collect_set()
}

fn check_common_name(name: &str) -> Result<(), TenantError> {
    if (1..=COMMON_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control) {
        return Ok(());
    }
    Err(TenantError::Invalid(format!(
        "invalid common name {name:?}: use 1 to {COMMON_NAME_BYTES_MAX} bytes without control characters"
    )))
}

/// The history of a name whose tenant was deleted by release 0.1.2, which records none.
fn unrecorded_history(record: &Record) -> NameHistory {
    let mut history = NameHistory::beginning(lineage(record.id), 0);
    if let State::Deleted { since_ms, .. } = record.state {
        history.vacate(since_ms);
    }
    history
}

impl Plan {
    /// Writes a name's history, unless the directory has it already. Returns whether it differs.
    fn write_history(&mut self, catalog: &Catalog, name: &str, history: &NameHistory) -> bool {
        let key = Key::NameHistory(name.to_owned());
        let known = catalog.name_histories.get(name);
        self.expect(&key, known.map_or(0, |(_, revision)| *revision));
        let differs = known.is_none_or(|(known, _)| known != history);
        if differs {
            self.put(&key, history);
        }
        differs
    }

    /// Fences every tenant in which a certificate of this tenant may be in use.
    fn revoke_certificates(&mut self, catalog: &Catalog, record: &Record) {
        if !catalog.records.contains_key(&record.id) {
            return; // it is being created
        }
        self.revoke(record.id);
        for (other, revision) in catalog.records.values() {
            if other.id != record.id && other.state == State::Serving && other.admits.contains(&record.name) {
                self.write(other, *revision);
                self.revoke(other.id);
            }
        }
    }

    /// Changes the bindings of a tenant. Returns whether that takes access away from any certificate.
    fn change_bindings(
        &mut self,
        catalog: &Catalog,
        record: &Record,
        change: &CertificateChange<'_>,
        now_ms: u64,
    ) -> Result<bool, TenantError> {
        if change.keeps_names() && change.since_ms.is_none() {
            return Ok(false);
        }
        let wanted = change.wanted_names(catalog, record)?;
        if wanted.len() > NAMES_MAX {
            return Err(TenantError::Invalid(format!("at most {NAMES_MAX} common names can be bound to a tenant")));
        }
        for name in wanted.difference(&names_of(catalog, record)) {
            check_common_name(name)?;
            if let Bound::To { tenant: other, .. } = bound(catalog, name) {
                return Err(TenantError::Invalid(format!(
                    "the common name {name:?} is already bound to tenant {other:?}: unbind it from that tenant first"
                )));
            }
        }
        // Unbound names get the new time too, so that binding one again does not revive revoked certificates.
        let is_own = |binding: &Binding| binding.tenant == record.name && binding.lineage == lineage(record.id);
        let own = catalog.bindings.iter().filter(|(_, (binding, _))| is_own(binding)).map(|(name, _)| name);
        let affected: BTreeSet<&String> = own.chain(&wanted).collect_set();
        let mut revokes = false;
        for name in affected {
            let known = catalog.bindings.get(name);
            let before = known.map(|(binding, _)| binding);
            let default_since_ms = match before {
                None => 0,
                Some(before) if before.lineage == lineage(record.id) => before.since_ms,
                // The certificates that exist belong to another customer.
                Some(before) => now_ms.max(before.since_ms),
            };
            // Binding one name with its old certificates must not revive the old certificates of the others.
            let is_bystander = change.newly_bound().is_some_and(|names| !names.contains(name));
            let floor_ms = if is_bystander { default_since_ms } else { 0 };
            let binding = Binding {
                tenant: record.name.clone(),
                lineage: lineage(record.id),
                is_revoked: !wanted.contains(name),
                since_ms: change.since_ms.unwrap_or(default_since_ms).max(floor_ms),
            };
            let key = Key::Certificate(name.clone());
            self.expect(&key, known.map_or(0, |(_, revision)| *revision));
            if before != Some(&binding) {
                self.put(&key, &binding);
            }
            let in_use = before.filter(|before| binds_to(before, record));
            revokes |= in_use.is_some_and(|before| binding.is_revoked || binding.since_ms > before.since_ms);
        }
        Ok(revokes)
    }

    /// Changes which certificates belong to a tenant. The caller must write the tenant's record.
    pub(super) fn change_certificates(
        &mut self,
        catalog: &Catalog,
        record: &Record,
        change: &CertificateChange<'_>,
        now_ms: u64,
    ) -> Result<(), TenantError> {
        let mut revokes = self.change_bindings(catalog, record, change, now_ms)?;
        if let Some(since_ms) = change.since_for_name(catalog, &record.name) {
            let history = NameHistory::beginning(lineage(record.id), since_ms);
            revokes |= self.write_history(catalog, &record.name, &history) && since_ms > 0;
        }
        if revokes {
            self.revoke_certificates(catalog, record);
        }
        Ok(())
    }

    /// Records who had a name that becomes free. The record outlives the tenant's data, as its certificates do.
    pub(super) fn release_name(&mut self, catalog: &Catalog, record: &Record, now_ms: u64) {
        let known = catalog.name_histories.get(&record.name).map(|(history, _)| history.clone());
        let mut history = known.unwrap_or_else(|| NameHistory::beginning(lineage(record.id), 0));
        // A member of an earlier release may have reused the name without recording that.
        history.bequeath_to(lineage(record.id));
        history.vacate(now_ms);
        self.write_history(catalog, &record.name, &history);
    }

    /// Records the histories that these names lack, before the records of their deleted tenants are purged.
    pub(super) fn remember_names(&mut self, catalog: &Catalog, names: &BTreeSet<&str>) {
        let is_needed = |name: &str| {
            names.contains(name) && !catalog.names.contains_key(name) && !catalog.name_histories.contains_key(name)
        };
        let is_deleted = |record: &Record| matches!(record.state, State::Deleted { .. });
        let mut deleted: Vec<_> =
            catalog.records.values().filter(|(record, _)| is_deleted(record) && is_needed(&record.name)).collect();
        deleted.cold_sort_by_key(|(_, revision)| *revision);
        let last: BTreeMap<_, _> = deleted.into_iter().map(|(record, _)| (&record.name, record)).collect_map();
        for (name, record) in last {
            self.expect(&Key::Name(name.clone()), 0);
            self.write_history(catalog, name, &unrecorded_history(record));
        }
    }
}

/// The part of a change that concerns certificates.
pub(super) struct CertificateChange<'a> {
    pub names: Option<&'a BTreeSet<String>>,
    pub bind: Option<&'a BTreeSet<String>>,
    pub unbind: Option<&'a BTreeSet<String>>,
    pub since_ms: Option<u64>,
}

impl CertificateChange<'_> {
    fn newly_bound(&self) -> Option<&BTreeSet<String>> {
        self.bind.filter(|names| !names.is_empty())
    }

    /// The new start time for `kontiki-tenant:NAME` certificates. A change that binds a name never makes it earlier.
    pub fn since_for_name(&self, catalog: &Catalog, name: &str) -> Option<u64> {
        let changed_ms = catalog.name_histories.get(name).map_or(0, |(history, _)| history.changed_ms());
        self.since_ms.filter(|since_ms| self.newly_bound().is_none() || *since_ms >= changed_ms)
    }

    fn keeps_names(&self) -> bool {
        self.names.is_none() && self.bind.is_none() && self.unbind.is_none()
    }

    /// The names that are bound after the change.
    fn wanted_names(&self, catalog: &Catalog, record: &Record) -> Result<BTreeSet<String>, TenantError> {
        let mut wanted = self.names.cloned().unwrap_or_else(|| names_of(catalog, record));
        wanted.extend(self.bind.into_iter().flatten().cloned());
        for name in self.unbind.into_iter().flatten() {
            // A misspelled name must not look like a revocation. Repeating a revocation is harmless.
            let was_own = catalog.bindings.get(name).is_some_and(|(binding, _)| binding.tenant == record.name);
            if !wanted.remove(name) && !was_own {
                return Err(TenantError::Invalid(format!(
                    "cannot unbind the common name {name:?}, because it is not bound to tenant {:?}",
                    record.name
                )));
            }
        }
        Ok(wanted)
    }
}

impl Host {
    /// Whether this member runs in strict identity mode.
    #[must_use]
    pub fn is_strict(&self) -> bool {
        self.is_strict.load(Relaxed)
    }

    /// The tenant of an ordinary common name, as far as this member knows.
    #[must_use]
    pub fn bound(&self, common_name: &str) -> Bound {
        bound(&self.catalog(), common_name)
    }

    /// The common names that are bound to a tenant, each with the time before which its certificates are rejected.
    #[must_use]
    pub fn certificate_names(&self, record: &Record) -> BTreeMap<String, u64> {
        let catalog = self.catalog();
        let own = catalog.bindings.iter().filter(|(_, (binding, _))| binds_to(binding, record));
        own.map(|(name, (binding, _))| (name.clone(), binding.since_ms)).collect_map()
    }

    /// When the certificates for `kontiki-tenant:NAME` last began to belong to another tenant, or to none.
    #[must_use]
    pub fn name_changed_ms(&self, name: &str) -> u64 {
        self.catalog().name_histories.get(name).map_or(0, |(history, _)| history.changed_ms())
    }

    /// The time before which no certificate for `kontiki-tenant:NAME` belongs to the tenant that has the name.
    #[must_use]
    pub fn certificates_since_ms(&self, name: &str) -> u64 {
        self.catalog().name_histories.get(name).map_or(0, |(history, _)| history.since_ms())
    }

    /// Whether a certificate for `kontiki-tenant:NAME` that is valid from this time belongs to the tenant that has the
    /// name.
    #[must_use]
    pub fn accepts_certificate(&self, name: &str, issued_ms: u64) -> bool {
        self.catalog().name_histories.get(name).is_none_or(|(history, _)| history.accepts(issued_ms))
    }

    /// Whether a tenant has had this name before, or has it and restricts its certificates.
    #[must_use]
    pub fn has_name_history(&self, name: &str) -> bool {
        self.catalog().name_histories.contains_key(name)
    }

    /// All bindings and name histories that this member knows.
    #[must_use]
    pub fn identities(&self) -> Identities {
        let catalog = self.catalog();
        // A name's first holder has no history. If that tenant is not restored, the next one must not get its
        // certificates.
        let first = |(name, id): (&String, &u64)| (name.clone(), NameHistory::beginning(lineage(*id), 0));
        let mut name_histories: BTreeMap<_, _> = catalog.names.iter().map(first).collect_map();
        name_histories.extend(catalog.name_histories.iter().map(|(name, (it, _))| (name.clone(), it.clone())));
        Identities {
            bindings: catalog.bindings.iter().map(|(name, (it, _))| (name.clone(), it.clone())).collect_map(),
            name_histories,
        }
    }

    /// Adds the bindings and name histories that the directory lacks. Call this before their tenants are served.
    ///
    /// # Errors
    /// If the directory has no quorum.
    pub async fn import_identities(&self, identities: &Identities) -> Result<(), TenantError> {
        for batch in identities.entries().chunks(IMPORT_BATCH) {
            self.transact_unfenced(|catalog, plan| {
                for (key, value) in batch {
                    let is_known = matches!(key, Key::Certificate(name) if catalog.bindings.contains_key(name))
                        || matches!(key, Key::NameHistory(name) if catalog.name_histories.contains_key(name));
                    if !is_known {
                        plan.expect(key, 0);
                        plan.put(key, value);
                    }
                }
            })
            .await?;
        }
        Ok(())
    }

    /// Records that a tenant takes a name. In strict identity mode, it does not get the certificates of another tenant
    /// that had the name.
    pub(super) fn pass_name(&self, catalog: &Catalog, plan: &mut Plan, record: &Record) {
        let known = catalog.name_histories.get(&record.name).map(|(history, _)| history.clone());
        // An earlier release deletes a tenant without recording a history.
        let of_deleted = || {
            if catalog.records.len() == catalog.names.len() {
                return None; // all tenants are served, so the search is not needed
            }
            let namesakes = catalog
                .records
                .values()
                .filter(|(other, _)| other.name == record.name && !matches!(other.state, State::Restoring { .. }));
            let (last, _) = namesakes.max_by_key(|(_, revision)| *revision)?;
            Some(unrecorded_history(last))
        };
        let Some(mut history) = known.or_else(of_deleted) else {
            return plan.expect(&Key::NameHistory(record.name.clone()), 0);
        };
        // A restore into a cluster without strict identity mode must not merge two customers that were kept apart.
        if self.is_strict() || history.has_former_holder(lineage(record.id)) {
            history.pass_to(lineage(record.id), self.site.environment.clock.time_of_day_ms());
        } else {
            history.bequeath_to(lineage(record.id));
        }
        plan.write_history(catalog, &record.name, &history);
    }

    /// Fails if a change restricts certificates, and some member might not enforce that.
    pub(super) async fn until_enforced(&self, change: &CertificateChange<'_>) -> Result<(), TenantError> {
        let restricts = !change.keeps_names() || change.since_ms.is_some_and(|since_ms| since_ms > 0);
        if restricts { self.require_fences().await } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kontiki_kv::RequestOp;

    use super::*;
    use crate::catalog::Limits;

    #[test]
    fn a_purge_records_the_name_of_a_tenant_that_an_earlier_release_has_deleted() {
        let mut catalog = Catalog::default();
        for (own_lineage, since_ms) in [(8, 100), (7, 200)] {
            let record = Record {
                id: own_lineage << 32,
                name: "shop".to_owned(),
                created_ms: 0,
                state: State::Deleted { since_ms, until_ms: 300 },
                port: None,
                admits: BTreeSet::new(),
                admitted_by: Vec::new(),
                limits: Limits::default(),
                founders: Vec::new(),
                is_restored: false,
                epoch: 0,
            };
            catalog.records.insert(record.id, (Arc::new(record), since_ms.cast_signed()));
        }
        let writes = |catalog: &Catalog| {
            let mut plan = Plan::default();
            plan.remember_names(catalog, &BTreeSet::from(["shop"]));
            plan.into_request().success
        };
        let written = writes(&catalog);
        let [RequestOp::Put(put)] = &written[..] else { panic!("{written:?}") };
        assert_eq!(put.key, "name-history/shop");
        assert_eq!(put.value, r#"[{"lineage":7,"since_ms":0},{"lineage":0,"since_ms":200}]"#);

        // A tenant that has the name must keep its certificates.
        catalog.names.insert("shop".to_owned(), 9 << 32);
        assert!(writes(&catalog).is_empty());
    }
}
