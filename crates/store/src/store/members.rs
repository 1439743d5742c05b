//! Changes of the membership for clients, which can ask any member: add, move, promote and remove.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use kontiki_kv::{Command, Member, MemberCommand, OperationError};
use kontiki_raft::{Configuration, NodeId};
use tokio::sync::oneshot;

use super::Store;
use crate::calls::Call;
use crate::data_dir::added_id;
use crate::error::StoreError;
use crate::link::Link;
use crate::mailbox::Request;
use crate::membership::{ChangeRequest, ChangeStatus, MemberList, checks};

/// How often to ask the leader if a change is done.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// The members after a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberChanged {
    /// The member that was changed. None if it was removed.
    pub member: Option<Member>,
    /// All members.
    pub members: Vec<Member>,
}

impl Store {
    /// Adds a member with these peer URLs. It becomes a voter as soon as it has started and caught up. A learner must
    /// be promoted first. Returns when the new configuration is applied here.
    ///
    /// # Errors
    /// If the URLs are invalid or belong to another member, if a check forbids the change, or if it was not done in
    /// time. In the last case it may still happen.
    pub async fn member_add(&self, peer_urls: Vec<String>, learner: bool) -> Result<MemberChanged, StoreError> {
        checks::urls(&peer_urls)?;
        self.read_barrier().await?;
        let members = self.members();
        if self.0.membership.strict {
            if !learner {
                checks::ready_to_add(&members)?;
            }
            checks::healthy_quorum(&members, |id| self.is_healthy(id))?;
        }
        checks::taken(&members, 0, &peer_urls)?;
        // etcd mixes in the current time, so that a member that returns with its old URLs gets a new ID. A random
        // number is safer.
        let parts = &*self.0;
        let id = added_id(&peer_urls, &parts.identity.token, parts.environment.entropy.draw());
        let learners_max = parts.membership.learners_max;
        let add = MemberCommand::Add { id, peer_urls, learner, learners_max };
        self.propose(Command::Membership(add)).await?;
        self.until_configured(|configuration| configuration.is_member(NodeId(id))).await?;
        Ok(self.changed(id))
    }

    /// Changes the peer URLs of a member.
    ///
    /// # Errors
    /// If the member does not exist, if the URLs belong to another one, or if the change was not committed in time.
    pub async fn member_update(&self, id: u64, peer_urls: Vec<String>) -> Result<MemberChanged, StoreError> {
        self.read_barrier().await?;
        let members = self.members();
        find(&members, id)?;
        checks::taken(&members, id, &peer_urls)?;
        self.propose(Command::Membership(MemberCommand::Update { id, peer_urls })).await?;
        Ok(self.changed(id))
    }

    /// Makes a learner a voter. Returns when the new configuration is applied here.
    ///
    /// # Errors
    /// If the member does not exist, if it is not a learner or is too far behind the leader, if a check forbids the
    /// change, or if it was not done in time. In the last case it may still happen.
    pub async fn member_promote(&self, id: u64) -> Result<MemberChanged, StoreError> {
        self.read_barrier().await?;
        let members = self.members();
        if !find(&members, id)?.is_learner {
            return Err(StoreError::NotLearner);
        }
        if self.0.membership.strict {
            checks::ready_to_promote(&members)?;
        }
        let votes = |configuration: &Configuration| configuration.voters.contains(&NodeId(id));
        self.request_change(ChangeRequest::Promote(id), votes).await?;
        Ok(self.changed(id))
    }

