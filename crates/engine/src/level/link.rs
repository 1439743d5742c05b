//! What an engine tells the gate, and which of its frames the gate lets through.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::{Body, NodeId};
use kontiki_transport::Frame;

use super::Levels;
use super::message::Message;
use crate::split_brain::control_message::{ControlMessage, PROCESS};

/// An engine's connection to the level of its process.
pub struct LevelLink {
    pub levels: Levels,
    /// False if another engine of this process runs the protocol.
    pub runs_protocol: bool,
    /// The peers for which frames were dropped. Their admission counts as a new connection.
    pub withheld: BTreeSet<NodeId>,
    /// The peers that have replied to a request since they were last disconnected.
    pub replying: BTreeSet<NodeId>,
    pub step_at: Duration,
    /// When the members were last collected from the groups.
    pub searched_at: Option<Duration>,
}

/// True if a frame only contradicts its receiver: it carries no data, and supports no election, commit or read.
///
/// The members that a forced recovery has left behind never promise a later level. They must still learn that the group
/// has continued without them, or they would serve clients as a second cluster.
fn is_objection(to: NodeId, frame: &Frame) -> bool {
    match frame {
        Frame::Raft { message, .. } => match &message.body {
            Body::Excluded(_) | Body::AppendRejected(_) => true,
            Body::RequestVoteReply(reply) => !reply.granted,
            // No round has this number, so the reply only tells a later term.
            Body::HeartbeatReply(reply) => reply.round == 0,
            _ => false,
        },
        Frame::Call { group: PROCESS, body, .. } => ControlMessage::decode(to, body).is_some(),
        _ => false,
    }
}

fn is_reply(frame: &Frame) -> bool {
    let Frame::Raft { message, .. } = frame else { return false };
    matches!(
        message.body,
        Body::RequestVoteReply(_) | Body::AppendAccepted(_) | Body::HeartbeatReply(_) | Body::ReadIndexReply { .. }
    )
}

impl LevelLink {
    /// Looks at a received frame for a sign that its sender is reachable.
    pub fn observe(&mut self, now: Duration, from: NodeId, frame: &Frame) {
        if self.runs_protocol && is_reply(frame) && !self.replying.contains(&from) {
            self.note_first_reply(now, from);
        }
    }

    #[cold]
    fn note_first_reply(&mut self, now: Duration, from: NodeId) {
        self.replying.insert(from);
        self.levels.gate().note_reply(now, from);
        // Callers must see this before they see the election that the reply decides.
        self.levels.advance_generation();
        self.step_at = Duration::ZERO;
    }

    /// Removes the frames that a peer must not be sent now.
    pub fn withhold_data(&mut self, to: NodeId, frames: &mut Vec<Frame>) {
        if self.levels.gate().admits(to) {
            return;
        }
        frames.retain(|frame| is_objection(to, frame));
        if self.withheld.insert(to) {
            self.step_at = Duration::ZERO;
        }
    }

    pub fn connected(&mut self, now: Duration, peer: NodeId) {
        if self.runs_protocol {
            self.levels.gate().connected(now, peer);
            self.step_at = Duration::ZERO;
        }
    }

    pub fn disconnected(&mut self, peer: NodeId) {
        if self.runs_protocol {
            self.replying.remove(&peer);
            self.levels.gate().disconnected(peer);
        }
    }

    /// Ignores payloads that are not messages about levels.
    pub fn receive(&mut self, now: Duration, from: NodeId, payload: &Bytes) {
        if self.runs_protocol
            && let Some(message) = Message::decode(payload)
        {
            self.levels.gate().receive(now, from, message);
            self.step_at = Duration::ZERO;
        }
    }

    pub fn is_due(&self, now: Duration) -> bool {
        now >= self.step_at || !self.withheld.is_empty()
    }
}
