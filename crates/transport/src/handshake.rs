//! The handshake of a connection. The dialer says who it is and whom it wants to reach; the acceptor says who it is and
//! whether it accepts the connection. `docs/internals/formats/peer.md` describes the layout.

use std::fmt;
use std::io;

use kontiki_raft::NodeId;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::frame::Class;
use crate::level::SUPPORTED_LEVEL;
use crate::options::Identity;

/// The first bytes in both directions.
const MAGIC: [u8; 8] = *b"kontiki\n";

/// The version of the protocol in `docs/internals/formats/peer.md`.
const VERSION: u16 = 4;

/// Length of the magic bytes and the version, which all versions begin with.
const PREFIX_BYTES: usize = 10;
const HELLO_BYTES: usize = PREFIX_BYTES + 2 + 5 * 8 + 4;
const ANSWER_BYTES: usize = PREFIX_BYTES + 2 + 3 * 8 + 4 + 4;

/// In place of a class: a process that is not a member asks for the list of members.
const MEMBER_LIST: u8 = 2;

/// In place of a class: a member offers the socket for a reverse connection.
const OFFER: u8 = 3;

/// Longest list of addresses that is sent or accepted.
const ADDRESSES_BYTES_MAX: usize = 4096;

/// Longest reason of a refusal that is accepted.
const REFUSAL_BYTES_MAX: usize = 1024;

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(
        "the remote host does not use Kontiki's peer protocol; check that the peer address has the correct host and \
         port"
    )]
    NotKontiki,
    #[error(
        "the remote host uses TLS, but this node expects plaintext; check that the peer URLs use the same scheme \
         (http or https) on both nodes"
    )]
    Tls,
    #[error(
        "unsupported peer protocol version {0}: this release uses version {VERSION}; run the same release on both \
         nodes, and see the changelog of the newer release for upgrade instructions"
    )]
    Version(u16),
    #[error("invalid peer handshake: {0}")]
    Damaged(&'static str),
    #[error("refused by the peer: {reason}")]
    Refused { reason: String, removed: bool },
}

/// The dialer's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hello {
    pub(crate) identity: Identity,
    /// The member that the dialer wants to reach.
    pub(crate) expected: NodeId,
    /// Increases with every dial of a process, so that the older one of two connections is known.
    pub(crate) sequence: u64,
    pub(crate) class: Class,
}

/// The purpose of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Opening {
    /// Frames between members. The addresses are those where the dialer can be reached, if it sent any.
    Hello(Hello, Vec<String>),
    /// A process that is not a member asks for the list of members. It supports this feature level.
    MemberList { level: u32 },
    /// A member offers the socket to the member `expected`, for a [reverse connection](crate::reverse).
    Offer { identity: Identity, expected: NodeId },
}

/// The acceptor's message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) identity: Identity,
    /// The reason for a refusal, if there is one.
    pub(crate) refusal: Option<String>,
    /// True if the dialer was removed from the cluster for good.
    pub(crate) removed: bool,
}

impl Hello {
    /// Encodes the message, with the addresses where the dialer can be reached.
    pub(crate) fn encode(&self, addresses: &[String]) -> Vec<u8> {
        let class = match self.class {
            Class::Consensus => 0,
            Class::Snapshot => 1,
        };
        let identity = self.identity;
        let numbers = [identity.cluster_id, identity.member_id.0, identity.boot, self.expected.0, self.sequence];
        let text = addresses.join(",");
        let told = !text.is_empty() && text.len() <= ADDRESSES_BYTES_MAX;
        let mut out = opening([class, u8::from(told)], numbers);
        if told {
            out.extend((text.len() as u32).to_le_bytes());
            out.extend(crc32c::crc32c(text.as_bytes()).to_le_bytes());
            out.extend(text.as_bytes());
        }
        out
    }

