//! What a leader knows about one follower, and how it sends to it.
//!
//! ```text
//!                accepted                      needs compacted entries
//!   probe ───────────────────▶ replicate ───────────────────────────────▶ snapshot
//!     ▲                            │                                         │
//!     ├── rejected, silent, reset ─┘          accepted, connecting to the log│──▶ replicate
//!     └── installed, failed, silent ─────────────────────────────────────────┘
//! ```
//!
//! A **probe** looks for the last entry that both logs have, and waits for the reply to each message. **Replicate**
//! sends entries without waiting for replies, up to the limits of a window. During a **snapshot** nothing else is sent;
//! this state always ends (bugs S01, S02).

use crate::interface::Settings;
use crate::pack::{Pack, Packer, Unpacker, pack_fields};
use crate::planted::{bug, planted};
use crate::short_queue::ShortQueue;
use crate::types::{Incarnation, Index, NodeId};

/// What a leader knows about one follower or learner. Times are ticks since the election.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Progress {
    pub(crate) id: NodeId,
    /// The configuration entry with which this membership began, or zero if the follower was a member when the leader
    /// was elected. Only replies that name it count (bug M30).
    pub(crate) session: Index,
    /// The disk of the follower, as it was named in the first reply of this session.
    pub(crate) incarnation: Option<Incarnation>,
    /// Up to here, the follower's log is durable and equal to the leader's. Late replies never lower it (bug C06); it
    /// falls only if the follower reports that its disk has lost entries.
    pub(crate) match_index: Index,
    /// The next entry to send. It is always greater than `match_index` (bug L09).
    pub(crate) next_index: Index,
    pub(crate) pace: Pace,
    /// Entries that were sent and not acknowledged yet.
    pub(crate) window: Window,
    /// When the follower last acknowledged entries, or when a message was sent while none was in the window.
    pub(crate) waiting_since: u64,
    /// When the last message from the follower arrived.
    pub(crate) last_contact: u64,
    /// The newest heartbeat round that the follower has acknowledged.
    pub(crate) round: u64,
    /// The commit index that the follower knows, if no message was lost.
    pub(crate) commit_sent: Index,
    /// When the heartbeat was sent whose reply promised that the follower votes for nobody else for a while.
    pub(crate) promised_since: Option<u64>,
    pub(crate) catch_up: CatchUp,
}

/// The rounds in which a new member catches up (§4.2.1, Figure 4.5). Each round sends everything that was in the log
/// when the round began. If a round takes at most an election timeout, the next one will be as short.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CatchUp {
    /// The last index of the log when the round began.
    target: Index,
    began: u64,
    /// The last complete round was short.
    short: bool,
}

impl CatchUp {
    fn on_accepted(&mut self, matched: Index, last: Index, now: u64, timeout: u64) {
        if matched >= self.target {
            self.short = now.saturating_sub(self.began) <= timeout;
            (self.target, self.began) = (last, now);
        }
    }
}

/// How the leader sends entries to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Pace {
    /// One message at a time.
    Probe(Option<Probe>),
    /// A stream of messages, limited by the window.
    Replicate,
    /// Nothing until the snapshot is installed. `since` is the time when it began.
    Snapshot { since: u64 },
}

/// The message to which a probing leader waits for a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Probe {
    /// `prev.index` of the message.
    pub(crate) prev: Index,
    /// When it was sent.
    pub(crate) at: u64,
}

impl Progress {
    /// The leader assumes that the follower has everything before `next`, and knows nothing for certain.
    pub(crate) fn new(id: NodeId, session: Index, next: Index, now: u64) -> Progress {
        Progress {
            id,
            session,
            incarnation: None,
            match_index: Index(0),
            next_index: next,
            pace: Pace::Probe(None),
            window: Window::default(),
            waiting_since: now,
            last_contact: now,
            round: 0,
            commit_sent: Index(0),
            promised_since: None,
            catch_up: CatchUp { target: next.previous(), began: now, short: false },
        }
    }

    /// Updates the rounds of catching up. `last` is the last index of the leader's log.
    pub(crate) fn record_round(&mut self, last: Index, now: u64, timeout: u64) {
        self.catch_up.on_accepted(self.match_index, last, now, timeout);
    }

    /// Whether the follower could vote without delaying commits: its last round was short, and so is the current one.
    pub(crate) fn has_caught_up(&self, last: Index, now: u64, timeout: u64) -> bool {
        let lively = now.saturating_sub(self.last_contact) <= timeout;
        let short = self.catch_up.short && now.saturating_sub(self.catch_up.began) <= timeout;
        lively && self.match_index > Index(0) && (self.match_index == last || short)
    }

