//! Everything that a member knows about a group, and how to wait for its changes.

use std::fmt;

use kontiki_engine::Event;
use kontiki_raft::{Index, NodeId};
use tokio::sync::oneshot;

use crate::batch::BatchMachine;
use crate::digests::Divergence;
use crate::error::Error;
use crate::group::Group;
use crate::replica::{Members, Status};

/// Everything that a member knows about a group. Returned by [`Group::report`].
#[derive(Clone, Debug, PartialEq, Eq)]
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

/// A stream of changes to a group. Created by [`Group::watch`].
pub struct Watch<M: BatchMachine> {
    group: Group<M>,
    last: Option<Report>,
}

impl<M: BatchMachine> fmt::Debug for Watch<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("group", &self.group).finish_non_exhaustive()
    }
}

impl<M: BatchMachine> Watch<M> {
    /// The first call returns the current report. Later calls wait, without a timeout, until the report changes.
    /// Changes between two calls are coalesced, so a slow reader adds no overhead. A new term indicates that a leader
    /// change may have been missed.
    ///
    /// # Errors
    /// If the node has stopped, or no longer has the group.
    pub async fn next(&mut self) -> Result<Report, Error> {
        let report = self.group.wait_until(|report| Some(report) != self.last.as_ref()).await?;
        Ok(self.last.insert(report).clone())
    }
}

impl<M: BatchMachine> Group<M> {
    /// Returns everything that this member knows about the group. No other member is contacted, so the result may be
    /// stale.
    ///
    /// # Errors
    /// If the node has stopped for a reason other than a failure of this replica, or does not have the group.
    pub async fn report(&self) -> Result<Report, Error> {
        self.until_created().await;
        let (context, replica) = (&*self.context, self.replica()?);
        let mut peers = Vec::new();
        if replica.status().leads && !context.has_stopped() {
            let (sender, answer) = oneshot::channel();
            context.orders.followers(self.id(), move |peers| drop(sender.send(peers)));
            // If the node stops now, nobody takes the order.
            if context.post(Event::Received(Vec::new())).is_ok() {
                let until = context.clock.now() + context.settings.election_timeout;
                peers = context.until(until, answer).await.and_then(Result::ok).unwrap_or_default();
            }
        }
        let status = replica.status();
        if context.has_stopped() && !status.failed {
            return Err(Error::Stopped);
        }
        let followers = peers.into_iter().filter(|_| status.leads).map(|peer| Follower {
            id: peer.id,
            matched: peer.match_index,
            lag: status.committed.0.saturating_sub(peer.match_index.0),
            reachable: peer.active,
        });
        let (members, failure, divergence) = (replica.members(), replica.failure(), replica.divergence());
        Ok(Report { status, members, followers: followers.collect(), failure, divergence })
    }

    /// Waits, without a timeout, until a report satisfies a condition, and returns that report:
    /// `wait_until(|it| it.status.leads)`.
    ///
    /// # Errors
    /// If the node stops, or no longer has the group.
    pub async fn wait_until(&self, mut is_wanted: impl FnMut(&Report) -> bool) -> Result<Report, Error> {
        self.until_created().await;
        let (context, changes) = (&*self.context, self.replica()?.changes());
        loop {
            let changed = changes.notified(); // before the report, so that nothing is missed
            let report = self.report().await?;
            if is_wanted(&report) {
                return Ok(report);
            }
            if context.has_stopped() {
                return Err(Error::Stopped);
            }
            // Nothing announces the changes of followers, which come with every message.
            match report.status.leads {
                true => drop(context.until(context.clock.now() + context.settings.heartbeat_interval, changed).await),
                false => changed.await,
            }
        }
    }

    /// Watches for changes to the leader, the membership, the followers and the replication progress.
    #[must_use]
    pub fn watch(&self) -> Watch<M> {
        Watch { group: self.clone(), last: None }
    }
}
