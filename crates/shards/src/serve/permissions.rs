//! Limits the age of the permissions by which a store admits clients. A partitioned store does not hear of a revocation, so its
//! copy of the permissions is a lease, which every refresh of the table renews.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::api::Policy;
use crate::serve::core::Core;

impl Core {
    /// The table has everything that placement had committed at `began`.
    pub(super) fn note_refresh(&self, began: Duration) {
        let expiry = began + self.settings.permissions_age_max();
        self.permissions_expire.fetch_max(expiry.as_micros() as u64, Relaxed);
    }

    fn permissions_left(&self) -> Duration {
        Duration::from_micros(self.permissions_expire.load(Relaxed)).saturating_sub(self.now())
    }

    /// Access control cannot be turned on while a store has no name, so such a store has nothing to miss.
    fn may_have_permissions(&self, policy: &Policy) -> bool {
        !policy.rights.is_empty()
            || policy.stores.get(&self.id()).is_some_and(|recorded| recorded.name.is_some())
            || self.profile.lock().name.is_some()
    }

    /// The policy, unless its permissions are unknown or may be outdated.
    pub fn confirmed_policy(&self) -> Option<Arc<Policy>> {
        // In this order, the policy is at least as new as the lease.
        let is_current = !self.permissions_left().is_zero();
        self.known_policy().filter(|policy| is_current || !self.may_have_permissions(policy))
    }

    /// Renews the lease early, so that no request waits for it during an election of placement.
    pub async fn renew_permissions(&self) {
        let is_due = self.permissions_left() < self.settings.permissions_age_max() * 9 / 10;
        if is_due && self.may_have_permissions(&self.policy()) {
            drop(self.refresh_table(self.now() + self.settings.election_timeout() / 4).await);
        }
    }
}