    /// Returns why this member, `ours`, refuses the hello from `address`, or none if it accepts it. `known` is true if
    /// the dialer is in the list of members.
    pub(crate) fn objection(&self, ours: Identity, known: bool, address: impl fmt::Display) -> Option<String> {
        let theirs = self.identity;
        if theirs.cluster_id != ours.cluster_id {
            return Some(format!(
                "cluster id mismatch: this node belongs to cluster {:x}, but the peer at {address} belongs to cluster \
                 {:x}. In the etcd store, check --initial-cluster-token and --initial-cluster; if both nodes were \
                 imported from etcd, the mismatch means that they had different data at the time of the import (see \
                 `kontiki import --help`)",
                ours.cluster_id, theirs.cluster_id
            ));
        }
        if self.expected != ours.member_id {
            return Some(format!(
                "node id mismatch: the peer at {address} is trying to reach node {}, but this is node {}; check the \
                 peer addresses (--initial-cluster in the etcd store)",
                self.expected, ours.member_id
            ));
        }
        (!known).then(|| {
            format!(
                "unknown peer: the peer at {address} identifies itself as node {}, which is not in the cluster \
                 membership known to node {}; add the peer to the cluster, or check the list of initial nodes \
                 (--initial-cluster in the etcd store)",
                theirs.member_id, ours.member_id
            )
        })
    }
}

impl Opening {
    /// Reads the dialer's message.
    pub(crate) async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Result<Opening, HandshakeError> {
        let bytes = read_versioned::<HELLO_BYTES>(stream).await?;
        check_checksum(&bytes)?;
        let [cluster_id, member_id, boot, expected, sequence] = numbers(&bytes);
        let identity = Identity { cluster_id, member_id: NodeId(member_id), boot };
        let class = match bytes[PREFIX_BYTES..PREFIX_BYTES + 2] {
            [0, 0 | 1] => Class::Consensus,
            [1, 0 | 1] => Class::Snapshot,
            [OFFER, 0] => return Ok(Opening::Offer { identity, expected: NodeId(expected) }),
            [MEMBER_LIST, 0] => return Ok(Opening::MemberList { level: u32::try_from(sequence).unwrap_or(u32::MAX) }),
            _ => return Err(HandshakeError::Damaged("unknown connection class")),
        };
        let hello = Hello { identity, expected: NodeId(expected), sequence, class };
        let told = bytes[PREFIX_BYTES + 1] == 1;
        let addresses = if told { read_addresses(stream).await? } else { Vec::new() };
        Ok(Opening::Hello(hello, addresses))
    }
}

async fn read_addresses(stream: &mut (impl AsyncRead + Unpin)) -> Result<Vec<String>, HandshakeError> {
    let (length, checksum) = (stream.read_u32_le().await? as usize, stream.read_u32_le().await?);
    if length > ADDRESSES_BYTES_MAX {
        return Err(HandshakeError::Damaged("the address list is too long"));
    }
    let mut text = vec![0; length];
    stream.read_exact(&mut text).await?;
    if crc32c::crc32c(&text) != checksum {
        return Err(HandshakeError::Damaged("checksum mismatch"));
    }
    let text = String::from_utf8(text).map_err(|_| HandshakeError::Damaged("the address list is not valid UTF-8"))?;
    Ok(text.split(',').filter(|address| !address.is_empty()).map(str::to_owned).collect())
}

/// The first message of a connection.
fn opening(kind: [u8; 2], numbers: [u64; 5]) -> Vec<u8> {
    let mut out = prefix(HELLO_BYTES);
    out.extend(kind);
    for number in numbers {
        out.extend(number.to_le_bytes());
    }
    put_checksum(&mut out);
    out
}

impl Answer {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let text = self.refusal.as_deref().unwrap_or_default().as_bytes();
        let text = &text[..text.len().min(REFUSAL_BYTES_MAX)];
        let mut out = prefix(ANSWER_BYTES + text.len());
        out.extend([u8::from(self.refusal.is_some()) + u8::from(self.refusal.is_some() && self.removed), 0]);
        for number in [self.identity.cluster_id, self.identity.member_id.0, self.identity.boot] {
            out.extend(number.to_le_bytes());
        }
        out.extend((text.len() as u32).to_le_bytes());
        put_checksum(&mut out);
        out.extend(text);
        out
    }

    async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Result<Answer, HandshakeError> {
        let bytes = read_versioned::<ANSWER_BYTES>(stream).await?;
        check_checksum(&bytes)?;
        let (refused, removed) = match bytes[PREFIX_BYTES..PREFIX_BYTES + 2] {
            [0, 0] => (false, false),
            [1, 0] => (true, false),
            [2, 0] => (true, true),
            _ => return Err(HandshakeError::Damaged("unknown response code")),
        };
        let [cluster_id, member_id, boot, text_bytes] = numbers(&bytes);
        let text_bytes = (text_bytes as u32) as usize; // the upper half of the fourth word is the checksum
        if text_bytes > REFUSAL_BYTES_MAX {
            return Err(HandshakeError::Damaged("the reason for the refusal is too long"));
        }
        let mut text = vec![0; text_bytes];
        stream.read_exact(&mut text).await?;
        Ok(Answer {
            identity: Identity { cluster_id, member_id: NodeId(member_id), boot },
            refusal: refused.then(|| String::from_utf8_lossy(&text).into_owned()),
            removed,
        })
    }
}

