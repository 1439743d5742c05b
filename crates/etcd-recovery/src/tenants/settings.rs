//! The files that list a cluster's tenants with their settings. `docs/internals/formats/backups.md` describes them.
//!
//! Each file lists all tenants, so the newest one alone says which tenants a lost cluster had. Every cluster lineage has
//! a directory of its own, which a new cluster at the same destination never touches.

use std::fmt;
use std::sync::Arc;

use kontiki_backups::destination::{Destination, PART, Subdirectory};
use kontiki_backups::heads::Heads;
use kontiki_backups::time;
use kontiki_code_size::ColdSort;
use kontiki_store::tenants::{BackupToken, ClusterBranch, check_name};
pub use kontiki_store::tenants::{SavedSettings, SavedTenant};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::error::BackupError;
use crate::names::{Branch, RepositoryName};
use crate::repository::Repository;

/// The directory at a destination that has the settings of all clusters.
const DIRECTORY: &str = "tenant-settings";
const EXTENSION: &str = ".settings";
const FORMAT: u64 = 1;
/// The beginning of the name of a file that says which branch of the default tenant the settings belong to.
const DEFAULT_BRANCH: &str = "default-";
/// The branch of a tenant that has no directory of this cluster yet.
pub(super) const NO_BRANCH: u32 = 0;
/// Bounds the search for a readable file from which deleted tenants are carried over.
const FILES_READ_MAX: usize = 3;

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
    /// The branches of the default tenant to which the same cluster has written at this destination.
    pub default_branches: Vec<u32>,
}

impl SettingsFiles {
    /// The token in the name of the newest complete file.
    pub fn newest_token(&self) -> Option<BackupToken> {
        self.whole.last().map(|file| file.token)
    }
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

    /// The directory of one branch of a cluster.
    pub fn of(whole: &Arc<dyn Destination>, cluster: u64, ClusterBranch { lineage, number }: ClusterBranch) -> Self {
        SettingsDirectory::new(whole, RepositoryName { cluster, branch: Some(Branch { lineage, number }) })
    }

    /// The names of the directories of one lineage, in order.
    pub fn branches(
        whole: &Arc<dyn Destination>,
        cluster: u64,
        lineage: u64,
    ) -> Result<Vec<RepositoryName>, BackupError> {
        let destination: Arc<dyn Destination> = Arc::new(Subdirectory::new(whole, DIRECTORY));
        Repository::branches(&destination, cluster, lineage)
    }

    /// The record of whose files it has. The places are those of the tenant directory.
    pub fn heads(&self) -> Heads<'_> {
        Heads::of(&*self.destination, &self.name.to_string())
    }

    /// The directories of all clusters at a destination.
    pub fn all(whole: &Arc<dyn Destination>) -> Result<Vec<SettingsDirectory>, BackupError> {
        let destination: Arc<dyn Destination> = Arc::new(Subdirectory::new(whole, DIRECTORY));
        let names = Repository::all(&destination)?;
        Ok(names.into_iter().map(|name| SettingsDirectory { destination: Arc::clone(&destination), name }).collect())
    }

    /// Its path in the whole destination.
    pub(super) fn location(&self) -> String {
        format!("{DIRECTORY}/{}", self.name)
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
            files.default_branches.extend(file.strip_prefix(DEFAULT_BRANCH).and_then(|it| it.parse::<u32>().ok()));
        }
        files.whole.cold_sort_by_key(|file| (file.token.serial, file.time));
        Ok(files)
    }

    /// Records that the cluster of these settings writes the default tenant's backups to this branch.
    pub(super) fn name_default_branch(&self, number: u32) -> Result<(), BackupError> {
        match self.destination.write(&format!("{}/{DEFAULT_BRANCH}{number}", self.name), b"\n") {
            // Another member may have written the same file at the same time.
            Err(_) if self.files().is_ok_and(|files| files.default_branches.contains(&number)) => Ok(()),
            written => Ok(written?),
        }
    }

    /// Reads a file, and checks that it is intact.
    pub fn read(&self, file: &SettingsName) -> Result<SavedSettings, BackupError> {
        self.read_with_header(file).map(|(_, settings)| settings)
    }

    fn read_with_header(&self, file: &SettingsName) -> Result<(Header, SavedSettings), BackupError> {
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
        Ok((header, settings))
    }

    /// The timeline of the tenant directory in which the newest scheduled file was written, if that can be read.
    pub(super) fn newest_timeline(&self) -> Result<Option<u64>, BackupError> {
        let timeline = |file: &SettingsName| self.read_with_header(file).ok()?.0.timeline;
        Ok(self.files()?.whole.iter().rev().take(FILES_READ_MAX).find_map(timeline))
    }

    /// A file that no later attempt could read either must not stop the backups.
    pub(super) fn newest_readable(
        &self,
        files: &SettingsFiles,
    ) -> Result<Option<(SettingsName, SavedSettings)>, BackupError> {
        for file in files.whole.iter().rev().take(FILES_READ_MAX) {
            if let Some(settings) = self.read_if_readable(file)? {
                return Ok(Some((*file, settings)));
            }
        }
        Ok(None)
    }

    /// The newest settings that a member has saved, or empty ones.
    pub(super) fn newest_scheduled(&self, files: &SettingsFiles) -> Result<SavedSettings, BackupError> {
        for file in files.whole.iter().rev().take(FILES_READ_MAX) {
            if let Some(settings) = self.read_if_readable(file)?.filter(|settings| settings.manual.is_none()) {
                return Ok(settings);
            }
        }
        Ok(SavedSettings::default())
    }

    /// Whether `backup now --all` has written a file. `None` if it cannot be read, such as without its key.
    pub(super) fn is_manual(&self, file: &SettingsName) -> Result<Option<bool>, BackupError> {
        Ok(self.read_if_readable(file)?.map(|settings| settings.manual.is_some()))
    }

    /// Whether `backup now --all` is known to have written all of these files.
    pub(super) fn are_manual(&self, files: &[SettingsName]) -> Result<bool, BackupError> {
        for file in files {
            if self.is_manual(file)? != Some(true) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// `None` if no later attempt could read the file either.
    pub(super) fn read_if_readable(&self, file: &SettingsName) -> Result<Option<SavedSettings>, BackupError> {
        match self.read(file) {
            Ok(settings) => Ok(Some(settings)),
            Err(BackupError::Destination(error)) if error.is_not_found() => Ok(None),
            Err(BackupError::Destination(error)) if !error.is_archived() && !error.is_undecryptable() => {
                Err(error.into())
            }
            Err(error) => {
                tracing::warn!(%error, "cannot read saved settings of the tenants");
                Ok(None)
            }
        }
    }

    /// Writes a file and reads it back.
    pub(super) fn write(&self, file: &SettingsName, settings: &SavedSettings) -> Result<(), BackupError> {
        self.write_in(None, file, settings)
    }

    /// The same for a member that has finished its [comparison](super::comparison) in this timeline or earlier.
    pub(super) fn write_in(
        &self,
        timeline: Option<u64>,
        file: &SettingsName,
        settings: &SavedSettings,
    ) -> Result<(), BackupError> {
        let content = serde_json::to_string(settings).expect("these are numbers and texts") + "\n";
        let header = Header { format: FORMAT, sha256: digest(&content), timeline };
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    timeline: Option<u64>,
}

fn digest(content: &str) -> String {
    Sha256::digest(content).iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests;
