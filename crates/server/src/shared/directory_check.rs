//! Keeps a member with an outdated tenant directory from admitting a confined client.
//!
//! The member may have missed that a tenant was deleted, and that its name now belongs to another customer. So its directory must
//! have been current at some time after the client has connected, and recently enough to follow a revocation.

use std::time::{Duration, Instant};

use kontiki_store::tenants::{Host, TenantError};
use kontiki_sync::Mutex;

const AGE_MAX: Duration = Duration::from_secs(10);

/// The last time at which the member is known to have had every change of the directory.
#[derive(Debug, Default)]
pub(crate) struct DirectoryCheck(Mutex<Option<Instant>>);

impl DirectoryCheck {
    fn covers(&self, connected: Instant) -> bool {
        self.0.lock().is_some_and(|current| current >= connected && current.elapsed() < AGE_MAX)
    }

    /// Asks the directory's leader, unless an earlier answer covers a client that has connected at this time.
    pub async fn confirm(&self, host: &Host, connected: Instant) -> Result<(), TenantError> {
        if self.covers(connected) {
            return Ok(());
        }
        let asked = Instant::now();
        Box::pin(host.catch_up()).await?;
        let mut current = self.0.lock();
        *current = (*current).max(Some(asked));
        Ok(())
    }
}
