//! What a member asks of its leader, and the answers (docs/internals/formats/embed.md). None of it is stored. A leader that does not
//! know a question answers with no bytes, like a member that does not lead.

use std::collections::VecDeque;

use bytes::{Buf, BufMut, Bytes};
use kontiki_engine::ChangeOutcome;
use kontiki_raft::{ChangeRefusal, Configuration, Index, MemberChange, NodeId};
use kontiki_sync::Mutex;

use crate::digests::Comparison;

/// A leader remembers the outcomes of so many changes for other members.
const CHANGES_MAX: usize = 4_096;

/// A change of the members or of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    AddLearner(NodeId),
    Promote(NodeId),
    Remove(NodeId),
    SetPriority(NodeId, u8),
    Transfer(NodeId),
}

impl Change {
    /// `Err` has the member that should lead.
    pub fn of_members(self) -> Result<MemberChange, NodeId> {
        match self {
            Change::AddLearner(id) => Ok(MemberChange::AddLearner { id, promote: false }),
            Change::Promote(id) => Ok(MemberChange::Promote(id)),
            Change::Remove(id) => Ok(MemberChange::Remove(id)),
            Change::SetPriority(id, priority) => Ok(MemberChange::SetPriority(id, priority)),
            Change::Transfer(id) => Err(id),
        }
    }
}

/// Why the leader `own` should not remove a member now: too few of the other voters can be reached. Such a change could never be
/// committed, and nothing after it either. `is_reachable` is asked about the leader's peers.
pub fn endangers(
    members: &Configuration,
    own: NodeId,
    removed: NodeId,
    is_reachable: impl Fn(NodeId) -> bool,
) -> Option<Answer> {
    let left = members.voters.iter().copied().filter(|id| *id != removed);
    let (voters, gone): (_, Vec<_>) =
        (left.clone().count(), left.filter(|id| *id != own && !is_reachable(*id)).collect());
    let gone_text = gone.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ");
    let reason = format!(
        "removing {removed} would leave the group without a quorum, because {gone_text} cannot be reached: start or \
         remove the unreachable members first"
    );
    (members.is_voter(removed) && !gone.is_empty() && 2 * gone.len() >= voters).then_some(Answer::TooEarly(reason))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question<'a> {
    /// The digests of this member.
    Digests(NodeId, &'a [u8]),
    /// The first question with this number begins the change, and later ones ask how far it is.
    Change(u64, Change),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The leader, and what it has found.
    Compared(NodeId, Comparison),
    UnderWay,
    Done,
    Unknown,
    /// The same change may be possible a little later.
    TooEarly(String),
    Refused(String),
}

fn encode(kind: u8, numbers: &[u64], rest: &[u8]) -> Bytes {
    let mut out = vec![kind];
    numbers.iter().for_each(|number| out.put_u64_le(*number));
    out.put_slice(rest);
    out.into()
}

impl Question<'_> {
    pub fn encode(self) -> Bytes {
        match self {
            Question::Digests(member, digests) => encode(1, &[member.0], digests),
            Question::Change(id, Change::AddLearner(member)) => encode(2, &[member.0, id], &[]),
            Question::Change(id, Change::Promote(member)) => encode(3, &[member.0, id], &[]),
            Question::Change(id, Change::Remove(member)) => encode(4, &[member.0, id], &[]),
            Question::Change(id, Change::SetPriority(member, priority)) => encode(5, &[member.0, id], &[priority]),
            Question::Change(id, Change::Transfer(member)) => encode(6, &[member.0, id], &[]),
        }
    }

    pub fn decode(mut bytes: &[u8]) -> Option<Question<'_>> {
        let (kind, member) = (bytes.try_get_u8().ok()?, NodeId(bytes.try_get_u64_le().ok()?));
        let change = match kind {
            1 => return Some(Question::Digests(member, bytes)),
            2 => Change::AddLearner(member),
            3 => Change::Promote(member),
            4 => Change::Remove(member),
            5 => Change::SetPriority(member, *bytes.get(8)?),
            6 => Change::Transfer(member),
            _ => return None,
        };
        Some(Question::Change(bytes.try_get_u64_le().ok()?, change))
    }
}

