//! Says who writes the change log in a directory. A writer leaves a claim, and writes only while its claim is the newest. No claim
//! is ever overwritten, because some buckets forbid that.

use std::collections::BTreeSet;
use std::fmt;

use kontiki_code_size::CollectTree;
use kontiki_store::tenants::{BackupToken, BackupTokens};

use crate::error::BackupError;
use crate::repository::{Repository, Standing};

/// The name of a claim. The newest is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// Only claims with the same scope compete: zero for the leader, or the ID of a member that always makes backups.
    scope: u64,
    number: u32,
    random: u32,
    insists: bool,
}

impl Claim {
    /// Writes a claim that is newer than all others, and removes those.
    pub fn make(repository: &Repository, scope: u64, insists: bool, random: u32) -> Result<Claim, BackupError> {
        let earlier = Claim::all(repository, scope)?;
        let number = earlier.iter().map(|claim| claim.number).max().unwrap_or(0).saturating_add(1);
        Claim { scope, number, random, insists }.write(repository, earlier)
    }

    /// The same for the directory of a tenant. A dormant tenant cannot defend its claim, so the claim is a backup
    /// token instead, by which a cluster can tell at any later time whether a copy has written there.
    ///
    /// Only the cluster's `own` claims are removed. Any other one has just been made, and may be the only trace of a copy.
    pub fn with_token(
        repository: &Repository,
        scope: u64,
        token: BackupToken,
        own: &BackupTokens,
    ) -> Result<Claim, BackupError> {
        let number = u32::try_from(token.serial).unwrap_or(u32::MAX);
        let claim = Claim { scope, number, random: token.nonce, insists: false };
        let mut earlier = Claim::all(repository, scope)?;
        earlier.retain(|old| *old < claim && !own.is_foreign(old.token()));
        claim.write(repository, earlier)
    }

    /// The scopes that have a claim.
    pub fn scopes(repository: &Repository) -> Result<BTreeSet<u64>, BackupError> {
        Ok(Claim::list(repository)?.into_iter().map(|claim| claim.scope).collect_set())
    }

    fn token(self) -> BackupToken {
        BackupToken { serial: self.number.into(), nonce: self.random }
    }

    /// The tokens of all claims to the directory of a tenant.
    pub fn tokens(repository: &Repository) -> Result<Vec<BackupToken>, BackupError> {
        Ok(Claim::list(repository)?.into_iter().map(Claim::token).collect())
    }

    fn write(self, repository: &Repository, earlier: Vec<Claim>) -> Result<Claim, BackupError> {
        repository.destination.write(&self.path(repository), b"\n")?;
        for old in earlier {
            let _ = repository.destination.remove(&old.path(repository)); // if it stays, it does no harm
        }
        Ok(self)
    }

    /// Whether its writer has taken the directory back from a copy.
    pub fn insists(&self) -> bool {
        self.insists
    }

    /// Looks if it still holds.
    pub fn standing(&self, repository: &Repository) -> Result<Standing, BackupError> {
        Ok(match Claim::all(repository, self.scope)?.into_iter().max() {
            Some(newest) if newest == *self => Standing::Held,
            Some(newest) if newest > *self && newest.insists => Standing::Refused,
            Some(_) | None => Standing::Replaced,
        })
    }

    fn path(&self, repository: &Repository) -> String {
        format!("{}/claims/{self}", repository.name)
    }

    pub fn all(repository: &Repository, scope: u64) -> Result<Vec<Claim>, BackupError> {
        Ok(Claim::list(repository)?.into_iter().filter(|claim| claim.scope == scope).collect())
    }

    pub fn list(repository: &Repository) -> Result<Vec<Claim>, BackupError> {
        let files = repository.destination.list(&format!("{}/claims/", repository.name))?.files;
        Ok(files.iter().filter_map(|(name, _)| Claim::read(name)).collect())
    }

    fn read(text: &str) -> Option<Claim> {
        let mut parts = text.split('-');
        let claim = Claim {
            scope: u64::from_str_radix(parts.next()?, 16).ok()?,
            number: parts.next()?.parse().ok()?,
            random: u32::from_str_radix(parts.next()?, 16).ok()?,
            insists: parts.next().is_some(),
        };
        (claim.to_string() == text).then_some(claim)
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let again = if self.insists { "-again" } else { "" };
        write!(f, "{:x}-{:08}-{:08x}{again}", self.scope, self.number, self.random)
    }
}
