//! Groups that cost nothing while nothing happens in them.
//!
//! Normally every leader sends heartbeats, and every follower measures the time since the last one. With thousands of
//! groups this would be nearly all that a process does. So processes watch each other instead: each sends every other
//! one a *beat* several times in an election timeout, whatever the number of groups.
//!
//! When a leader has nothing to do for the first time in its term, it asks the followers to *rely* on its process. From
//! then on a replica gets ticks only while something is under way in it. Otherwise it sleeps. A write wakes the replicas,
//! and they fall asleep again when it is applied, without a word to each other.
//!
//! - **The leader's process ends, or is silent for an election timeout.** Its followers wake, and elect another leader.
//!   No beat is sent by a process that has given up because its disk hangs.
//! - **A follower's process is silent.** The group continues to sleep if the others are a quorum. When the process
//!   returns, the leader wakes and brings the follower up to date. Then the returned process gets its share of the
//!   leaderships.
//! - **The leader no longer leads, but its process is alive.** Nobody would notice, so the process says so in its beats
//!   until that is acknowledged.
//! - **A follower no longer relies on its leader, or waits in vain for a message.** The leader sleeps, and would not notice
//!   either. A request for votes wakes it. A follower that sends none says so in the beats, in the same way.
//!
//! None of this decides what is committed. If a group sleeps too long, it only lacks a leader for that time.

mod agreement;
mod contact;
pub(crate) mod elections;
mod note;
mod round;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::{NodeId, Term};
use kontiki_transport::Frame;

pub(crate) use crate::history::note::PROCESS;
use crate::shared::TurnContext;
pub(crate) use agreement::{Agreement, Offer, Question, Reign, Reliance};
use contact::Contact;
use elections::Elections;
use note::Note;
pub(crate) use round::Round;

/// If more groups are awake, they do not look for leaders independently of each other.
pub(crate) const FEW_GROUPS: usize = 1_000;

/// Beats in an election timeout.
const BEATS: u32 = 6;

/// What the engine notes about a group that may sleep.
#[derive(Debug, Default)]
pub(crate) struct Rest {
    /// Number of the tick at which it was last called.
    pub ticked: u32,
    /// The process that should lead this group again, because it is back.
    pub hand_to: Option<NodeId>,
    /// A process that is back, and has not heard from this leader yet.
    pub greets: Option<NodeId>,
    /// The term for which it waits in [`Elections`], and whether clients wait, too.
    pub vacant: Option<(Term, bool)>,
    /// The term in which it last had its turn there.
    pub campaigned: Option<Term>,
}

/// What happened to another process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// It has ended or started again, or is silent.
    Lost(NodeId),
    /// It can be heard again.
    Back(NodeId),
}

/// What a process knows about other processes, and the elections that wait.
#[derive(Debug)]
pub(crate) struct Sleep {
    /// Identifies this run of the process.
    boot: u64,
    /// After this time, followers that have not agreed are asked again.
    pub retry_after: Duration,
    /// Number of questions so far.
    questions: u64,
    pub elections: Elections,
    contacts: BTreeMap<NodeId, Contact>,
    next_beat: Duration,
    /// How long this process has listened to others. It does not count the time in which it was paused, or in which it
    /// was too busy to read what had arrived: that was not the silence of others.
    listened: Duration,
    /// When the last turn began.
    turned: Duration,
}

impl Sleep {
    pub fn new(boot: u64, retry_after: Duration, now: Duration) -> Sleep {
        Sleep {
            boot,
            retry_after,
            questions: 0,
            elections: Elections::default(),
            contacts: BTreeMap::new(),
            next_beat: now,
            listened: Duration::ZERO,
            turned: now,
        }
    }

    /// The time of the next beat, unless elections wait.
    pub fn idle_until(&self) -> Option<Duration> {
        self.elections.is_empty().then_some(self.next_beat)
    }

    /// A turn begins. `is_behind` means that messages have waited since the last one.
    pub fn listen(&mut self, now: Duration, is_behind: bool, timeout: Duration) {
        let passed = now.saturating_sub(std::mem::replace(&mut self.turned, now));
        if !is_behind {
            self.listened += passed.min(2 * timeout / BEATS);
        }
    }

    fn contact(&mut self, id: NodeId) -> &mut Contact {
        self.contacts.entry(id).or_insert_with(|| Contact::new(self.listened))
    }

    /// Watches this process from now on. If it is never heard, it counts as silent after an election timeout.
    pub fn watch(&mut self, id: NodeId) {
        self.contact(id);
    }

    /// A question that nobody has answered.
    pub fn question(&mut self, now: Duration) -> Question {
        self.questions += 1;
        Question { number: self.questions, sent: now, agreed: Vec::new() }
    }

    /// Asks a member whether it relies on this process.
    pub fn ask(&mut self, id: NodeId, offer: Offer) {
        self.contact(id).offers.push(offer);
    }

    /// Tells a process that what was agreed about this leadership has ended.
    pub fn give_up(&mut self, reign: Reign, id: NodeId) {
        self.contact(id).give_up(reign);
    }

    /// The processes that have been heard at some time, apart from these.
    pub fn others(&self, members: &[NodeId]) -> Vec<NodeId> {
        self.contacts.keys().copied().filter(|id| !members.contains(id)).collect()
    }

    /// The answer to an offer.
    pub fn agree(&mut self, with: NodeId, offer: Offer) {
        self.contact(with).agreed.push(offer);
    }

    /// Handles a note, and returns what remains to be done.
    pub fn receive(&mut self, from: NodeId, body: &Bytes) -> Option<(Vec<Change>, Note)> {
        let mut note = Note::decode(body)?;
        let (boot, listened) = (self.boot, self.listened);
        let changes = self.contact(from).hear(from, boot, &mut note, listened);
        Some((changes, note))
    }

    /// Returns the processes that have been silent for too long, and sends a beat if one is due.
    pub fn pass_time(&mut self, shared: &mut TurnContext) -> Vec<Change> {
        let (now, timeout) = (shared.now, shared.election_timeout());
        let silent = self
            .contacts
            .iter_mut()
            .filter_map(|(id, contact)| contact.pass_time(self.listened, timeout).then_some(*id));
        let lost = silent.map(Change::Lost).collect();
        if now >= self.next_beat && !shared.stall.has_given_up() {
            // Beats keep their times, even if one of them is late.
            let interval = timeout / BEATS;
            self.next_beat =
                now + interval - Duration::from_nanos((now.as_nanos() % interval.as_nanos().max(1)) as u64);
            for (id, contact) in &mut self.contacts {
                send(shared, *id, &contact.beat(self.boot));
            }
        }
        lost
    }

    /// Sends the questions and answers of this turn. Groups stay awake until they are answered, so these do not wait for a
    /// beat.
    pub fn send_news(&mut self, shared: &mut TurnContext) {
        if !shared.stall.has_given_up() {
            for (id, contact) in self.contacts.iter_mut().filter(|(_, contact)| contact.has_news()) {
                send(shared, *id, &contact.news(self.boot));
            }
        }
    }
}

fn send(shared: &mut TurnContext, to: NodeId, note: &Note) {
    shared.send(to, Frame::Call { group: PROCESS, id: 0, body: note.encode() });
}
