//! Changes of the configuration that the leader was asked for, and their outcome.
//!
//! A change takes a while, but the leader responds to each request at once. So a member repeats its request, with the
//! same number, until the change is finished. The leader makes one change at a time. It forgets all requests when it
//! loses the leadership. The next leader then receives them as new ones, and finds that some are already done.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kontiki_raft::{ChangeRefusal, MemberChange, NodeId};
use tokio::sync::watch;

/// Most requests that are remembered.
const REQUESTS_MAX: usize = 1_000;
/// How long they are remembered.
const REMEMBERED: Duration = Duration::from_secs(60);

/// A change of the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeRequest {
    /// Removes a member.
    Remove(u64),
    /// Makes a learner a voter.
    Promote(u64),
    /// Sets a member's leadership priority.
    SetPriority(u64, u8),
}

impl ChangeRequest {
    pub(crate) fn change(self) -> MemberChange {
        match self {
            ChangeRequest::Remove(id) => MemberChange::Remove(NodeId(id)),
            ChangeRequest::Promote(id) => MemberChange::Promote(NodeId(id)),
            ChangeRequest::SetPriority(id, priority) => MemberChange::SetPriority(NodeId(id), priority),
        }
    }
}

/// The progress of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeStatus {
    /// Not finished yet.
    Open,
    /// The configuration contains the change.
    Done,
    /// The member does not exist.
    NotMember,
    /// The member is not a learner.
    NotLearner,
    /// The learner is too far behind, or its disk is not known yet.
    NotReady,
    /// There would be no voter left.
    NoVoter,
}

impl ChangeStatus {
    /// The outcome of a refused change. None if it should be tried again.
    pub(crate) fn refused(refusal: ChangeRefusal) -> Option<ChangeStatus> {
        match refusal {
            ChangeRefusal::NotLeader(_)
            | ChangeRefusal::Transferring
            | ChangeRefusal::TooEarly
            | ChangeRefusal::Unfinished(_) => None,
            ChangeRefusal::NotMember(_) => Some(ChangeStatus::NotMember),
            ChangeRefusal::NotLearner(_) => Some(ChangeStatus::NotLearner),
            ChangeRefusal::Behind { .. } | ChangeRefusal::Unbound(_) => Some(ChangeStatus::NotReady),
            ChangeRefusal::NoVoter => Some(ChangeStatus::NoVoter),
            // The first two mean that the change is already done. The others belong to changes that are never requested
            // here.
            ChangeRefusal::Member(_)
            | ChangeRefusal::Nothing
            | ChangeRefusal::NotVoter(_)
            | ChangeRefusal::BadLease(_) => Some(ChangeStatus::Done),
        }
    }

    /// Encodes the response, which is never empty.
    pub(crate) fn encode(self) -> Bytes {
        let code = match self {
            ChangeStatus::Open => 1,
            ChangeStatus::Done => 2,
            ChangeStatus::NotMember => 3,
            ChangeStatus::NotLearner => 4,
            ChangeStatus::NotReady => 5,
            ChangeStatus::NoVoter => 6,
        };
        let mut out = BytesMut::with_capacity(1);
        out.put_u8(code);
        out.freeze()
    }

    /// Decodes a response. None if it is malformed.
    pub(crate) fn decode(mut bytes: &[u8]) -> Option<ChangeStatus> {
        match (bytes.try_get_u8().ok()?, bytes.is_empty()) {
            (1, true) => Some(ChangeStatus::Open),
            (2, true) => Some(ChangeStatus::Done),
            (3, true) => Some(ChangeStatus::NotMember),
            (4, true) => Some(ChangeStatus::NotLearner),
            (5, true) => Some(ChangeStatus::NotReady),
            (6, true) => Some(ChangeStatus::NoVoter),
            _ => None,
        }
    }
}

/// The requests to this leader, by number.
#[derive(Debug, Default)]
pub(crate) struct ChangeRequests {
    known: BTreeMap<u64, Known>,
    arrivals: u64,
    /// Grows with every new request.
    pub arrived: watch::Sender<u64>,
}

#[derive(Debug)]
struct Known {
    request: ChangeRequest,
    state: ChangeStatus,
    arrival: u64,
    since: Duration,
}

impl ChangeRequests {
    /// Returns the progress of a change. A new request is added.
    pub fn ask(&mut self, now: Duration, number: u64, request: ChangeRequest) -> ChangeStatus {
        if let Some(known) = self.known.get(&number) {
            return known.state;
        }
        self.known.retain(|_, known| known.state == ChangeStatus::Open || now.saturating_sub(known.since) < REMEMBERED);
        if self.known.len() < REQUESTS_MAX {
            self.arrivals += 1;
            let known = Known { request, state: ChangeStatus::Open, arrival: self.arrivals, since: now };
            self.known.insert(number, known);
            self.arrived.send_modify(|count| *count += 1);
        }
        ChangeStatus::Open
    }

    /// The oldest change that is not finished.
    pub fn next(&self) -> Option<(u64, ChangeRequest)> {
        let open = self.known.iter().filter(|(_, known)| known.state == ChangeStatus::Open);
        open.min_by_key(|(_, known)| known.arrival).map(|(number, known)| (*number, known.request))
    }

