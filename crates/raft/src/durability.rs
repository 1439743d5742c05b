//! Which writes are on disk. Each write has a ticket, and messages that rest on a write wait for its ticket (decision
//! 1).

use crate::pack::pack_fields;
use crate::planted::{bug, planted};
use crate::rare::{Empty, Rare};
use crate::short_queue::ShortQueue;
use crate::types::{Index, Ticket};

/// The writes that the driver was asked for, and how far they are durable.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Durability {
    /// The newest ticket that was issued.
    issued: Ticket,
    /// Every write up to this one is durable.
    durable: Ticket,
    /// The write that contains the newest term and vote.
    hard_state: Ticket,
    /// Appends that are not durable yet, oldest first.
    appends: Rare<Appends>,
    /// The log is durable up to this index.
    index: Index,
}

/// The queue of appends that are being written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Appends {
    queue: ShortQueue<Appended>,
}

impl Empty for Appends {
    fn empty() -> &'static Appends {
        const { &Appends { queue: ShortQueue::EMPTY } }
    }

    fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}

/// An append that is being written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Appended {
    ticket: Ticket,
    /// The last index that this write makes durable. It falls if newer entries replace some of those written.
    last: Index,
}

impl Durability {
    /// The state after a start: everything that was recovered is durable.
    pub(crate) fn new(last: Index) -> Durability {
        Durability {
            issued: Ticket(0),
            durable: Ticket(0),
            hard_state: Ticket(0),
            appends: Rare::default(),
            index: last,
        }
    }

    /// The last index up to which the log is durable.
    pub(crate) fn index(&self) -> Index {
        self.index
    }

    /// The ticket that the write of the current step will get. A step writes at most once.
    pub(crate) fn upcoming(&self) -> Ticket {
        Ticket(self.issued.0 + 1)
    }

    /// Issues the upcoming ticket.
    pub(crate) fn issue(&mut self) -> Ticket {
        self.issued = self.upcoming();
        if planted(bug::WRITES_COUNT_BEFORE_DURABLE) {
            self.persisted(self.issued);
        }
        self.issued
    }

    /// Whether messages that rest on `ticket` may be sent.
    pub(crate) fn is_durable(&self, ticket: Ticket) -> bool {
        ticket <= self.durable
    }

    /// The ticket of the newest term and vote.
    pub(crate) fn hard_state(&self) -> Ticket {
        self.hard_state
    }

    /// The term or the vote has changed. The write of the current step will contain them.
    pub(crate) fn hard_state_changed(&mut self) {
        self.hard_state = self.upcoming();
    }

    /// The write of the current step replaces everything from `first` on with entries up to `last`.
    ///
    /// Older writes may still be in progress. What they contain from `first` on is no longer part of the log, so they
    /// are shortened here. Otherwise the end of an older write would make the new entries count as durable (bugs C16,
    /// C17).
    pub(crate) fn appended(&mut self, first: Index, last: Index) {
        let kept = first.previous();
        self.index = self.index.min(kept);
        for older in self.appends.queue.iter_mut().rev() {
            if older.last <= kept || planted(bug::LATE_WRITE_COVERS_REPLACED_ENTRIES) {
                break; // `last` never falls along the queue
            }
            older.last = kept;
        }
        let ticket = self.upcoming();
        self.appends.queue.push_back(Appended { ticket, last });
    }

    /// The driver reports that all writes up to `ticket` are durable. Reports may be repeated or late (bug C19).
    pub(crate) fn persisted(&mut self, ticket: Ticket) {
        assert!(
            ticket <= self.issued,
            "write {ticket} is reported as durable, but the newest write is {}",
            self.issued
        );
        self.durable = self.durable.max(ticket);
        while let Some(oldest) = self.appends.queue.front() {
            if !self.is_durable(oldest.ticket) {
                break;
            }
            self.index = self.index.max(oldest.last);
            self.appends.queue.pop_front();
        }
    }

    /// Frees memory that an idle replica does not need.
    pub(crate) fn relax(&mut self) {
        self.appends.relax();
    }

    /// A durable snapshot has replaced the log up to `index`.
    pub(crate) fn reset(&mut self, index: Index) {
        self.appends = Rare::default();
        self.index = index;
    }
}

pack_fields!(Durability { issued, durable, hard_state, appends, index });
pack_fields!(Appends { queue });
pack_fields!(Appended { ticket, last });

#[cfg(test)]
mod tests {
    use super::*;

    fn append(durability: &mut Durability, first: u64, last: u64) -> Ticket {
        durability.appended(Index(first), Index(last));
        durability.issue()
    }

    #[test]
    fn a_late_completion_does_not_vouch_for_what_replaced_its_entries() {
        let mut durability = Durability::new(Index(3));
        let old = append(&mut durability, 4, 6);
        let new = append(&mut durability, 5, 8); // another leader replaces the entries from 5 on
        durability.persisted(old);
        assert_eq!(durability.index(), Index(4)); // what was written at 5 and 6 is no longer in the log
        durability.persisted(new);
        assert_eq!(durability.index(), Index(8));
    }

    #[test]
    fn truncation_lowers_the_durable_index() {
        let mut durability = Durability::new(Index(9));
        let ticket = append(&mut durability, 6, 6);
        assert_eq!(durability.index(), Index(5));
        durability.persisted(ticket);
        assert_eq!(durability.index(), Index(6));
    }

    #[test]
    fn twice_replaced_entries_wait_for_the_newest_write() {
        let mut durability = Durability::new(Index(0));
        let first = append(&mut durability, 1, 5);
        let second = append(&mut durability, 3, 5);
        let third = append(&mut durability, 2, 5);
        durability.persisted(first);
        assert_eq!(durability.index(), Index(1));
        durability.persisted(second);
        assert_eq!(durability.index(), Index(1));
        durability.persisted(third);
        durability.persisted(second); // a late repetition
        assert_eq!(durability.index(), Index(5));
    }

    #[test]
    fn term_and_vote_rest_on_their_own_write() {
        let mut durability = Durability::new(Index(0));
        durability.hard_state_changed();
        let vote = durability.issue();
        let entries = append(&mut durability, 1, 1);
        assert!(!durability.is_durable(durability.hard_state()));
        durability.persisted(vote);
        assert!(durability.is_durable(durability.hard_state()));
        assert!(!durability.is_durable(entries));
    }
}
