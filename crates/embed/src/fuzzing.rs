//! Entry points to the private parsers, for the fuzz targets (`docs/internals/testing.md`).

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_history::{History, Place};
use kontiki_raft::{Configuration, GroupId, Incarnation, Index, LogPosition, NodeId, SnapshotMeta, Term};

use crate::ancestry::Ancestry;
use crate::batch::Record;
use crate::checked::{Reader, image};
use crate::entry::{self, Condition, Proposer, Request};
use crate::mark::{Mark, Owner, Recorded};
use crate::sessions::{SESSIONS_MAX, Sessions};
use crate::state::preamble::{self, Preamble};
use crate::states::bundle;
use crate::states::head::{Content, Head};
use crate::time::Timestamp;
use crate::timeline::{Effect, Timeline};

/// Builds a checkpoint file with these blocks.
pub fn checkpoint_of_blocks(blocks: &[&[u8]]) -> Bytes {
    image(blocks)
}

/// Decodes a checkpoint, which is also the format of snapshots and exports, and encodes it again.
pub fn reencode_checkpoint(file: Bytes) -> Option<Bytes> {
    let mut reader = Reader::of_image(file).ok()?;
    let (group, head) = Head::read_any(&mut reader).ok()?;
    let sessions = match head.content {
        Content::SessionsAndState => {
            let Preamble { timeline, sessions } = preamble::read(&mut reader).ok()?;
            preamble::encode(timeline.as_ref(), &sessions)
        }
        Content::State | Content::Nothing => Vec::new(),
    };
    let mut state = Vec::new();
    reader.read_to_end(&mut state).expect("the reader has already checked the whole file");
    Some(image(&[&head.encode(group), &sessions, &state]))
}

/// Decodes the intact parts of a bundle of checkpoints, and encodes them again.
pub fn reencode_bundle(file: Bytes) -> Bytes {
    let (images, _) = bundle::parse(file);
    bundle::encode(&images).into()
}

/// Decodes the values that a durable state machine has stored, in the order of their keys, and encodes the first one again.
pub fn reencode_mark(values: &[&[u8]]) -> Option<Vec<u8>> {
    let records = (0..).zip(values).map(|(key, value)| Record { key, value: value.to_vec() }).collect();
    let Recorded { mark, mut sessions, mut timeline, mut ancestry } = Mark::read(records).ok()??;
    Some(mark.records(&mut sessions, timeline.as_mut(), &mut ancestry).swap_remove(0).value)
}

/// Decodes a log entry without the engine's tag, and encodes it again.
pub fn reencode_entry(bytes: &[u8]) -> Option<Bytes> {
    let (proposer, request) = entry::decode(bytes)?;
    Some(entry::encode(proposer, request).slice(1..))
}

/// Valid inputs for the functions above.
#[derive(Debug)]
pub struct Samples {
    /// The blocks of each checkpoint.
    pub checkpoints: Vec<Vec<Vec<u8>>>,
    /// A bundle of two checkpoints.
    pub bundle: Vec<u8>,
    /// The values of a durable state machine's records.
    pub records: Vec<Vec<u8>>,
    /// One entry of each kind.
    pub entries: Vec<Bytes>,
}

/// Builds valid inputs with the production encoders.
pub fn samples() -> Samples {
    let group = GroupId(7);
    let position = LogPosition { term: Term(2), index: Index(9) };
    let meta = SnapshotMeta { position, configuration: Arc::new(Configuration::of([NodeId(1), NodeId(2)])) };
    let mut sessions = Sessions::default();
    let closed = sessions.open(Index(3), 30, SESSIONS_MAX);
    let session = sessions.open(Index(4), 40, SESSIONS_MAX);
    sessions.admit(Index(5), session, 1, b"command");
    sessions.keep(session, b"result");
    sessions.close(closed);
    let mut timeline = Timeline::default();
    timeline.note(Index(4), Effect::SKIPPED);

    let head = |content, children| Head { content, ..Head::of_state(meta.clone(), children) }.encode(group).to_vec();
    let history = History::ending_at(Place { index: 4, timeline: 9 });
    let with_history = Head { history, ..Head::of_state(meta.clone(), Vec::new()) }.encode(group).to_vec();
    let checkpoints = vec![
        vec![head(Content::State, Vec::new()), b"state".to_vec()],
        vec![head(Content::SessionsAndState, vec![GroupId(8)]), sessions.encode(), b"state".to_vec()],
        vec![head(Content::Nothing, Vec::new())],
        vec![
            head(Content::SessionsAndState, Vec::new()),
            preamble::encode(Some(&timeline), &sessions),
            b"state".to_vec(),
        ],
        vec![with_history, b"state".to_vec()],
    ];
    let file = image(&[&checkpoints[0][0], &checkpoints[0][1]]);
    let bundle = bundle::encode(&[(group, file.clone()), (GroupId(8), file)].into());

    let owner = Owner { group, member: NodeId(1), incarnation: Incarnation(5) };
    let records = Mark { owner, meta }.records(&mut sessions, None, &mut Ancestry::default());
    let records = records.into_iter().map(|record| record.value).collect();

    let proposer = Proposer { member: NodeId(1), token: 6 };
    let requests = [
        Request::Apply(b"command"),
        Request::Split(GroupId(8), b"key"),
        Request::OpenSession,
        Request::OpenSessionWithin(9),
        Request::Resolve { session, serial: 1 },
        Request::Tick(Timestamp::from_millis(7)),
        Request::Timed { time: Timestamp::from_millis(7), condition: Condition::InTerm(Term(2)), command: b"command" },
        Request::BeginTimeline(9),
        Request::CloseSession(session),
        Request::ApplyOnce { session, serial: 1, command: b"command" },
    ];
    let entries = requests.into_iter().map(|request| entry::encode(proposer, request).slice(1..)).collect();
    Samples { checkpoints, bundle, records, entries }
}
