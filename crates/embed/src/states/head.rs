//! The first block of a checkpoint. The others have what the state machine has written.

use bytes::{Buf, BufMut, BytesMut};
use kontiki_engine::{decode_configuration, encode_configuration};
use kontiki_history::History;
use kontiki_raft::{GroupId, Index, LogPosition, SnapshotMeta, Term};

use crate::checked::{Problem, Reader};

/// A head that has children begins with this number, which no group has.
const HAS_CHILDREN: u64 = u64::MAX;
/// A head with other content than a state begins with that number twice, which earlier versions refuse, and one of these.
const SESSIONS_AND_STATE: u64 = 1;
const NOTHING: u64 = 2;
/// In the same position, this announces the length and the bytes of a history. The rest of the head follows them.
const HISTORY: u64 = 3;

/// What follows a head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    State,
    SessionsAndState,
    /// The state machine is durable by itself, and has reported that it has everything up to this position.
    Nothing,
}

/// What a checkpoint holds beside the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// The position in the log, and the members at this position.
    pub meta: SnapshotMeta,
    /// The groups that were split off from this one. A member that receives this checkpoint never sees their commands.
    pub children: Vec<GroupId>,
    pub content: Content,
    /// Empty in an export, and before the group's first timeline.
    pub history: History,
}

impl Head {
    pub fn of_state(meta: SnapshotMeta, children: Vec<GroupId>) -> Head {
        Head { meta, children, content: Content::State, history: History::default() }
    }

    /// Unlike a checkpoint, an export belongs to no cluster.
    pub fn is_export(&self) -> bool {
        self.meta.configuration.voters.is_empty()
    }

    pub fn encode(&self, group: GroupId) -> BytesMut {
        let mut out = BytesMut::new();
        if self.history.place().is_some() {
            let history = self.history.encode();
            for number in [HAS_CHILDREN, HAS_CHILDREN, HISTORY, history.len() as u64] {
                out.put_u64_le(number);
            }
            out.put_slice(&history);
        }
        let first: &[u64] = match self.content {
            Content::State => &[],
            Content::SessionsAndState => &[HAS_CHILDREN, HAS_CHILDREN, SESSIONS_AND_STATE],
            Content::Nothing => &[HAS_CHILDREN, HAS_CHILDREN, NOTHING],
        };
        first.iter().for_each(|number| out.put_u64_le(*number));
        if !self.children.is_empty() {
            out.put_u64_le(HAS_CHILDREN);
            out.put_u64_le(self.children.len() as u64);
            self.children.iter().for_each(|child| out.put_u64_le(child.0));
        }
        out.put_u64_le(group.0);
        out.put_u64_le(self.meta.position.term.0);
        out.put_u64_le(self.meta.position.index.0);
        encode_configuration(&self.meta.configuration, &mut out);
        out
    }

    pub fn read(reader: &mut Reader, group: GroupId) -> Result<Head, Problem> {
        let (found, head) = Head::read_any(reader)?;
        if found == group { Ok(head) } else { Err(Problem::Damaged(0)) }
    }

    /// Also returns the group.
    pub fn read_any(reader: &mut Reader) -> Result<(GroupId, Head), Problem> {
        Head::decode(&reader.next_block()?.unwrap_or_default()).ok_or(Problem::Damaged(0))
    }

    fn decode(block: &[u8]) -> Option<(GroupId, Head)> {
        let (history, block) = split_history(block)?;
        let (content, mut block) = match block.strip_prefix(&[0xff; 16]) {
            None => (Content::State, block),
            Some(mut rest) => match rest.try_get_u64_le().ok()? {
                SESSIONS_AND_STATE => (Content::SessionsAndState, rest),
                NOTHING => (Content::Nothing, rest),
                _ => return None,
            },
        };
        let mut next = || block.try_get_u64_le().ok();
        let (mut group, mut children) = (next()?, Vec::new());
        if group == HAS_CHILDREN {
            children = (0..next()?).map(|_| next().map(GroupId)).collect::<Option<_>>()?;
            group = next()?;
        }
        let position = LogPosition { term: Term(next()?), index: Index(next()?) };
        let meta = SnapshotMeta { position, configuration: decode_configuration(block)?.into() };
        Some((GroupId(group), Head { meta, children, content, history }))
    }
}

/// The history at the beginning of a head, and the rest. `None` if it is malformed.
fn split_history(block: &[u8]) -> Option<(History, &[u8])> {
    let announced = block.strip_prefix(&[0xff; 16]).and_then(|rest| rest.strip_prefix(&HISTORY.to_le_bytes()));
    let Some(mut rest) = announced else { return Some((History::default(), block)) };
    let length = usize::try_from(rest.try_get_u64_le().ok()?).ok()?;
    let (history, rest) = rest.split_at_checked(length)?;
    Some((History::decode(history).filter(|history| history.place().is_some())?, rest))
}
