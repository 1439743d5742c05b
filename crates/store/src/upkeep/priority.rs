//! Keeps this member's leadership priority in the Raft configuration equal to its `--leader-priority`.

use std::time::Duration;

use kontiki_raft::{Configuration, NodeId};

use crate::error::StoreError;
use crate::level::Feature;
use crate::membership::ChangeRequest;
use crate::store::Store;

/// How long to wait before the next attempt.
const AGAIN: Duration = Duration::from_secs(1);

/// Runs for as long as the store does. The tenants' groups copy the priorities from the default tenant.
pub(crate) async fn announce(store: Store, priority: u8) {
    let own = store.0.identity.member_id;
    let is_set = |configuration: &Configuration| configuration.attributes(NodeId(own)).priority == priority;
    let mut configuration = store.0.link.configuration.subscribe();
    let mut has_warned = false;
    while configuration.wait_for(|now| now.is_member(NodeId(own)) && !is_set(now)).await.is_ok() {
        match store.require(Feature::Priorities).await {
            Ok(()) => match store.request_change(ChangeRequest::SetPriority(own, priority), is_set).await {
                Ok(()) => tracing::info!(priority, "set this member's leader priority"),
                Err(StoreError::Stopped) => return,
                Err(error) => tracing::debug!(%error, "could not set this member's leader priority; will retry"),
            },
            Err(refusal) if *store.0.link.caught_up.borrow() && !has_warned => {
                tracing::warn!("{refusal}");
                has_warned = true;
            }
            Err(_) => {}
        }
        store.0.sleep(AGAIN).await;
    }
}