    /// Removes a member for good. Returns when the new configuration is applied here.
    ///
    /// # Errors
    /// If the member does not exist, if a check forbids the change, or if it was not done in time. In the last case it
    /// may still happen.
    pub async fn member_remove(&self, id: u64) -> Result<MemberChanged, StoreError> {
        self.read_barrier().await?;
        let members = self.members();
        let leaving = find(&members, id)?;
        if self.0.membership.strict && !leaving.is_learner {
            checks::ready_to_remove(&members, id)?;
            if self.is_connected(id) {
                checks::healthy_without_one(&members, |id| self.is_healthy(id))?;
            } else {
                // It may be running, and only this member cannot reach it.
                checks::quorum_without(&members, id, |id| self.is_connected(id))?;
            }
            // The tenants' groups are unknown until they have been opened.
            if self.tenants().is_some_and(|tenants| tenants.are_founded() && tenants.running().is_none()) {
                return Err(StoreError::Unhealthy);
            }
            if let Some(tenancy) = self.0.tenancy.get() {
                tenancy.prepare_removal(id).await?;
            }
        }
        let _own = (id == self.0.identity.member_id).then(|| Farewell::begin(self.0.link.clone()));
        self.request_change(ChangeRequest::Remove(id), |configuration| !configuration.is_member(NodeId(id))).await?;
        let mut changed = self.changed(id);
        changed.members.retain(|member| member.id != id); // a member that has removed itself may not hear of it
        Ok(changed)
    }

    /// True if this member is a learner. Learners serve only a few kinds of requests.
    #[must_use]
    pub fn is_learner(&self) -> bool {
        self.0.link.learner.load(Relaxed)
    }

