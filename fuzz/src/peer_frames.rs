//! What a member receives from its peers: frames, handshakes, and the log entries inside frames.
//!
//! The first byte of an input selects the parser.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::FutureExt;
use kontiki_engine::{COMMAND, Payload, decode_configuration, decode_payload, encode_configuration};
use kontiki_kv::Command;
use kontiki_raft::{
    AppendEntries, Attributes, Body, Configuration, Entries, GroupId, Heartbeat, Incarnation, Index, Lease,
    LogPosition, Message, NodeId, RequestVote, SnapshotMeta, Term, TermRun,
};
use kontiki_transport::{Frame, HEADER_BYTES, Held, Identity, encode, fuzzing, split_frame};

use crate::commands;
use crate::input::with_mode;
use crate::memory::{self, MIB};

/// One packet without its header, which the target computes.
const PACKET: u8 = 0;
const STREAM: u8 = 1;
const HELLO: u8 = 2;
const MEMBER_LIST: u8 = 3;
const ENTRY: u8 = 4;
const CONFIGURATION: u8 = 5;

pub fn check(input: &[u8]) {
    let Some((mode, rest)) = input.split_first() else { return };
    // A member list may announce up to 1 MiB before its bytes arrive.
    memory::at_most(2 * MIB + 256 * input.len(), || match *mode {
        PACKET => check_stream(&with_header(rest)),
        STREAM => check_stream(rest),
        HELLO => check_hello(rest),
        MEMBER_LIST => check_member_list(rest),
        ENTRY => check_entry(&Bytes::copy_from_slice(rest)),
        CONFIGURATION => check_configuration(rest),
        _ => {}
    });
}

/// Prepends a length and a checksum.
fn with_header(body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len()).unwrap();
    [&length.to_le_bytes(), &crc32c::crc32c(body).to_le_bytes(), body].concat()
}

fn check_stream(stream: &[u8]) {
    let mut buffer = BytesMut::from(stream);
    while let Ok(Some(packet)) = split_frame(&mut buffer) {
        let Ok(reencoded) = fuzzing::reencode_packet(packet.clone()) else { return };
        assert_eq!(reencoded, packet, "a packet has exactly one encoding");
    }
}

fn check_hello(bytes: &[u8]) {
    let reencode = |bytes: &[u8]| fuzzing::reencode_hello(bytes).now_or_never().unwrap();
    let Some(reencoded) = reencode(bytes) else { return };
    assert_eq!(reencode(&reencoded), Some(reencoded));
}

fn check_member_list(bytes: &[u8]) {
    let Some(list) = fuzzing::read_member_list(bytes).now_or_never().unwrap() else { return };
    assert!(memchr::memmem::find(bytes, &with_header(&list)).is_some(), "the list is what the peer sent");
}

fn check_entry(entry: &Bytes) {
    let Ok(Payload::Command(_)) = decode_payload(entry) else { return };
    let Ok(Some((_, _, command))) = kontiki_store::decode_entry(entry) else { return };
    assert_eq!(Command::decode(&command.encode()).unwrap(), command);
}

fn check_configuration(bytes: &[u8]) {
    let Some(configuration) = decode_configuration(bytes) else { return };
    let mut reencoded = BytesMut::new();
    encode_configuration(&configuration, &mut reencoded);
    assert_eq!(reencoded, bytes, "a configuration has exactly one encoding");
}

pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    let frames = frames();
    let mut stream = fuzzing::encode_batch(&frames[..3]);
    seeds.push(with_mode(PACKET, &stream[HEADER_BYTES..]));
    for frame in &frames {
        let start = stream.len();
        encode(frame, &mut stream);
        seeds.push(with_mode(PACKET, &stream[start + HEADER_BYTES..]));
    }
    seeds.push(with_mode(STREAM, &stream));

    let identity = Identity { cluster_id: 1, member_id: NodeId(2), boot: 3 };
    seeds.push(with_mode(HELLO, &fuzzing::encode_hello(identity, &["m1:2380".to_owned(), "m2:2380".to_owned()])));
    for refusal in [None, Some("unknown member".to_owned())] {
        let answer = [fuzzing::encode_answer(identity, refusal), with_header(b"members")].concat();
        seeds.push(with_mode(MEMBER_LIST, &answer));
    }

    for command in commands::histories().concat() {
        let mut entry = vec![COMMAND];
        entry.put_u64_le(1); // the proposing member
        entry.put_u64_le(2); // the token of its client
        command.append_to(&mut entry);
        seeds.push(with_mode(ENTRY, &entry));
    }
    let mut encoded = BytesMut::new();
    encode_configuration(&configuration(), &mut encoded);
    seeds.push(with_mode(CONFIGURATION, &encoded));
    seeds
}

fn configuration() -> Arc<Configuration> {
    let mut configuration = Configuration::of([NodeId(1), NodeId(2)]);
    configuration.learners.push(NodeId(3));
    configuration
        .set_attributes(NodeId(3), Attributes { incarnation: Some(Incarnation(9)), priority: 1, promote: true });
    configuration.lease = Some(Lease { ticks: 10, drift_permille: 50 });
    Arc::new(configuration)
}

/// One frame of each kind. The first three may be batched.
fn frames() -> Vec<Frame> {
    let group = GroupId(1);
    let position = LogPosition { term: Term(2), index: Index(4) };
    let runs = vec![TermRun { term: Term(2), first: Index(5) }, TermRun { term: Term(3), first: Index(6) }];
    let payloads = vec![Bytes::from("first"), Bytes::from("second")];
    let meta = SnapshotMeta { position, configuration: configuration() };
    let entries = Entries {
        prev: position,
        last: Index(6),
        runs: runs.clone().into(),
        configurations: vec![(Index(6), configuration())].into(),
    };
    let held = Held {
        asked: Index(5),
        compacted: position,
        commit: Index(5),
        last: Index(8),
        runs: runs.into(),
        gap: Some((Index(7), Index(8))),
        stateless: false,
    };
    let raft = |body, payloads| {
        let message = Message { term: Term(3), incarnation: Some(Incarnation(9)), body };
        Frame::Raft { group, message, payloads }
    };
    let append = AppendEntries { entries, leader_commit: Index(4), session: Index(1) };
    vec![
        raft(Body::AppendEntries(append), payloads.clone()),
        raft(Body::Heartbeat(Heartbeat { round: 1, commit: Index(4), session: Index(1) }), Vec::new()),
        Frame::Forward { group, payloads: payloads.clone() },
        raft(Body::RequestVote(RequestVote { last: position, pre_vote: true, transfer: false }), Vec::new()),
        raft(Body::InstallSnapshot(meta.clone()), Vec::new()),
        Frame::Call { group, id: 1, body: "call".into() },
        Frame::Answer { group, id: 1, body: "answer".into() },
        Frame::SnapshotChunk { group, meta, sequence: 0, last: true, rows: "rows".into() },
        Frame::SnapshotAck { group, position, sequence: 0, accepted: true },
        Frame::Refused { group, reason: 1, payloads: payloads.clone() },
        Frame::Repair { group, first: Index(5), last: Index(6), bytes_max: 1024, state: false },
        Frame::Repaired { group, held, payloads },
    ]
}
