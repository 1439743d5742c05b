//! Records where a cluster writes a tenant's backups.
//!
//! A cluster whose data directories were copied has the same tenant IDs as the original, so each tenant has a numbered backup
//! directory per cluster. The record is named after the [tokens](legacy) by which release 0.1.3 recognizes its own files.

mod legacy;

use serde::{Deserialize, Serialize};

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

    /// Whether the directory can belong to this cluster. One that no cluster has chosen belongs to a first branch, whose settings
    /// may already name it. [`Host::owns_backup_directory`](crate::tenants::Host::owns_backup_directory) also checks the lineage.
    #[must_use]
    pub fn belongs_to(&self, cluster: ClusterBranch) -> bool {
        self.cluster.map_or(cluster.number == 1, |chooser| chooser == cluster)
    }
}
