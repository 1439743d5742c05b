//! Keeps the [backup tokens](crate::backup_tokens) of tenants in the tenant directory, and connects the change log.

use super::error::TenantError;
use super::host::Host;
use super::open_tenant::Observer;
use crate::backup_tokens::{BackupToken, BackupTokens};
use crate::catalog::{DIRECTORY, Key};

impl Host {
    /// The ID under which the backups of the tenants' settings have their tokens: that of the tenant directory.
    pub const SETTINGS_ID: u64 = DIRECTORY;

    /// Calls `observer` for every tenant that is open, or is opened later. Only the first observer counts.
    pub fn observe_open_tenants(&self, observer: Observer) {
        drop(self.site.observer.set(observer));
    }

    /// The backup tokens of a tenant, as far as this member knows them. Call [`Host::catch_up`] first to get all.
    #[must_use]
    pub fn backup_tokens(&self, id: u64) -> BackupTokens {
        self.catalog().backup_tokens.get(&id).map(|(tokens, _)| tokens.clone()).unwrap_or_default()
    }

    /// Commits the token for a tenant's next backup, which goes to the branch directory with this number.
    ///
    /// # Errors
    /// If the tenant has been removed, or if the tenant directory does not accept writes.
    pub async fn issue_backup_token(&self, id: u64, branch: u32) -> Result<BackupToken, TenantError> {
        let nonce = self.site.environment.entropy.draw() as u32;
        self.transact(|catalog, plan| {
            if id != Host::SETTINGS_ID {
                let (_, revision) = catalog.records.get(&id).ok_or_else(|| TenantError::NotFound(format!("{id:x}")))?;
                // Otherwise the tokens could outlive a tenant that is being purged.
                plan.expect(&Key::Tenant(id), *revision);
            }
            let (mut tokens, revision) = catalog.backup_tokens.get(&id).cloned().unwrap_or_default();
            // A member that is late must not undo another member's move to a new branch.
            tokens.branch = tokens.branch.max(branch);
            let token = tokens.issue(nonce);
            plan.expect(&Key::BackupTokens(id), revision);
            plan.put(&Key::BackupTokens(id), &tokens);
            Ok(token)
        })
        .await
    }
}
