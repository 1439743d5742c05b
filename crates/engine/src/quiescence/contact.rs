//! What a process knows about one other process.

use std::collections::VecDeque;
use std::time::Duration;

use kontiki_raft::NodeId;
use kontiki_raft::planted::planted;

use crate::bug;
use crate::quiescence::control_message::ControlMessage;
use crate::quiescence::{Change, Offer, Reign};

/// Limit for leaderships that were given up and are not acknowledged.
pub(super) const GIVEN_UP_MAX: usize = 100_000;

/// Another process with members of our groups.
#[derive(Debug)]
pub(super) struct Contact {
    /// Identifies the other process's current run, once it has been heard.
    boot: Option<u64>,
    heard: Duration,
    away: bool,
    /// To be sent with the next control message.
    pub offers: Vec<Offer>,
    pub agreed: Vec<Offer>,
    /// How often the other process had to be told to discard all agreements, although this process had not restarted.
    renewals: u64,
    /// Leaderships whose agreement has ended, although the other process may not know yet. The first has the number
    /// `acknowledged + 1`.
    given_up: VecDeque<Reign>,
    acknowledged: u64,
    /// Number of the last leadership that the other process has given up, as far as it was heard here.
    received: u64,
    /// Number of control messages written for the other process, and the highest message number read from it.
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

    /// Records that this process has given up a leadership on which the other process may rely, or has stopped relying
    /// on a leadership of the other process.
    pub fn give_up(&mut self, reign: Reign) {
        if planted(bug::GIVEN_UP_NOT_TOLD) {
            return;
        }
        self.given_up.push_back(reign);
        if self.given_up.len() > GIVEN_UP_MAX {
            // The other process has not responded for a long time. When it does, it must discard all agreements.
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
    pub fn beat(&mut self, boot: u64) -> ControlMessage {
        ControlMessage { given_up: self.given_up.iter().copied().collect(), ..self.news(boot) }
    }

    /// A control message between two beats. It omits what every beat repeats.
    pub fn news(&mut self, boot: u64) -> ControlMessage {
        self.written += 1;
        ControlMessage {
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

    /// Processes a control message. `boot` identifies this process. Leaderships that are already known are removed from
    /// `message.given_up`.
    pub fn hear(&mut self, id: NodeId, boot: u64, message: &mut ControlMessage, now: Duration) -> Vec<Change> {
        let mut changes = Vec::new();
        if self.boot.is_some_and(|known| known != message.boot) && !planted(bug::NEW_RUN_NOT_NOTICED) {
            // The process has restarted, so it has forgotten its agreements and its counters start over.
            (self.away, self.received, self.read) = (true, 0, 0);
            changes.push(Change::Lost(id));
        }
        if self.away {
            changes.push(Change::Back(id));
        }
        (self.boot, self.heard, self.away) = (Some(message.boot), now, false);
        if message.number < self.read {
            message.offers.clear(); // a later message may have given up these leaderships
        }
        self.read = self.read.max(message.number);
        if message.known == boot.wrapping_add(self.renewals) {
            let news = message.received.saturating_sub(self.acknowledged).min(self.given_up.len() as u64);
            self.given_up.drain(..news as usize);
            self.acknowledged += news;
        }
        let known = self.received.saturating_sub(message.sent).min(message.given_up.len() as u64);
        self.received = self.received.max(message.sent.saturating_add(message.given_up.len() as u64));
        message.given_up.drain(..known as usize);
        changes
    }
}
