//! Proposals that wait for a leader.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::planted::planted;

use crate::bug;
use crate::requests::proposals::{Proposals, Sender};
use crate::shared::TurnContext;

/// Waiting proposals in the order of their arrival, up to a limit in bytes. They are in no log and on no way to one, so
/// proposing them later cannot apply one twice.
#[derive(Debug, Default)]
pub struct Parked {
    payloads: VecDeque<(Duration, Option<Sender>, Bytes)>,
    bytes: u64,
}

impl Parked {
    /// Keeps a proposal. Returns it if that would exceed `bytes_max`.
    fn push(&mut self, now: Duration, from: Option<Sender>, payload: Bytes, bytes_max: u64) -> Option<Bytes> {
        let bytes = payload.len() as u64;
        if self.bytes + bytes > bytes_max && !planted(bug::PARKED_WITHOUT_LIMIT) {
            return Some(payload);
        }
        self.bytes += bytes;
        self.payloads.push_back((now, from, payload));
        None
    }

    /// Keeps the proposals that fit, and returns the others.
    pub fn keep(&mut self, shared: &TurnContext, proposals: Proposals) -> Proposals {
        let mut left = Proposals::default();
        for (from, payload) in proposals {
            if let Some(back) = self.push(shared.now, from, payload, shared.settings.parked_bytes_max) {
                left.push(from, back);
            }
        }
        left
    }

    /// Removes proposals that arrived before `time`.
    pub fn forget_older(&mut self, time: Duration) {
        while let Some((since, _, payload)) = self.payloads.front()
            && *since < time
        {
            self.bytes -= payload.len() as u64;
            self.payloads.pop_front();
        }
    }

    /// Length of all waiting proposals.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// True if no proposal is waiting.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.payloads.is_empty()
    }

    /// Removes and returns all.
    pub fn take(&mut self) -> Proposals {
        self.bytes = 0;
        let mut taken = Proposals::default();
        self.payloads.drain(..).for_each(|(_, from, payload)| taken.push(from, payload));
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_bound_is_in_bytes_and_taking_frees_it() {
        let mut parked = Parked::default();
        let proposal = Bytes::from_static(b"1234");
        assert_eq!(parked.push(SECOND, None, proposal.clone(), 8), None);
        assert_eq!(parked.push(SECOND, None, proposal.clone(), 8), None);
        assert_eq!(parked.push(SECOND, None, proposal.clone(), 8), Some(proposal.clone()), "the third does not fit");
        assert_eq!(parked.take().payloads().len(), 2);
        assert!(parked.is_empty());
        assert_eq!(parked.push(SECOND, None, proposal, 8), None);
    }

    #[test]
    fn what_waits_too_long_is_dropped() {
        let mut parked = Parked::default();
        parked.push(SECOND, None, Bytes::from_static(b"old"), 8);
        parked.push(2 * SECOND, None, Bytes::from_static(b"new"), 8);
        parked.forget_older(2 * SECOND);
        assert_eq!(parked.take().payloads(), [Bytes::from_static(b"new")]);
    }
}