    /// Records the outcome of a change.
    pub fn end(&mut self, number: u64, state: ChangeStatus) {
        if let Some(known) = self.known.get_mut(&number) {
            known.state = state;
        }
    }

    /// Forgets all requests, because this member is not the leader any more.
    pub fn forget(&mut self) {
        self.known.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Duration = Duration::ZERO;

    #[test]
    fn a_change_is_taken_once_and_its_end_is_remembered() {
        let mut requests = ChangeRequests::default();
        assert_eq!(requests.ask(START, 9, ChangeRequest::Remove(1)), ChangeStatus::Open);
        assert_eq!(requests.ask(START, 3, ChangeRequest::Promote(2)), ChangeStatus::Open);
        assert_eq!(requests.ask(START, 9, ChangeRequest::Remove(1)), ChangeStatus::Open);
        assert_eq!(requests.next(), Some((9, ChangeRequest::Remove(1))), "the one that came first");
        requests.end(9, ChangeStatus::Done);
        assert_eq!(requests.ask(START, 9, ChangeRequest::Remove(1)), ChangeStatus::Done);
        assert_eq!(requests.next(), Some((3, ChangeRequest::Promote(2))));
        requests.forget();
        assert_eq!(requests.next(), None);
    }

    #[test]
    fn states_survive_the_wire() {
        let states = [
            ChangeStatus::Open,
            ChangeStatus::Done,
            ChangeStatus::NotMember,
            ChangeStatus::NotLearner,
            ChangeStatus::NotReady,
            ChangeStatus::NoVoter,
        ];
        for state in states {
            assert_eq!(ChangeStatus::decode(&state.encode()), Some(state));
        }
        for bytes in [&[][..], &[0], &[7], &[1, 1]] {
            assert_eq!(ChangeStatus::decode(bytes), None);
        }
    }

    #[test]
    fn finished_requests_are_remembered_for_a_minute_and_open_ones_for_longer() {
        let mut requests = ChangeRequests::default();
        let mut arrived = requests.arrived.subscribe();
        requests.ask(START, 1, ChangeRequest::Remove(1));
        assert_eq!(*arrived.borrow_and_update(), 1);
        requests.ask(START, 1, ChangeRequest::Remove(1));
        assert!(!arrived.has_changed().unwrap());
        requests.ask(START, 2, ChangeRequest::Remove(2));
        requests.end(1, ChangeStatus::NoVoter);
        requests.end(77, ChangeStatus::Done);
        let mut ask = |now, number| requests.ask(now, number, ChangeRequest::Remove(number));
        ask(REMEMBERED - Duration::from_millis(1), 3); // only a new request removes old ones
        assert_eq!(ask(REMEMBERED, 1), ChangeStatus::NoVoter);
        ask(REMEMBERED, 4);
        assert_eq!(ask(REMEMBERED, 1), ChangeStatus::Open, "it is forgotten, so this is a new one");
        assert_eq!(requests.next(), Some((2, ChangeRequest::Remove(2))));
    }

    #[test]
    fn no_more_than_a_thousand_requests_wait() {
        let mut requests = ChangeRequests::default();
        for number in 0..=REQUESTS_MAX as u64 {
            assert_eq!(requests.ask(START, number, ChangeRequest::Promote(number)), ChangeStatus::Open);
        }
        assert_eq!((requests.known.len(), *requests.arrived.borrow()), (REQUESTS_MAX, REQUESTS_MAX as u64));
    }

    #[test]
    fn refusals_of_raft_end_a_change_or_let_it_wait() {
        let (id, index) = (NodeId(7), kontiki_raft::Index(1));
        let lease = kontiki_raft::Lease { ticks: 1, drift_permille: 0 };
        for (refusal, expected) in [
            (ChangeRefusal::NotLeader(None), None),
            (ChangeRefusal::Transferring, None),
            (ChangeRefusal::TooEarly, None),
            (ChangeRefusal::Unfinished(index), None),
            (ChangeRefusal::NotMember(id), Some(ChangeStatus::NotMember)),
            (ChangeRefusal::NotLearner(id), Some(ChangeStatus::NotLearner)),
            (ChangeRefusal::Behind { learner: id, matched: index, last: index }, Some(ChangeStatus::NotReady)),
            (ChangeRefusal::Unbound(id), Some(ChangeStatus::NotReady)),
            (ChangeRefusal::NoVoter, Some(ChangeStatus::NoVoter)),
            (ChangeRefusal::Member(id), Some(ChangeStatus::Done)),
            (ChangeRefusal::Nothing, Some(ChangeStatus::Done)),
            (ChangeRefusal::NotVoter(id), Some(ChangeStatus::Done)),
            (ChangeRefusal::BadLease(lease), Some(ChangeStatus::Done)),
        ] {
            assert_eq!(ChangeStatus::refused(refusal), expected, "{refusal:?}");
        }
        assert_eq!(ChangeRequest::Remove(7).change(), MemberChange::Remove(id));
        assert_eq!(ChangeRequest::Promote(7).change(), MemberChange::Promote(id));
    }
}
