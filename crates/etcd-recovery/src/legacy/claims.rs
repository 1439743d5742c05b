//! Keeps copies of a cluster out of its directory while either of them has no timelines.
//!
//! A new leader's claim replaces that of the former leader, who no longer cares. If a member that is still responsible
//! finds its claim replaced, a copy has done that. The member then claims the directory again and insists, and the copy
//! moves to another directory.

use std::time::Duration;

use crate::error::BackupError;
use crate::names::RepositoryName;
use crate::repository::legacy::claim_files::Claim;
use crate::repository::{Repository, Standing};
use crate::shared::BackupState;

/// The time for a copy of the cluster to finish a write that it began before its claim was refused.
const LAST_WRITE: Duration = Duration::from_secs(1);

/// A directory that the member has lost in its present duty.
pub type Lost = Option<(RepositoryName, Standing)>;

/// The directory that its earlier writer has taken back.
pub fn taken(lost: Lost) -> Option<RepositoryName> {
    lost.filter(|(_, standing)| *standing == Standing::Refused).map(|(name, _)| name)
}

/// Whether a directory may have a writer that knows only claims: the last one has left no head, or has taken it back.
pub fn are_in_use(repository: &Repository) -> Result<bool, BackupError> {
    let claims = Claim::list(repository)?;
    Ok(claims.iter().any(Claim::insists) || !claims.is_empty() && !repository.heads().exist()?)
}

/// Writes a claim that is newer than all others.
pub fn claim(shared: &BackupState, repository: &Repository, lost: Lost) -> Result<Claim, BackupError> {
    let insists = lost == Some((repository.name, Standing::Replaced));
    let scope = if shared.by_all { shared.store.status().member_id } else { 0 };
    let claim = Claim::make(repository, scope, insists, shared.random())?;
    if insists {
        shared.host.sleep(LAST_WRITE)?;
    }
    Ok(claim)
}
