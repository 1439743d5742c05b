//! The files that list a cluster's tenants with their settings. `docs/internals/formats/backups.md` describes them.
//!
//! Each file lists all tenants, so the newest one alone says which tenants a lost cluster had. Every cluster lineage has
//! a directory of its own, which a new cluster at the same destination never touches.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use kontiki_backups::destination::{Destination, PART, Subdirectory};
use kontiki_backups::time;
use kontiki_code_size::{ColdSort, CollectTree};
use kontiki_store::tenants::{BackupToken, Host, Identities, Limits, RestoredSettings, State, check_name, lineage};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::choice::{ChoiceError, TenantBackups};
use super::directories::directory;
use crate::error::BackupError;
use crate::names::RepositoryName;
use crate::repository::Repository;

/// The directory at a destination that has the settings of all clusters.
const DIRECTORY: &str = "tenant-settings";
const EXTENSION: &str = ".settings";
const FORMAT: u64 = 1;
/// Most tenants that stay listed as deleted after the cluster has forgotten them.
const FORGOTTEN_MAX: usize = 10_000;

/// A tenant in a file of settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
}

impl SavedSettings {
    /// The settings as a member knows them.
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
        SavedSettings { tenants, identities: host.identities() }
    }

    /// Default settings for every tenant that has a backup, for destinations without saved settings. Also returns the
    /// names for which only the operator can choose a backup.
    pub fn guess(whole: &Arc<dyn Destination>) -> Result<(SavedSettings, Vec<(String, ChoiceError)>), BackupError> {
        let mut settings = SavedSettings::default();
        let mut unclear = Vec::new();
        for name in whole.list(&directory(""))?.directories.into_iter().filter(|name| check_name(name).is_ok()) {
            match TenantBackups::list(whole, &name)?.choose(None, None) {
                Ok((repository, _)) => settings.tenants.push(SavedTenant {
                    id: repository.name.cluster,
                    name,
                    deleted_ms: None,
                    branch: repository.name.branch.map_or(1, |branch| branch.number),
                    ports: BTreeSet::new(),
                    limits: Limits::default(),
                    admits: BTreeSet::new(),
                }),
                Err(problem) => unclear.push((name, problem)),
            }
        }
        settings.tenants.cold_sort_by_key(|tenant| tenant.id);
        Ok((settings, unclear))
    }

    /// Adds the tenants of an earlier file that the cluster has removed since. Their backups outlive them, and a
    /// restore must be able to say that they were deleted.
    pub(super) fn remember(&mut self, earlier: &SavedSettings, now: u64) {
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
    pub fn deleted_names(&self) -> BTreeSet<&str> {
        let served: BTreeSet<&str> = self.served().map(|tenant| tenant.name.as_str()).collect_set();
        self.tenants.iter().map(|tenant| tenant.name.as_str()).filter(|name| !served.contains(name)).collect_set()
    }

    pub fn lists(&self, id: u64) -> bool {
        self.tenants.iter().any(|tenant| tenant.id == id)
    }

    /// The last tenant with this name that has the ID, or that descends from the same tenant through restores.
    pub fn successor(&self, name: &str, id: u64) -> Option<&SavedTenant> {
        let related = self.tenants.iter().filter(|tenant| tenant.name == name && lineage(tenant.id) == lineage(id));
        related.max_by_key(|tenant| tenant.deleted_ms.unwrap_or(u64::MAX))
    }

    /// What a restore gives back to one of the tenants.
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

/// The name of a file. Files are ordered by the serial numbers of their tokens, because clocks can jump.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SettingsName {
    pub token: BackupToken,
    /// When it was written.
    pub time: u64,
}

impl SettingsName {
    fn read(text: &str) -> Option<SettingsName> {
        let [serial, time, nonce] = text.strip_suffix(EXTENSION)?.split('-').collect::<Vec<_>>()[..] else {
            return None;
        };
        let token = BackupToken { serial: serial.parse().ok()?, nonce: u32::from_str_radix(nonce, 16).ok()? };
        let name = SettingsName { token, time: time::of_compact(time)? };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for SettingsName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08}-{}-{:08x}{EXTENSION}", self.token.serial, time::compact(self.time), self.token.nonce)
    }
}

