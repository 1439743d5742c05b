//! The control messages that replicas exchange about their lineages, and their encoding
//! (`docs/internals/formats/peer.md`). Versions that do not know these messages ignore them.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kontiki_raft::{GroupId, Incarnation, Index, LogPosition, NodeId, Term};
use kontiki_transport::Frame;

use super::fork::Sample;
use super::lineage::Lineage;

/// Control messages between processes are sent as calls to this reserved group.
pub(crate) const PROCESS: GroupId = GroupId(u64::MAX);

/// The first number of a message. The control messages for quiescence use the same frames, but begin with a small
/// version number.
const TAG: u64 = u64::from_le_bytes(*b"history1");

/// A control message about one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ControlMessage {
    /// Carries the sender's lineage, and asks for the receiver's.
    Question(Lineage),
    /// The response.
    Answer(Lineage),
    /// A sample of the sender's log.
    Sample(Sample),
    /// The sender has detected that this leader's log forks from its own, and has isolated itself from the group. If
    /// the sender names itself, it was the leader, and a quorum has detected the fork in its log.
    Isolated(NodeId, Index),
    /// The sender leads, and has found that the receiver's log forks from its own at this index.
    Forked(Index),
}

impl ControlMessage {
    pub fn frame(&self, group: GroupId) -> Frame {
        let of_lineage = |kind, Lineage { disk, origin, disks, .. }: &Lineage| {
            let head = [kind, disk.is_some().into(), disk.map_or(0, |disk| disk.0), *origin, disks.len() as u64];
            head.into_iter().chain(disks.iter().flat_map(|(id, disk)| [id.0, disk.0])).collect()
        };
        let numbers: Vec<u64> = match self {
            ControlMessage::Question(lineage) => of_lineage(1, lineage),
            ControlMessage::Answer(lineage) => of_lineage(2, lineage),
            ControlMessage::Sample(Sample { disk, last, command }) => {
                let (at, checksum) = command.unwrap_or((LogPosition::START, 0));
                vec![3, disk.0, last.term.0, last.index.0, at.term.0, at.index.0, checksum.into()]
            }
            ControlMessage::Isolated(leader, at) => vec![4, leader.0, at.0],
            ControlMessage::Forked(at) => vec![5, at.0],
        };
        let mut body = BytesMut::with_capacity(8 * (2 + numbers.len()));
        [TAG, group.0].into_iter().chain(numbers).for_each(|number| body.put_u64_le(number));
        Frame::Call { group: PROCESS, id: 0, body: body.freeze() }
    }

    /// `None` if the body is not a control message about a lineage.
    pub fn decode(from: NodeId, body: &Bytes) -> Option<(GroupId, ControlMessage)> {
        let mut rest = &body[..];
        let mut next = || rest.try_get_u64_le().ok();
        if next()? != TAG {
            return None;
        }
        let (group, kind) = (GroupId(next()?), next()?);
        let message = match kind {
            1 | 2 => {
                let (has_disk, disk, origin) = (next()? != 0, Incarnation(next()?), next()?);
                let disks =
                    (0..next()?).map(|_| Some((NodeId(next()?), Incarnation(next()?)))).collect::<Option<_>>()?;
                let lineage = Lineage { member: from, disk: has_disk.then_some(disk), origin, disks };
                if kind == 1 { ControlMessage::Question(lineage) } else { ControlMessage::Answer(lineage) }
            }
            3 => {
                let disk = Incarnation(next()?);
                let mut position = || Some(LogPosition { term: Term(next()?), index: Index(next()?) });
                let (last, at) = (position()?, position()?);
                let checksum = u32::try_from(next()?).ok()?;
                ControlMessage::Sample(Sample {
                    disk,
                    last,
                    command: (at != LogPosition::START).then_some((at, checksum)),
                })
            }
            4 => ControlMessage::Isolated(NodeId(next()?), Index(next()?)),
            5 => ControlMessage::Forked(Index(next()?)),
            _ => return None,
        };
        Some((group, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_control_message_arrives_as_it_was_written_and_a_part_is_none() {
        let (from, group, at) = (NodeId(3), GroupId(9), LogPosition { term: Term(2), index: Index(7) });
        let disks = vec![(NodeId(1), Incarnation(0)), (from, Incarnation(u64::MAX))];
        for message in [
            ControlMessage::Question(Lineage { member: from, disk: Some(Incarnation(0)), origin: 5, disks }),
            ControlMessage::Answer(Lineage { member: from, disk: None, origin: 0, disks: Vec::new() }),
            ControlMessage::Sample(Sample { disk: Incarnation(8), last: at, command: Some((at, u32::MAX)) }),
            ControlMessage::Sample(Sample { disk: Incarnation(8), last: at, command: None }),
            ControlMessage::Isolated(from, Index(4)),
            ControlMessage::Forked(Index(5)),
        ] {
            let Frame::Call { body, .. } = message.frame(group) else { panic!("a note is a call") };
            assert_eq!(ControlMessage::decode(from, &body), Some((group, message)));
            assert!((0..body.len()).all(|end| ControlMessage::decode(from, &body.slice(..end)).is_none()));
        }
    }
}
