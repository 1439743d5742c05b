//! Why a tenant cannot be used or changed.

use crate::catalog::NAME_BYTES_MAX;
use crate::error::StoreError;
use crate::snapshot_file::SnapshotError;

/// Why a tenant cannot be used or changed.
#[derive(Debug, thiserror::Error)]
pub enum TenantError {
    /// No tenant of this name is served.
    #[error("there is no tenant {0:?}")]
    NotFound(String),
    /// No deleted tenant has this name.
    #[error("there is no deleted tenant {0:?} that can be undeleted")]
    NotDeleted(String),
    /// The name is taken.
    #[error("tenant {0:?} already exists")]
    Exists(String),
    /// The request is wrong. The text says how.
    #[error("{0}")]
    Invalid(String),
    /// The cluster's feature level does not allow the change. The text names the members to upgrade.
    #[error("{0}")]
    LevelTooLow(String),
    /// This member cannot serve the tenant now.
    #[error("this member cannot serve the tenant right now, because {0}; try another member")]
    Unavailable(String),
    /// The snapshot cannot be restored.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl From<kontiki_kv::Failure> for TenantError {
    fn from(failure: kontiki_kv::Failure) -> TenantError {
        TenantError::Store(failure.into())
    }
}

/// Checks the name of a tenant. It must be a label of a host name.
///
/// # Errors
/// If it is not.
pub fn check_name(name: &str) -> Result<(), TenantError> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_label = name.bytes().all(is_allowed) && !name.starts_with('-') && !name.ends_with('-');
    if name == "default" {
        return Err(TenantError::Invalid(
            "the name \"default\" is reserved for the cluster's default tenant: choose a different name".to_owned(),
        ));
    }
    if is_label && (1..=NAME_BYTES_MAX).contains(&name.len()) {
        return Ok(());
    }
    Err(TenantError::Invalid(format!(
        "invalid tenant name {name:?}: use up to {NAME_BYTES_MAX} lower-case letters, digits and hyphens, and do not \
         begin or end with a hyphen"
    )))
}
