//! Lets the layer above see who is at the other end before a connection has any frames.

use std::net::IpAddr;

use kontiki_raft::NodeId;

use crate::options::Identity;

/// A member of another cluster, or a removed member of this one, that has dialed this member. Its connection is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias = "foreign member")]
pub struct Stranger {
    /// Who it says it is.
    pub identity: Identity,
    /// The member of its own cluster that it expects at this address.
    pub expected: NodeId,
    /// Where it says it can be reached.
    pub addresses: Vec<String>,
    /// Where the connection comes from, unless that is a Unix socket.
    pub origin: Option<IpAddr>,
}

/// What the layer above does about new connections. Both methods are called in tasks, so they must not block.
pub trait Screening: Send + Sync {
    /// Receives the [answer](crate::Transport::answer_with) of whoever is at the address of a peer, before every dial.
    /// Returns false to prevent the dial. Frames leave only on dialed connections, so the peer then gets none.
    fn may_dial(&self, peer: NodeId, address: &str, answer: &[u8]) -> bool;

    /// Takes note of a member of another cluster, and returns the reason for its refusal, which both sides log. Without TLS, anybody who
    /// reaches the port can cause this call.
    fn refuse(&self, stranger: Stranger) -> String;
}
