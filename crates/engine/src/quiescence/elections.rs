//! Schedules elections when thousands of groups have no leader.
//!
//! If all these groups started elections at once, the elections would time out and restart indefinitely. Their election
//! timers are therefore stopped. Each process is responsible for a share of the groups and runs a few hundred elections
//! at a time, starting with the groups that have waiting clients. It takes on the share of another process only if that
//! process has not succeeded for a while.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use kontiki_raft::{NodeId, Term};

use crate::table::GroupSlot;

/// Limit for the elections that this process has started and that are not decided.
const RUNNING_MAX: usize = 256;

/// A group that has no leader in this term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Vacancy {
    pub place: GroupSlot,
    pub term: Term,
}

/// How soon this process should stand for election in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// Clients are waiting.
    First,
    /// The group belongs to this process's share.
    Soon,
    /// Another member should have been elected by this time.
    After(Duration),
}

/// The groups that wait for an election, and those that have one.
#[derive(Debug, Default)]
pub(crate) struct Elections {
    soon: VecDeque<Vacancy>,
    later: VecDeque<(Duration, Vacancy)>,
    /// Elections in progress, each with the time after which it stops holding up other elections.
    running: Vec<(GroupSlot, Duration)>,
    /// After startup, elections wait until this time for voters that are not connected yet.
    opens: Duration,
    awaited: BTreeSet<NodeId>,
    connected: BTreeSet<NodeId>,
}

impl Elections {
    /// Delays elections until the connections are established, or at most until this time, because vote requests would
    /// be lost.
    pub fn await_connections(&mut self, until: Duration) {
        self.opens = until;
    }

    pub fn connected(&mut self, peer: NodeId) {
        self.connected.insert(peer);
    }

    /// Adds a group with its other voters.
    pub fn add(&mut self, vacancy: Vacancy, urgency: Urgency, voters: impl Iterator<Item = NodeId>) {
        self.awaited.extend(voters);
        match urgency {
            Urgency::First => self.soon.push_front(vacancy),
            Urgency::Soon => self.soon.push_back(vacancy),
            Urgency::After(due) => self.later.push_back((due, vacancy)),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.soon.is_empty() && self.later.is_empty()
    }

    /// The next group in which an election may begin now.
    pub fn next(&mut self, now: Duration) -> Option<Vacancy> {
        if self.running.len() >= RUNNING_MAX || now < self.opens && !self.awaited.is_subset(&self.connected) {
            return None;
        }
        let next = self.soon.pop_front().or_else(|| {
            self.later.front().filter(|(due, _)| *due <= now)?;
            self.later.pop_front().map(|(_, vacancy)| vacancy)
        });
        if self.is_empty() {
            (self.soon, self.later) = Default::default(); // they may have been long
        }
        next
    }

    pub fn begun(&mut self, place: GroupSlot, until: Duration) {
        self.running.push((place, until));
    }

    /// Forgets elections that are decided or take too long.
    pub fn make_room(&mut self, now: Duration, mut is_undecided: impl FnMut(GroupSlot) -> bool) {
        if self.running.len() >= RUNNING_MAX {
            self.running.retain(|(place, until)| now < *until && is_undecided(*place));
        }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_raft::GroupId;

    use super::*;
    use crate::table::Table;

    const SECOND: Duration = Duration::from_secs(1);

    fn vacancy(term: u64) -> Vacancy {
        Vacancy { place: Table::default().insert(GroupId(1), ()), term: Term(term) }
    }

    #[test]
    fn clients_come_first_and_the_shares_of_others_last() {
        let mut elections = Elections::default();
        elections.await_connections(5 * SECOND);
        for (term, urgency) in (1..).zip([Urgency::After(SECOND), Urgency::Soon, Urgency::Soon, Urgency::First]) {
            elections.add(vacancy(term), urgency, [NodeId(2)].into_iter());
        }
        assert_eq!(elections.next(SECOND), None, "a voter is not connected");
        elections.connected(NodeId(2));
        let order: Vec<_> = std::iter::from_fn(|| elections.next(Duration::ZERO)).collect();
        assert_eq!(order, [4, 2, 3].map(vacancy));
        assert_eq!(
            (elections.is_empty(), elections.next(SECOND), elections.is_empty()),
            (false, Some(vacancy(1)), true)
        );
        elections.add(vacancy(5), Urgency::Soon, [NodeId(3)].into_iter());
        assert_eq!(elections.next(5 * SECOND), Some(vacancy(5)), "a voter that is down is not awaited for ever");
    }

    #[test]
    fn elections_wait_for_earlier_ones_but_not_for_ever() {
        for (now, undecided, begins) in [(0, true, false), (0, false, true), (1, true, true)] {
            let mut elections = Elections::default();
            elections.add(vacancy(1), Urgency::Soon, [].into_iter());
            (0..RUNNING_MAX).for_each(|_| elections.begun(vacancy(0).place, SECOND));
            elections.make_room(now * SECOND, |_| undecided);
            assert_eq!(elections.next(now * SECOND).is_some(), begins);
        }
    }
}
