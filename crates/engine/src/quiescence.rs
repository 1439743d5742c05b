//! Quiescence: idle groups use no CPU time and send no messages.
//!
//! Normally every leader sends heartbeats, and every follower measures the time since the last heartbeat. With
//! thousands of groups, a process would do little else. Instead, the processes monitor each other: each process sends
//! every other process a *beat* several times per election timeout, regardless of the number of groups.
//!
//! When a leader is idle for the first time in its term, it asks its followers to *rely* on its process. From then on,
//! a replica receives ticks only while it has work in progress, and is quiesced otherwise. A write wakes the replicas,
//! and they quiesce again once it is applied, without exchanging further messages.
//!
//! - **The leader's process exits, or is silent for an election timeout.** Its followers wake and elect another leader.
//!   A process that has given up because its disk hangs sends no beats.
//! - **A follower's process is silent.** The group stays quiesced if the remaining members form a quorum. When the
//!   process returns, the leader wakes and brings the follower up to date, and the returning process gets its share of
//!   the leaderships.
//! - **The leader steps down, but its process is alive.** The followers would not notice, so the process reports the
//!   change in its beats until they acknowledge it.
//! - **A follower stops relying on its leader, or waits for a message that never comes.** The quiesced leader would not
//!   notice either. A vote request wakes the leader; a follower that sends no vote request reports the change in its
//!   beats instead.
//!
//! Quiescence has no influence on what is committed. If a group stays quiesced for too long, it merely lacks a leader
//! for that time.

mod agreement;
mod contact;
mod control_message;
pub(crate) mod elections;
mod round;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::{NodeId, Term};
use kontiki_transport::Frame;

use crate::shared::TurnContext;
pub(crate) use crate::split_brain::control_message::PROCESS;
pub(crate) use agreement::{Agreement, Offer, Question, Reign, Reliance};
use contact::Contact;
use control_message::ControlMessage;
use elections::Elections;
pub(crate) use round::Round;

/// When more groups than this are awake, their elections are coordinated instead of starting independently.
pub(crate) const FEW_GROUPS: usize = 1_000;

/// Number of beats per election timeout.
const BEATS: u32 = 6;

/// The engine's bookkeeping for a group that may quiesce.
#[derive(Debug, Default)]
pub(crate) struct Rest {
    /// The tick at which the group was last visited.
    pub ticked: u32,
    /// A process that has returned and should lead this group again.
    pub hand_to: Option<NodeId>,
    /// A process that has returned and has not heard from this leader yet.
    pub greets: Option<NodeId>,
    /// The term for which the group is queued in [`Elections`], and whether clients are waiting for it.
    pub vacant: Option<(Term, bool)>,
    /// The term in which the group last had its turn in that queue.
    pub campaigned: Option<Term>,
}

/// What happened to another process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The process has exited, restarted or fallen silent.
    Lost(NodeId),
    /// The process is reachable again.
    Back(NodeId),
}

/// What a process knows about the other processes, and its queue of pending elections.
#[derive(Debug)]
pub(crate) struct Quiescence {
    /// Identifies this run of the process.
    boot: u64,
    /// After this time, followers that have not agreed are asked again.
    pub retry_after: Duration,
    /// Number of questions asked so far.
    questions: u64,
    pub elections: Elections,
    contacts: BTreeMap<NodeId, Contact>,
    next_beat: Duration,
    /// How long this process has been listening to the others. Time during which it was paused, or too busy to read
    /// incoming messages, does not count, because the others were not necessarily silent.
    listened: Duration,
    /// When the last turn began.
    turned: Duration,
}

impl Quiescence {
    pub fn new(boot: u64, retry_after: Duration, now: Duration) -> Quiescence {
        Quiescence {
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

    /// The time of the next beat, unless elections are pending.
    pub fn idle_until(&self) -> Option<Duration> {
        self.elections.is_empty().then_some(self.next_beat)
    }

    /// Starts a turn. `is_behind` means that messages have been waiting since the previous turn.
    pub fn listen(&mut self, now: Duration, is_behind: bool, timeout: Duration) {
        let passed = now.saturating_sub(std::mem::replace(&mut self.turned, now));
        if !is_behind {
            self.listened += passed.min(2 * timeout / BEATS);
        }
    }

    fn contact(&mut self, id: NodeId) -> &mut Contact {
        self.contacts.entry(id).or_insert_with(|| Contact::new(self.listened))
    }

    /// Starts monitoring a process. A process that is never heard counts as silent after an election timeout.
    pub fn watch(&mut self, id: NodeId) {
        self.contact(id);
    }

    /// Creates a question that no follower has answered yet.
    pub fn question(&mut self, now: Duration) -> Question {
        self.questions += 1;
        Question { number: self.questions, sent: now, agreed: Vec::new() }
    }

    /// Asks a member whether it relies on this process.
    pub fn ask(&mut self, id: NodeId, offer: Offer) {
        self.contact(id).offers.push(offer);
    }

    /// Tells a process that the agreement about this leadership has ended.
    pub fn give_up(&mut self, reign: Reign, id: NodeId) {
        self.contact(id).give_up(reign);
    }

    /// The processes that have ever been heard, excluding `members`.
    pub fn others(&self, members: &[NodeId]) -> Vec<NodeId> {
        self.contacts.keys().copied().filter(|id| !members.contains(id)).collect()
    }

    /// Accepts an offer.
    pub fn agree(&mut self, with: NodeId, offer: Offer) {
        self.contact(with).agreed.push(offer);
    }

    /// Handles a control message, and returns what the engine still has to process.
    pub fn receive(&mut self, from: NodeId, body: &Bytes) -> Option<(Vec<Change>, ControlMessage)> {
        let mut message = ControlMessage::decode(body)?;
        let (boot, listened) = (self.boot, self.listened);
        let changes = self.contact(from).hear(from, boot, &mut message, listened);
        Some((changes, message))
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
            // Beats stay on their schedule even if one of them is late.
            let interval = timeout / BEATS;
            self.next_beat =
                now + interval - Duration::from_nanos((now.as_nanos() % interval.as_nanos().max(1)) as u64);
            for (id, contact) in &mut self.contacts {
                send(shared, *id, &contact.beat(self.boot));
            }
        }
        lost
    }

    /// Sends this turn's offers and acceptances. Groups stay awake until their offers are accepted, so these messages
    /// do not wait for the next beat.
    pub fn send_news(&mut self, shared: &mut TurnContext) {
        if !shared.stall.has_given_up() {
            for (id, contact) in self.contacts.iter_mut().filter(|(_, contact)| contact.has_news()) {
                send(shared, *id, &contact.news(self.boot));
            }
        }
    }
}

fn send(shared: &mut TurnContext, to: NodeId, message: &ControlMessage) {
    shared.send(to, Frame::Call { group: PROCESS, id: 0, body: message.encode() });
}
