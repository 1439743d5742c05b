//! Keeps a cluster's tenants apart from a copy that runs release 0.1.3, or is at feature level 0.
//!
//! Such a writer commits a [token](BackupTokens) before each backup and each claim, and stores it in the file. It leaves a
//! directory that has a token which its cluster has not issued. A writer with timelines issues one token per directory, only to turn
//! those copies away. It stores that token in a *marker*, which is a claim that competes with no writer's, and repeats it in every backup.

use kontiki_store::tenants::{BackupToken, BackupTokens};
use serde_json::Value;

use crate::error::BackupError;
use crate::names::BackupName;
use crate::repository::legacy::claim_files::Claim;
use crate::repository::{Backups, RECEIPT, Repository};
use crate::shared::BackupState;

/// No member has this ID, so no other claim has this scope.
const MARKER_SCOPE: u64 = u64::MAX;
/// Bounds the search for a token, which the backups of release 0.1.2 lack altogether.
const RECEIPTS_READ_MAX: usize = 3;

/// Tokens from the files of a directory. Get the cluster's own ones afterwards, so that they cover these.
#[derive(Debug, Default)]
pub struct Found(Vec<BackupToken>);

impl Found {
    /// Those that a directory's last writers have left.
    pub fn in_directory(repository: &Repository, backups: &Backups) -> Result<Found, BackupError> {
        let Found(mut tokens) = Found::in_claims(repository)?;
        tokens.extend(Found::in_newest_backup(repository, backups).0);
        Ok(Found(tokens))
    }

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

    /// That of the newest settings, if there are any. All of them have one, because it orders their names.
    pub fn in_settings(newest: Option<BackupToken>) -> Found {
        Found(Vec::from_iter(newest))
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
pub fn mark(
    state: &BackupState,
    repository: &Repository,
    token: BackupToken,
    own: &BackupTokens,
) -> Result<(), BackupError> {
    if has_heads(state) { displace_all(repository, token, own) } else { Ok(()) }
}

/// A writer without timelines looks at the tokens only when its claim has been replaced. The marker comes last, so that an
/// interrupted attempt is repeated.
fn displace_all(repository: &Repository, token: BackupToken, own: &BackupTokens) -> Result<(), BackupError> {
    let writers = Claim::scopes(repository)?.into_iter().filter(|scope| *scope != MARKER_SCOPE);
    for scope in writers.chain([MARKER_SCOPE]) {
        Claim::with_token(repository, scope, token, own)?;
    }
    Ok(())
}

/// Displaces the change log's earlier writer. Returns `None` if this writer goes by heads, because its marker has done that.
pub fn claim(
    state: &BackupState,
    repository: &Repository,
    token: BackupToken,
    own: &BackupTokens,
) -> Result<Option<Claim>, BackupError> {
    if has_heads(state) {
        return Ok(None);
    }
    let scope = if state.by_all { state.store.status().member_id } else { 0 };
    Claim::with_token(repository, scope, token, own).map(Some)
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
    fn a_marker_replaces_the_claims_of_all_writers_but_removes_no_foreign_one() {
        let destination: Arc<dyn Destination> = Arc::new(Memory::default());
        let repository = Repository::new(&destination, RepositoryName { cluster: 1, branch: None });
        let token = |serial, nonce| BackupToken { serial, nonce };
        let own = r#"{"branch":1,"issued":[{"serial":1,"nonce":1},{"serial":2,"nonce":2}]}"#;
        let own: BackupTokens = serde_json::from_str(own).unwrap();
        let shared = Claim::with_token(&repository, 0, token(1, 1), &own).unwrap();
        let of_copy = Claim::with_token(&repository, 7, token(1, 9), &own).unwrap();

        displace_all(&repository, token(2, 2), &own).unwrap();
        for claim in [shared, of_copy] {
            assert_eq!(claim.standing(&repository).unwrap(), crate::repository::Standing::Replaced);
        }
        let found = Found::in_claims(&repository).unwrap();
        assert!(found.has_foreign(&own) && !found.0.contains(&token(1, 1)));
    }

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
