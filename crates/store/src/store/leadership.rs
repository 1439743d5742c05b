//! Transfers the leadership to another member.

use kontiki_raft::NodeId;

use super::Store;
use crate::error::StoreError;
use crate::mailbox::Request;

impl Store {
    /// Transfers the leadership to this voter, or to the one with the most complete log. Only the leader can do this.
    ///
    /// # Errors
    /// If this member is not the leader, if the target is not another voter, or if the transfer was not finished in
    /// time.
    pub async fn move_leader(&self, to: Option<u64>) -> Result<(), StoreError> {
        let parts = &*self.0;
        let mut leadership = parts.link.leadership.subscribe();
        if !leadership.borrow_and_update().is_leader {
            return Err(StoreError::NotLeader);
        }
        let own = parts.identity.member_id;
        if to == Some(own) {
            return Ok(());
        }
        if to.is_some_and(|to| !parts.link.configuration.borrow().is_voter(NodeId(to))) {
            return Err(StoreError::BadTransferee);
        }
        if !parts.inbox.post(Request::Transfer(to.map(NodeId))) {
            return Err(StoreError::Stopped);
        }
        let moved = leadership.wait_for(|now| !now.is_leader && now.leader.is_some_and(|leader| leader != own));
        match parts.within(2 * parts.election_timeout, moved).await {
            Some(Ok(_)) => Ok(()),
            _ => Err(StoreError::TransferTimeout),
        }
    }
}
