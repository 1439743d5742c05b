//! What one process knows about another one.

use std::collections::VecDeque;
use std::time::Duration;

use kontiki_raft::NodeId;
use kontiki_raft::planted::planted;

use crate::bug;
use crate::sleep::note::Note;
use crate::sleep::{Change, Offer, Reign};

/// Limit for leaderships that were given up and are not acknowledged.
pub(super) const GIVEN_UP_MAX: usize = 100_000;

/// Another process with members of our groups.
#[derive(Debug)]
pub(super) struct Contact {
    /// Identifies its present run, once it was heard.
    boot: Option<u64>,
    heard: Duration,
    away: bool,
    /// To be sent with the next note.
    pub offers: Vec<Offer>,
    pub agreed: Vec<Offer>,
    /// How often the other process had to be told that everything is new, although this one has not started again.
    renewals: u64,
    /// Leaderships about which nothing is agreed any more, although the other process may believe so. The first one has
    /// the number `acknowledged + 1`.
    given_up: VecDeque<Reign>,
    acknowledged: u64,
    /// Number of the last leadership that the other process has given up, as far as it was heard here.
    received: u64,
    /// Number of notes that were written for the other process, and the highest number that was read from it.
    written: u64,
    read: u64,
}

impl Contact {
    pub fn new(now: Duration) -> Contact {
        Contact {
            boot: None,
            heard: now,
            away: false,
            offers: Vec::new(),
            agreed: Vec::new(),
            renewals: 0,
            given_up: VecDeque::new(),
            acknowledged: 0,
            received: 0,
            written: 0,
            read: 0,
        }
    }

    /// True if offers or answers wait for a process that is listening.
    pub fn has_news(&self) -> bool {
        !(self.away || self.offers.is_empty() && self.agreed.is_empty())
    }

    /// This process has given up a leadership on which the other one may rely, or no longer relies on one of the other.
    pub fn give_up(&mut self, reign: Reign) {
        if planted(bug::GIVEN_UP_NOT_TOLD) {
            return;
        }
        self.given_up.push_back(reign);
        if self.given_up.len() > GIVEN_UP_MAX {
            // It has not answered for long. When it does, it should rely on nothing.
            self.renewals += 1;
            self.given_up.clear();
            self.acknowledged = 0;
        }
    }

    /// True if the process has just been silent for too long.
    pub fn pass_time(&mut self, now: Duration, timeout: Duration) -> bool {
        let is_silent = now.saturating_sub(self.heard) >= timeout && !planted(bug::SILENCE_WAKES_NOBODY);
        is_silent && !std::mem::replace(&mut self.away, true)
    }

    /// The next beat for the process.
    pub fn beat(&mut self, boot: u64) -> Note {
        Note { given_up: self.given_up.iter().copied().collect(), ..self.news(boot) }
    }

    /// A note between two beats. It leaves out what every beat repeats.
    pub fn news(&mut self, boot: u64) -> Note {
        self.written += 1;
        Note {
            number: self.written,
            boot: boot.wrapping_add(self.renewals),
            known: self.boot.unwrap_or(0),
            received: self.received,
            sent: self.acknowledged,
            given_up: Vec::new(),
            offers: std::mem::take(&mut self.offers),
            agreed: std::mem::take(&mut self.agreed),
        }
    }

    /// Takes note of a beat. `boot` identifies this process. Of `note.given_up`, only what is new here remains.
    pub fn hear(&mut self, id: NodeId, boot: u64, note: &mut Note, now: Duration) -> Vec<Change> {
        let mut changes = Vec::new();
        if self.boot.is_some_and(|known| known != note.boot) && !planted(bug::NEW_RUN_NOT_NOTICED) {
            // It has forgotten on whom it relied, and counts from the beginning.
            (self.away, self.received, self.read) = (true, 0, 0);
            changes.push(Change::Lost(id));
        }
        if self.away {
            changes.push(Change::Back(id));
        }
        (self.boot, self.heard, self.away) = (Some(note.boot), now, false);
        if note.number < self.read {
            note.offers.clear(); // a later note may have given these leaderships up
        }
        self.read = self.read.max(note.number);
        if note.known == boot.wrapping_add(self.renewals) {
            let news = note.received.saturating_sub(self.acknowledged).min(self.given_up.len() as u64);
            self.given_up.drain(..news as usize);
            self.acknowledged += news;
        }
        let known = self.received.saturating_sub(note.sent).min(note.given_up.len() as u64);
        self.received = self.received.max(note.sent.saturating_add(note.given_up.len() as u64));
        note.given_up.drain(..known as usize);
        changes
    }
}
