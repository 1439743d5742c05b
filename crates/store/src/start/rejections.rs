//! What a member does if a peer rejects it before its cluster has been bootstrapped.
//!
//! The peer may be the misconfigured one, or belong to an old cluster whose members are being replaced one by one. Such
//! a peer has no authority over this member, which keeps waiting for a quorum, as etcd does. The exception is a cluster
//! that has added this member and is waiting for it to join: the bootstrap is then a mistake.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::mpsc;

use crate::environment::Dialing;
use crate::error::StopReason;
use crate::membership::Resolved;
use crate::membership::member_list::ReceivedList;
use crate::store::Store;

/// Number of rejections that may wait for review. Further ones are dropped, and come again with the next dial.
pub(super) const QUEUED_MAX: usize = 4;
/// The longest time to wait for a peer's member list.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two requests for a member list.
const PAUSE: Duration = Duration::from_millis(500);

/// A peer has rejected this member's connection.
pub(super) struct Rejection {
    pub address: String,
    pub reason: String,
}

/// Reviews rejections until this member has taken part in an election.
pub(super) async fn review(store: Store, mut rejections: mpsc::Receiver<Rejection>, dialing: Dialing) {
    let link = &store.0.link;
    let mut explained = BTreeSet::new();
    while let Some(Rejection { address, reason }) = rejections.recv().await {
        let was_added = has_added_this_member(&store, &address, &dialing).await;
        if link.leadership.borrow().term != 0 {
            return;
        }
        if was_added {
            let reason = format!(
                "{reason}; a member that was added to a running cluster must be started with \
                 --initial-cluster-state=existing"
            );
            link.fail(StopReason::Disagreement { address, reason });
            return;
        }
        if explained.insert(address.clone()) {
            tracing::warn!(
                address,
                reason,
                "a peer rejected this member; waiting for a quorum of the initial members. This is expected while a \
                 new cluster replaces an old one at the same addresses. Otherwise, use the same --initial-cluster and \
                 --initial-cluster-token on every member"
            );
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// True if another cluster runs at `address`, and is waiting for an added member with this member's peer URLs.
async fn has_added_this_member(store: &Store, address: &str, dialing: &Dialing) -> bool {
    let own = &store.0.identity;
    let Ok(response) = dialing.dialer().ask(address, RESPONSE_TIMEOUT).await else { return false };
    let Some(list) = ReceivedList::decode(&response) else { return false };
    if list.cluster_id == own.cluster_id {
        return false;
    }
    let own_urls = own.urls_of(own.member_id);
    // An added member is a learner until it has started, whereas an initial member is a voter from the beginning.
    for member in list.members {
        if !member.bound && !member.votes {
            let resolved = Resolved::of(member.peer_urls.iter().chain(&own_urls)).await;
            if resolved.same_places(&member.peer_urls, &own_urls) {
                return true;
            }
        }
    }
    false
}
