//! Connections between the members of a cluster, and the frames that they carry.
//!
//! The crate has two parts. The *codec* ([`Frame`], [`encode`], [`decode`], [`split_frame`]) converts frames from and
//! to bytes, without a clock or a socket. The *connections* ([`Transport`]) are tokio tasks with real sockets. Neither
//! knows what a Raft group decides, or what a payload means.
//!
//! # Example
//!
//! Two members on one machine. The first sends a frame to the second:
//!
//! ```
//! use std::net::TcpListener;
//! use std::sync::Arc;
//!
//! use kontiki_raft::{GroupId, NodeId};
//! use kontiki_transport::{Frame, Identity, Listener, Options, Received, Transport};
//! use tokio::sync::mpsc;
//!
//! # #[tokio::main]
//! # async fn main() -> std::io::Result<()> {
//! let sockets = [TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?];
//! let mut peers = Vec::new();
//! for (number, socket) in (1..).zip(&sockets) {
//!     peers.push((NodeId(number), vec![socket.local_addr()?.to_string()]));
//! }
//! let start = |number, socket: TcpListener| {
//!     // A real program chooses `boot` at random.
//!     let identity = Identity { cluster_id: 1, member_id: NodeId(number), boot: number };
//!     let (sender, received) = mpsc::unbounded_channel();
//!     let deliver = Arc::new(move |batch: Vec<Received>| {
//!         for event in batch {
//!             let _ = sender.send(event); // fails once nobody receives any more
//!         }
//!     });
//!     let listeners = vec![Listener::from(socket)];
//!     let transport = Transport::start(identity, listeners, peers.clone(), None, deliver, Options::default())?;
//!     Ok::<_, std::io::Error>((transport, received))
//! };
//! let [one, two] = sockets;
//! let ((first, mut events), (_second, mut frames)) = (start(1, one)?, start(2, two)?);
//!
//! // Frames are dropped until the connection is open.
//! while events.recv().await != Some(Received::Connected(NodeId(2))) {}
//! let frame = Frame::Call { group: GroupId(1), id: 7, body: "hello".into() };
//! first.send(NodeId(2), vec![frame.clone()]);
//! while frames.recv().await != Some(Received::Frame { from: NodeId(1), frame: frame.clone() }) {}
//! # Ok(())
//! # }
//! ```
//!
//! # Connections
//!
//! Every member dials every other member twice, once for each [`Class`] of traffic. It sends only on connections that
//! it dialed, and receives only on those that it accepted. So a snapshot never delays a heartbeat. A connection begins
//! with a handshake, in which both sides send the IDs of their cluster, member and process (`docs/internals/formats/peer.md`). A
//! member that does not belong to the cluster is refused, with a reason that helps its operator.
//!
//! It is enough if one member of each pair can reach the other. A member behind NAT or a firewall opens spare sockets,
//! through which its peers dial it with the usual handshake and certificate checks.
//!
//! # Guarantees
//!
//! - While a connection is open, the frames of one class arrive in order, and each at most once. A frame can be lost at
//!   any time: if there is no connection, if the queue is full, or if the connection breaks. Raft sends again what is
//!   missing.
//! - [`Transport::send`] never blocks. The bytes that wait for a slow peer are limited. Further frames are dropped and
//!   counted.
//! - If a connection ends or a dial is refused, this is reported at once as [`Received::Suspect`], once per outage. A
//!   machine that stops responding is only noticed by Raft's timeouts. Its connection is closed after an unanswered ping,
//!   so that the network is used again soon after it was repaired.
//! - After a peer has restarted, no frame from its former process is delivered.
//!
//! # TLS
//!
//! Peers with addresses that begin with `https://` or `unixs://` are dialed with TLS, and a [`Listener`] may require
//! it. The thread that sends also encrypts, so with TLS, too, a batch is passed to the system at once
//! ([`kontiki_tls::TlsSocket`]).
//!
//! # Limits
//!
//! On systems other than Unix, only the codec exists.
//!
//! Frames are not compressed. The queues are limited for each peer, not for each Raft group.

#![cfg_attr(not(unix), allow(dead_code, reason = "only connections and threads use some parts"))]

#[cfg(unix)]
mod accept;
mod codec;
#[cfg(unix)]
mod connect;
#[cfg(unix)]
mod dial;
mod error;
mod frame;
#[cfg(all(unix, fuzzing))]
#[doc(hidden)]
pub mod fuzzing;
#[cfg(unix)]
mod handshake;
mod keepalive;
mod level;
#[cfg(unix)]
mod link;
#[cfg(unix)]
mod listener;
#[cfg(unix)]
mod member_list;
#[cfg(unix)]
mod offers;
#[cfg(unix)]
mod options;
#[cfg(unix)]
mod peer;
#[cfg(unix)]
mod pending;
mod received;
#[cfg(unix)]
mod report;
#[cfg(unix)]
mod reverse;
#[cfg(unix)]
mod screening;
#[cfg(unix)]
mod search;
#[cfg(unix)]
mod statistics;
#[cfg(unix)]
mod stream;
#[cfg(unix)]
mod transport;
mod wire;

pub use codec::{FRAME_BYTES_MAX, HEADER_BYTES, decode, encode, split_frame};
#[cfg(unix)]
pub use connect::{Dialer, Exchange};
pub use error::FrameError;
pub use frame::{Class, Frame, Held, REFUSED_HEAD_BYTES};
pub use keepalive::{Keepalive, KeepaliveStep};
pub use level::{Release, SUPPORTED_LEVEL, releases_supporting};
#[cfg(unix)]
pub use listener::Listener;
#[cfg(unix)]
pub use member_list::{AskError, AskFailure, Tell, ask, is_peer_port};
#[cfg(unix)]
pub use options::{Identity, Options};
pub use received::Received;
#[cfg(unix)]
pub use report::{Deliver, Tend};
#[cfg(unix)]
pub use screening::{Screening, Stranger};
#[cfg(unix)]
pub use statistics::PeerStatistics;
#[cfg(unix)]
pub use transport::Transport;