    /// Whether the follower has the whole log on disk, and nothing is on its way to it.
    pub(crate) fn has_everything(&self, last: Index) -> bool {
        self.match_index == last && self.pace == Pace::Replicate && self.window.is_empty()
    }

    /// When the follower last showed that it is alive and that its disk works.
    pub(crate) fn kept_up_at(&self) -> u64 {
        if self.window.is_empty() { self.last_contact } else { self.last_contact.min(self.waiting_since) }
    }

    /// Whether the leader must not send entries now.
    pub(crate) fn is_paused(&self, settings: &Settings) -> bool {
        match self.pace {
            Pace::Probe(outstanding) => outstanding.is_some(),
            Pace::Replicate => self.window.is_full(settings),
            Pace::Snapshot { .. } => true,
        }
    }

    /// The entries `next_index ..= last` were sent, `bytes` in all. If `last` is before `next_index`, the message had
    /// no entries.
    pub(crate) fn on_sent(&mut self, last: Index, bytes: u64, now: u64) {
        if last >= self.next_index {
            if self.window.is_empty() {
                self.waiting_since = now;
            }
            self.window.push(last, bytes);
        }
        match self.pace {
            // `next_index` stays until the reply shows whether the logs agree there.
            Pace::Probe(_) => self.pace = Pace::Probe(Some(Probe { prev: self.next_index.previous(), at: now })),
            Pace::Replicate => self.next_index = self.next_index.max(last.next()),
            Pace::Snapshot { .. } => unreachable!("nothing is sent to a follower that waits for a snapshot"),
        }
    }

    /// The follower has everything up to `matched` on disk. `held` is the first entry in the leader's log.
    pub(crate) fn on_accepted(&mut self, matched: Index, held: Index, now: u64) {
        if matched < self.match_index {
            // This is a late reply, or the first one after a restart of the follower. After a restart, it does not know
            // the commit index, and the messages that were on their way are lost.
            self.on_reset();
        }
        if matched > self.match_index || planted(bug::MATCH_INDEX_FALLS) {
            self.match_index = matched;
            self.waiting_since = now;
        }
        self.next_index = self.next_index.max(self.match_index.next());
        match self.pace {
            Pace::Probe(outstanding) => {
                self.pace = Pace::Replicate;
                match outstanding {
                    // The logs agree where the probe began. So the follower will accept its entries too, and they stay
                    // in the window.
                    Some(probe) if matched >= probe.prev => {
                        let sent = self.window.last().unwrap_or(probe.prev);
                        self.next_index = self.match_index.max(sent).next();
                    }
                    Some(_) | None => {
                        self.window.clear();
                        self.next_index = self.match_index.next();
                    }
                }
                self.window.free_up_to(self.match_index);
            }
            Pace::Replicate => self.window.free_up_to(self.match_index),
            // Bug S01: any snapshot that reaches the leader's log ends this state, not only the one that was sent.
            Pace::Snapshot { .. } if self.match_index.next() >= held => {
                self.pace = Pace::Replicate;
                self.next_index = self.match_index.next();
            }
            Pace::Snapshot { .. } => {}
        }
    }

    /// The follower has refused a request whose entries follow `rejected`. At best, the logs agree at `candidate`. Late
    /// refusals change nothing (bugs L10, C05); the result is false for them.
    pub(crate) fn on_rejected(&mut self, rejected: Index, candidate: Index) -> bool {
        let fresh = match self.pace {
            Pace::Probe(Some(probe)) => probe.prev == rejected,
            Pace::Replicate => rejected > self.match_index && rejected < self.next_index,
            Pace::Probe(None) | Pace::Snapshot { .. } => false,
        };
        if fresh {
            // The next probe begins earlier than the last one, so that each round makes progress (bug L03), but never
            // before `match_index`.
            self.restart_probe(candidate.next().min(rejected));
        }
        fresh
    }

    /// The follower's disk has lost entries that it had acknowledged. At best, the logs agree at `candidate`. The
    /// result is false if the leader knows that already.
    pub(crate) fn on_forgotten(&mut self, candidate: Index) -> bool {
        if candidate >= self.match_index {
            return false;
        }
        self.match_index = Index(0);
        self.commit_sent = Index(0);
        self.catch_up.short = false;
        if !matches!(self.pace, Pace::Snapshot { .. }) {
            self.restart_probe(self.next_index.min(candidate.next()));
        }
        true
    }