/// Does the handshake on a dialed connection. Returns the boot number of the peer's process.
pub(crate) async fn open(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    hello: Hello,
    addresses: &[String],
) -> Result<u64, HandshakeError> {
    stream.write_all(&hello.encode(addresses)).await?;
    read_acceptance(stream, hello.identity.cluster_id, hello.expected).await
}

/// Offers a dialed socket to the member `expected`.
pub(crate) async fn offer(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    own: Identity,
    expected: NodeId,
) -> Result<(), HandshakeError> {
    stream.write_all(&opening([OFFER, 0], [own.cluster_id, own.member_id.0, own.boot, expected.0, 0])).await?;
    read_acceptance(stream, own.cluster_id, expected).await.map(|_boot| ())
}

/// Reads the acceptor's message. Returns the acceptor's boot number if it is the expected member, and accepts.
async fn read_acceptance(
    stream: &mut (impl AsyncRead + Unpin),
    cluster_id: u64,
    expected: NodeId,
) -> Result<u64, HandshakeError> {
    let Answer { identity, refusal, removed } = Answer::read(stream).await?;
    let called = identity.cluster_id == cluster_id && identity.member_id == expected;
    if let Some(reason) = refusal {
        // A removal from the cluster counts only if the member says it that this one wanted to reach.
        return Err(HandshakeError::Refused { reason, removed: removed && called });
    }
    if !called {
        return Err(HandshakeError::Damaged("a different node is responding at the peer's address"));
    }
    Ok(identity.boot)
}

/// Opens a connection to ask for the list of members. The list follows after this handshake.
pub(crate) async fn ask(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Result<Identity, HandshakeError> {
    stream.write_all(&opening([MEMBER_LIST, 0], [0, 0, 0, 0, SUPPORTED_LEVEL.into()])).await?;
    match Answer::read(stream).await? {
        Answer { refusal: Some(reason), removed, .. } => Err(HandshakeError::Refused { reason, removed }),
        Answer { refusal: None, identity, .. } => Ok(identity),
    }
}

fn prefix(capacity: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(capacity);
    out.extend(MAGIC);
    out.extend(VERSION.to_le_bytes());
    out
}

/// Reads a message of `N` bytes. If its prefix is not of this protocol, nothing more is read.
async fn read_versioned<const N: usize>(stream: &mut (impl AsyncRead + Unpin)) -> Result<[u8; N], HandshakeError> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes[..2]).await?;
    // An alert or a handshake record of TLS 1.0 or later.
    if matches!(bytes[..2], [0x15 | 0x16, 0x03]) {
        return Err(HandshakeError::Tls);
    }
    stream.read_exact(&mut bytes[2..PREFIX_BYTES]).await?;
    if bytes[..MAGIC.len()] != MAGIC {
        return Err(HandshakeError::NotKontiki);
    }
    let version = u16::from_le_bytes([bytes[MAGIC.len()], bytes[MAGIC.len() + 1]]);
    if version != VERSION {
        return Err(HandshakeError::Version(version));
    }
    stream.read_exact(&mut bytes[PREFIX_BYTES..]).await?;
    Ok(bytes)
}

/// The numbers after the two bytes that follow the prefix.
fn numbers<const N: usize>(bytes: &[u8]) -> [u64; N] {
    let (words, _) = bytes[PREFIX_BYTES + 2..].as_chunks::<8>();
    std::array::from_fn(|i| u64::from_le_bytes(words[i]))
}

fn put_checksum(out: &mut Vec<u8>) {
    out.extend(crc32c::crc32c(out).to_le_bytes());
}

