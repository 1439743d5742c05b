//! Everything that a member knows about a group, and how to wait for its changes.

use kontiki_engine::Event;
use kontiki_raft::{Index, NodeId};
use tokio::sync::oneshot;

use crate::batch::BatchMachine;
use crate::call_error::CallError;
use crate::calls::Caller;
use crate::digests::Divergence;
use crate::replica::{Members, Status};

/// Everything that a member knows about a group. Returned by `Group::report`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Report {
    /// The leader, and this member's progress.
    pub status: Status,
    /// Voters and learners.
    pub members: Members,
    /// The other members, if this member is the leader; otherwise empty.
    pub followers: Vec<Follower>,
    /// Why this replica has stopped: its state machine has failed, or it has lost data that no other member can
    /// provide.
    pub failure: Option<String>,
    /// Where the local state began to differ from another member's. The leader detects this for every follower.
    pub divergence: Option<Divergence>,
}

/// A member, as its leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Follower {
    /// The member.
    pub id: NodeId,
    /// The last entry that the member is known to have on disk. Its state machine may be further behind.
    pub matched: Index,
    /// The number of committed entries that the member lacks.
    pub lag: u64,
    /// False if the member's connection has closed, or the member has not responded for an election timeout.
    pub reachable: bool,
}

impl<M: BatchMachine> Caller<M> {
    pub async fn report(&self) -> Result<Report, CallError> {
        let deadline = self.deadline();
        loop {
            if let Some(report) = self.try_report().await? {
                return Ok(report);
            }
            if self.context.clock.now() >= deadline {
                return Err(CallError::Unavailable);
            }
            self.context.pause(self.context.settings.heartbeat_interval).await;
        }
    }

    /// `None` if this member leads, and its engine has not said in time how the followers are. An empty list would
    /// pass for "no follower lags".
    async fn try_report(&self) -> Result<Option<Report>, CallError> {
        self.until_created().await;
        let (context, replica) = (&*self.context, self.replica()?);
        let mut peers = None;
        if replica.status().leads && !context.has_stopped() {
            let (sender, answer) = oneshot::channel();
            context.orders.followers(self.id(), move |peers| drop(sender.send(peers)));
            // If the node stops now, nobody takes the order.
            if context.post(Event::Received(Vec::new())).is_ok() {
                let until = context.clock.now() + context.settings.election_timeout;
                peers = context.until(until, answer).await.and_then(Result::ok);
            }
        }
        let status = replica.status();
        if context.has_stopped() && !status.failed {
            return Err(CallError::Stopped);
        }
        if peers.is_none() && status.leads && !status.failed {
            return Ok(None);
        }
        let followers = peers.into_iter().flatten().filter(|_| status.leads).map(|peer| Follower {
            id: peer.id,
            matched: peer.match_index,
            lag: status.committed.0.saturating_sub(peer.match_index.0),
            reachable: peer.active,
        });
        let (members, failure, divergence) = (replica.members(), replica.failure(), replica.divergence());
        Ok(Some(Report { status, members, followers: followers.collect(), failure, divergence }))
    }

    pub async fn wait_until(&self, mut is_wanted: impl FnMut(&Report) -> bool) -> Result<Report, CallError> {
        self.until_created().await;
        let (context, changes) = (&*self.context, self.replica()?.changes());
        loop {
            let changed = changes.notified(); // before the report, so that nothing is missed
            let Some(report) = self.try_report().await? else {
                context.pause(context.settings.heartbeat_interval).await;
                continue;
            };
            if is_wanted(&report) {
                return Ok(report);
            }
            if context.has_stopped() {
                return Err(CallError::Stopped);
            }
            // Nothing announces the changes of followers, which come with every message.
            match report.status.leads {
                true => drop(context.until(context.clock.now() + context.settings.heartbeat_interval, changed).await),
                false => changed.await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, deprecated)]
    use std::time::Duration;

    use kontiki_raft::GroupId;

    use super::*;
    use crate::tests::Log;
    use crate::{Error, Node};

    #[tokio::test(flavor = "multi_thread")]
    async fn a_leader_whose_engine_does_not_answer_gives_no_report() {
        let node = Node::builder(NodeId(1)).in_memory().start(|_| Log::default()).await.unwrap();
        let group = node.group(GroupId(1));
        group.wait_until(|report| report.status.leads).await.unwrap();
        let (release, released) = std::sync::mpsc::channel::<()>();
        let (stall, stalled) = oneshot::channel();
        let context = &group.caller.context;
        context.orders.read_log(move |_| {
            stall.send(()).unwrap();
            released.recv().unwrap_err();
        });
        context.inbox.post(Event::Received(Vec::new()));
        stalled.await.unwrap();

        let impatient = group.with_timeout(Duration::from_millis(10));
        let report = impatient.report().await;
        drop(release);
        assert_eq!(report, Err(Error::Unavailable));
        group.report().await.unwrap();
    }
}