    /// The follower has answered a heartbeat, so it is alive. Messages that it has not answered for a long time are
    /// lost.
    pub(crate) fn on_heartbeat_reply(&mut self, settings: &Settings, now: u64) {
        let age = |since: u64| now.saturating_sub(since);
        match self.pace {
            Pace::Probe(Some(probe)) if age(probe.at) >= u64::from(settings.heartbeat_interval_ticks) => {
                self.restart_probe(self.next_index);
            }
            Pace::Replicate if !self.window.is_empty() => {
                if age(self.waiting_since) * 2 > u64::from(settings.election_timeout_ticks) {
                    self.restart_probe(self.match_index.next());
                }
            }
            Pace::Probe(_) | Pace::Replicate | Pace::Snapshot { .. } => {}
        }
    }

    /// The connection broke. The messages that were on their way are lost.
    pub(crate) fn on_reset(&mut self) {
        match self.pace {
            Pace::Probe(_) => self.restart_probe(self.next_index),
            Pace::Replicate if self.window.is_empty() => self.commit_sent = Index(0),
            Pace::Replicate => self.restart_probe(self.match_index.next()),
            Pace::Snapshot { .. } => {} // the driver reports the end of the snapshot
        }
    }

    /// The follower needs entries that are compacted.
    pub(crate) fn become_snapshot(&mut self, now: u64) {
        self.window.clear();
        self.pace = Pace::Snapshot { since: now };
    }

    /// A snapshot up to `installed` was installed, or the transfer failed.
    pub(crate) fn on_snapshot_ended(&mut self, installed: Option<Index>, now: u64) {
        if !matches!(self.pace, Pace::Snapshot { .. }) {
            return;
        }
        match installed {
            // Bug S07: this does not prove that the logs agree there, so a probe asks the follower.
            Some(index) => self.restart_probe(index.next().max(self.next_index)),
            None => {
                self.restart_probe(self.next_index);
                self.hold_probe(now);
            }
        }
    }

    /// Sends nothing until the follower answers a heartbeat.
    pub(crate) fn hold_probe(&mut self, now: u64) {
        self.pace = Pace::Probe(Some(Probe { prev: self.next_index.previous(), at: now }));
    }

    fn restart_probe(&mut self, next: Index) {
        self.window.clear();
        self.next_index = next.max(self.match_index.next());
        self.pace = Pace::Probe(None);
    }
}

/// Messages with entries that were sent and not acknowledged yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Window {
    /// The last index and the bytes of each message, oldest first.
    messages: ShortQueue<(Index, u64)>,
    /// The sum of all bytes. Only `push`, `free_up_to` and `clear` change it (bug L11).
    bytes: u64,
}

impl Window {
    pub(crate) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.messages.len()
    }

    /// Frees memory that it does not need now.
    pub(crate) fn relax(&mut self) {
        self.messages.shrink_to_fit();
    }

    fn is_full(&self, settings: &Settings) -> bool {
        self.messages.len() >= settings.inflight_messages_max || self.bytes >= settings.inflight_bytes_max
    }

    /// How many more bytes may be sent. The window must not be full.
    pub(crate) fn bytes_left(&self, settings: &Settings) -> u64 {
        settings.inflight_bytes_max.saturating_sub(self.bytes)
    }

    fn last(&self) -> Option<Index> {
        self.messages.back().map(|(last, _)| *last)
    }

    fn push(&mut self, last: Index, bytes: u64) {
        self.messages.push_back((last, bytes));
        self.bytes += bytes;
    }

    fn free_up_to(&mut self, matched: Index) {
        while let Some((_, bytes)) = self.messages.front().filter(|(last, _)| *last <= matched) {
            self.bytes -= bytes;
            self.messages.pop_front();
        }
        if self.messages.is_empty() {
            assert_eq!(self.bytes, 0, "the window is empty but has bytes");
        }
    }

    fn clear(&mut self) {
        self.messages.clear();
        self.bytes = 0;
    }
}

pack_fields!(Progress {
    id,
    session,
    incarnation,
    match_index,
    next_index,
    pace,
    window,
    waiting_since,
    last_contact,
    round,
    commit_sent,
    promised_since,
    catch_up
});
pack_fields!(CatchUp { target, began, short });
pack_fields!(Probe { prev, at });
pack_fields!(Window { messages, bytes });

impl Pack for Pace {
    fn pack(&self, out: &mut Packer) {
        match self {
            Pace::Probe(probe) => {
                0_u32.pack(out);
                probe.pack(out);
            }
            Pace::Snapshot { since } => {
                1_u32.pack(out);
                since.pack(out);
            }
            Pace::Replicate => 2_u32.pack(out),
        }
    }

    fn unpack(from: &mut Unpacker<'_>) -> Pace {
        match u32::unpack(from) {
            0 => Pace::Probe(Pack::unpack(from)),
            1 => Pace::Snapshot { since: Pack::unpack(from) },
            _ => Pace::Replicate,
        }
    }
}

#[cfg(test)]
mod tests;
