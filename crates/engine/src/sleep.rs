//! Groups that cost nothing while nothing happens in them.
//!
//! Normally every leader sends heartbeats, and every follower measures the time since the last one. With thousands of
//! groups this would be nearly all that a process does. So processes watch each other instead: each sends every other
//! one a *beat* several times in an election timeout, whatever the number of groups.
//!
//! When nothing has happened in a group for a while, its leader asks the followers to *rely* on its process. A follower
//! that agrees needs no ticks. When all have agreed, the leader needs none either: the group sleeps. Anything that
//! happens in it wakes it, without a word to the others.
//!
//! - **The leader's process ends, or is silent for an election timeout.** Its followers wake, and elect another leader.
//!   No beat is sent while the log's disk hangs.
//! - **A follower's process is silent.** The group continues to sleep if the others are a quorum. When the process
//!   returns, the leader wakes and brings the follower up to date. Then the returned process gets its share of the
//!   leaderships.
//! - **The leader no longer leads, but its process is alive.** Nobody would notice, so the process says so in its beats
//!   until that is acknowledged.
//!
//! None of this decides what is committed. If a group sleeps too long, it only lacks a leader for that time.

mod contact;
pub(crate) mod elections;
mod note;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::{GroupId, Index, Node, NodeId, RoleKind, Term};
use kontiki_transport::Frame;

use crate::shared::Shared;
use crate::table::Place;
use contact::Contact;
use elections::Elections;
use note::Note;

/// Notes between processes are calls to this group. Its number is reserved.
pub(crate) const PROCESS: GroupId = GroupId(u64::MAX);

/// If more groups are awake, they do not look for leaders independently of each other.
pub(crate) const FEW_GROUPS: usize = 1_000;

/// Beats in an election timeout.
const BEATS: u32 = 6;

/// The leadership of a group in a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Reign {
    pub group: GroupId,
    pub term: Term,
}

/// A leader's question whether a follower relies on its process. The answer repeats it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Offer {
    pub reign: Reign,
    /// The last entry. The follower must know that it is committed.
    pub last: Index,
}

/// What two processes have agreed on for one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Reliance {
    /// Nothing: it needs ticks.
    #[default]
    None,
    /// This replica leads, and others may rely on it.
    Given {
        /// The term in which it leads.
        term: Term,
        /// The configuration whose members may rely on it.
        members: Index,
    },
    /// This replica follows, and relies on the leader of this term.
    Taken(Term),
}

impl Reliance {
    /// The agreement that fits the present role and term of a replica.
    pub fn of(node: &Node) -> Reliance {
        if node.role() == RoleKind::Leader {
            Reliance::Given { term: node.term(), members: node.configuration_index() }
        } else {
            Reliance::Taken(node.term())
        }
    }
}

/// What the engine notes about the ticks of a group.
#[derive(Debug, Default)]
pub(crate) struct Rest {
    /// True if the group needs ticks, so that it is in the [round](Sleep::round).
    pub awake: bool,
    /// When something last happened in it.
    pub stirred: Duration,
    /// Number of the last tick that it got, or that it did not need.
    pub ticked: u32,
    /// The process that should lead this group again, because it is back.
    pub hand_to: Option<NodeId>,
    /// A process that is back, and has not heard from this leader yet.
    pub greets: Option<NodeId>,
    /// The term for which it waits in [`Elections`], and whether clients wait, too.
    pub vacant: Option<(Term, bool)>,
    /// Set while nothing happens in a group whose leader is here.
    pub settling: Option<Box<Settling>>,
}

/// A group in which nothing has happened lately, and whose leader is here.
#[derive(Debug)]
pub(crate) struct Settling {
    since: Duration,
    /// When the followers were last asked whether they rely on this process.
    asked: Option<Duration>,
    last: Index,
    agreed: Vec<NodeId>,
}

impl Settling {
    /// Nothing has been under way `since` then in a group that this process leads, and `last` is its last entry.
    pub fn note(settling: &mut Option<Box<Settling>>, last: Index, since: Duration) -> &mut Settling {
        if settling.as_ref().is_some_and(|settling| settling.last != last) {
            *settling = None;
        }
        settling.get_or_insert_with(|| Box::new(Settling { since, asked: None, last, agreed: Vec::new() }))
    }

    /// True if that has been so for `quiet`, and all of `others` rely on this process. The group can then sleep.
    pub fn is_over(&self, quiet: Duration, others: &[NodeId], now: Duration) -> bool {
        now.saturating_sub(self.since) >= quiet && others.iter().all(|id| self.agreed.contains(id))
    }

    /// True if the followers should be asked now, for the first time or again.
    pub fn is_question_due(&self, quiet: Duration, now: Duration) -> bool {
        let is_over = |since: Duration| now.saturating_sub(since) >= quiet;
        is_over(self.since) && self.asked.is_none_or(is_over)
    }

    /// A follower relies on this process.
    pub fn agree(&mut self, from: NodeId, last: Index) {
        if self.last == last && !self.agreed.contains(&from) {
            self.agreed.push(from);
        }
    }
}