    /// The members of the cluster's configuration, sorted by ID. A member that has not started yet has no name.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        let directory = self.member_list().unwrap_or_else(|error| {
            tracing::error!(%error, "cannot read the member list");
            MemberList::default()
        });
        directory.members
    }

    /// True if the cluster has a quorum now, but would lose it if this member stopped, because another one is down.
    #[must_use]
    pub fn is_needed_for_quorum(&self) -> bool {
        let (members, id) = (self.members(), self.0.identity.member_id);
        // A member that has just connected may or may not be of use yet, so both possibilities count.
        checks::completes_quorum(&members, id, |other| self.is_healthy(other))
            || checks::completes_quorum(&members, id, |other| self.is_connected(other))
    }

    /// Whether a Raft group with these voters has a quorum now, but would lose it if this member stopped.
    #[doc(hidden)]
    #[must_use]
    pub fn is_needed_by(&self, voters: &[u64]) -> bool {
        let own = self.0.identity.member_id;
        let connected_others = voters.iter().filter(|id| **id != own && self.is_connected(**id)).count();
        voters.contains(&own) && connected_others == voters.len() / 2
    }

    /// Everything that this member knows about the members.
    pub(crate) fn member_list(&self) -> Result<MemberList, StoreError> {
        let configuration = self.0.link.configuration.borrow().clone();
        self.member_list_of(&configuration)
    }

    /// The same for a configuration that is not applied yet.
    pub(crate) fn member_list_of(&self, configuration: &Configuration) -> Result<MemberList, StoreError> {
        Ok(MemberList::read(&self.reader(), configuration, &self.0.identity)?)
    }

    /// The list of members for a process that wants to join. Empty if it cannot be read; the process then asks another
    /// member.
    pub(crate) fn tell_members(&self) -> Bytes {
        let applied = self.0.link.counters.applied.load(Relaxed);
        let directory = self.member_list().inspect_err(|error| tracing::error!(%error, "cannot read the member list"));
        directory.map(|directory| directory.encode(self.0.identity.cluster_id, applied)).unwrap_or_default()
    }

    fn changed(&self, id: u64) -> MemberChanged {
        let members = self.members();
        MemberChanged { member: members.iter().find(|member| member.id == id).cloned(), members }
    }

    /// True if a member has been connected for long enough to rely on it.
    fn is_healthy(&self, id: u64) -> bool {
        let parts = &*self.0;
        let long = |peer: &kontiki_transport::PeerStatistics| {
            peer.connected_for.is_some_and(|time| time >= parts.membership.healthy_after)
        };
        id == parts.identity.member_id || parts.peers.statistics().get(&NodeId(id)).is_some_and(long)
    }

    fn is_connected(&self, id: u64) -> bool {
        let connected = self.0.peers.statistics().get(&NodeId(id)).is_some_and(|peer| peer.connected);
        id == self.0.identity.member_id || connected
    }

    /// Waits until the configuration that is applied here meets a condition.
    async fn until_configured(&self, is_so: impl Fn(&Configuration) -> bool) -> Result<(), StoreError> {
        let mut configuration = self.0.link.configuration.subscribe();
        let wait = configuration.wait_for(|configuration| is_so(configuration));
        match self.0.within(self.0.request_timeout, wait).await {
            Some(Ok(_)) => Ok(()),
            Some(Err(_)) => Err(StoreError::Stopped),
            None => Err(self.too_late()),
        }
    }

    fn too_late(&self) -> StoreError {
        let led = self.0.link.leadership.borrow().leader.is_some();
        if led { StoreError::Timeout } else { StoreError::NoLeader }
    }

    /// Asks the leader for a change, and waits until it is visible in the configuration here.
    pub(crate) async fn request_change(
        &self,
        request: ChangeRequest,
        is_done: impl Fn(&Configuration) -> bool,
    ) -> Result<(), StoreError> {
        let parts = &*self.0;
        let (number, begin) = (parts.environment.entropy.draw(), parts.now());
        loop {
            if is_done(&parts.link.configuration.borrow()) || self.is_out() {
                return Ok(());
            }
            match self.ask_how_far(number, request).await? {
                Some(ChangeStatus::Done) if self.until_done(&is_done).await => return Ok(()),
                // The member existed when this began, so an earlier leader has removed it.
                Some(ChangeStatus::NotMember)
                    if matches!(request, ChangeRequest::Remove(_)) && self.until_done(&is_done).await =>
                {
                    return Ok(());
                }
                Some(ChangeStatus::NotLearner) if self.until_done(&is_done).await => return Ok(()),
                Some(ChangeStatus::NotMember) => return Err(OperationError::MemberNotFound.into()),
                Some(ChangeStatus::NotLearner) => return Err(StoreError::NotLearner),
                Some(ChangeStatus::NotReady) => return Err(StoreError::LearnerNotReady),
                Some(ChangeStatus::NoVoter) => return Err(StoreError::NotEnoughStarted),
                Some(ChangeStatus::Done | ChangeStatus::Open) | None => {}
            }
            if parts.now().saturating_sub(begin) > parts.request_timeout {
                return Err(self.too_late());
            }
            parts.sleep(ASK_AGAIN).await;
        }
    }

    /// Waits for a short time until a finished change is visible here. The leader applies it a little earlier than the
    /// others.
    async fn until_done(&self, is_done: impl Fn(&Configuration) -> bool) -> bool {
        let mut configuration = self.0.link.configuration.subscribe();
        let seen = configuration.wait_for(|configuration| is_done(configuration) || self.is_out());
        self.0.within(self.0.election_timeout, seen).await.is_some_and(|seen| seen.is_ok()) || self.is_out()
    }

    /// True if this member was removed.
    fn is_out(&self) -> bool {
        self.0.link.is_removed()
    }

    async fn ask_how_far(&self, number: u64, request: ChangeRequest) -> Result<Option<ChangeStatus>, StoreError> {
        let parts = &*self.0;
        let token = parts.link.token();
        let (sender, answer) = oneshot::channel();
        parts.link.expect_call(token, self.waiter(sender));
        if !parts.inbox.post(Request::Call { id: token, body: Call::Change(number, request).encode() }) {
            return Err(StoreError::Stopped);
        }
        let answer = parts.within(parts.election_timeout, answer).await;
        Ok(answer.and_then(Result::ok).flatten().and_then(|bytes| ChangeStatus::decode(&bytes)))
    }
}

fn find(members: &[Member], id: u64) -> Result<&Member, StoreError> {
    members.iter().find(|member| member.id == id).ok_or(OperationError::MemberNotFound.into())
}

/// Keeps this member running after its own removal, until the client has its response.
struct Farewell(Arc<Link>);

impl Farewell {
    fn begin(link: Arc<Link>) -> Farewell {
        link.removal_waiters.fetch_add(1, Relaxed);
        Farewell(link)
    }
}

impl Drop for Farewell {
    fn drop(&mut self) {
        self.0.removal_waiters.fetch_sub(1, Relaxed);
    }
}
