//! The first block of a checkpoint. The others have what the state machine has written.

use bytes::{Buf, BufMut, BytesMut};
use kontiki_engine::{decode_configuration, encode_configuration};
use kontiki_raft::{GroupId, Index, LogPosition, SnapshotMeta, Term};

use crate::checked::{Problem, Reader};

/// A head that has children begins with this number, which no group has.
const HAS_CHILDREN: u64 = u64::MAX;

/// What a checkpoint holds beside the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// The position in the log, and the members at this position.
    pub meta: SnapshotMeta,
    /// The groups that were split off from this one. A member that receives this checkpoint never sees their commands.
    pub children: Vec<GroupId>,
}

impl Head {
    pub fn encode(&self, group: GroupId) -> BytesMut {
        let mut out = BytesMut::new();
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
        let block = reader.next_block()?.unwrap_or_default();
        Head::decode(&block, group).ok_or(Problem::Damaged(0)) // the file of another group, or no checkpoint
    }

    fn decode(mut block: &[u8], group: GroupId) -> Option<Head> {
        let mut next = || block.try_get_u64_le().ok();
        let (mut found, mut children) = (next()?, Vec::new());
        if found == HAS_CHILDREN {
            children = (0..next()?).map(|_| next().map(GroupId)).collect::<Option<_>>()?;
            found = next()?;
        }
        let position = LogPosition { term: Term(next()?), index: Index(next()?) };
        let meta = SnapshotMeta { position, configuration: decode_configuration(block)?.into() };
        (found == group.0).then_some(Head { meta, children })
    }
}
