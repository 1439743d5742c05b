//! Keeps a cluster's tenants apart from a copy that runs release 0.1.3, or is at feature level 0.
//!
//! Such a writer commits a [token](BackupTokens) before each backup and each claim, and stores it in the file. It leaves a
//! directory that has a token which its cluster has not issued. A writer with timelines issues one token per directory, only to turn
//! those copies away. It stores that token in a *marker*, which is a claim that no other one replaces, and repeats it in every backup.

use kontiki_store::tenants::{BackupToken, BackupTokens};
use serde_json::Value;

use super::claim_files::Claim;
use crate::error::BackupError;
use crate::names::BackupName;
use crate::repository::{Backups, RECEIPT, Repository};
use crate::shared::BackupState;
use crate::tenants::settings::SettingsFiles;

/// No member has this ID, so no other claim has this scope.
const MARKER_SCOPE: u64 = u64::MAX;
/// Bounds the search for a token, which the backups of release 0.1.2 lack altogether.
const RECEIPTS_READ_MAX: usize = 3;

/// Tokens from the files of a directory. Get the cluster's own ones afterwards, so that they cover these.
#[derive(Debug, Default)]
pub struct Found(Vec<BackupToken>);

impl Found {
    /// Those of the claims.
    pub fn in_claims(repository: &Repository) -> Result<Found, BackupError> {
        Claim::tokens(repository).map(Found)
    }

    /// That of one backup.
    pub fn in_backup(repository: &Repository, name: &BackupName) -> Result<Found, BackupError> {
        Ok(Found(Vec::from_iter(of_backup(repository, name)?)))
    }

    /// That of the newest backup with a readable one. A corrupt receipt must not stop the backups.
    pub fn in_newest_backup(repository: &Repository, backups: &Backups) -> Found {
        let scheduled = backups.good.iter().rev().filter(|backup| backup.name.timeline.is_some());
        let newest = scheduled.take(RECEIPTS_READ_MAX).find_map(|backup| of_backup(repository, &backup.name).ok()?);
        Found(Vec::from_iter(newest))
    }

    /// That of the newest settings. All of them have one, because it orders their names.
    pub fn in_settings(files: &SettingsFiles) -> Found {
        Found(Vec::from_iter(files.whole.last().map(|file| file.token)))
    }

    /// Whether another cluster has issued one of them.
    pub fn has_foreign(&self, own: &BackupTokens) -> bool {
        self.0.iter().any(|token| own.is_foreign(*token))
    }
}

/// The token in a backup's receipt. `None` if there is none, or if no later attempt could read it either.
fn of_backup(repository: &Repository, name: &BackupName) -> Result<Option<BackupToken>, BackupError> {
    let receipt = match repository.destination.read_all(&repository.backup_path(name, RECEIPT)) {
        Err(error) if error.is_archived() || error.is_undecryptable() => return Ok(None),
        read => read?,
    };
    let mut receipt: Value = serde_json::from_slice(&receipt).unwrap_or_default();
    Ok(receipt.get_mut("token").and_then(|token| serde_json::from_value(token.take()).ok()))
}

fn has_heads(state: &BackupState) -> bool {
    state.store.timelines().place().is_some()
}

/// Whether a writer needs a new token for its next file in this directory.
pub fn is_needed(state: &BackupState, repository: &Repository) -> Result<bool, BackupError> {
    Ok(!has_heads(state) || Claim::all(repository, MARKER_SCOPE)?.is_empty())
}

/// Writes the marker if the writer has timelines. The token must be new, so that no copy without timelines knows it.
pub fn mark(state: &BackupState, repository: &Repository, token: BackupToken) -> Result<(), BackupError> {
    if has_heads(state) {
        Claim::displacing_all(repository, MARKER_SCOPE, token)?;
    }
    Ok(())
}

/// Displaces the change log's earlier writer. Returns the claim unless this writer goes by heads.
pub fn claim(state: &BackupState, repository: &Repository, token: BackupToken) -> Result<Option<Claim>, BackupError> {
    let scope = if state.by_all { state.store.status().member_id } else { 0 };
    let claim = Claim::with_token(repository, scope, token)?;
    Ok((!has_heads(state)).then_some(claim))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::Arc;

    use kontiki_backups::destination::{Destination, Memory};

    use super::*;
    use crate::names::{Branch, RepositoryName, Timeline};
    use crate::repository::SNAPSHOT;

    #[test]
    fn receipts_that_are_corrupt_or_cannot_be_read_are_passed_over() {
        let destination: Arc<dyn Destination> = Arc::new(Memory::default());
        let name = RepositoryName { cluster: 1, branch: Some(Branch { lineage: 1, number: 1 }) };
        let repository = Repository::new(&destination, name);
        for (number, receipt) in [(1, r#"{"token":{"serial":1,"nonce":7}}"#), (2, "corrupt"), (3, "{}")] {
            let timeline = Some(Timeline { founder: 1, random: 0 });
            let backup = BackupName { number, time: 0, revision: 1, member: 1, timeline };
            for extension in [SNAPSHOT, RECEIPT] {
                destination.write(&repository.backup_path(&backup, extension), receipt.as_bytes()).unwrap();
            }
        }
        let backups = repository.backups().unwrap();
        destination.remove(&repository.backup_path(&backups.good[2].name, RECEIPT)).unwrap();
        assert_eq!(Found::in_newest_backup(&repository, &backups).0, [BackupToken { serial: 1, nonce: 7 }]);
    }
}
