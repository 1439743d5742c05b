//! Proposals that a follower has forwarded, kept so that it can repeat them if their leader is replaced.
//!
//! A repeat must never apply a proposal twice. So a proposal is *bound* to the term in which it is forwarded: the receiver appends it
//! only as the leader of that term, and never passes it on. Terms in a log never fall. So when the follower has applied an entry of a
//! later term, and has not met its proposal before, that proposal will never be committed, and can be sent again.
//!
//! Earlier versions ignore bound proposals. So a process first asks its leader whether it knows them.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kontiki_raft::{GroupId, NodeId, Term};
use kontiki_transport::{Frame, REFUSED_HEAD_BYTES};

use crate::split_brain::control_message::PROCESS;

/// The first bytes of a [`Header`].
const TAG: u64 = u64::from_le_bytes(*b"forward1");
/// A process that has not answered is asked again after this time.
const ASK_AGAIN: Duration = Duration::from_secs(5);

/// The first payload of a Forward frame to the group [`PROCESS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Header {
    /// Does the receiver know bound proposals?
    Question,
    /// The sender does.
    Answer,
    /// The other payloads are proposals for this group, bound to this term.
    Bound(GroupId, Term),
}

impl Header {
    pub fn frame(self, proposals: Vec<Bytes>) -> Frame {
        let numbers = match self {
            Header::Question => [TAG, 1, 0, 0],
            Header::Answer => [TAG, 2, 0, 0],
            Header::Bound(group, term) => [TAG, 3, group.0, term.0],
        };
        let mut header = BytesMut::with_capacity(8 * numbers.len());
        numbers.into_iter().for_each(|number| header.put_u64_le(number));
        Frame::Forward { group: PROCESS, payloads: [header.freeze()].into_iter().chain(proposals).collect() }
    }

    pub fn decode(mut bytes: &[u8]) -> Option<Header> {
        let mut next = || bytes.try_get_u64_le().ok();
        match [next()?, next()?, next()?, next()?] {
            [TAG, 1, ..] => Some(Header::Question),
            [TAG, 2, ..] => Some(Header::Answer),
            [TAG, 3, group, term] => Some(Header::Bound(GroupId(group), Term(term))),
            _ => None,
        }
    }
}

/// Which other processes know bound proposals. For those that have not said so, it has the time of the last question.
#[derive(Clone, Debug, Default)]
pub struct Binders(BTreeMap<NodeId, Option<Duration>>);

impl Binders {
    pub fn contains(&self, id: NodeId) -> bool {
        self.0.get(&id) == Some(&None)
    }

    /// True if the process should be asked now.
    pub fn asks(&mut self, id: NodeId, now: Duration) -> bool {
        let is_due = self.0.get(&id).is_none_or(|asked| asked.is_some_and(|at| now >= at + ASK_AGAIN));
        if is_due {
            self.0.insert(id, Some(now));
        }
        is_due
    }

    /// Takes over the questions that a worker has noted in its copy. Workers receive no answers.
    pub fn merge(&mut self, copy: Binders) {
        for (id, asked) in copy.0 {
            let known = self.0.entry(id).or_insert(asked);
            *known = asked.max(*known);
        }
    }

    pub fn insert(&mut self, id: NodeId) {
        self.0.insert(id, None);
    }

    /// Another version may run there now. True if it was of interest before.
    pub fn forget(&mut self, id: NodeId) -> bool {
        self.0.remove(&id).is_some()
    }
}

/// The bound proposals of one replica that it has neither applied nor seen refused. Forgetting one is always safe.
#[derive(Debug, Default)]
pub struct Forwarded {
    /// In the order of their times and terms. Only those whose head is in `open` count.
    sent: VecDeque<(Duration, Term, Bytes)>,
    /// Proposals are known by their first bytes, as in refusals.
    open: HashSet<Bytes>,
    bytes: u64,
}

fn head(payload: &[u8]) -> &[u8] {
    &payload[..payload.len().min(REFUSED_HEAD_BYTES)]
}

impl Forwarded {
    pub fn is_empty(&self) -> bool {
        self.sent.is_empty()
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn keep(&mut self, now: Duration, term: Term, payload: &Bytes) {
        debug_assert!(self.sent.back().is_none_or(|(_, last, _)| *last <= term), "terms never fall");
        self.open.insert(payload.slice_ref(head(payload)));
        self.sent.push_back((now, term, payload.clone()));
        self.bytes += payload.len() as u64;
    }

    /// A proposal with this beginning was applied or refused.
    pub fn settle(&mut self, payload: &[u8]) {
        self.open.remove(head(payload));
        while self.sent.front().is_some_and(|(.., first)| !self.open.contains(head(first))) {
            self.pop();
        }
    }

    /// Removes and returns the proposals that were lost, now that an entry of this term is applied.
    pub fn lost_before(&mut self, term: Term) -> Vec<Bytes> {
        let mut lost = Vec::new();
        while self.sent.front().is_some_and(|(_, bound, _)| *bound < term) {
            lost.extend(self.pop());
        }
        lost
    }

    /// Forgets proposals whose clients have given up.
    pub fn forget_older(&mut self, time: Duration) {
        while self.sent.front().is_some_and(|(since, ..)| *since < time) {
            self.pop();
        }
    }

    /// Removes the oldest proposal, and returns it if it was open.
    fn pop(&mut self) -> Option<Bytes> {
        let (.., payload) = self.sent.pop_front()?;
        self.bytes -= payload.len() as u64;
        self.open.remove(head(&payload)).then_some(payload)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_not_met_before_a_later_term_is_lost() {
        let mut forwarded = Forwarded::default();
        for (term, payload) in [(1, "applied"), (1, "lost"), (1, "refused"), (2, "on its way")] {
            forwarded.keep(Duration::ZERO, Term(term), &Bytes::from(payload));
        }
        ["applied", "refused", "of another member"].iter().for_each(|payload| forwarded.settle(payload.as_bytes()));
        assert_eq!(forwarded.lost_before(Term(1)), [""; 0]);
        assert_eq!(forwarded.lost_before(Term(2)), ["lost"]);
        forwarded.forget_older(Duration::from_secs(1));
        assert!(forwarded.is_empty() && forwarded.bytes() == 0 && forwarded.open.is_empty());
    }
}