impl Answer {
    pub fn encode(&self) -> Bytes {
        match self {
            Answer::Compared(leader, Comparison { until, difference }) => {
                encode(1, &[leader.0, until.0, difference.map_or(0, |index| index.0)], &[])
            }
            Answer::UnderWay => encode(2, &[], &[]),
            Answer::Done => encode(3, &[], &[]),
            Answer::Unknown => encode(4, &[], &[]),
            Answer::TooEarly(reason) => encode(5, &[], reason.as_bytes()),
            Answer::Refused(reason) => encode(6, &[], reason.as_bytes()),
        }
    }

    pub fn decode(mut bytes: &[u8]) -> Option<Answer> {
        Some(match bytes.try_get_u8().ok()? {
            1 => {
                let mut next = || bytes.try_get_u64_le().ok();
                let (leader, until, difference) = (NodeId(next()?), Index(next()?), next()?);
                Answer::Compared(
                    leader,
                    Comparison { until, difference: (difference > 0).then_some(Index(difference)) },
                )
            }
            2 => Answer::UnderWay,
            3 => Answer::Done,
            4 => Answer::Unknown,
            5 => Answer::TooEarly(String::from_utf8_lossy(bytes).into_owned()),
            6 => Answer::Refused(String::from_utf8_lossy(bytes).into_owned()),
            _ => return None,
        })
    }
}

impl From<ChangeOutcome> for Answer {
    fn from(outcome: ChangeOutcome) -> Answer {
        let refusal = match outcome {
            ChangeOutcome::Done => return Answer::Done,
            ChangeOutcome::Unknown => return Answer::Unknown,
            ChangeOutcome::Refused(refusal) => refusal,
        };
        match refusal {
            ChangeRefusal::Behind { matched: Index(0), .. } => Answer::TooEarly(format!(
                "{refusal}. Either a snapshot transfer is still in progress, or the leader has never reached the \
                 node: check that the node ID is correct and that the node was started with Builder::join"
            )),
            ChangeRefusal::NotLeader(_)
            | ChangeRefusal::Transferring
            | ChangeRefusal::TooEarly
            | ChangeRefusal::Unfinished(_)
            | ChangeRefusal::Behind { .. }
            | ChangeRefusal::Unbound(_) => Answer::TooEarly(refusal.to_string()),
            ChangeRefusal::Member(_)
            | ChangeRefusal::NotMember(_)
            | ChangeRefusal::NotLearner(_)
            | ChangeRefusal::NotVoter(_)
            | ChangeRefusal::NoVoter
            | ChangeRefusal::BadLease(_) => Answer::Refused(refusal.to_string()),
            ChangeRefusal::Nothing => Answer::Done, // a priority that the member has already
        }
    }
}

/// The last changes that this node has made as a leader because it was asked to, by their numbers.
#[derive(Default)]
pub struct Changes(Mutex<VecDeque<(u64, Answer)>>);

impl Changes {
    /// How far a change is. `None` if it is new; it is under way then, and the caller must begin it.
    pub fn look_up_or_add(&self, id: u64) -> Option<Answer> {
        let mut changes = self.0.lock();
        let known = changes.iter().rev().find(|(other, _)| *other == id).map(|(_, answer)| answer.clone());
        if known.is_none() {
            if changes.len() == CHANGES_MAX {
                changes.pop_front();
            }
            changes.push_back((id, Answer::UnderWay));
        }
        known
    }

    pub fn end(&self, id: u64, outcome: impl Into<Answer>) {
        if let Some((_, answer)) = self.0.lock().iter_mut().rev().find(|(other, _)| *other == id) {
            *answer = outcome.into();
        }
    }
}