/// The files in a directory.
#[derive(Debug, Default)]
pub struct SettingsFiles {
    /// The oldest first.
    pub whole: Vec<SettingsName>,
    /// Those whose writes were interrupted, or are in progress.
    pub unfinished: Vec<SettingsName>,
}

/// The directory with the settings of one cluster lineage.
#[derive(Clone, Debug)]
pub struct SettingsDirectory {
    pub(super) destination: Arc<dyn Destination>,
    pub name: RepositoryName,
}

impl SettingsDirectory {
    pub fn new(whole: &Arc<dyn Destination>, name: RepositoryName) -> SettingsDirectory {
        SettingsDirectory { destination: Arc::new(Subdirectory::new(whole, DIRECTORY)), name }
    }

    /// The directories of all clusters at a destination.
    pub fn all(whole: &Arc<dyn Destination>) -> Result<Vec<SettingsDirectory>, BackupError> {
        let destination: Arc<dyn Destination> = Arc::new(Subdirectory::new(whole, DIRECTORY));
        let names = Repository::all(&destination)?;
        Ok(names.into_iter().map(|name| SettingsDirectory { destination: Arc::clone(&destination), name }).collect())
    }

    pub(super) fn path(&self, file: &SettingsName) -> String {
        format!("{}/{file}", self.name)
    }

    /// The full path of a file, for people.
    pub fn show(&self, file: &SettingsName) -> String {
        self.destination.show(&self.path(file))
    }

    pub fn files(&self) -> Result<SettingsFiles, BackupError> {
        let mut files = SettingsFiles::default();
        for (file, _) in self.destination.list(&format!("{}/", self.name))?.files {
            files.whole.extend(SettingsName::read(&file));
            files.unfinished.extend(file.strip_suffix(PART).and_then(SettingsName::read));
        }
        files.whole.cold_sort_by_key(|file| (file.token.serial, file.time));
        Ok(files)
    }

    /// Reads a file, and checks that it is intact.
    pub fn read(&self, file: &SettingsName) -> Result<SavedSettings, BackupError> {
        let bytes = self.destination.read_all(&self.path(file))?;
        let corrupt = || BackupError::CorruptSettings { path: self.show(file) };
        let text = std::str::from_utf8(&bytes).map_err(|_| corrupt())?;
        let (header, content) = text.split_once('\n').ok_or_else(corrupt)?;
        let header: Header = serde_json::from_str(header).map_err(|_| corrupt())?;
        if header.format > FORMAT {
            return Err(BackupError::LaterFormat { path: self.show(file), format: header.format });
        }
        if header.sha256 != digest(content) {
            return Err(corrupt());
        }
        let settings: SavedSettings = serde_json::from_str(content).map_err(|_| corrupt())?;
        // The names become parts of paths and URLs.
        if settings.tenants.iter().any(|tenant| check_name(&tenant.name).is_err()) {
            return Err(corrupt());
        }
        Ok(settings)
    }

    /// Writes a file and reads it back.
    pub(super) fn write(&self, file: &SettingsName, settings: &SavedSettings) -> Result<(), BackupError> {
        let content = serde_json::to_string(settings).expect("these are numbers and texts") + "\n";
        let header = Header { format: FORMAT, sha256: digest(&content) };
        let text = serde_json::to_string(&header).expect("these are numbers and texts") + "\n" + &content;
        let path = self.path(file);
        self.destination.write(&path, text.as_bytes())?;
        if self.destination.read_all(&path)? != text.as_bytes() {
            self.destination.remove(&path)?;
            return Err(BackupError::Altered { path: self.show(file) });
        }
        Ok(())
    }
}

/// The first line of a file.
#[derive(Serialize, Deserialize)]
struct Header {
    format: u64,
    /// The digest of the rest.
    #[serde(default)]
    sha256: String,
}

fn digest(content: &str) -> String {
    Sha256::digest(content).iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests;
