//! Connections between members that the program provides itself.

use std::fmt;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kontiki_raft::NodeId;
use kontiki_transport::{Frame, Received, decode, encode, split_frame};

/// A message takes no more frames when it has this many bytes.
const MESSAGE_BYTES: usize = 1 << 20;

/// Receives what other members send. For a [`Transport`] it returns at once, and sends nothing.
pub(crate) type Deliver = Arc<dyn Fn(Vec<Received>) + Send + Sync>;

/// Carries messages between members instead of the node's built-in TCP connections, for example over TLS, QUIC or your
/// application's existing RPC system. Pass it to [`Builder::transport`](crate::typed::Builder::transport).
///
/// A message may be lost, but **must not be delivered twice**, because a forwarded command would then be executed
/// twice. Messages to the same member should be delivered in order. `examples/own_transport.rs` contains a complete
/// transport.
pub trait Transport: Send + Sync + 'static {
    /// Called when the node starts. Pass all incoming messages for the node to `inbox`.
    fn start(&self, inbox: Inbox);

    /// Sends a message. This must not block, so drop the message if too many are queued. A message batches the pending
    /// traffic of all groups to that member. It is usually smaller than 2 MiB, unless it carries a larger command.
    fn send(&self, to: NodeId, message: Bytes);
}

/// Takes what a [`Transport`] receives. Its methods do not block, and do nothing after the node has stopped.
#[derive(Clone)]
pub struct Inbox(pub(crate) Deliver);

/// A received message differs from what was sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ignored a message from {from}: {reason}; the transport must deliver each message complete and unchanged")]
pub struct BadMessage {
    from: NodeId,
    reason: String,
}

impl Inbox {
    /// Delivers an incoming message. The node trusts `from`, so the transport must verify the sender's identity.
    ///
    /// # Errors
    /// If the message is corrupt or incomplete. The whole message is then discarded.
    pub fn receive(&self, from: NodeId, message: Bytes) -> Result<(), BadMessage> {
        let bad = |reason: &dyn fmt::Display| BadMessage { from, reason: reason.to_string() };
        if from.0 == 0 {
            return Err(bad(&"0 is not a valid member ID"));
        }
        let (mut rest, mut received) = (BytesMut::from(message), Vec::new());
        while !rest.is_empty() {
            let frame =
                split_frame(&mut rest).map_err(|error| bad(&error))?.ok_or_else(|| bad(&"the message is truncated"))?;
            received.push(Received::Frame { from, frame: decode(frame).map_err(|error| bad(&error))? });
        }
        self.0(received);
        Ok(())
    }

    /// Reports that a member has connected or reconnected. Calling this is optional; it shortens some delays.
    pub fn connected(&self, member: NodeId) {
        self.0(vec![Received::Connected(member)]);
    }

    /// Reports that a member's connection was closed, so the member has probably stopped. Calling this is optional; the
    /// groups that the member leads then elect new leaders immediately instead of waiting for the election timeout.
    pub fn disconnected(&self, member: NodeId) {
        self.0(vec![Received::Suspect(member)]);
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").finish_non_exhaustive()
    }
}

/// A transport, and the first members of its cluster.
#[derive(Clone)]
pub(crate) struct OwnTransport {
    pub transport: Arc<dyn Transport>,
    pub members: Vec<NodeId>,
}

impl OwnTransport {
    pub fn send(&self, to: NodeId, frames: &[Frame]) {
        let mut message = BytesMut::new();
        for (place, frame) in frames.iter().enumerate() {
            encode(frame, &mut message);
            if message.len() >= MESSAGE_BYTES || place + 1 == frames.len() {
                self.transport.send(to, std::mem::take(&mut message).freeze());
            }
        }
    }
}

impl fmt::Debug for OwnTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnTransport").field("members", &self.members).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use kontiki_sync::Mutex;
    use std::sync::mpsc;

    use kontiki_raft::GroupId;

    use super::*;

    impl Transport for mpsc::Sender<Bytes> {
        fn start(&self, _inbox: Inbox) {}

        fn send(&self, _to: NodeId, message: Bytes) {
            self.send(message).unwrap();
        }
    }

    #[test]
    fn frames_share_messages_and_only_whole_ones_count() {
        let call = |bytes| Frame::Call { group: GroupId(1), id: 7, body: vec![0; bytes].into() };
        let (frames, (sender, sent), from) = ([1, MESSAGE_BYTES, 2, 3].map(call), mpsc::channel(), NodeId(2));
        OwnTransport { transport: Arc::new(sender), members: Vec::new() }.send(NodeId(1), &frames);
        let sent: Vec<Bytes> = sent.iter().collect();
        assert_eq!(sent.len(), 2);

        let received = Arc::new(Mutex::new(Vec::new()));
        let list = Arc::clone(&received);
        let inbox = Inbox(Arc::new(move |news| list.lock().extend(news)));
        let error = inbox.receive(from, sent[1].slice(..sent[1].len() - 1)).unwrap_err();
        assert!(error.to_string().contains("the message is truncated"), "{error}");
        assert!(inbox.receive(from, "GET / HTTP/1.1".into()).is_err());
        assert!(inbox.receive(NodeId(0), sent[1].clone()).is_err());
        sent.into_iter().for_each(|message| inbox.receive(from, message).unwrap());
        assert_eq!(*received.lock(), frames.map(|frame| Received::Frame { from, frame }));
    }
}
