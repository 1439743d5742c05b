//! Records where a cluster writes a tenant's backups, and the tokens by which release 0.1.3 recognizes its own files.
//!
//! A cluster whose data directories were copied has the same tenant IDs as the original, so both would write to the
//! same backup directories. Without timelines, the cluster therefore commits a new token to its tenant directory before each
//! scheduled backup, and stores that token with the backup. A copy issues different tokens from the moment it diverges.

use serde::{Deserialize, Serialize};

/// The number of tokens that are remembered. It covers the backups that several members can be writing at once.
const REMEMBERED: usize = 16;
const NO_CLUSTER: ClusterBranch = ClusterBranch { lineage: 0, number: 0 };

/// Identifies one attempt to back up a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupToken {
    /// Counts the attempts, starting at 1.
    pub serial: u64,
    /// A random number.
    pub nonce: u32,
}

/// One of the clusters with a lineage. There are several if data directories were copied or rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterBranch {
    /// The ID of the lineage.
    pub lineage: u64,
    /// The number of the directory that has the settings of its tenants.
    pub number: u32,
}

/// Where a cluster writes a tenant's backups, and the tokens that it has issued for them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupTokens {
    /// The number of the tenant's branch directory at the backup destination, starting at 1.
    pub branch: u32,
    /// The cluster that has chosen that directory. Release 0.1.3 does not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterBranch>,
    /// For the settings, the nonce of the newest token that was issued for a scheduled backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) scheduled: Option<u32>,
    /// The most recent tokens, oldest first.
    issued: Vec<BackupToken>,
}

impl Default for BackupTokens {
    fn default() -> BackupTokens {
        BackupTokens { branch: 1, cluster: None, scheduled: None, issued: Vec::new() }
    }
}

impl BackupTokens {
    /// With these, a cluster begins in a directory that has no files yet.
    pub(crate) fn of_no_cluster() -> BackupTokens {
        BackupTokens { cluster: Some(NO_CLUSTER), ..BackupTokens::default() }
    }

    /// False for a tenant that was restored with its cluster, until its first scheduled backup.
    #[must_use]
    pub fn has_directory(&self) -> bool {
        self.cluster != Some(NO_CLUSTER)
    }

    /// Whether the directory belongs to this cluster. One that no cluster has chosen belongs to the first branch, whose settings
    /// may already name it.
    #[must_use]
    pub fn belongs_to(&self, cluster: ClusterBranch) -> bool {
        self.cluster.map_or(cluster.number == 1, |chooser| chooser == cluster)
    }

    /// Whether another cluster has issued this token. Tokens that are too old to be remembered count as this cluster's:
    /// a member that has a destination of its own finds such a token there after it has been away.
    #[must_use]
    pub fn is_foreign(&self, token: BackupToken) -> bool {
        let is_forgotten = token.serial < self.issued.first().map_or(1, |oldest| oldest.serial);
        !is_forgotten && !self.issued.contains(&token)
    }

    /// The newest token. Before the first one, its serial number is zero.
    #[doc(hidden)]
    #[must_use]
    pub fn last(&self) -> BackupToken {
        self.issued.last().copied().unwrap_or(BackupToken { serial: 0, nonce: 0 })
    }

    /// Adds the token for the next backup.
    pub(crate) fn issue(&mut self, nonce: u32) -> BackupToken {
        let serial = self.last().serial.saturating_add(1);
        let token = BackupToken { serial, nonce };
        self.issued.push(token);
        if self.issued.len() > REMEMBERED {
            self.issued.remove(0);
        }
        token
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_recognize_their_common_past_but_not_each_other() {
        let mut original = BackupTokens::default();
        let common = original.issue(1);
        let mut copy = original.clone();
        let of_copy = copy.issue(2);
        assert!(original.is_foreign(of_copy));
        let of_original = original.issue(3);
        assert!(original.is_foreign(of_copy) && copy.is_foreign(of_original));
        assert!(!original.is_foreign(common) && !copy.is_foreign(common) && !original.is_foreign(of_original));
        assert!(BackupTokens::default().is_foreign(common), "a copy from before the first backup");
    }

    #[test]
    fn an_old_backup_stays_the_clusters_own_after_its_token_is_forgotten() {
        let mut tokens = BackupTokens::default();
        let first = tokens.issue(7);
        for nonce in 0..100 {
            tokens.issue(nonce);
        }
        assert_eq!(tokens.issued.len(), REMEMBERED);
        assert!(!tokens.is_foreign(first));
    }
}
