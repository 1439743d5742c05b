//! Waits until a restored tenant has enough replicas to be served. Its group begins at the member that received the
//! snapshot, which then adds all other voters in one step.

use std::time::Duration;

use kontiki_raft::{GroupId, NodeId, PeerStatus};
use tokio::sync::oneshot;

use super::error::TenantError;
use super::host::Host;
use crate::catalog::Record;
use crate::error::StoreError;

/// A restore is served when all voters have it, or when a majority has had it for this long.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(20);

/// How many of the cluster's voters have a restored tenant.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Copies {
    Minority,
    Majority,
    All,
}

impl Host {
    pub(super) async fn until_copied(&self, record: &Record) -> Result<(), TenantError> {
        let mut majority_since = None;
        loop {
            match self.copies(record).await? {
                Copies::All => return Ok(()),
                Copies::Majority => {
                    let now = self.site.now();
                    if now > *majority_since.get_or_insert(now) + STRAGGLER_TIMEOUT {
                        return Ok(());
                    }
                }
                Copies::Minority => {}
            }
            self.site.sleep(POLL).await;
        }
    }

    async fn copies(&self, record: &Record) -> Result<Copies, TenantError> {
        let slot = self.slot(record.id).ok_or_else(|| TenantError::NotFound(record.name.clone()))?;
        let replica = slot.shared().replica.clone();
        if let Some(trouble) = replica.trouble {
            return Err(TenantError::Unavailable(trouble));
        }
        let members = &replica.configuration;
        let followers = self.followers(record.id).await?;
        let has_leader = slot.shared().replica.leader.is_some();
        // A majority of the new voters must have the snapshot to commit the change that adds them. Until then the
        // leader has followers that the applied configuration lacks.
        let is_committed = !members.is_joint() && followers.iter().all(|follower| members.is_member(follower.id));
        let voters: Vec<NodeId> = self.founders().into_iter().map(|(id, _)| NodeId(id)).collect();
        let added = voters.iter().filter(|id| members.is_voter(**id)).count();
        if !has_leader || !is_committed || 2 * added <= voters.len() {
            return Ok(Copies::Minority);
        }

        // A forced recovery recognizes the tenant only at a member whose incarnation the group has recorded.
        let has_copy = |id: &NodeId| {
            let is_current = followers.iter().any(|follower| follower.id == *id && follower.caught_up);
            id.0 == self.site.identity.member_id || is_current && members.attributes(*id).incarnation.is_some()
        };
        Ok(if added == voters.len() && voters.iter().all(has_copy) { Copies::All } else { Copies::Majority })
    }

    /// What this member knows of the other members of a tenant's group. Empty unless it leads the group.
    async fn followers(&self, id: u64) -> Result<Vec<PeerStatus>, StoreError> {
        let (sender, answer) = oneshot::channel();
        self.orders.followers(GroupId(id), |followers| drop(sender.send(followers)));
        self.wake_engine();
        answer.await.map_err(|_| StoreError::Stopped)
    }
}