/// The last four bytes are the checksum of all bytes before them.
fn check_checksum(bytes: &[u8]) -> Result<(), HandshakeError> {
    let (body, sum) = bytes.split_at(bytes.len() - 4);
    if crc32c::crc32c(body).to_le_bytes() == sum { Ok(()) } else { Err(HandshakeError::Damaged("checksum mismatch")) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const OURS: Identity = Identity { cluster_id: 0xc1, member_id: NodeId(2), boot: 7 };

    fn hello() -> Hello {
        Hello {
            identity: Identity { cluster_id: 0xc1, member_id: NodeId(1), boot: 0x0102_0304 },
            expected: NodeId(2),
            sequence: 3,
            class: Class::Snapshot,
        }
    }

    #[tokio::test]
    async fn a_hello_is_these_bytes() {
        let bytes = hello().encode(&[]);
        let golden = "6b6f6e74696b690a 0400 01 00 c100000000000000 0100000000000000 0403020100000000 \
                      0200000000000000 0300000000000000 ";
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        assert_eq!(hex(&bytes[..HELLO_BYTES - 4]), golden.replace(' ', ""));
        assert_eq!(Opening::read(&mut &bytes[..]).await.unwrap(), Opening::Hello(hello(), vec![]));
        let addresses = ["a:1".to_owned(), "b:2".to_owned()];
        let told = Opening::read(&mut &hello().encode(&addresses)[..]).await.unwrap();
        assert_eq!(told, Opening::Hello(hello(), addresses.to_vec()));
        let request = Opening::read(&mut &opening([MEMBER_LIST, 0], [0; 5])[..]).await.unwrap();
        assert_eq!(request, Opening::MemberList { level: 0 });
    }

    #[tokio::test]
    async fn answers_survive_the_wire() {
        for refusal in [None, Some("not here".to_owned()), Some(String::new())] {
            let removed = refusal.as_deref() == Some("");
            let answer = Answer { identity: OURS, refusal, removed };
            assert_eq!(Answer::read(&mut &answer.encode()[..]).await.unwrap(), answer);
        }
    }

    #[tokio::test]
    async fn every_changed_byte_is_noticed() {
        let bytes = hello().encode(&["a:1".to_owned()]);
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 0x10;
            assert!(Opening::read(&mut &changed[..]).await.is_err(), "byte {at}");
        }
        let other_version = {
            let mut changed = bytes.clone();
            changed[8] = 9;
            changed
        };
        assert!(matches!(Opening::read(&mut &other_version[..]).await, Err(HandshakeError::Version(9))));
        assert!(matches!(Opening::read(&mut &b"GET / HTTP/1.1\r\n\r\n"[..]).await, Err(HandshakeError::NotKontiki)));
    }

    #[test]
    fn objections_say_what_is_wrong() {
        assert_eq!(hello().objection(OURS, true, "a:1"), None);
        let mut other_cluster = hello();
        other_cluster.identity.cluster_id = 0xbeef;
        let text = other_cluster.objection(OURS, true, "a:1").unwrap();
        assert!(text.starts_with(
            "cluster id mismatch: this node belongs to cluster c1, but the peer at a:1 belongs to cluster beef."
        ));
        let text = Hello { expected: NodeId(3), ..hello() }.objection(OURS, true, "a:1").unwrap();
        assert!(text.starts_with("node id mismatch:"), "{text}");
        let text = hello().objection(OURS, false, "a:1").unwrap();
        assert!(text.starts_with("unknown peer:"), "{text}");
    }

    /// What a dialer learns from this answer.
    async fn dialed(answer: &[u8]) -> Result<u64, HandshakeError> {
        let (mut ours, mut theirs) = tokio::io::duplex(4096);
        theirs.write_all(answer).await.unwrap();
        open(&mut ours, hello(), &[]).await
    }

    #[tokio::test]
    async fn only_the_member_that_was_meant_counts() {
        let (other_cluster, other_member) =
            (Identity { cluster_id: 9, ..OURS }, Identity { member_id: NodeId(9), ..OURS });
        assert_eq!(
            dialed(&Answer { identity: OURS, refusal: None, removed: false }.encode()).await.unwrap(),
            OURS.boot
        );
        for identity in [other_cluster, other_member] {
            let error = dialed(&Answer { identity, refusal: None, removed: false }.encode()).await.unwrap_err();
            assert!(error.to_string().contains("a different node is responding"), "{error}");
        }
        for (identity, said, believed) in
            [(OURS, true, true), (OURS, false, false), (other_cluster, true, false), (other_member, true, false)]
        {
            let refusal = Some("not you".to_owned());
            match dialed(&Answer { identity, refusal, removed: said }.encode()).await.unwrap_err() {
                HandshakeError::Refused { reason, removed } => assert_eq!((&*reason, removed), ("not you", believed)),
                other => panic!("{other}"),
            }
        }
    }

    #[tokio::test]
    async fn texts_have_a_limit() {
        let addresses = |bytes: usize| vec!["a".repeat(bytes - 4), "b:1".to_owned()];
        for (bytes, told) in [(ADDRESSES_BYTES_MAX, true), (ADDRESSES_BYTES_MAX + 1, false)] {
            let read = Opening::read(&mut &hello().encode(&addresses(bytes))[..]).await.unwrap();
            assert_eq!(read, Opening::Hello(hello(), if told { addresses(bytes) } else { vec![] }));
        }
        let mut longer = hello().encode(&addresses(ADDRESSES_BYTES_MAX));
        longer[HELLO_BYTES..HELLO_BYTES + 4].copy_from_slice(&(ADDRESSES_BYTES_MAX as u32 + 1).to_le_bytes());
        let error = Opening::read(&mut &longer[..]).await.unwrap_err();
        assert_eq!(error.to_string(), "invalid peer handshake: the address list is too long");
        let answer = Answer { identity: OURS, refusal: Some("x".repeat(REFUSAL_BYTES_MAX + 1)), removed: false };
        let mut bytes = answer.encode();
        let read = Answer::read(&mut &bytes[..]).await.unwrap();
        assert_eq!(read.refusal.unwrap().len(), REFUSAL_BYTES_MAX, "the rest is left out");
        bytes.truncate(ANSWER_BYTES - 8);
        bytes.extend((REFUSAL_BYTES_MAX as u32 + 1).to_le_bytes());
        put_checksum(&mut bytes);
        let error = Answer::read(&mut &bytes[..]).await.unwrap_err();
        assert_eq!(error.to_string(), "invalid peer handshake: the reason for the refusal is too long");
    }

    #[tokio::test]
    async fn what_this_version_does_not_know_is_refused() {
        for kind in [[0, 2], [2, 1], [3, 1], [4, 0]] {
            let error = Opening::read(&mut &opening(kind, [0; 5])[..]).await.unwrap_err();
            assert_eq!(error.to_string(), "invalid peer handshake: unknown connection class", "{kind:?}");
        }
        for verdict in [[3, 0], [0, 1]] {
            let mut bytes = Answer { identity: OURS, refusal: None, removed: false }.encode();
            bytes.truncate(ANSWER_BYTES - 4);
            bytes[PREFIX_BYTES..PREFIX_BYTES + 2].copy_from_slice(&verdict);
            put_checksum(&mut bytes);
            let error = dialed(&bytes).await.unwrap_err();
            assert_eq!(error.to_string(), "invalid peer handshake: unknown response code", "{verdict:?}");
        }
        for (start, tls) in [([0x15, 3], true), ([0x16, 3], true), ([0x16, 2], false), ([0x17, 3], false)] {
            let error = Opening::read(&mut &[&start[..], &[0; 100]].concat()[..]).await.unwrap_err();
            assert_eq!(matches!(error, HandshakeError::Tls), tls, "{start:?}: {error}");
        }
    }

    #[tokio::test]
    async fn a_process_that_asks_for_the_members_is_answered_or_refused() {
        for refusal in [None, Some("not yet".to_owned())] {
            let (mut ours, mut theirs) = tokio::io::duplex(4096);
            theirs
                .write_all(&Answer { identity: OURS, refusal: refusal.clone(), removed: false }.encode())
                .await
                .unwrap();
            let asked = ask(&mut ours).await;
            assert_eq!(Opening::read(&mut theirs).await.unwrap(), Opening::MemberList { level: SUPPORTED_LEVEL });
            let expected = refusal.map(|reason| format!("refused by the peer: {reason}"));
            assert_eq!(asked.err().map(|error| error.to_string()), expected);
        }
    }
}
