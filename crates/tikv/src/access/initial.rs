//! `--initial-admin`: closes a cluster to all other clients from its first start.
//!
//! While nobody has permissions, a store with this flag admits only that name and the stores. It then grants the name
//! the administrator permission, after which the flag has no effect on who is admitted.

use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::{Decision, Policy, Right, StoreState};

use crate::shared::Server;

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Whether a caller has full access to a cluster in which nobody has permissions.
pub(super) fn admits(server: &Server, name: Option<&str>) -> bool {
    // The stores of a new cluster call each other before placement has recorded their names.
    let is_own = |name| server.store.profile().name.as_deref() == Some(name);
    let Some(administrator) = &server.initial_administrator else { return true };
    name.is_some_and(|name| name == administrator || is_own(name))
}

/// Returns once the cluster has permissions.
pub(crate) async fn grant(server: Arc<Server>) {
    let Some(name) = &server.initial_administrator else { return };
    // Each attempt reads the policy again, so that a late one does not undo a revocation.
    while until_decidable(&server).await.rights.is_empty() {
        match server.client.decide(&Decision::Grant(name.clone(), Right::Steer)).await {
            Ok(()) => return tracing::info!(name, "turned access control on because --initial-admin is set"),
            Err(error) => tracing::debug!(%error, "cannot grant admin permission to --initial-admin; retrying"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Waits for a current policy that has permissions, or whose stores can all enforce some. The others would stop.
async fn until_decidable(server: &Server) -> Arc<Policy> {
    loop {
        if let Ok(policy) = server.store.current_policy().await {
            let stores = server.store.stores().borrow().clone();
            let mut present = stores.iter().filter(|store| store.state != StoreState::Removed);
            let has_name = |id| policy.stores.get(&id).is_some_and(|profile| profile.name.is_some());
            if !policy.rights.is_empty() || has_name(server.store.id()) && present.all(|store| has_name(store.id)) {
                return policy;
            }
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
