//! Proposals on their way to the leader's log, and the members that sent them.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_raft::{GroupId, NodeId, Term};
use kontiki_transport::{Frame, REFUSED_HEAD_BYTES};

use crate::machine::StateMachine;
use crate::not_taken::NotTaken;
use crate::shared::TurnContext;

/// Limit for the refused proposals in one frame.
const NAMED_MAX: usize = 10_000;

/// The member that has forwarded a proposal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sender {
    pub member: NodeId,
    /// The only term in which the proposal may be appended, if it is [bound](crate::forwarded).
    pub term: Option<Term>,
}

/// Proposals in order, each with the member that forwarded it; `None` for this member's own.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    payloads: Vec<Bytes>,
    from: Vec<Option<Sender>>,
}

impl Proposals {
    /// Adds a proposal.
    pub fn push(&mut self, from: Option<Sender>, payload: Bytes) {
        self.payloads.push(payload);
        self.from.push(from);
    }

    /// Adds proposals that a member forwarded.
    pub fn extend(&mut self, from: Sender, payloads: Vec<Bytes>) {
        payloads.into_iter().for_each(|payload| self.push(Some(from), payload));
    }

    /// The payloads in order.
    #[must_use]
    pub fn payloads(&self) -> &[Bytes] {
        &self.payloads
    }

    /// The payloads in order, for the leader to stamp.
    pub fn payloads_mut(&mut self) -> &mut [Bytes] {
        &mut self.payloads
    }

    /// Length of all payloads.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.payloads.iter().map(|payload| payload.len() as u64).sum()
    }

    /// True if there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.payloads.is_empty()
    }

    /// Drops the proposals that are bound to another term than this one, in which this replica leads. Their senders repeat them.
    pub fn keep_for(&mut self, led: Option<Term>) {
        let is_kept = |from: &Option<Sender>| from.and_then(|from| from.term).is_none_or(|term| Some(term) == led);
        if !self.from.iter().all(is_kept) {
            std::mem::take(self)
                .into_iter()
                .filter(|(from, _)| is_kept(from))
                .for_each(|(from, payload)| self.push(from, payload));
        }
    }

    /// True if all are this member's own.
    pub fn are_own(&self) -> bool {
        self.from.iter().all(Option::is_none)
    }

    /// Removes and returns the proposals for which `wanted` is true.
    #[must_use]
    pub fn split_off(&mut self, wanted: impl Fn(&Bytes) -> bool) -> Proposals {
        let (mut out, mut kept) = (Proposals::default(), Proposals::default());
        for (from, payload) in std::mem::take(self) {
            let side = if wanted(&payload) { &mut out } else { &mut kept };
            side.push(from, payload);
        }
        *self = kept;
        out
    }
}

/// Tells the members that forwarded these proposals, or the state machine, that they are in no log.
pub(crate) fn refuse<S: StateMachine>(
    machine: &mut S,
    group: GroupId,
    shared: &mut TurnContext,
    proposals: Proposals,
    why: NotTaken,
) {
    let mut heads: BTreeMap<NodeId, Vec<Bytes>> = BTreeMap::new();
    for (from, payload) in proposals {
        match from {
            None => machine.refused(payload, why),
            // A copy, so that the rest of the received data can be freed.
            Some(Sender { member, .. }) => heads.entry(member).or_default().push(head(&payload)),
        }
    }
    for (member, heads) in heads {
        for named in heads.chunks(NAMED_MAX) {
            shared.send(member, Frame::Refused { group, reason: why.code(), payloads: named.to_vec() });
        }
    }
}

fn head(payload: &Bytes) -> Bytes {
    Bytes::copy_from_slice(&payload[..payload.len().min(REFUSED_HEAD_BYTES)])
}

impl IntoIterator for Proposals {
    type Item = (Option<Sender>, Bytes);
    type IntoIter = std::iter::Zip<std::vec::IntoIter<Option<Sender>>, std::vec::IntoIter<Bytes>>;

    fn into_iter(self) -> Self::IntoIter {
        self.from.into_iter().zip(self.payloads)
    }
}
