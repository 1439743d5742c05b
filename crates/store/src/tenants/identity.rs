//! Decides which [client certificates](crate::certificates) belong to a tenant, and changes that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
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
    /// It belongs to the tenant that is served under this name.
    To(String),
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
    /// The keys and values in the directory.
    #[must_use]
    pub fn rows(&self) -> Vec<(Bytes, Bytes)> {
        self.entries().into_iter().map(|(key, value)| (key.bytes(), value.to_string().into())).collect()
    }

    /// The records that concern the tenants whose names meet a condition.
    #[must_use]
    pub fn of_tenants(&self, is_wanted: impl Fn(&str) -> bool) -> Identities {
        let bindings = self.bindings.iter().filter(|(_, binding)| is_wanted(&binding.tenant));
        let histories = self.name_histories.iter().filter(|(name, _)| is_wanted(name));
        Identities {
            bindings: bindings.map(|(name, it)| (name.clone(), it.clone())).collect(),
            name_histories: histories.map(|(name, it)| (name.clone(), it.clone())).collect(),
        }
    }

    /// The common names that are bound to the tenant with this name and lineage.
    #[must_use]
    pub fn bound_to(&self, tenant: &str, lineage: u64) -> BTreeSet<String> {
        let is_own = |it: &Binding| !it.is_revoked && it.tenant == tenant && it.lineage == lineage;
        self.bindings.iter().filter(|(_, binding)| is_own(binding)).map(|(name, _)| name.clone()).collect()
    }

    fn entries(&self) -> Vec<(Key, serde_json::Value)> {
        let bindings = self.bindings.iter().map(|(name, it)| (Key::Certificate(name.clone()), serde_json::json!(it)));
        let histories = self.name_histories.iter();
        bindings.chain(histories.map(|(name, it)| (Key::NameHistory(name.clone()), serde_json::json!(it)))).collect()
    }
}

fn bound(catalog: &Catalog, common_name: &str) -> Bound {
    let Some((binding, _)) = catalog.bindings.get(common_name) else { return Bound::Never };
    match catalog.named(&binding.tenant) {
        Some((record, _)) if binds_to(binding, record) => Bound::To(record.name.clone()),
        Some(_) | None => Bound::Formerly,
    }
}

fn binds_to(binding: &Binding, record: &Record) -> bool {
    !binding.is_revoked && binding.tenant == record.name && binding.lineage == lineage(record.id)
}

fn names_of(catalog: &Catalog, record: &Record) -> BTreeSet<String> {
    let own = catalog.bindings.iter().filter(|(_, (binding, _))| binds_to(binding, record));
    own.map(|(name, _)| name.clone()).collect()
}

fn check_common_name(name: &str) -> Result<(), TenantError> {
    if (1..=COMMON_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control) {
        return Ok(());
    }
    Err(TenantError::Invalid(format!(
        "invalid common name {name:?}: use 1 to {COMMON_NAME_BYTES_MAX} bytes without control characters"
    )))
}

impl Plan {
    fn write_binding(&mut self, catalog: &Catalog, name: &str, record: &Record, is_revoked: bool) {
        let key = Key::Certificate(name.to_owned());
        self.expect(&key, catalog.bindings.get(name).map_or(0, |(_, revision)| *revision));
        self.put(&key, &Binding { tenant: record.name.clone(), lineage: lineage(record.id), is_revoked });
    }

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

    /// Replaces the common names that are bound to a tenant. Returns whether it removes any.
    fn bind_names(
        &mut self,
        catalog: &Catalog,
        record: &Record,
        wanted: &BTreeSet<String>,
    ) -> Result<bool, TenantError> {
        if wanted.len() > NAMES_MAX {
            return Err(TenantError::Invalid(format!("at most {NAMES_MAX} common names can be bound to a tenant")));
        }
        let current = names_of(catalog, record);
        for name in wanted.difference(&current) {
            check_common_name(name)?;
            if let Bound::To(other) = bound(catalog, name) {
                return Err(TenantError::Invalid(format!(
                    "the common name {name:?} is already bound to tenant {other:?}: unbind it from that tenant first"
                )));
            }
            self.write_binding(catalog, name, record, false);
        }
        for name in current.difference(wanted) {
            self.write_binding(catalog, name, record, true);
        }
        Ok(!current.is_subset(wanted))
    }

