//! The cluster's version, and the permission to return to the one before.
//!
//! Both are in the replicated state, and clients see them as in etcd. No format of the data depends on the version yet,
//! so a downgrade only changes what members report.

use kontiki_kv::{Command, FeatureLevel};

use super::Store;
use crate::error::StoreError;

/// The version of etcd whose features this program has.
pub const FEATURE_LEVEL: FeatureLevel = FeatureLevel { major: 3, minor: 7 };

/// What to do about a downgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DowngradeAction {
    /// Checks if a downgrade to this version would be allowed.
    Validate(String),
    /// Allows a downgrade to this version.
    Enable(String),
    /// Withdraws the permission.
    Cancel,
}

impl Store {
    /// The cluster's version, or the target of an allowed downgrade. None before a member has published the version.
    #[must_use]
    pub fn cluster_version(&self) -> Option<FeatureLevel> {
        let reader = self.reader();
        reader.downgrade_target().ok().flatten().or_else(|| reader.cluster_version().ok().flatten())
    }

    /// The version to which a downgrade is allowed.
    #[must_use]
    pub fn downgrade_target(&self) -> Option<FeatureLevel> {
        self.reader().downgrade_target().ok().flatten()
    }

    /// Checks, allows or forbids a downgrade. Returns the cluster's version before that.
    ///
    /// # Errors
    /// Those of etcd: if the version is malformed or is not the one directly before the cluster's, or if a downgrade is
    /// already allowed. Also if there is no leader.
    pub async fn downgrade(&self, action: DowngradeAction) -> Result<FeatureLevel, StoreError> {
        match action {
            DowngradeAction::Validate(version) => Ok(self.check_downgrade(&version).await?.0),
            DowngradeAction::Enable(version) => {
                let (cluster, target) = self.check_downgrade(&version).await?;
                self.propose(Command::Downgrade(Some(target))).await?;
                tracing::info!(%cluster, %target, "cluster downgrade enabled");
                Ok(cluster)
            }
            DowngradeAction::Cancel => {
                self.read_barrier().await?;
                let cluster = self.reader().cluster_version()?.ok_or(StoreError::ClusterVersionUnavailable)?;
                self.propose(Command::Downgrade(None)).await?;
                tracing::info!(%cluster, "cluster downgrade cancelled");
                Ok(cluster)
            }
        }
    }

    /// The cluster's version, and the parsed target, if that is the version directly before.
    async fn check_downgrade(&self, version: &str) -> Result<(FeatureLevel, FeatureLevel), StoreError> {
        let target = level_of(version).ok_or(StoreError::WrongDowngradeVersionFormat)?;
        self.read_barrier().await?;
        let reader = self.reader();
        let cluster = reader.cluster_version()?.ok_or(StoreError::ClusterVersionUnavailable)?;
        let enabled = reader.downgrade_target()?;
        // If a downgrade is already allowed, the current version is its target.
        let now = enabled.unwrap_or(cluster);
        if now.minor.checked_sub(1) != Some(target.minor) || now.major != target.major {
            return Err(StoreError::InvalidDowngradeTarget);
        }
        if enabled.is_some() {
            return Err(StoreError::DowngradeInProcess);
        }
        Ok((cluster, target))
    }
}

/// Reads `3.6`, or `3.6.0` with any patch and suffix. Only the first two numbers matter.
fn level_of(text: &str) -> Option<FeatureLevel> {
    let number = |part: &str| {
        let plain = part == "0" || !part.starts_with('0');
        if plain && part.bytes().all(|byte| byte.is_ascii_digit()) { part.parse::<u32>().ok() } else { None }
    };
    let (version, suffix) = text.split_at(text.find(['-', '+']).unwrap_or(text.len()));
    let parts: Vec<&str> = version.split('.').collect();
    if !(2..=3).contains(&parts.len()) || suffix.len() == 1 {
        return None;
    }
    let numbers: Option<Vec<u32>> = parts.into_iter().map(number).collect();
    let numbers = numbers?;
    Some(FeatureLevel { major: numbers[0], minor: numbers[1] })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_version_is_a_version() {
        let six = Some(FeatureLevel { major: 3, minor: 6 });
        for text in ["3.6", "3.6.0", "3.6.14", "3.6.0-rc.1"] {
            assert_eq!(level_of(text), six, "{text}");
        }
        for text in ["", "3", "3.", "3.6.", "v3.6", "3.6.0.0", "3.x", "three", "3.-6", " 3.6", "3.06"] {
            assert_eq!(level_of(text), None, "{text}");
        }
    }
}
