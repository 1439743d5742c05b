//! A network in memory, which connects nodes of one process.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use kontiki_raft::NodeId;
use kontiki_sync::Mutex;
use kontiki_transport::{Frame, Received};

use crate::transport::Deliver;

/// An in-memory network that connects nodes in the same process, for tests. Clones refer to the same network.
///
/// [`disconnect`](Network::disconnect) simulates a network partition. The [guide](crate::guide::first_service) has an
/// example with three members.
#[derive(Clone)]
pub struct Network {
    members: Arc<[NodeId]>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    running: BTreeMap<NodeId, Deliver>,
    disconnected: BTreeSet<NodeId>,
}

impl State {
    fn reaches(&self, from: NodeId, to: NodeId) -> bool {
        from != to && ![from, to].iter().any(|id| self.disconnected.contains(id))
    }

    /// Reports a change of the connections between a member and all others to both sides.
    fn tell(&self, member: NodeId, news: fn(NodeId) -> Received) {
        let Some(own) = self.running.get(&member) else { return };
        for (other, deliver) in self.running.iter().filter(|(other, _)| **other != member) {
            if !self.disconnected.contains(other) {
                deliver(vec![news(member)]);
                own(vec![news(*other)]);
            }
        }
    }
}

impl Network {
    /// Creates a network for a cluster with these initial members. Other members can join later.
    #[must_use]
    pub fn new(members: impl IntoIterator<Item = NodeId>) -> Network {
        Network { members: members.into_iter().collect(), state: Arc::default() }
    }

    /// Disconnects a member. Messages to and from it are dropped.
    pub fn disconnect(&self, member: NodeId) {
        let mut state = self.state.lock();
        if !state.disconnected.contains(&member) {
            state.tell(member, Received::Suspect);
            state.disconnected.insert(member);
        }
    }

    /// Reconnects a member.
    pub fn reconnect(&self, member: NodeId) {
        let mut state = self.state.lock();
        if state.disconnected.remove(&member) {
            state.tell(member, Received::Connected);
        }
    }

    /// The members that found the cluster.
    pub(crate) fn members(&self) -> &[NodeId] {
        &self.members
    }

    /// A member has started.
    fn join(&self, member: NodeId, deliver: Deliver) {
        let mut state = self.state.lock();
        state.running.insert(member, deliver);
        if !state.disconnected.contains(&member) {
            state.tell(member, Received::Connected);
        }
    }

    /// A member has stopped.
    fn leave(&self, member: NodeId) {
        let mut state = self.state.lock();
        if !state.disconnected.contains(&member) {
            state.tell(member, Received::Suspect);
        }
        let deliver = state.running.remove(&member);
        drop(state);
        drop(deliver); // after the lock, because it may be the last owner of a whole node
    }

    /// Sends frames. They are lost if one of the two members is cut off or does not run.
    fn send(&self, from: NodeId, to: NodeId, frames: Vec<Frame>) {
        let state = self.state.lock();
        if let Some(deliver) = state.running.get(&to).filter(|_| state.reaches(from, to)).cloned() {
            drop(state); // the receiver may answer at once
            deliver(frames.into_iter().map(|frame| Received::Frame { from, frame }).collect());
        }
    }
}

/// True if this is about one command at most. The sender then runs the receiver's engine itself, as the task that reads a socket does
/// (decision 30): a caller waits for just this, and waking a thread takes longer than the turn. News of connections is never light,
/// because it is delivered under the lock of the network.
pub(crate) fn is_light(news: &[Received]) -> bool {
    let is_short = |news: &Received| matches!(news, Received::Frame { frame: Frame::Raft { payloads, .. }, .. } if payloads.len() <= 1);
    news.len() <= 2 && news.iter().all(is_short)
}

/// A member on a network. It leaves when this is dropped, which happens when its engine ends.
pub(crate) struct Plug {
    network: Network,
    member: NodeId,
}

impl Plug {
    pub fn new(network: &Network, member: NodeId, deliver: Deliver) -> Plug {
        network.join(member, deliver);
        Plug { network: network.clone(), member }
    }

    pub fn send(&self, to: NodeId, frames: Vec<Frame>) {
        self.network.send(self.member, to, frames);
    }
}

impl Drop for Plug {
    fn drop(&mut self) {
        self.network.leave(self.member);
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").field("members", &self.members).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Inbox = Arc<Mutex<Vec<Received>>>;

    fn member(network: &Network, id: u64) -> Inbox {
        let inbox = Inbox::default();
        let received = Arc::clone(&inbox);
        network.join(NodeId(id), Arc::new(move |news| received.lock().extend(news)));
        inbox
    }

    fn take(inbox: &Inbox) -> Vec<Received> {
        std::mem::take(&mut inbox.lock())
    }

    #[test]
    fn a_member_that_is_cut_off_hears_nothing() {
        let network = Network::new([NodeId(1), NodeId(2)]);
        let (one, two) = (member(&network, 1), member(&network, 2));
        assert_eq!(take(&one), [Received::Connected(NodeId(2))]);
        assert_eq!(take(&two), [Received::Connected(NodeId(1))]);

        let frame = Frame::Call { group: kontiki_raft::GroupId(1), id: 7, body: "hello".into() };
        network.send(NodeId(1), NodeId(2), vec![frame.clone()]);
        assert_eq!(take(&two), [Received::Frame { from: NodeId(1), frame: frame.clone() }]);

        network.disconnect(NodeId(2));
        network.disconnect(NodeId(2));
        network.send(NodeId(1), NodeId(2), vec![frame.clone()]);
        assert_eq!((take(&one), take(&two)), (vec![Received::Suspect(NodeId(2))], vec![Received::Suspect(NodeId(1))]));

        network.reconnect(NodeId(2));
        assert_eq!(take(&one), [Received::Connected(NodeId(2))]);
        network.leave(NodeId(2));
        assert_eq!(take(&one), [Received::Suspect(NodeId(2))]);
        network.send(NodeId(1), NodeId(2), vec![frame]);
    }
}
