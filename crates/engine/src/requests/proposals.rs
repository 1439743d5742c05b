//! Proposals on their way to the leader's log, and the members that sent them.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_raft::{GroupId, NodeId};
use kontiki_transport::{Frame, REFUSED_HEAD_BYTES};

use crate::machine::StateMachine;
use crate::not_taken::NotTaken;
use crate::shared::TurnContext;

/// Limit for the refused proposals in one frame.
const NAMED_MAX: usize = 10_000;

/// Proposals in order, each with the member that forwarded it; `None` for this member's own.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    payloads: Vec<Bytes>,
    from: Vec<Option<NodeId>>,
}

impl Proposals {
    /// Adds a proposal.
    pub fn push(&mut self, from: Option<NodeId>, payload: Bytes) {
        self.payloads.push(payload);
        self.from.push(from);
    }

    /// Adds proposals that a member forwarded.
    pub fn extend(&mut self, from: NodeId, payloads: Vec<Bytes>) {
        payloads.into_iter().for_each(|payload| self.push(Some(from), payload));
    }

    /// The payloads in order.
    #[must_use]
    pub fn payloads(&self) -> &[Bytes] {
        &self.payloads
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
            Some(member) => heads.entry(member).or_default().push(head(&payload)),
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
    type Item = (Option<NodeId>, Bytes);
    type IntoIter = std::iter::Zip<std::vec::IntoIter<Option<NodeId>>, std::vec::IntoIter<Bytes>>;

    fn into_iter(self) -> Self::IntoIter {
        self.from.into_iter().zip(self.payloads)
    }
}