/// What happened to another process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// It has ended or started again, or is silent.
    Lost(NodeId),
    /// It can be heard again.
    Back(NodeId),
}

/// Which groups of a process are awake, and what it knows about other processes.
#[derive(Debug)]
pub(crate) struct Sleep {
    /// Identifies this run of the process.
    boot: u64,
    /// How long nothing must have happened in a group.
    pub quiet: Duration,
    /// The groups that need ticks, in the order in which they get them.
    pub round: VecDeque<Place>,
    /// Those of them that stand for election. They get every tick.
    pub candidates: VecDeque<Place>,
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
    pub fn new(boot: u64, quiet: Duration, now: Duration) -> Sleep {
        Sleep {
            boot,
            quiet,
            round: VecDeque::new(),
            candidates: VecDeque::new(),
            elections: Elections::default(),
            contacts: BTreeMap::new(),
            next_beat: now,
            listened: Duration::ZERO,
            turned: now,
        }
    }

    /// Something happens in a group, so it needs ticks. `tick` is the number of the last one.
    pub fn wake(&mut self, place: Place, rest: &mut Rest, tick: u32) {
        if !std::mem::replace(&mut rest.awake, true) {
            rest.ticked = tick;
            self.round.push_back(place);
        }
    }

    /// Number of groups that are awake.
    pub fn awake(&self) -> usize {
        self.round.len() + self.candidates.len()
    }

    /// The time of the next beat, if nothing else is due before.
    pub fn idle_until(&self) -> Option<Duration> {
        (self.awake() == 0 && self.elections.is_empty() && !self.contacts.values().any(Contact::has_news))
            .then_some(self.next_beat)
    }

    /// A turn begins. `is_behind` means that messages have waited since the last one.
    pub fn listen(&mut self, now: Duration, is_behind: bool, timeout: Duration) {
        let passed = now.saturating_sub(std::mem::replace(&mut self.turned, now));
        if !is_behind {
            self.listened += passed.min(2 * timeout / BEATS);
        }
    }

    /// True if nothing was heard from this process for an election timeout.
    pub fn is_silent(&self, id: NodeId) -> bool {
        self.contacts.get(&id).is_some_and(Contact::is_away)
    }

    /// Asks these members whether they rely on this process.
    pub fn ask(&mut self, settling: &mut Settling, offer: Offer, others: &[NodeId], now: Duration) {
        settling.asked = Some(now);
        for id in others.iter().filter(|id| !settling.agreed.contains(id)) {
            self.contacts.entry(*id).or_insert_with(|| Contact::new(self.listened)).offers.push(offer);
        }
    }

    /// This process no longer leads a group, but these members may rely on it.
    pub fn give_up(&mut self, reign: Reign, members: impl Iterator<Item = NodeId>) {
        for id in members {
            if let Some(contact) = self.contacts.get_mut(&id) {
                contact.give_up(reign);
            }
        }
    }

    /// The processes that have been heard at some time, apart from these.
    pub fn others(&self, members: &[NodeId]) -> Vec<NodeId> {
        self.contacts.keys().copied().filter(|id| !members.contains(id)).collect()
    }

    /// The answer to an offer.
    pub fn agree(&mut self, with: NodeId, offer: Offer) {
        if let Some(contact) = self.contacts.get_mut(&with) {
            contact.agreed.push(offer);
        }
    }

    /// Handles a note, and returns what remains to be done.
    pub fn receive(&mut self, from: NodeId, body: &Bytes) -> Option<(Vec<Change>, Note)> {
        let mut note = Note::decode(body)?;
        let contact = self.contacts.entry(from).or_insert_with(|| Contact::new(self.listened));
        let changes = contact.hear(from, self.boot, &mut note, self.listened);
        Some((changes, note))
    }

    /// Returns the processes that have been silent for too long, and sends a beat if one is due.
    pub fn pass_time(&mut self, shared: &mut Shared) -> Vec<Change> {
        let (now, timeout) = (shared.now, shared.election_timeout());
        let silent = self
            .contacts
            .iter_mut()
            .filter_map(|(id, contact)| contact.pass_time(self.listened, timeout).then_some(*id));
        let lost = silent.map(Change::Lost).collect();
        if self.round.is_empty() {
            self.round.shrink_to(FEW_GROUPS);
        }
        if !shared.stall.hangs() {
            let is_due = now >= self.next_beat;
            if is_due {
                // Beats keep their times, even if one of them is late.
                let interval = timeout / BEATS;
                self.next_beat =
                    now + interval - Duration::from_nanos((now.as_nanos() % interval.as_nanos().max(1)) as u64);
            }
            // Groups stay awake until their questions are answered, so these do not wait for a beat.
            for (id, contact) in self.contacts.iter_mut().filter(|(_, contact)| is_due || contact.has_news()) {
                let body = contact.write(self.boot).encode();
                shared.send(*id, Frame::Call { group: PROCESS, id: 0, body });
            }
        }
        lost
    }
}