    /// Changes which certificates belong to a tenant. The caller must write the tenant's record.
    pub(super) fn change_certificates(
        &mut self,
        catalog: &Catalog,
        record: &Record,
        change: &CertificateChange<'_>,
    ) -> Result<(), TenantError> {
        let mut revokes = false;
        if let Some(wanted) = change.wanted_names(catalog, record)? {
            revokes |= self.bind_names(catalog, record, &wanted)?;
        }
        if let Some(since_ms) = change.since_ms {
            let history = NameHistory::beginning(lineage(record.id), since_ms);
            revokes |= self.write_history(catalog, &record.name, &history) && since_ms > 0;
        }
        if revokes {
            self.revoke_certificates(catalog, record);
        }
        Ok(())
    }

    /// Records who had a name that becomes free. The record outlives the tenant's data, as its certificates do.
    pub(super) fn release_name(&mut self, catalog: &Catalog, record: &Record) {
        let known = catalog.name_histories.get(&record.name).map(|(history, _)| history.clone());
        let mut history = known.unwrap_or_else(|| NameHistory::beginning(lineage(record.id), 0));
        // A member of an earlier release may have reused the name without recording that.
        history.bequeath_to(lineage(record.id));
        self.write_history(catalog, &record.name, &history);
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
    fn keeps_names(&self) -> bool {
        self.names.is_none() && self.bind.is_none() && self.unbind.is_none()
    }

    /// The names that are bound after the change. None if the change does not concern them.
    fn wanted_names(&self, catalog: &Catalog, record: &Record) -> Result<Option<BTreeSet<String>>, TenantError> {
        if self.keeps_names() {
            return Ok(None);
        }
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
        Ok(Some(wanted))
    }
}

impl Host {
    /// Whether this member runs in strict identity mode.
    #[must_use]
    pub fn is_strict(&self) -> bool {
        self.is_strict.load(Relaxed)
    }

    /// Whether this member has read the directory since it started. Until then it knows no bindings.
    #[must_use]
    pub fn has_catalog(&self) -> bool {
        *self.revision.borrow() > 0
    }

    /// The tenant of an ordinary common name, as far as this member knows.
    #[must_use]
    pub fn bound(&self, common_name: &str) -> Bound {
        bound(&self.catalog(), common_name)
    }

    /// The common names that are bound to a tenant.
    #[must_use]
    pub fn certificate_names(&self, record: &Record) -> BTreeSet<String> {
        names_of(&self.catalog(), record)
    }

    /// The time since which every certificate for `kontiki-tenant:NAME` belongs to the tenant that has the name.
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
        Identities {
            bindings: catalog.bindings.iter().map(|(name, (it, _))| (name.clone(), it.clone())).collect(),
            name_histories: catalog.name_histories.iter().map(|(name, (it, _))| (name.clone(), it.clone())).collect(),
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
            Some(NameHistory::beginning(lineage(last.id), 0))
        };
        let Some(mut history) = known.or_else(of_deleted) else {
            return plan.expect(&Key::NameHistory(record.name.clone()), 0);
        };
        if self.is_strict() {
            history.pass_to(lineage(record.id), self.site.environment.clock.time_of_day_ms());
        } else {
            history.bequeath_to(lineage(record.id));
        }
        plan.write_history(catalog, &record.name, &history);
    }

    /// Waits until every member has run a release that enforces a change. Fences came with the same release.
    pub(super) async fn until_enforced(&self, change: &CertificateChange<'_>) -> Result<(), TenantError> {
        let restricts = !change.keeps_names() || change.since_ms.is_some_and(|since_ms| since_ms > 0);
        if !restricts || self.until_catalog(self.site.template.request_timeout, |catalog| catalog.has_fences).await {
            return Ok(());
        }
        Err(TenantError::Invalid(
            "cannot change a tenant's certificates until every member has run release 0.1.3 or later: upgrade and \
             start all members"
                .to_owned(),
        ))
    }
}
